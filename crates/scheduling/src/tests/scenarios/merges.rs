//! Tests that merges change the segments of a corpus without changing anything that users see.

use std::collections::BTreeMap;

use types::{
    CorpusId, Exception, FileOrdinal, LeaseId, RuleFailures, RulesetId, SegmentDescriptor, SegmentOrdinal, Timestamp,
};

use crate::{
    AttemptResult, Command, CompactionCommand, CompactionResult, Event, FAILED_ATTEMPTS_LIMIT, Grant, MergedResult,
    Reasons, Rejection, RescanScope, RulesetState, SCALE_FORMAT, ScanDone, State, TenantState, ValuesObject, Work,
    tests::harness::{Job, Scenario, clean, destination_spec, failed, found, put_destination, scan, target},
};

fn compact(corpus: CorpusId, sources: &[u32]) -> Work {
    Work::Compact { corpus, sources: sources.iter().copied().map(SegmentOrdinal).collect() }
}

pub(super) fn settle(lease: LeaseId, result: CompactionResult) -> Command {
    Command::Compaction(CompactionCommand::Settle { lease, result })
}

impl Scenario {
    /// Commits the first result of a segment at version 1.
    pub(super) fn scan_first(
        &mut self,
        (corpus, ruleset): (CorpusId, RulesetId),
        segment: u32,
        outcome: &AttemptResult,
    ) {
        let job = self.grant("scanner", scan(corpus, segment, &[target(ruleset, None, 1)]));
        self.commit(Command::SettleAttempt { lease: job.lease, results: job.results(outcome) });
    }

    /// Runs a listing that reports files of a segment as gone.
    pub(super) fn remove_files(&mut self, corpus: CorpusId, segment: u32, files: impl IntoIterator<Item = u32>) {
        let listing = self.start_listing(corpus);
        let gone = vec![(SegmentOrdinal(segment), files.into_iter().map(FileOrdinal).collect())];
        self.accept(Command::AppendSegments { lease: listing.lease, segments: Vec::new(), gone });
        self.finish_listing(&listing);
    }

    pub(super) fn start_merge(&mut self, corpus: CorpusId, sources: &[u32]) -> Job {
        self.grant("merger", compact(corpus, sources))
    }

    /// Returns what a worker reports if the omitted files have no findings.
    pub(super) fn merge_report(&mut self, lease: LeaseId) -> (SegmentDescriptor, Vec<MergedResult>) {
        let job = self.state.compaction_job(lease).unwrap();
        let files = job.sources.iter().map(|it| it.segment.files - u32::try_from(it.omit.len()).unwrap()).sum();
        let results = job.targets.iter().map(|target| {
            let found = || target.inputs.iter().filter_map(|input| input.findings);
            let coverage = self.coverage(job.corpus, target.ruleset);
            MergedResult {
                ruleset: target.ruleset,
                matched: found().map(|object| object.files).sum(),
                findings: found().map(|object| object.findings).sum(),
                rule_failures: target.inputs.iter().map(|input| coverage.rule_failures_of(input.segment)).sum(),
                values: if target.values.is_empty() { ValuesObject::Unrecorded } else { ValuesObject::Written },
            }
        });
        let results = results.collect();
        (self.segment(files), results)
    }

    /// Commits a merge's result, and returns the event that follows the end of its lease.
    pub(super) fn finish_merge(&mut self, job: &Job) -> Event {
        let (segment, results) = self.merge_report(job.lease);
        self.commit(settle(
            job.lease,
            CompactionResult::Done { segment, index_format: 0, results, identity_level: None },
        ))
        .remove(1)
    }

    #[track_caller]
    pub(in crate::tests) fn merge(&mut self, corpus: CorpusId, sources: &[u32]) {
        let job = self.start_merge(corpus, sources);
        let event = self.finish_merge(&job);
        assert!(matches!(event, Event::SegmentsMerged { .. }), "{event:?}");
    }

    pub(super) fn live(&self, corpus: CorpusId) -> Vec<(u32, u32)> {
        self.state.corpus(corpus).unwrap().segments().map(|(ordinal, segment)| (ordinal.0, segment.files)).collect()
    }

    /// Asserts that the state survives a snapshot, and the validation of a move.
    #[track_caller]
    pub(super) fn assert_portable(&self) {
        let reread: State = rmp_serde::from_slice(&rmp_serde::to_vec_named(&self.state).unwrap()).unwrap();
        assert_eq!(reread, self.state);
        let copy = self.state.export(&types::Tenant::default());
        assert_eq!(copy.0.format, if self.state.has_lifecycle() { crate::LIFECYCLE_FORMAT } else { SCALE_FORMAT });
        let chunks = copy.to_chunks();
        let manifest = crate::StateManifest::new(1, true, &chunks);
        assert_eq!(TenantState::assemble(&manifest, |it| chunks.iter().find(|chunk| chunk.digest() == *it)), Ok(copy));
    }

    fn merge_rejection(&mut self, corpus: CorpusId, sources: &[u32]) -> Rejection {
        let session = self.session("merger");
        match self
            .commit(Command::GrantLeases { grants: vec![Grant { session, work: compact(corpus, sources) }] })
            .pop()
        {
            Some(Event::Rejected { rejection }) => rejection,
            event => panic!("not rejected: {event:?}"),
        }
    }
}

#[test]
fn merge_renumbers_files_and_keeps_receipts_and_alerts() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(4);
    scenario.accept(put_destination("hook", destination_spec(), true));
    let mut reasons = Reasons::default();
    reasons.add("permission denied", [FileOrdinal(3)]);
    let detailed = ScanDone {
        matched: 1,
        findings: 4,
        excepted: vec![(FileOrdinal(3), Exception::Unreadable)],
        reasons,
        rule_failures: RuleFailures { files: 2, rules: BTreeMap::from([("r".to_owned(), "too slow".to_owned())]) },
        index_excluded: 5,
        ..ScanDone::default()
    };
    let outcomes = [found(2, 3, &[(9, Exception::Gone)]), clean(), AttemptResult::Done(detailed), clean()];
    (0..).zip(&outcomes).for_each(|(segment, outcome)| scenario.scan_first((corpus, rules), segment, outcome));
    scenario.remove_files(corpus, 3, [0, 7]);
    let (receipt, entries) = (scenario.hunt(corpus, rules, 1), scenario.entries());
    assert_eq!((receipt.index_excluded, receipt.missing_files), (5, 1));

    let job = scenario.start_merge(corpus, &[0, 2, 3]);
    assert_eq!(scenario.state.corpus(corpus).unwrap().scan_jobs(), 0);
    let merged = SegmentOrdinal(4);
    assert_eq!(scenario.finish_merge(&job), Event::SegmentsMerged { corpus, segment: merged, sources: 3, omitted: 0 });

    assert_eq!(scenario.live(corpus), [(1, 10), (4, 30)]);
    assert_eq!((scenario.hunt(corpus, rules, 1), scenario.entries()), (receipt, entries));
    let (stored, coverage) = (scenario.state.corpus(corpus).unwrap(), scenario.coverage(corpus, rules));
    assert_eq!((stored.segment(SegmentOrdinal(2)), stored.next_ordinal().0), (None, 5));
    assert!(stored.gone_of(merged).map(|file| file.0).eq([20, 27]));
    let excepted: Vec<_> = coverage.excepted_of(merged).map(|(file, exception)| (file.0, exception)).collect();
    assert_eq!(excepted, [(9, Exception::Gone), (13, Exception::Unreadable)]);
    assert_eq!(coverage.reasons_of(merged).unwrap().get(FileOrdinal(13)), Some("permission denied"));
    let findings: Vec<_> =
        coverage.findings().map(|(segment, it)| (segment, it.lease, it.files, it.findings)).collect();
    assert_eq!(findings, [(merged, job.lease, 3, 7)]);
    scenario.assert_portable();
}

#[test]
fn sources_must_be_live_free_and_equally_far() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(5);
    (0..3).for_each(|segment| scenario.scan_first((corpus, rules), segment, &clean()));
    (0..FAILED_ATTEMPTS_LIMIT).for_each(|_| scenario.scan_first((corpus, rules), 3, &failed()));
    scenario.accept(Command::Repair {
        corpus,
        rescan: vec![(rules, vec![SegmentOrdinal(2)])],
        list_now: false,
        lost_identities: Vec::new(),
    });
    scenario.list(corpus, &[10, 4_096]);
    let cases: [(&[u32], &str); 7] = [
        (&[0], "nothing to gain"),
        (&[0, 2], "being rescanned"),
        (&[0, 3], "abandoned"),
        (&[0, 4], "done and pending"),
        (&[4, 5], "sweep and fresh"),
        (&[5, 6], "too many files"),
        (&[0, 9], "unknown"),
    ];
    for (sources, why) in cases {
        assert_eq!(scenario.merge_rejection(corpus, sources), Rejection::NotPending, "{why}");
    }
    for sources in [&[][..], &[1, 0], &[0, 0]] {
        assert!(matches!(scenario.merge_rejection(corpus, sources), Rejection::Malformed { .. }));
    }
    scenario.merge(corpus, &[0, 1]);
    assert_eq!(scenario.merge_rejection(corpus, &[0, 1]), Rejection::NotPending);
}

#[test]
fn unscanned_segments_keep_their_kind_of_alert() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    scenario.accept(put_destination("hook", destination_spec(), true));
    scenario.list(corpus, &[10, 10]);
    let job = scenario.start_merge(corpus, &[0, 1]);
    let rules = scenario.push("rules", &["a"]);
    scenario.finish_merge(&job);
    scenario.set_state("rules", RulesetState::Paused);
    scenario.list(corpus, &[10, 10]);
    scenario.merge(corpus, &[3, 4]);
    scenario.assert_portable();
    scenario.set_state("rules", RulesetState::Active);
    [2, 5].into_iter().for_each(|segment| scenario.scan_first((corpus, rules), segment, &found(1, 1, &[])));
    assert!(scenario.entries().iter().map(|entry| (entry.segment.0, entry.live)).eq([(2, false), (5, true)]));
    assert_eq!(scenario.hunt(corpus, rules, 1).pending_files, 0);
}

#[test]
fn rescan_during_a_merge_rejects_its_result() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    (0..2).for_each(|segment| scenario.scan_first((corpus, rules), segment, &found(1, 1, &[])));
    let job = scenario.start_merge(corpus, &[0, 1]);
    let (segment, results) = scenario.merge_report(job.lease);
    let scope = RescanScope::Everything { before: Timestamp(u64::MAX) };
    scenario.accept(Command::Rescan { hunts: vec![(corpus, rules)], scope });
    let events = scenario
        .commit(settle(job.lease, CompactionResult::Done { segment, index_format: 0, results, identity_level: None }));
    assert_eq!(events[1..], [Event::Rejected { rejection: Rejection::NotPending }]);
    assert_eq!(scenario.live(corpus), [(0, 10), (1, 10)]);
    assert_eq!(scenario.finish_all(), 2);
}

#[test]
fn result_that_does_not_add_up_fails_the_job() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    (0..2).for_each(|segment| scenario.scan_first((corpus, rules), segment, &found(1, 2, &[])));
    let existing = scenario.state.corpus(corpus).unwrap().segment(SegmentOrdinal(0)).unwrap().manifest;
    for mistake in 0..5 {
        let job = scenario.start_merge(corpus, &[0, 1]);
        assert_eq!(job.attempt, mistake + 1);
        let (mut segment, mut results) = scenario.merge_report(job.lease);
        match mistake {
            0 => segment.files -= 1,
            1 => segment.bytes -= 1,
            2 => segment.manifest = existing,
            3 => results[0].findings -= 1,
            _ => results.clear(),
        }
        let events = scenario.commit(settle(
            job.lease,
            CompactionResult::Done { segment, index_format: 0, results, identity_level: None },
        ));
        assert_eq!(events[1..], [Event::CompactionFailed { corpus }], "mistake {mistake}");
        assert_eq!(scenario.live(corpus), [(0, 10), (1, 10)]);
    }
}

#[test]
fn merge_renumbers_packed_programs() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(2);
    let packed =
        |file| AttemptResult::Done(ScanDone { packed: [(FileOrdinal(file), 2)].into(), ..ScanDone::default() });
    scenario.scan_first((corpus, rules), 0, &packed(1));
    scenario.scan_first((corpus, rules), 1, &packed(3));
    assert_eq!(scenario.state.format(), crate::PACKED_FORMAT);

    let job = scenario.start_merge(corpus, &[0, 1]);
    scenario.finish_merge(&job);
    let merged: Vec<_> = scenario.coverage(corpus, rules).packed_of(SegmentOrdinal(2)).collect();
    assert_eq!(merged, [(FileOrdinal(1), 2), (FileOrdinal(13), 2)]);
    let hunt = scenario.hunt(corpus, rules, 1);
    assert_eq!((hunt.packed_programs, hunt.outcomes.clean), (4, 20));
}

#[test]
fn rescan_at_the_same_version_keeps_the_excluded_files() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(1);
    let excluding = |index_excluded| AttemptResult::Done(ScanDone { index_excluded, ..ScanDone::default() });
    scenario.scan_first((corpus, rules), 0, &excluding(11));
    assert_eq!(scenario.hunt(corpus, rules, 1).pending_files, 10, "a segment of 10 files");
    scenario.scan_first((corpus, rules), 0, &excluding(8));
    scenario.accept(Command::Repair {
        corpus,
        rescan: vec![(rules, vec![SegmentOrdinal(0)])],
        list_now: false,
        lost_identities: Vec::new(),
    });
    assert_eq!(scenario.hunt(corpus, rules, 1).index_excluded, 0);
    scenario.scan_next(&found(3, 3, &[]));
    assert_eq!(scenario.hunt(corpus, rules, 1).index_excluded, 7, "at most the clean files");
    scenario.push("rules", &["a", "b"]);
    scenario.scan_next(&excluding(2));
    assert_eq!([1, 2].map(|version| scenario.hunt(corpus, rules, version).index_excluded), [7, 2]);
}
