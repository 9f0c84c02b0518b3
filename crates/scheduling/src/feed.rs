//! Stores feeds and the outcome of each feed's latest update. A feed updates a ruleset from an external source.
//!
//! The leader polls the sources. A poll that finds no change, or fails to connect, is not recorded here.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{Digest, FeedReport, FeedRevision, FeedSpec, Name, RulesetKey, RulesetVersion, Timestamp};

use crate::{Approval, HeldReview, triage::check_user};

/// The log format that introduced the token headers, queries and reports of feeds.
pub const FEED_DETAILS_FORMAT: u32 = 13;
/// The log format that introduced [rule options](FeedSpec::has_rule_options), and losses in reviews.
pub const FEED_OPTIONS_FORMAT: u32 = 15;
/// Maximum number of feeds per tenant. This crate's tests use a small value, so that random command sequences reach the
/// limit.
pub const MAX_FEEDS: usize = if cfg!(test) { 2 } else { 100 };
/// Maximum length of the message that explains why a revision was blocked. Longer messages are truncated.
pub const MAX_FEED_REASON_CHARS: usize = 4_096;

/// A tenant's feeds, keyed by ruleset name.
pub(crate) type Feeds = BTreeMap<Name, Feed>;

/// A feed's configuration and update status. Its ruleset need not exist before the first update.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Feed {
    pub spec: FeedSpec,
    /// An administrator's approval. The source must not be contacted without one.
    pub approval: Option<Approval>,
    /// Increases with each change of `spec`, so that the result of an older poll is rejected.
    pub generation: u64,
    /// The caller that last changed `spec`.
    pub updated_by: String,
    pub updated_at: Timestamp,
    /// The last update that was applied. Cleared when the source changes.
    pub applied: Option<AppliedRevision>,
    /// A newer revision that was not applied. Cleared when `spec` changes, so that the revision is evaluated again.
    pub blocked: Option<BlockedRevision>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppliedRevision {
    pub revision: String,
    /// The feed's generation at the time of the update.
    pub generation: u64,
    /// The ruleset version that contains this revision's rules. If the rules did not change, the existing version is
    /// reused.
    pub version: RulesetVersion,
    /// The number of rules.
    pub rules: u32,
    pub at: Timestamp,
    /// Added in log format 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<Box<FeedReport>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockedRevision {
    pub revision: String,
    pub kind: BlockKind,
    pub reason: String,
    pub at: Timestamp,
    /// The details of a held revision, if they were recorded. Added in log format 12.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review: Option<Box<HeldReview>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum BlockKind {
    /// The update is valid but suspicious. A user can accept it.
    Held,
    /// The update cannot be used, for example because it does not compile.
    Rejected,
}

/// A change to a feed.
///
/// Commands that record a poll result are accepted only for an approved feed. Their generation must also match the
/// feed's current generation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedCommand {
    /// Adds or changes a feed. If the feed has already updated its ruleset, a change of `spec.corpora` takes effect
    /// immediately.
    ///
    /// With `approve`, the caller also approves the feed. Otherwise an existing approval is kept only if it [still
    /// applies](FeedSpec::keeps_approval_of).
    Put {
        key: RulesetKey,
        spec: Box<FeedSpec>,
        by: String,
        approve: bool,
    },
    /// Deletes a feed. Its ruleset keeps running.
    Delete {
        key: RulesetKey,
    },
    /// Approves a feed. `source` is the [`types::FeedSource`] as it was displayed to the administrator. The command is
    /// rejected if the source has changed since then.
    Approve {
        key: RulesetKey,
        source: String,
        by: String,
    },
    Update(FeedUpdate),
    /// Records why a revision was not applied.
    Block {
        key: RulesetKey,
        generation: u64,
        revision: String,
        kind: BlockKind,
        reason: String,
        /// The details of a held revision. Its artifact must already be stored. Added in log format 12.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        review: Option<Box<HeldReview>>,
    },
    /// Clears the blocked revision. Used when the source reverts to the revision that is already applied.
    Unblock {
        key: RulesetKey,
        generation: u64,
    },
}

/// Pushes the rules from a feed revision and records that revision. Works like [`crate::Command::PutRuleset`].
///
/// The ruleset keeps its priority, and a paused ruleset stays paused. A retired ruleset is reactivated only by the
/// first update from the feed's source. The new version has the feed's engine.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedUpdate {
    pub key: RulesetKey,
    pub generation: u64,
    pub revision: String,
    pub digest: Digest,
    /// The digests of the ruleset's units, sorted and without duplicates.
    pub units: Vec<Digest>,
    pub source_bytes: u64,
    /// The number of rules.
    pub rules: u32,
    /// Added in log format 13.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub report: Option<Box<FeedReport>>,
    /// See [`crate::Version::uses_known_bad`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub uses_known_bad: bool,
}

impl Feed {
    pub fn is_approved(&self) -> bool {
        self.approval.is_some()
    }

    /// Returns the review of the blocked revision, if there is one.
    pub fn review(&self) -> Option<&HeldReview> {
        self.blocked.as_ref()?.review.as_deref()
    }

    /// Returns the report of the applied revision, if there is one.
    pub fn report(&self) -> Option<&FeedReport> {
        self.applied.as_ref()?.report.as_deref()
    }

    /// Returns whether `revision` was applied under the current `spec`, so that it need not be evaluated again.
    pub fn has_applied(&self, revision: &str) -> bool {
        self.applied.as_ref().is_some_and(|it| it.revision == revision && it.generation == self.generation)
    }
}

impl FeedCommand {
    pub fn key(&self) -> &RulesetKey {
        let (Self::Put { key, .. }
        | Self::Delete { key }
        | Self::Approve { key, .. }
        | Self::Update(FeedUpdate { key, .. })
        | Self::Block { key, .. }
        | Self::Unblock { key, .. }) = self;
        key
    }

    /// Checks the form and size of the command's fields.
    pub fn check(&self) -> Result<(), String> {
        match self {
            Self::Put { spec, by, .. } => spec.validate().and_then(|()| check_user(by)),
            Self::Approve { by, .. } => check_user(by),
            Self::Update(FeedUpdate { revision, report, .. }) => {
                FeedRevision::validate_revision(revision)?;
                report.as_deref().map_or(Ok(()), FeedReport::validate)
            }
            Self::Block { revision, review, .. } => {
                FeedRevision::validate_revision(revision)?;
                review.iter().try_for_each(|review| review.check())
            }
            Self::Delete { .. } | Self::Unblock { .. } => Ok(()),
        }
    }
}
