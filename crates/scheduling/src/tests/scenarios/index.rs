//! Building content indexes, and ordering hunts by how well an index serves them.

use types::{CorpusId, IndexSpec, RulesetId, SegmentOrdinal};

use crate::{
    AttemptResult, Capabilities, Command, IndexReport, IndexResult, SCALE_FORMAT, ScanDone, Work,
    tests::harness::{Job, Scenario},
};

/// Returns a corpus with the index on and its segments pending, and the capable workers `a` and `b`.
fn indexed_corpus(segments: usize) -> (Scenario, CorpusId) {
    let (mut scenario, corpus, _) = Scenario::with_segments(segments);
    scenario.respecify(corpus, |spec| (spec.index, spec.no_compaction) = (Some(IndexSpec::DEFAULT), true));
    scenario.upgrade_workers(&["a", "b"]);
    (scenario, corpus)
}

fn index(corpus: CorpusId, segment: u32) -> Work {
    Work::Index { corpus, segment: SegmentOrdinal(segment) }
}

fn reporting(report: IndexReport) -> AttemptResult {
    AttemptResult::Done(ScanDone { index: Some(report), ..ScanDone::default() })
}

fn end(scenario: &mut Scenario, job: &Job, result: IndexResult) {
    assert_eq!(scenario.commit(Command::SettleIndex { lease: job.lease, result }).len(), 1);
}

#[test]
fn backfill_indexes_what_scans_left_out_one_job_per_worker() {
    let (mut scenario, corpus) = indexed_corpus(3);
    assert!(scenario.planned("a", 9).iter().all(|work| matches!(work, Work::Scan { .. })));
    scenario.scan_next(&reporting(IndexReport::Written { format: 1 }));
    scenario.finish_all();
    assert_eq!(scenario.planned("a", 9), [index(corpus, 1)]);
    let first = scenario.grant_to("a").unwrap();
    assert_eq!((scenario.planned("a", 9), scenario.planned("b", 9)), (vec![], vec![index(corpus, 2)]));
    end(&mut scenario, &first, IndexResult::Done { format: 1, identity_level: None });
    assert_eq!(scenario.stored(corpus).index.count(), 2);
    scenario.respecify(corpus, |spec| spec.index = None);
    assert_eq!((scenario.stored(corpus).index.count(), scenario.planned("a", 9)), (0, vec![]));
}

#[test]
fn failed_or_lost_index_job_backs_off() {
    let (mut scenario, corpus) = indexed_corpus(1);
    scenario.finish_all();
    let job = scenario.grant_to("a").unwrap();
    end(&mut scenario, &job, IndexResult::Failed { reason: "disk full".to_owned() });
    assert_eq!(scenario.stored(corpus).index.last_error.as_deref(), Some("disk full"));
    scenario.wait_ms(1_000);
    scenario.grant_to("b").unwrap();
    scenario.lose("b");
    scenario.wait_ms(1_999);
    assert_eq!(scenario.planned("a", 1), []);
    scenario.wait_ms(1);
    let job = scenario.grant_to("a").unwrap();
    end(&mut scenario, &job, IndexResult::Done { format: 1, identity_level: None });
    assert_eq!((job.attempt, &scenario.stored(corpus).index.last_error), (3, &None));
}

#[test]
fn lost_or_outdated_index_is_built_again() {
    let (mut scenario, corpus) = indexed_corpus(1);
    scenario.scan_next(&reporting(IndexReport::Written { format: 1 }));
    let session = scenario.session("b");
    scenario.planner.set_capabilities(
        session,
        Capabilities { incremental: true, index_format: 2, yara_x: true, ..Capabilities::default() },
    );
    assert_eq!(scenario.planned("a", 1), []);
    let job = scenario.grant_to("b").unwrap();
    end(&mut scenario, &job, IndexResult::Done { format: 2, identity_level: None });
    scenario.push("second", &["b"]);
    scenario.scan_next(&reporting(IndexReport::Written { format: 1 }));
    assert_eq!(scenario.stored(corpus).index.format_of(SegmentOrdinal(0)), Some(2));
    scenario.push("third", &["c"]);
    let job = scenario.grant_to("a").unwrap();
    let command = Command::SettleAttempt { lease: job.lease, results: job.results(&reporting(IndexReport::Lost)) };
    assert_eq!(command.format(), SCALE_FORMAT);
    scenario.commit(command);
    assert_eq!(scenario.planned("a", 1), [index(corpus, 0)]);
}

#[test]
fn selective_hunt_finishes_before_a_weak_one() {
    let (mut scenario, corpus) = indexed_corpus(4);
    (0..4).for_each(|_| scenario.scan_next(&reporting(IndexReport::Written { format: 1 })));
    let (weak, selective) = (scenario.push("weak", &["w"]), scenario.push("selective", &["s"]));
    let mut order: Vec<Vec<RulesetId>> = Vec::new();
    while let Some(job) = scenario.grant_to("a") {
        let mut results = job.results(&AttemptResult::Done(ScanDone::default()));
        for result in results.iter_mut().filter(|result| result.ruleset == selective) {
            result.outcome = AttemptResult::Done(ScanDone { index_excluded: 9, ..ScanDone::default() });
        }
        order.push(results.iter().map(|result| result.ruleset).collect());
        let command = Command::SettleAttempt { lease: job.lease, results };
        scenario.planner.observe(&scenario.state, job.lease, &command);
        scenario.commit(command);
    }
    assert_eq!(order, [vec![vec![weak, selective]], vec![vec![selective]; 3], vec![vec![weak]; 3]].concat());
    assert_eq!(scenario.hunt(corpus, selective, 1).index_excluded, 36);
}
