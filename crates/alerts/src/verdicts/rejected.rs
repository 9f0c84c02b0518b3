//! Schedules the retries of rejected verdicts.
//!
//! Each entry of a queue has its own backoff, so a file that is always rejected delays no other file's retry.

use std::collections::BTreeMap;

use roaring::RoaringBitmap;
use types::{CorpusId, DestinationKey, FileOrdinal, SegmentOrdinal, Timestamp};

use crate::{Failure, response::Attempt};

/// Time after which an entry that was due and has not been rejected again is forgotten, even under constant load.
const FORGET_AFTER_MS: u64 = 60_000;

/// The corpus, segment and sequence number under which files are queued.
type Entry = (CorpusId, SegmentOrdinal, u64);

/// The files that await a retry. The set of an entry is empty once its retry is due.
#[derive(Default)]
pub(super) struct Rejected(BTreeMap<Entry, (RoaringBitmap, Failure)>);

impl Rejected {
    pub(super) fn files_of(&self, entry: Entry) -> RoaringBitmap {
        self.0.get(&entry).map(|(files, _)| files.clone()).unwrap_or_default()
    }

    /// Returns whether the entry's files are being sent again after a rejection.
    pub(super) fn is_retry(&self, entry: Entry) -> bool {
        self.0.get(&entry).is_some_and(|(files, failure)| files.is_empty() || failure.attempts > 1)
    }

    pub(super) fn add(
        &mut self,
        entry: Entry,
        file: FileOrdinal,
        reason: String,
        key: &DestinationKey,
        now: Timestamp,
    ) {
        match self.0.get_mut(&entry) {
            Some((files, _)) if !files.is_empty() => _ = files.insert(file.0),
            last => {
                let (failure, _) = Failure::after(last.map(|(_, it)| &*it), &Attempt::unavailable(reason), key, now);
                self.0.insert(entry, (RoaringBitmap::from([file.0]), failure));
            }
        }
    }

    /// Lets the files whose retry is due be selected again.
    pub(super) fn release(&mut self, now: Timestamp) {
        self.0.retain(|_, (files, failure)| {
            if failure.retry_at <= now {
                files.clear();
            }
            now < failure.retry_at.plus_ms(FORGET_AFTER_MS)
        });
    }

    /// Forgets the released entries. Call this when nothing is left to send.
    pub(super) fn forget_released(&mut self) {
        self.0.retain(|_, (files, _)| !files.is_empty());
    }

    pub(super) fn oldest_failure(&self) -> Option<&Failure> {
        self.0.values().map(|(_, failure)| failure).min_by_key(|failure| failure.since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_backoff_of_one_file_does_not_delay_the_first_retry_of_another() {
        let key = DestinationKey { tenant: types::Tenant::default(), name: "tags".parse().unwrap() };
        let [old, new] = [1, 2].map(|sequence| (CorpusId(1), SegmentOrdinal(0), sequence));
        let (mut rejected, mut now) = (Rejected::default(), Timestamp(0));
        for _ in 0..10 {
            now = rejected.oldest_failure().map_or(now, |failure| failure.retry_at);
            rejected.release(now);
            rejected.add(old, FileOrdinal(0), "full".to_owned(), &key, now);
        }
        rejected.add(new, FileOrdinal(1), "busy".to_owned(), &key, now);
        rejected.release(now.plus_ms(250));
        assert_eq!([old, new].map(|entry| rejected.files_of(entry).len()), [1, 0]);
    }
}
