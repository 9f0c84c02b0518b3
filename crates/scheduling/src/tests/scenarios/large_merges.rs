//! Merging segments into large ones, without holding up look-ups.

use types::{
    ArchiveLimits, BASE_SEGMENT_BYTES, CorpusId, IndexSpec, MAX_SEGMENT_BYTES, SegmentArchives, SegmentDescriptor,
    SegmentOrdinal,
};

use super::merges::settle;
use crate::{
    AttemptResult, Capabilities, Command, CompactionResult, Event, Grant, IndexReport, IndexResult,
    LARGE_MERGES_FORMAT, Rejection, ScanDone, Work,
    tests::harness::{Job, Scenario},
};

/// Returns a scanned corpus of `count` segments of 256 MiB, and the capable workers `a`, `b` and `c`.
fn scanned_corpus(count: usize, index: Option<IndexSpec>) -> (Scenario, CorpusId) {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    scenario.respecify(corpus, |spec| spec.index = index);
    let listing = scenario.start_listing(corpus);
    let full = |_| SegmentDescriptor { bytes: BASE_SEGMENT_BYTES, ..scenario.segment(256) };
    let segments = (0..count).map(full).collect();
    scenario.accept(Command::AppendSegments { lease: listing.lease, segments, gone: Vec::new() });
    scenario.finish_listing(&listing);
    scenario.push("rules", &["a"]);
    let report = index.map(|_| IndexReport::Written { format: 1 });
    (0..count)
        .for_each(|_| scenario.scan_next(&AttemptResult::Done(ScanDone { index: report, ..ScanDone::default() })));
    scenario.planner.set_format(LARGE_MERGES_FORMAT);
    for worker in ["a", "b", "c"] {
        let session = scenario.session(worker);
        let capable = Capabilities { incremental: true, index_format: 1, large_segments: true, ..Default::default() };
        scenario.planner.set_capabilities(session, capable);
    }
    (scenario, corpus)
}

fn compact(corpus: CorpusId, sources: std::ops::Range<u32>) -> Work {
    Work::Compact { corpus, sources: sources.map(SegmentOrdinal).collect() }
}

fn end_preparation(scenario: &mut Scenario, job: &Job, result: IndexResult) {
    let command = Command::SettleIndex { lease: job.lease, result };
    scenario.planner.observe(&scenario.state, job.lease, &command);
    scenario.accept(command);
}

fn commit_merge(scenario: &mut Scenario, job: &Job) {
    let bytes = scenario.state.compaction_job(job.lease).unwrap().sources.iter().map(|it| it.segment.bytes).sum();
    let (segment, results) = scenario.merge_report(job.lease);
    let segment = SegmentDescriptor { bytes, ..segment };
    let result = CompactionResult::Done { segment, results, index_format: 1, identity_level: None };
    assert!(matches!(scenario.commit(settle(job.lease, result))[..], [_, Event::SegmentsMerged { .. }]));
}

#[test]
fn large_merge_needs_its_log_format_and_capable_workers() {
    let (mut scenario, corpus) = scanned_corpus(17, Some(IndexSpec::DEFAULT));
    let session = scenario.session("a");
    let is_rejected = |scenario: &mut Scenario, sources| {
        let grants = vec![Grant { session, work: compact(corpus, sources) }];
        scenario.commit(Command::GrantLeases { grants }) == [Event::Rejected { rejection: Rejection::NotPending }]
    };
    assert!(is_rejected(&mut scenario, 0..2));
    assert_eq!(scenario.planned("a", 1), []);
    assert!(scenario.planner.awaits_large_merges_format(&scenario.state));
    scenario.accept(Command::EnableFormat13);
    scenario.upgrade_workers(&["old"]);
    scenario.planner.set_format(LARGE_MERGES_FORMAT);
    assert_eq!(scenario.planned("a", 1), []);
    assert!(is_rejected(&mut scenario, 0..17));
    assert!(!is_rejected(&mut scenario, 0..16));
}

#[test]
fn indexes_are_merged_in_parallel_and_beside_look_ups() {
    let (mut scenario, corpus) = scanned_corpus(32, Some(IndexSpec::DEFAULT));
    scenario.accept(Command::EnableFormat13);
    assert_eq!(scenario.state.merged_segment_count(corpus), Some(2));
    let jobs = ["a", "b"].map(|worker| scenario.grant_to(worker).unwrap());
    let sources = jobs.each_ref().map(|job| {
        let sources = scenario.planner.merge_to_prepare(&scenario.state, job.lease).unwrap();
        (sources[0].ordinal.0, sources.len())
    });
    assert_eq!(sources, [(0, 16), (16, 16)]);
    assert_eq!(scenario.planned("c", 1), [], "no compaction starts before its index exists");
    scenario.planner.want_look_ups([corpus].into());
    assert_eq!(scenario.planned("c", 1), [Work::LookUp { corpus }]);
    scenario.planner.want_look_ups([].into());

    for (job, sources) in jobs.iter().zip([0..16, 16..32]) {
        end_preparation(&mut scenario, job, IndexResult::MergePrepared);
        let merge = scenario.grant_to("c").unwrap();
        assert_eq!(merge.work, compact(corpus, sources));
        commit_merge(&mut scenario, &merge);
    }
    let stored = scenario.stored(corpus);
    assert_eq!(stored.segments().map(|(_, it)| it.bytes).collect::<Vec<_>>(), [MAX_SEGMENT_BYTES; 2]);
    assert_eq!((stored.index.count(), &stored.index.last_error), (2, &None));
    assert_eq!(scenario.state.merged_segment_count(corpus), None);
}

#[test]
fn merge_whose_preparation_failed_is_prepared_again() {
    let (mut scenario, corpus) = scanned_corpus(16, Some(IndexSpec::DEFAULT));
    scenario.accept(Command::EnableFormat13);
    let job = scenario.grant_to("a").unwrap();
    end_preparation(&mut scenario, &job, IndexResult::Failed { reason: "storage unavailable".to_owned() });
    assert_eq!(scenario.planned("a", 1), []);
    scenario.wait_ms(60_000);
    assert_eq!(scenario.planned("a", 1), [Work::Index { corpus, segment: SegmentOrdinal(0) }]);
}

#[test]
fn corpus_without_an_index_keeps_a_job_for_every_worker() {
    for (count, expected) in [(2_047, None), (2_048, Some(1_920..1_922))] {
        let (mut scenario, corpus) = scanned_corpus(count, None);
        scenario.accept(Command::EnableFormat13);
        assert_eq!(scenario.planned("a", 1).pop(), expected.map(|sources| compact(corpus, sources)));
    }
}

#[test]
fn merged_index_fits_in_memory() {
    let (mut scenario, _) = scanned_corpus(16, Some(IndexSpec { percent: 8 }));
    scenario.accept(Command::EnableFormat13);
    let job = scenario.grant_to("a").unwrap();
    assert_eq!(scenario.planner.merge_to_prepare(&scenario.state, job.lease).unwrap().len(), 12);
}

#[test]
fn estimate_agrees_with_the_policy_on_large_archives() {
    for (count, bytes, expected) in [(1_000, BASE_SEGMENT_BYTES, Some(200)), (500, 1 << 30, None)] {
        let mut scenario = Scenario::new();
        let corpus = scenario.put_corpus("files");
        scenario.respecify(corpus, |spec| {
            (spec.index, spec.archives) = (Some(IndexSpec::DEFAULT), Some(ArchiveLimits::DEFAULT));
        });
        let listing = scenario.start_listing(corpus);
        let segments = (0..count).map(|_| SegmentDescriptor { bytes, ..scenario.segment(16) }).collect();
        scenario.accept(Command::AppendSegments { lease: listing.lease, segments, gone: Vec::new() });
        scenario.finish_listing(&listing);
        let rules = scenario.push("rules", &["a"]);
        let archives = SegmentArchives { files: 16, members: 16, expanded_bytes: 4 * bytes, ..Default::default() };
        let done = AttemptResult::Done(ScanDone { archives: Some(archives), ..ScanDone::default() });
        (0..count).for_each(|segment| scenario.scan_first((corpus, rules), segment, &done));

        let stored = scenario.stored(corpus);
        let merges = scenario.state.large_merges((corpus, stored), &stored.live(), scenario.now(), true, 1);
        assert_eq!((scenario.state.merged_segment_count(corpus), merges.is_empty()), (expected, expected.is_none()));
    }
}
