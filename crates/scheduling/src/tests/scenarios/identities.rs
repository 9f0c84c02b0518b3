//! Identity levels, and their backfill, compaction, repair and transfer.

use types::{CorpusId, IdentityLevel, SegmentOrdinal, Tenant};

use super::merges::settle;
use crate::{
    AttemptResult, Backlog, Capabilities, Command, CompactionResult, HuntState, IDENTITIES_FORMAT, IndexResult,
    ScanDone, TenantObject, Work,
    tests::harness::{Job, Scenario, failed},
};

const DAY_MS: u64 = 24 * 3_600_000;

/// Connects the worker `new`, which maintains identities, and the worker `old`, which does not.
fn connect(scenario: &mut Scenario) {
    scenario.upgrade_workers(&["old"]);
    scenario.planner.set_format(IDENTITIES_FORMAT);
    let session = scenario.session("new");
    scenario.planner.set_capabilities(
        session,
        Capabilities { incremental: true, identities: true, backfills: true, ..Capabilities::default() },
    );
}

/// Returns a corpus that has no content index and is not listed again, with one segment for each scan's report.
fn scanned(reports: &[Option<u32>]) -> (Scenario, CorpusId) {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus_listed_every("files", u64::MAX);
    scenario.respecify(corpus, |spec| spec.no_compaction = true);
    scenario.list(corpus, &vec![10; reports.len()]);
    let rules = scenario.push("rules", &["a"]);
    (0..).zip(reports).for_each(|(segment, level)| scenario.scan_first((corpus, rules), segment, &reporting(*level)));
    connect(&mut scenario);
    (scenario, corpus)
}

fn reporting(level: Option<u32>) -> AttemptResult {
    AttemptResult::Done(ScanDone { identity_level: level.map(IdentityLevel), ..ScanDone::default() })
}

fn levels(scenario: &Scenario, corpus: CorpusId) -> Vec<Option<u32>> {
    let stored = scenario.stored(corpus);
    stored.segments().map(|(segment, _)| stored.identities.get(segment).map(|level| level.0)).collect()
}

fn index(corpus: CorpusId, segment: u32) -> Work {
    Work::Index { corpus, segment: SegmentOrdinal(segment) }
}

fn finish(scenario: &mut Scenario, job: &Job, level: u32) {
    let result = IndexResult::Done { format: 0, identity_level: Some(IdentityLevel(level)) };
    scenario.accept(Command::SettleIndex { lease: job.lease, result });
}

#[test]
fn only_a_first_scan_raises_the_level() {
    let (mut scenario, corpus) = scanned(&[Some(1)]);
    assert_eq!((levels(&scenario, corpus), scenario.state.format()), (vec![Some(1)], 12));
    for (unit, reported, expected) in [("b", Some(5), 1), ("c", None, 0), ("d", Some(1), 0)] {
        scenario.push("rules", &[unit]);
        scenario.scan_next(&reporting(reported));
        assert_eq!(levels(&scenario, corpus), [Some(expected)]);
    }

    let (mut scenario, corpus) = scanned(&[Some(1)]);
    scenario.push("rules", &["b"]);
    scenario.scan_next(&reporting(Some(0)));
    assert_eq!(scenario.planned("new", 9), [index(corpus, 0)], "the object was lost");

    scenario.list(corpus, &[10]);
    let identity_level = Some(IdentityLevel::WRITTEN);
    scenario.scan_next(&AttemptResult::Done(ScanDone { identity_level, index_excluded: 1, ..ScanDone::default() }));
    assert_eq!(levels(&scenario, corpus), [Some(0), Some(0)], "the scan skipped a file");
}

#[test]
fn backfill_waits_for_format_12_and_uses_only_idle_slots() {
    let (mut scenario, corpus) = scanned(&[None, None]);
    scenario.planner.set_format(IDENTITIES_FORMAT);
    assert_eq!(scenario.planned("new", 9), []);
    scenario.accept(Command::EnableRecovery);
    assert_eq!((scenario.planned("old", 9), scenario.planned("new", 9)), (vec![], vec![index(corpus, 0)]));

    scenario.list(corpus, &[10]);
    let scan = scenario.grant_to("new").unwrap();
    assert_eq!(scan.segment(), SegmentOrdinal(2));
    scenario.settle(&scan, &reporting(Some(1)));
    for segment in 0..2 {
        let job = scenario.grant_to("new").unwrap();
        assert_eq!((&job.work, scenario.planned("new", 9)), (&index(corpus, segment), vec![]));
        assert_eq!(scenario.state.backlog(), Backlog::default());
        assert_eq!(scenario.state.hunts().map(|hunt| hunt.state).collect::<Vec<_>>(), [HuntState::CaughtUp]);
        finish(&mut scenario, &job, 1);
    }
    assert_eq!((levels(&scenario, corpus), scenario.planned("new", 9)), (vec![Some(1); 3], vec![]));
    assert!(scenario.stored(corpus).is_identified());

    let all_hashes = scenario.respecified(corpus, |spec| spec.all_hashes = true);
    assert_eq!(all_hashes.format(), 12);
    scenario.accept(all_hashes);
    assert!(!scenario.stored(corpus).is_identified());
    assert_eq!(scenario.planned("new", 9), [index(corpus, 0)]);
}

/// Returns a corpus that has these segments and no ruleset, and is not listed again.
fn unscanned(segments: &[u32]) -> (Scenario, CorpusId) {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus_listed_every("files", u64::MAX);
    scenario.list(corpus, segments);
    scenario.accept(Command::EnableRecovery);
    scenario.planner.set_ruleset_wait(10_000);
    connect(&mut scenario);
    (scenario, corpus)
}

#[test]
fn files_are_hashed_without_a_ruleset_unless_one_follows_soon() {
    let (mut scenario, corpus) = unscanned(&[10]);
    assert_eq!(scenario.planned("new", 9), []);
    scenario.wait_ms(10_000);
    assert_eq!((scenario.planned("old", 9), scenario.planned("new", 9)), (vec![], vec![index(corpus, 0)]));

    let rules = scenario.push("rules", &["a"]);
    assert!(!scenario.planned("new", 9).contains(&index(corpus, 0)), "the scan hashes the files");
    (0..3).for_each(|_| scenario.scan_first((corpus, rules), 0, &failed()));
    assert_eq!(scenario.planned("new", 9), [index(corpus, 0)], "the segment is abandoned");
}

#[test]
fn segment_is_not_merged_while_it_is_hashed() {
    let (mut scenario, corpus) = unscanned(&[10, 10]);
    scenario.wait_ms(10_000);
    let job = scenario.grant_to("new").unwrap();
    let candidates = |it: &Scenario| it.state.compaction_candidates(corpus, it.state.now(), true);
    assert_eq!((&job.work, candidates(&scenario)), (&index(corpus, 0), None));
    finish(&mut scenario, &job, 1);
    assert_eq!(candidates(&scenario), Some(vec![SegmentOrdinal(0), SegmentOrdinal(1)]));
}

#[test]
fn new_limits_repeat_the_backfill_unless_a_hunt_rescans() {
    let (mut scenario, corpus) = unscanned(&[10]);
    scenario.wait_ms(10_000);
    let job = scenario.grant_to("new").unwrap();
    finish(&mut scenario, &job, 1);
    let lost_identities = vec![SegmentOrdinal(0)];
    let repeat = Command::Repair { corpus, rescan: Vec::new(), list_now: false, lost_identities };
    assert_eq!(scenario.state.backfills_for_new_limits(corpus), [repeat]);
    scenario.push("rules", &["a"]);
    assert_eq!(scenario.state.backfills_for_new_limits(corpus), []);
}

#[test]
fn incomplete_backfill_backs_off_until_the_files_may_be_back() {
    let (mut scenario, corpus) = scanned(&[Some(1)]);
    scenario.respecify(corpus, |spec| spec.all_hashes = true);
    let miss = |scenario: &mut Scenario| {
        let job = scenario.grant_to("new").unwrap();
        assert_eq!(job.work, index(corpus, 0));
        finish(scenario, &job, 1);
        assert_eq!(scenario.planned("new", 9), [], "it backs off");
    };
    for _ in 0..20 {
        scenario.wait_ms(DAY_MS);
        miss(&mut scenario);
    }
    scenario.respecify(corpus, |spec| spec.max_file_bytes += 1);
    miss(&mut scenario);
    let list = |scenario: &mut Scenario| {
        let listing = scenario.start_listing(corpus);
        scenario.finish_listing(&listing);
    };
    list(&mut scenario);
    miss(&mut scenario);
    list(&mut scenario);
    assert_eq!(scenario.planned("new", 9), [], "the listing found nothing new");
}

#[test]
fn merge_needs_a_capable_worker_and_keeps_the_common_level() {
    let (mut scenario, corpus) = scanned(&[Some(3), Some(5)]);
    scenario.respecify(corpus, |spec| spec.no_compaction = false);
    scenario.planned("new", 1); // starts the quiet period
    scenario.wait_ms(60_000);
    assert_eq!(scenario.planned("old", 1), []);
    let job = scenario.grant_to("new").unwrap();
    let identity_level = scenario.state.compaction_job(job.lease).unwrap().identity_level;
    let (segment, results) = scenario.merge_report(job.lease);
    scenario.accept(settle(job.lease, CompactionResult::Done { segment, results, index_format: 0, identity_level }));
    assert_eq!(levels(&scenario, corpus), [Some(1)]);
    assert_eq!(Vec::from_iter(scenario.stored(corpus).identities.containing(IdentityLevel::NONE)), [2]);
}

#[test]
fn lost_object_is_backfilled_and_copied_again_in_a_move() {
    let ((mut scenario, corpus), tenant) = (scanned(&[Some(1), Some(1)]), Tenant::default());
    let manifests = scenario.stored(corpus).segments().map(|(_, segment)| segment.manifest);
    let objects: Vec<_> = manifests.map(|manifest| TenantObject::Identities(tenant.clone(), manifest)).collect();
    let copy = scenario.state.export(&tenant);
    assert!(copy.0.format == 12 && objects.iter().all(|object| copy.objects().contains(object)));

    let lost_identities = vec![SegmentOrdinal(1), SegmentOrdinal(9)];
    scenario.accept(Command::Repair { corpus, rescan: Vec::new(), list_now: false, lost_identities });
    let damaged = scenario.state.export(&tenant);
    let job = scenario.grant_to("new").unwrap();
    assert_eq!((levels(&scenario, corpus), &job.work), (vec![Some(1), Some(0)], &index(corpus, 1)));
    finish(&mut scenario, &job, 1);
    assert_eq!(scenario.state.export(&tenant).objects_since(&damaged).last(), objects.last());
}
