//! Backs off the rescans of files that keep changing, such as logs.
//!
//! After a few changes in a row, a file's next version is stored only after half the time for which the file has been
//! changing, or as soon as it stops changing. This is leader policy and is not replicated.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1;
use scheduling::State;
use types::{CorpusId, Timestamp};

/// Number of changes in a row that are stored without a delay.
const FREE_CHANGES: u32 = 4;
const MIN_DELAY_MS: u64 = 1_000;
const MAX_DELAY_MS: u64 = 300_000;
/// A file has stopped changing after this fraction of its delay, and at least `MIN_DELAY_MS`.
const SETTLE_DIVISOR: u64 = 8;
/// Time without a change after which a file is forgotten. It allows several look-ups after the file has settled.
const FORGET_AFTER_MS: u64 = 180_000;
/// Time after which a look-up that had no effect is repeated.
const LOOK_UP_RETRY_MS: u64 = 30_000;
/// Maximum size of one corpus's tracked files, which bounds a job's message: about 10,000 keys of 100 bytes.
const MAX_CORPUS_BYTES: usize = 2 << 20;
const FILE_OVERHEAD: usize = 100;
/// Maximum number of missing files to name in a job. With more, the job stores every change.
const MAX_MISSING: usize = 100_000;

/// The recently changed files of all corpora.
#[derive(Debug, Default)]
pub(super) struct RescanBackoff {
    corpora: BTreeMap<CorpusId, Files>,
}

#[derive(Debug, Default)]
struct Files {
    by_key: BTreeMap<Vec<u8>, File>,
    bytes: usize,
}

#[derive(Debug)]
struct File {
    first_changed_at: Timestamp,
    changed_at: Timestamp,
    stored_at: Timestamp,
    stored_versions: u32,
    /// The latest version, if it is not stored yet.
    postponed: Option<String>,
    look_up_at: Timestamp,
}

impl File {
    fn delay_ms(&self) -> u64 {
        (self.stored_at.0.saturating_sub(self.first_changed_at.0) / 2).clamp(MIN_DELAY_MS, MAX_DELAY_MS)
    }

    fn is_backed_off(&self, now: Timestamp) -> bool {
        self.stored_versions >= FREE_CHANGES && now < self.stored_at.plus_ms(self.delay_ms())
    }

    fn has_settled(&self, now: Timestamp) -> bool {
        now >= self.changed_at.plus_ms((self.delay_ms() / SETTLE_DIVISOR).max(MIN_DELAY_MS))
    }
}

impl RescanBackoff {
    /// Records the changes that a job `stored` or `postponed`.
    pub(super) fn record(
        &mut self,
        id: CorpusId,
        stored: Vec<Vec<u8>>,
        postponed: Vec<v1::FileVersion>,
        now: Timestamp,
    ) {
        let files = self.corpora.entry(id).or_default();
        for key in stored {
            let (earlier, bytes) = (files.by_key.get(&key), key.len() + FILE_OVERHEAD);
            if earlier.is_none() && files.bytes + bytes > MAX_CORPUS_BYTES {
                continue;
            }
            let (first_changed_at, versions) = earlier.map_or((now, 0), |it| (it.first_changed_at, it.stored_versions));
            let stored_versions = versions.saturating_add(1);
            let file = File {
                first_changed_at,
                changed_at: now,
                stored_at: now,
                stored_versions,
                postponed: None,
                look_up_at: now,
            };
            if files.by_key.insert(key, file).is_none() {
                files.bytes += bytes;
            }
        }
        for v1::FileVersion { key, version } in postponed {
            let Some(file) = files.by_key.get_mut(&key) else { continue };
            if file.postponed.as_ref() != Some(&version) && version.len() <= corpus::FileEntry::MAX_ETAG_BYTES {
                (file.postponed, file.changed_at, file.look_up_at) = (Some(version), now, now);
            }
        }
    }

    /// Returns the backoff for a job. `is_listing` is false for a look-up, on which no hunt waits.
    pub(super) fn for_job(
        &self,
        state: &State,
        id: CorpusId,
        is_listing: bool,
        now: Timestamp,
    ) -> Option<v1::RescanBackoff> {
        let missing = if is_listing { state.missing_files(id, MAX_MISSING)? } else { BTreeMap::new() };
        let missing = missing.into_iter().map(|(segment, files)| v1::SegmentFiles {
            ordinal: segment.0,
            files: files.into_iter().map(|file| file.0).collect(),
        });
        let files = self.corpora.get(&id).into_iter().flat_map(|files| &files.by_key);
        let files = files.filter(|(_, file)| file.is_backed_off(now)).map(|(key, file)| v1::FileVersion {
            key: key.clone(),
            version: file.postponed.clone().filter(|_| file.has_settled(now)).unwrap_or_default(),
        });
        Some(v1::RescanBackoff { files: files.collect(), missing: missing.collect() })
    }

    /// Returns the keys whose postponed version can now be stored.
    pub(super) fn take_due(&mut self, now: Timestamp) -> Vec<(CorpusId, Vec<Vec<u8>>)> {
        let mut due = Vec::new();
        for (id, files) in &mut self.corpora {
            let mut keys = Vec::new();
            for (key, file) in &mut files.by_key {
                let is_waiting = file.postponed.is_some() && now >= file.look_up_at;
                if is_waiting && (file.has_settled(now) || !file.is_backed_off(now)) {
                    file.look_up_at = now.plus_ms(LOOK_UP_RETRY_MS);
                    keys.push(key.clone());
                }
            }
            due.extend((!keys.is_empty()).then_some((*id, keys)));
        }
        due
    }

    /// Forgets the files that have stopped changing. Returns the corpora in which such a file's version was not stored.
    pub(super) fn forget_unchanged(&mut self, now: Timestamp) -> BTreeSet<CorpusId> {
        let mut outdated = BTreeSet::new();
        self.corpora.retain(|id, Files { by_key, bytes }| {
            for (key, file) in by_key.extract_if(.., |_, file| now >= file.changed_at.plus_ms(FORGET_AFTER_MS)) {
                *bytes -= key.len() + FILE_OVERHEAD;
                if file.postponed.is_some() {
                    outdated.insert(*id);
                }
            }
            !by_key.is_empty()
        });
        outdated
    }

    /// Returns the number of files in each corpus whose latest version is not stored yet.
    pub(super) fn count_postponed(&self) -> BTreeMap<CorpusId, u64> {
        let count = |files: &Files| files.by_key.values().filter(|file| file.postponed.is_some()).count() as u64;
        self.corpora.iter().map(|(id, files)| (*id, count(files))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CORPUS: CorpusId = CorpusId(1);

    /// Acts as a job that finds this `version` of a log. Returns whether the job stores it.
    fn look_up(backoff: &mut RescanBackoff, version: u64, now_ms: u64) -> bool {
        let (key, version, now) = (b"log".to_vec(), version.to_string(), Timestamp(now_ms));
        let job = backoff.for_job(&State::default(), CORPUS, false, now).unwrap();
        let is_stored = job.files.iter().all(|file| file.version == version);
        if is_stored {
            backoff.record(CORPUS, vec![key], Vec::new(), now);
        } else {
            backoff.record(CORPUS, Vec::new(), vec![v1::FileVersion { key, version }], now);
        }
        is_stored
    }

    #[test]
    fn file_that_keeps_changing_is_stored_ever_less_often_but_every_5_minutes() {
        let mut backoff = RescanBackoff::default();
        let stored: Vec<_> = (0..36_000).filter(|tenths| look_up(&mut backoff, *tenths, tenths * 100)).collect();
        assert_eq!(stored[..6], [0, 1, 2, 3, 13, 23]);
        assert_eq!(stored.iter().filter(|tenths| **tenths < 1_200).count(), 15);
        assert_eq!(stored.windows(2).map(|pair| pair[1] - pair[0]).max(), Some(3_000));
    }

    #[test]
    fn last_version_is_looked_up_and_stored_once_the_file_settles() {
        let mut backoff = RescanBackoff::default();
        let last_stored = (0..1_000).filter(|tenths| look_up(&mut backoff, *tenths, tenths * 100)).max();
        assert_eq!(last_stored, Some(912), "so the delay is 45.6 s");
        assert_eq!(backoff.take_due(Timestamp(105_000)), []);
        assert_eq!(backoff.take_due(Timestamp(106_000)), [(CORPUS, vec![b"log".to_vec()])]);
        assert_eq!(backoff.take_due(Timestamp(106_100)), [], "the look-up is running");
        assert_eq!(backoff.count_postponed()[&CORPUS], 1);
        assert!(look_up(&mut backoff, 999, 106_200));
        assert_eq!(backoff.count_postponed()[&CORPUS], 0);
        assert!(backoff.forget_unchanged(Timestamp(106_200 + FORGET_AFTER_MS)).is_empty());
        assert!(backoff.corpora.is_empty());
    }

    #[test]
    fn corpus_is_outdated_if_a_postponed_version_is_forgotten() {
        let mut backoff = RescanBackoff::default();
        let stored: Vec<_> = (0..5).filter(|version| look_up(&mut backoff, *version, 0)).collect();
        assert_eq!(stored, [0, 1, 2, 3]);
        assert!(backoff.forget_unchanged(Timestamp(FORGET_AFTER_MS - 1)).is_empty());
        assert_eq!(backoff.forget_unchanged(Timestamp(FORGET_AFTER_MS)), BTreeSet::from([CORPUS]));
        assert!(backoff.count_postponed().is_empty());
    }
}
