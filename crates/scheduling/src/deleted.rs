//! Deleted corpora whose results are kept for a while.
//!
//! Such a corpus leaves the state as a removed one does, and has no ID, so no job or query can reach it. Adding a corpus
//! with the same key and URL brings it back. Until then, only the code that keeps, moves or expires data sees it.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};
use types::{Name, SegmentOrdinal, Timestamp};

use crate::{Approval, Corpus, Coverage, FindingsObject, Horizon, alerts::HuntHistory, transfer::TenantCorpus};

/// The log format that introduced [`DeletionCommand`].
pub const DELETION_FORMAT: u32 = 16;

/// A change to the kept results of one corpus name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeletionCommand {
    /// Deletes the corpus, and keeps its results for `keep_ms`.
    Keep { keep_ms: u64 },
    /// Discards the kept results whose time has run out.
    Expire,
    /// Discards the kept results at once.
    Discard,
}

/// A deleted corpus, with everything that it needs to continue where it stopped.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DeletedCorpus {
    /// The corpus and its hunts, without IDs, leases or a hash index.
    pub(crate) stored: TenantCorpus,
    /// The approval that adding the corpus gave its location, unless it has been revoked.
    pub(crate) approval: Option<Approval>,
    /// The alert history of each hunt that has one, by ruleset name.
    pub(crate) alert_history: BTreeMap<Name, Arc<HuntHistory>>,
    /// The silent rulesets that have begun to alert since the deletion. Their results alert when the corpus returns.
    /// With a horizon, only later files do.
    pub(crate) due_alerts: BTreeMap<Name, Option<Horizon>>,
    /// The destinations that were added since the deletion with an earlier start, and that start. They receive the
    /// findings since then when the corpus returns.
    pub(crate) due_catch_ups: BTreeMap<Name, Timestamp>,
    pub(crate) deleted_at: Timestamp,
    pub(crate) keep_ms: u64,
}

impl DeletedCorpus {
    /// Returns the corpus as it was when it was deleted, but without its hash index.
    pub fn corpus(&self) -> &Corpus {
        &self.stored.corpus
    }

    /// Returns the time at which the results expire.
    pub fn kept_until(&self) -> Timestamp {
        self.deleted_at.plus_ms(self.keep_ms)
    }

    /// Returns a ruleset's results.
    pub fn coverage(&self, ruleset: &Name) -> Option<&Coverage> {
        self.stored.hunts.get(ruleset).map(|hunt| &*hunt.coverage)
    }

    /// Returns the results of all rulesets, by ruleset name.
    pub fn hunts(&self) -> impl Iterator<Item = (&Name, &Coverage)> {
        self.stored.hunts.iter().map(|(ruleset, hunt)| (ruleset, &*hunt.coverage))
    }

    /// Returns a copy to send to another cell. See [`Corpus::exported`].
    pub(crate) fn exported(&self) -> Self {
        let mut copy = self.clone();
        copy.stored.corpus = self.corpus().exported();
        copy
    }

    /// Reverses [`Self::exported`].
    pub(crate) fn imported(&self) -> Self {
        let mut copy = self.clone();
        copy.stored.corpus = self.corpus().imported();
        copy
    }

    /// Returns the replaced findings objects that prevent repeated alerts, each with its ruleset and segment.
    pub fn alerted_objects(&self) -> impl Iterator<Item = (&Name, SegmentOrdinal, FindingsObject)> {
        self.alert_history.iter().flat_map(|(ruleset, segments)| {
            segments
                .iter()
                .flat_map(move |(segment, history)| history.objects().map(move |object| (ruleset, *segment, object)))
        })
    }
}
