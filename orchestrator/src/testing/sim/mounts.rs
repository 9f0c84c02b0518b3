//! Simulates workers' views of corpus files: volumes are temporarily unmounted, files are briefly absent, and some are
//! permanently deleted.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1::{self, ruleset_result::Verdict};
use scheduling::{HuntState, State};
use testkit::Rng;
use types::{CorpusId, Exception, FileOrdinal, SegmentOrdinal};

use super::tally;

const MISSED: &str = "a scan missed a file that exists";
const RECOVERED: &str = "a missed file was scanned later";
const DELETED: &str = "a listing confirmed a deleted file";
const LEFT_UNMOUNTED: &str = "a worker never got its volume back";

type File = (CorpusId, SegmentOrdinal, FileOrdinal);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Outage {
    /// The root is unmounted, which the worker detects before it scans.
    Root,
    /// A nested volume is unmounted. To a scan, the files appear to be missing. Only a listing can detect that the
    /// volume is unmounted.
    Nested,
}

pub(super) struct Mounts {
    rng: Rng,
    outages: BTreeMap<u64, Outage>,
    deleted: BTreeSet<File>,
    missed: BTreeSet<File>,
    /// If true, files no longer vanish.
    is_stable: bool,
}

impl Mounts {
    pub(super) fn new(rng: Rng) -> Self {
        Self { rng, outages: BTreeMap::new(), deleted: BTreeSet::new(), missed: BTreeSet::new(), is_stable: false }
    }

    /// Randomly unmounts or remounts one worker's volumes.
    pub(super) fn inject_fault(&mut self, workers: &[u64]) {
        let worker = workers[usize::try_from(self.rng.below(workers.len() as u64)).unwrap()];
        match self.rng.below(12) {
            0 => self.outages.insert(worker, Outage::Root),
            1 => self.outages.insert(worker, Outage::Nested),
            2..6 => self.outages.remove(&worker),
            _ => None,
        };
    }

    /// Remounts the volumes of all workers but one. That worker cannot run its jobs, so the other workers must take
    /// them over.
    pub(super) fn stabilize(&mut self) {
        self.is_stable = true;
        self.outages = self.outages.pop_first().into_iter().collect();
        if !self.outages.is_empty() {
            tally::count(LEFT_UNMOUNTED);
        }
    }

    /// Updates the results of a scan to account for files that the worker cannot open.
    pub(super) fn scan(&mut self, worker: u64, job: &v1::ScanJob, results: &mut [v1::RulesetResult]) {
        let outage = self.outages.get(&worker).copied();
        let (corpus, segment) = (CorpusId(job.corpus.as_ref().unwrap().id), job.segment.as_ref().unwrap());
        let files = (0..segment.files).map(|file| (corpus, SegmentOrdinal(segment.ordinal), FileOrdinal(file)));
        let absent: Vec<_> = files.filter(|file| self.is_absent(*file, outage.is_some())).collect();
        for result in results {
            if outage == Some(Outage::Root) {
                result.verdict = Some(Verdict::Hindered("the volume is not mounted".to_owned()));
            } else if let Some(Verdict::Done(done)) = &mut result.verdict {
                done.excepted = absent.iter().map(|(.., file)| (*file, Exception::Gone).into()).collect();
                done.matched = done.matched.min(segment.files - u32::try_from(absent.len()).unwrap());
                done.findings = done.matched;
            }
        }
    }

    fn is_absent(&mut self, file: File, is_unmounted: bool) -> bool {
        if !self.is_stable && self.rng.one_in(60) {
            self.deleted.insert(file);
        }
        if self.deleted.contains(&file) {
            return true;
        }
        let is_absent = is_unmounted || (!self.is_stable && self.rng.one_in(30));
        if is_absent {
            self.missed.insert(file);
            tally::count(MISSED);
        } else if self.missed.remove(&file) {
            tally::count(RECOVERED);
        }
        is_absent
    }

    /// Simulates a listing and returns the deleted files. Returns `None` if the worker's volume is not mounted.
    pub(super) fn list(&self, worker: u64, corpus: CorpusId) -> Option<Vec<v1::SegmentFiles>> {
        if self.outages.contains_key(&worker) {
            return None;
        }
        let deleted = self.deleted.iter().filter(|(owner, ..)| *owner == corpus).inspect(|_| tally::count(DELETED));
        Some(deleted.map(|(_, segment, file)| v1::SegmentFiles { ordinal: segment.0, files: vec![file.0] }).collect())
    }

    /// Checks that files reported as gone were really deleted.
    ///
    /// # Panics
    /// Panics if a hunt has caught up but counts an existing file as gone.
    pub(super) fn check(&self, state: &State) {
        let others = [super::lost_objects::corpus_key(), super::incremental::corpus_key()];
        for hunt in state.hunts().filter(|hunt| hunt.state == HuntState::CaughtUp && !others.contains(&hunt.corpus)) {
            let coverage = state.coverage(hunt.corpus_id, hunt.ruleset_id).unwrap();
            for (segment, files) in coverage.excepted() {
                for (file, _) in files.iter().filter(|(_, exception)| **exception == Exception::Gone) {
                    let file = (hunt.corpus_id, segment, *file);
                    assert!(self.deleted.contains(&file), "{file:?} exists and was not scanned: {hunt:#?}");
                }
            }
        }
    }
}

#[test]
fn mounts_vanish_and_missed_files_are_scanned_later() {
    tally::assert_all_occur(&[3], &[MISSED, RECOVERED, DELETED, LEFT_UNMOUNTED]);
}
