//! Retries the files whose rules ran without a dataset, as soon as the workers can reach the corpus's datasets.
//!
//! Only a change starts a retry: the datasets become served, or the corpus gets other ones. It covers the segments that
//! had failed or were being scanned at that moment, each once. Lookups that keep failing are left to the ordinary
//! retries, so they cause no rescan loop.
//!
//! This is leader policy and is not replicated. A new leader retries once.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use protocol::LOOKUP_FAILED;
use scheduling::{Corpus, Coverage, RescanScope, State};
use tokio::time::Instant;
use types::{Backoff, CorpusId, Exception, Name, RulesetId, RulesetVersion, SegmentOrdinal};

use super::Rescans;
use crate::{
    cluster::Replica,
    jobs::Failure,
    leader::{dataset_warnings::DatasetWarnings, job},
};

/// Longest delay between two retries of a hunt. The backoff starts over after this long without a retry being due.
const MAX_DELAY: Duration = Duration::from_secs(3600);
/// Delay after a hunt's retry. It limits the cost of a dataset that keeps coming and going.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), MAX_DELAY);

type HuntId = (CorpusId, RulesetId);

/// The retries that one leader tracks, for each active hunt.
#[derive(Default)]
pub(crate) struct Retries(BTreeMap<HuntId, HuntRetry>);

#[derive(Default)]
struct HuntRetry {
    /// The corpus's datasets at the last check, if they were all served.
    served: Option<Vec<Name>>,
    /// The segments to retry if their lookups have failed.
    candidates: BTreeSet<SegmentOrdinal>,
    /// The part of `candidates` that was ready for a retry at the last check.
    failed: Vec<SegmentOrdinal>,
    attempts: u32,
    not_before: Option<Instant>,
}

impl Retries {
    /// Requests the retries that are due. Leader only.
    pub(crate) async fn step(
        &mut self,
        replica: &Replica,
        reports: &DatasetWarnings,
        rescans: &Rescans,
    ) -> Result<(), Failure> {
        let (now, (_, state)) = (Instant::now(), replica.view.clone_state());
        let due = self.due(&state, now, |corpus| reports.are_served(&corpus.key.tenant, &corpus.spec.datasets));
        let scope = RescanScope::Exceptions { kinds: vec![Exception::Unreadable], automatic: true };
        rescans.request(due.clone(), scope, None).await?;
        self.record(&due, now);
        Ok(())
    }

    /// Returns the hunts to retry. A hunt is returned until its retry is recorded.
    ///
    /// Runs in O(hunts), plus O(exceptions) for the hunts whose datasets have changed.
    fn due(&mut self, state: &State, now: Instant, is_served: impl Fn(&Corpus) -> bool) -> Vec<HuntId> {
        let (mut before, mut due) = (std::mem::take(&mut self.0), Vec::new());
        for (id, corpus) in state.corpora().filter(|(id, _)| state.is_corpus_writable(*id)) {
            let served = is_served(corpus).then_some(&corpus.spec.datasets);
            let running = LazyCell::new(|| Vec::from_iter(job::readers(state, id).map(|(_, segment)| segment)));
            for (ruleset, version, coverage) in state.active_hunts(id) {
                let mut hunt = before.remove(&(id, ruleset)).unwrap_or_default();
                if hunt.served.as_ref() != served {
                    hunt.served = served.cloned();
                    hunt.candidates.clear();
                    if served.is_some() {
                        hunt.candidates.extend(coverage.segments_with(&[Exception::Unreadable]));
                        hunt.candidates.extend(running.iter().copied());
                    }
                }
                hunt.find_failed(corpus, coverage, version);
                if !hunt.failed.is_empty() && hunt.not_before.is_none_or(|time| time <= now) {
                    due.push((id, ruleset));
                }
                self.0.insert((id, ruleset), hunt);
            }
        }
        due
    }

    /// Records that the retries of `hunts` were committed.
    fn record(&mut self, hunts: &[HuntId], now: Instant) {
        for id in hunts {
            let Some(hunt) = self.0.get_mut(id) else { continue };
            for segment in std::mem::take(&mut hunt.failed) {
                hunt.candidates.remove(&segment);
            }
            let was_quiet = hunt.not_before.is_none_or(|time| time + MAX_DELAY <= now);
            hunt.attempts = if was_quiet { 1 } else { hunt.attempts.saturating_add(1) };
            hunt.not_before = Some(now + BACKOFF.after(hunt.attempts));
        }
    }
}

impl HuntRetry {
    /// Drops the candidates that need no retry, and updates `failed`. A pending segment waits for its result.
    fn find_failed(&mut self, corpus: &Corpus, coverage: &Coverage, version: RulesetVersion) {
        let is_pending = |segment: &SegmentOrdinal| coverage.is_pending(*segment, version);
        self.candidates.retain(|segment| {
            corpus.segment(*segment).is_some() && (is_pending(segment) || has_failed_lookup(coverage, *segment))
        });
        self.failed = self.candidates.iter().copied().filter(|segment| !is_pending(segment)).collect();
    }
}

/// Returns whether rules ran without a dataset on a file of the segment.
fn has_failed_lookup(coverage: &Coverage, segment: SegmentOrdinal) -> bool {
    let mut reasons = coverage.reasons_of(segment).into_iter().flat_map(|reasons| reasons.iter());
    // A file that matched has no reason. Its failed lookup is recorded as a rule failure.
    let mut matched = coverage.partly_scanned_of(segment);
    reasons.any(|(reason, _)| reason == LOOKUP_FAILED)
        || (coverage.rule_failures_of(segment) > 0 && matched.any(|(_, outcome)| outcome == Exception::Unreadable))
}

#[cfg(test)]
mod tests {
    use scheduling::{AttemptResult, Command, ScanDone, SegmentGrant};
    use types::{FileOrdinal, LeaseId};

    use super::*;
    use crate::testing::fixtures::{SESSION, commit, set_datasets, state_with};

    const HUNT: HuntId = (CorpusId(1), RulesetId(1));

    /// A hunt of one file in a corpus with a dataset.
    struct Fixture {
        state: State,
        index: u64,
        retries: Retries,
        now: Instant,
    }

    impl Fixture {
        fn new() -> Self {
            let mut state = state_with(&[("red", 1)]);
            set_datasets(&mut state, 100, &["known"]);
            Self { state, index: 100, retries: Retries::default(), now: Instant::now() }
        }

        fn commit(&mut self, command: Command) {
            self.index += 1;
            commit(&mut self.state, self.index, command);
        }

        fn start_scan(&mut self) -> LeaseId {
            let (corpus, segment, rulesets) = (HUNT.0, SegmentOrdinal(0), vec![HUNT.1]);
            let grants = vec![SegmentGrant { session: SESSION, corpus, segment, rulesets }];
            self.commit(Command::GrantSegments { grants });
            LeaseId { index: self.index, slot: 0 }
        }

        fn fail(&mut self, lease: LeaseId, reason: &str) {
            let mut done = ScanDone { excepted: vec![(FileOrdinal(0), Exception::Unreadable)], ..ScanDone::default() };
            done.reasons.add(reason, [FileOrdinal(0)]);
            self.commit(Command::SettleCompact { lease, outcome: AttemptResult::Done(done), others: Vec::new() });
        }

        fn scan_and_fail(&mut self, reason: &str) {
            let lease = self.start_scan();
            self.fail(lease, reason);
        }

        /// Lets a second pass, commits the retry if it is due, and returns whether it was.
        fn tick(&mut self, is_served: bool) -> bool {
            self.now += Duration::from_secs(1);
            let hunts = self.retries.due(&self.state, self.now, |_| is_served);
            self.retries.record(&hunts, self.now);
            let is_due = hunts == [HUNT];
            let scope = RescanScope::Exceptions { kinds: vec![Exception::Unreadable], automatic: true };
            self.commit(Command::Rescan { hunts, scope });
            is_due
        }
    }

    #[test]
    fn failed_lookup_is_retried_once_when_its_dataset_is_served() {
        let mut fixture = Fixture::new();
        fixture.scan_and_fail(LOOKUP_FAILED);
        assert_eq!([false, false, true].map(|is_served| fixture.tick(is_served)), [false, false, true]);
        fixture.scan_and_fail(LOOKUP_FAILED);
        assert!((0..100).all(|_| !fixture.tick(true)));

        fixture.index += 1;
        set_datasets(&mut fixture.state, fixture.index, &[]);
        assert!(fixture.tick(true), "the dataset was removed from the corpus");
    }

    #[test]
    fn scan_that_was_running_without_the_dataset_is_retried_when_it_ends() {
        let mut fixture = Fixture::new();
        let lease = fixture.start_scan();
        assert_eq!([false, true, true].map(|is_served| fixture.tick(is_served)), [false; 3]);
        fixture.fail(lease, LOOKUP_FAILED);
        assert!(fixture.tick(true));
    }

    #[test]
    fn other_read_errors_start_no_retry() {
        let mut fixture = Fixture::new();
        fixture.scan_and_fail("403 Forbidden");
        assert_eq!([false, true].map(|is_served| fixture.tick(is_served)), [false; 2]);
    }

    #[test]
    fn flapping_dataset_backs_off() {
        let mut fixture = Fixture::new();
        fixture.scan_and_fail(LOOKUP_FAILED);
        let mut retries = 0;
        for second in 0..1_000 {
            if fixture.tick(second % 2 == 0) {
                retries += 1;
                fixture.scan_and_fail(LOOKUP_FAILED);
            }
        }
        assert!((9..=11).contains(&retries), "{retries}");
    }
}
