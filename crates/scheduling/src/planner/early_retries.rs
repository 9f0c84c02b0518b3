//! Ends the backoff of index jobs early when the files that they missed may have returned.
//!
//! The backoff alone would leave such files unhashed for about as long again as they were away.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use types::{CorpusId, SegmentOrdinal};

use crate::{Corpus, Event, State};

#[derive(Clone, Debug, Default)]
pub(super) struct EarlyRetries(BTreeMap<CorpusId, Retries>);

#[derive(Clone, Debug, Default)]
struct Retries {
    /// The segments that may ignore their backoff once.
    allowed: RoaringBitmap,
    /// The segments that were backing off when the last listing ended.
    failing: RoaringBitmap,
    /// Number of entries that the last listing could not read, or `u64::MAX` if it failed.
    unreadable: u64,
}

impl EarlyRetries {
    /// Allows a retry after a change of settings, after a listing that reads more than the previous one, and after the
    /// first listing since a segment began to fail. That listing has either found a missed file or marked it as gone.
    ///
    /// Runs in O(failing segments of the event's corpus).
    pub(super) fn on_event(&mut self, state: &State, event: &Event) {
        let (Event::CorpusPut { corpus: id, .. }
        | Event::ListingSettled { corpus: id }
        | Event::CorpusDeleted { corpus: id }) = event
        else {
            return;
        };
        let Some(corpus) = state.corpus(*id) else {
            self.0.remove(id);
            return;
        };
        let (retries, failing) = (self.0.entry(*id).or_default(), failing(corpus));
        if matches!(event, Event::CorpusPut { .. }) {
            retries.allowed = failing;
            return;
        }
        let unreadable = if corpus.listing.failed > 0 { u64::MAX } else { corpus.listing.skipped.unreadable };
        if unreadable < retries.unreadable {
            retries.failing.clear();
        }
        retries.allowed |= &failing - &retries.failing;
        retries.allowed &= &failing;
        (retries.failing, retries.unreadable) = (failing, unreadable);
    }

    pub(super) fn allows(&self, corpus: CorpusId, segment: SegmentOrdinal) -> bool {
        self.0.get(&corpus).is_some_and(|retries| retries.allowed.contains(segment.0))
    }

    /// Uses up a segment's early retry.
    pub(super) fn on_planned(&mut self, corpus: CorpusId, segment: SegmentOrdinal) {
        if let Some(retries) = self.0.get_mut(&corpus) {
            retries.allowed.remove(segment.0);
        }
    }
}

fn failing(corpus: &Corpus) -> RoaringBitmap {
    corpus.index.backoffs.keys().map(|segment| segment.0).collect()
}
