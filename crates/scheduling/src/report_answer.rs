//! Records which files a report's answer covered. After an activation, matches in all other files alert.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use serde::{Deserialize, Serialize};
use types::{Name, RulesetKey, SegmentOrdinal, Timestamp};

use crate::{DeletedCorpus, State, quiet::Horizon};

/// The files that were stored and hashed when a user last added or refreshed a report.
///
/// Opening a report changes no state, so an answer that was read later may have shown more.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ReportAnswer {
    pub(crate) at: Timestamp,
    /// The segments whose hashes could not be looked up yet, for each corpus that had any.
    pub(crate) unhashed: BTreeMap<Name, UnhashedSegments>,
    /// Whether an activation has queued the alerts for the search's findings in later files.
    pub(crate) has_alerted: bool,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct UnhashedSegments {
    segments: RoaringBitmap,
    /// The corpus's next ordinal. Segments from this one onward may have been merged from `segments`.
    next: SegmentOrdinal,
}

// A bitmap's equality is total, although its type does not say so.
impl Eq for ReportAnswer {}

impl ReportAnswer {
    pub(crate) fn had_hashes(&self, corpus: &Name, segment: SegmentOrdinal) -> bool {
        self.unhashed
            .get(corpus)
            .is_none_or(|unhashed| segment < unhashed.next && !unhashed.segments.contains(segment.0))
    }

    /// Returns the horizon for a segment. A search waits for a first listing, and shows all that it has scanned of it.
    pub(crate) const fn horizon(&self, was_searched: bool) -> Horizon {
        if was_searched {
            Horizon { at: self.at, first_listing_at: Timestamp(u64::MAX) }
        } else {
            Horizon::new(self.at)
        }
    }
}

impl State {
    /// Returns what an answer of a report covers now, or `None` if there is no such report or it is active.
    pub fn report_answer(&self, key: &RulesetKey) -> Option<ReportAnswer> {
        let (_, ruleset, report) = self.report(key)?;
        if report.active_since.is_some() {
            return None;
        }
        let mut unhashed = BTreeMap::new();
        for (_, corpus) in self.corpora() {
            if corpus.key.tenant != key.tenant || !ruleset.corpora.contains(&corpus.key.name) {
                continue;
            }
            let segments = corpus.live() - corpus.identities.containing(corpus.spec.identity_level());
            if !segments.is_empty() {
                unhashed.insert(corpus.key.name.clone(), UnhashedSegments { segments, next: corpus.next_ordinal() });
            }
        }
        // No look-up reaches a deleted corpus. It may return in place of a live one that has its name.
        for corpus in self.deleted_corpora().map(DeletedCorpus::corpus) {
            if corpus.key.tenant == key.tenant && ruleset.corpora.contains(&corpus.key.name) {
                let all = UnhashedSegments { segments: RoaringBitmap::new(), next: SegmentOrdinal(0) };
                unhashed.insert(corpus.key.name.clone(), all);
            }
        }
        Some(ReportAnswer { at: self.now(), unhashed, has_alerted: false })
    }
}
