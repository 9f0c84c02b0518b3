//! Extends the scenario harness for range listings, look-ups and content indexes.

use types::{CorpusId, CorpusSpec, Digest, Skipped};

use super::harness::{Job, Scenario};
use crate::{Capabilities, Command, Corpus, Event, ListedRange, ListingResult, NewRange, SCALE_FORMAT, Work};

impl Scenario {
    /// Sets up a corpus whose first listing has split it at these keys, and the capable workers `a`, `b` and `c`.
    pub(super) fn with_ranges(boundaries: &[&str]) -> (Self, CorpusId) {
        let mut scenario = Self::new();
        let corpus = scenario.put_corpus("files");
        scenario.upgrade_workers(&["a", "b", "c"]);
        let job = scenario.start_listing(corpus);
        let boundaries = boundaries.iter().map(|key| key.as_bytes().to_vec()).collect();
        scenario.end_listing(&job, ListingResult::Split { boundaries });
        (scenario, corpus)
    }

    /// Enables the newest jobs, and lets these workers run them.
    pub(super) fn upgrade_workers(&mut self, workers: &[&str]) {
        self.planner.set_format(SCALE_FORMAT);
        for worker in workers {
            let session = self.session(worker);
            self.planner.set_capabilities(
                session,
                Capabilities { incremental: true, index_format: 1, yara_x: true, ..Capabilities::default() },
            );
        }
    }

    pub(super) fn stored(&self, corpus: CorpusId) -> &Corpus {
        self.state.corpus(corpus).expect("the corpus exists")
    }

    /// Returns a command that changes a corpus's settings.
    pub(super) fn respecified(&self, corpus: CorpusId, change: impl FnOnce(&mut CorpusSpec)) -> Command {
        let (key, mut spec) = (self.stored(corpus).key.clone(), self.stored(corpus).spec.clone());
        change(&mut spec);
        Command::PutCorpus { key, spec }
    }

    pub(super) fn respecify(&mut self, corpus: CorpusId, change: impl FnOnce(&mut CorpusSpec)) {
        let events = self.commit(self.respecified(corpus, change));
        assert_eq!(events, [Event::CorpusPut { corpus, created: false }]);
    }

    /// Commits the result of a listing or look-up. Returns whether it ended a full listing or failed a part of one.
    #[track_caller]
    pub(super) fn end_listing(&mut self, job: &Job, result: ListingResult) -> bool {
        match self.commit(Command::SettleListing { lease: job.lease, result }).as_slice() {
            [Event::LeaseEnded { .. }] => false,
            [Event::LeaseEnded { .. }, Event::ListingSettled { .. }] => true,
            events => panic!("not settled: {events:?}"),
        }
    }

    /// Returns the work that the planner chooses for one worker.
    pub(super) fn planned(&mut self, worker: &str, slots: u32) -> Vec<Work> {
        self.plan(worker, slots).into_iter().map(|grant| grant.work).collect()
    }
}

/// Returns the job that lists from `start` to `end`, or to the end of the corpus if `end` is empty.
pub(super) fn list_range(corpus: CorpusId, start: &str, end: &str) -> Work {
    Work::ListRange { corpus, start: start.into(), end: (!end.is_empty()).then(|| end.into()) }
}

pub(super) fn catalog(start: &str, files: u64) -> Digest {
    Digest::of(format!("{start} {files}").as_bytes())
}

/// Returns a listing result with these ranges. Each is a start key and a file count, which is `None` for a pending
/// range. Every listed range reports 1 skipped entry.
pub(super) fn ranges(ranges: &[(&str, Option<u64>)]) -> ListingResult {
    let skipped = Skipped { symlinks: 1, ..Skipped::default() };
    let range = |&(start, files): &(&str, Option<u64>)| NewRange {
        start: start.into(),
        listed: files.map(|files| ListedRange { catalog: Some(catalog(start, files)), files, skipped }),
    };
    ListingResult::Ranges { ranges: ranges.iter().map(range).collect(), mounts: Vec::new() }
}

pub(super) fn listing_failed() -> ListingResult {
    ListingResult::Failed { reason: "access denied".to_owned() }
}
