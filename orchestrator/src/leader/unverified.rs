//! Remembers the files that may have been rewritten while a job was reading their segment.
//!
//! A look-up cannot compare such a file with its hash until the job has stored it, so the look-up is repeated then.
//! An event is repeated too, because the job may yet report its file as unreadable.
//! This is not replicated, because a new leader has every corpus with events listed.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1;
use scheduling::State;
use types::{CorpusId, LeaseId, SegmentOrdinal};

use super::job;

/// Maximum total size of the remembered keys: about 100,000 keys of 100 bytes.
const MAX_BYTES: usize = 16 << 20;
const KEY_OVERHEAD: usize = 48;

#[derive(Debug, Default)]
pub(super) struct Unverified {
    segments: BTreeMap<Group, Waiting>,
    bytes: usize,
}

/// Identifies the files that are checked together.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Group {
    corpus: CorpusId,
    segment: SegmentOrdinal,
    has_event: bool,
}

#[derive(Debug, Default)]
struct Waiting {
    /// The jobs that were reading the segment at the last report.
    leases: Vec<LeaseId>,
    keys: BTreeSet<Vec<u8>>,
    bytes: usize,
    /// Whether some files are not in `keys`.
    is_truncated: bool,
}

/// The check that follows the jobs of one segment.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Check {
    LookUp { keys: Vec<Vec<u8>>, is_event: bool },
    List,
}

impl Unverified {
    /// Records a job's report. Empty `keys` stand for more files than the job could name.
    pub(super) fn record(&mut self, state: &State, corpus: CorpusId, files: v1::UnverifiedFiles) {
        let v1::UnverifiedFiles { segment, keys, has_event } = files;
        let segment = SegmentOrdinal(segment);
        let waiting = self.segments.entry(Group { corpus, segment, has_event }).or_default();
        waiting.leases = job::readers(state, corpus).filter(|(_, it)| *it == segment).map(|(lease, _)| lease).collect();
        waiting.is_truncated |= keys.is_empty();
        for key in keys {
            let bytes = key.len() + KEY_OVERHEAD;
            if self.bytes + bytes > MAX_BYTES {
                waiting.is_truncated = true;
            } else if waiting.keys.insert(key) {
                waiting.bytes += bytes;
                self.bytes += bytes;
            }
        }
    }

    /// Returns the checks whose jobs have ended, each only once.
    pub(super) fn take_due(&mut self, state: &State) -> Vec<(CorpusId, Check)> {
        let has_ended = |lease: &LeaseId| state.lease(*lease).is_none();
        let mut due = Vec::new();
        for (group, waiting) in self.segments.extract_if(.., |_, waiting| waiting.leases.iter().all(has_ended)) {
            let Waiting { keys, bytes, is_truncated, leases: _ } = waiting;
            self.bytes -= bytes;
            let check = if is_truncated {
                Check::List
            } else {
                Check::LookUp { keys: keys.into_iter().collect(), is_event: group.has_event }
            };
            due.push((group.corpus, check));
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use scheduling::{Command, SegmentGrant};
    use types::RulesetId;

    use super::*;
    use crate::testing::fixtures::{SESSION, commit, state_with};

    #[test]
    fn files_are_checked_once_the_job_of_their_segment_has_ended() {
        let (mut state, mut unverified) = (state_with(&[("red", 2)]), Unverified::default());
        let (corpus, segment) = (CorpusId(1), SegmentOrdinal(0));
        let grant = SegmentGrant { session: SESSION, corpus, segment, rulesets: vec![RulesetId(1)] };
        commit(&mut state, 100, Command::GrantSegments { grants: vec![grant] });
        let keys = |names: &str| -> Vec<Vec<u8>> { names.bytes().map(|name| vec![name]).collect() };
        for (segment, names, has_event) in [(0, "a", false), (0, "ab", false), (0, "c", true), (1, "", false)] {
            unverified.record(&state, corpus, v1::UnverifiedFiles { segment, keys: keys(names), has_event });
        }
        assert_eq!(unverified.take_due(&state), [(corpus, Check::List)], "no job reads the second segment");

        let lease = LeaseId { index: 100, slot: 0 };
        commit(&mut state, 101, Command::SettleAttempt { lease, results: Vec::new() });
        let look_up = |names, is_event| (corpus, Check::LookUp { keys: keys(names), is_event });
        assert_eq!(unverified.take_due(&state), [look_up("ab", false), look_up("c", true)]);
        assert_eq!((unverified.take_due(&state), unverified.bytes), (Vec::new(), 0));
    }
}
