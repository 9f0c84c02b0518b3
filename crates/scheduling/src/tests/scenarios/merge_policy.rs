//! Which segments the leader chooses to merge, and when.

use types::{ArchiveLimits, CorpusId, CorpusSpec, SegmentArchives};

use super::merges::settle;
use crate::{
    AttemptResult, Command, CompactionResult, MergePlanner, ScanDone,
    tests::harness::{Scenario, clean, found},
};

fn unscanned(files: &[u32]) -> (Scenario, CorpusId) {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    scenario.list(corpus, files);
    (scenario, corpus)
}

fn candidates(scenario: &Scenario, corpus: CorpusId, is_quiet: bool) -> Option<Vec<u32>> {
    let sources = scenario.state.compaction_candidates(corpus, scenario.now(), is_quiet)?;
    Some(sources.into_iter().map(|source| source.0).collect())
}

#[test]
fn files_that_arrive_one_by_one_are_rewritten_a_few_times() {
    const FILES: u32 = 5_000;
    let ((mut scenario, corpus), mut rewritten) = (unscanned(&[]), 0);
    for file in 1..=FILES {
        scenario.list(corpus, &[1]);
        while let Some(sources) = candidates(&scenario, corpus, file == FILES) {
            scenario.merge(corpus, &sources);
            rewritten += scenario.live(corpus).pop().unwrap().1;
        }
        assert!(scenario.live(corpus).len() < 64);
    }
    assert!(rewritten <= 7 * FILES, "{rewritten}");
    assert!(scenario.live(corpus).len() <= 6, "{:?}", scenario.live(corpus));
}

#[test]
fn large_segments_are_not_rewritten_for_small_ones() {
    let (scenario, corpus) = unscanned(&[2_049, 1, 2_000, 2, 3_000]);
    assert_eq!(candidates(&scenario, corpus, true), Some(vec![1, 3]));
    assert_eq!(candidates(&scenario, corpus, false), None);
    let (scenario, corpus) = unscanned(&[1_500; 3]);
    assert_eq!(candidates(&scenario, corpus, false), Some(vec![0, 1]), "they fill a segment");
}

#[test]
fn pending_segments_and_too_many_findings_are_left_out() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(6);
    let outcomes = [found(1, 25_001, &[]), clean(), found(1, 25_000, &[]), found(1, 25_000, &[]), found(1, 1, &[])];
    assert_eq!(candidates(&scenario, corpus, true), None);
    (0..).zip(&outcomes).for_each(|(segment, outcome)| scenario.scan_first((corpus, rules), segment, outcome));
    assert_eq!(candidates(&scenario, corpus, true), Some(vec![1, 2, 3]));
}

#[test]
fn members_limit_a_merge_if_the_corpus_opens_containers() {
    let (mut scenario, corpus, rules) = Scenario::with_segments(4);
    let stored = scenario.state.corpus(corpus).unwrap().clone();
    let put = |limits| Command::PutCorpus {
        key: stored.key.clone(),
        spec: CorpusSpec { archives: Some(limits), ..stored.spec.clone() },
    };
    scenario.accept(put(ArchiveLimits::DEFAULT));
    for (segment, members) in (0..).zip([600_000, 500_000, 500_000, 500_000]) {
        let archives = Some(SegmentArchives { files: 1, members, ..SegmentArchives::default() });
        scenario.scan_first(
            (corpus, rules),
            segment,
            &AttemptResult::Done(ScanDone { archives, ..ScanDone::default() }),
        );
    }
    assert_eq!(candidates(&scenario, corpus, true), Some(vec![0, 1, 2, 3]));
    scenario.accept(put(ArchiveLimits::MAX));
    assert_eq!(candidates(&scenario, corpus, true), Some(vec![1, 2]));
}

#[test]
fn only_a_merge_with_too_many_members_is_given_up() {
    let too_many = "the segments together list more archive members than one segment can";
    for (reason, expected) in [(too_many, None), ("lost", Some(vec![0, 1]))] {
        let (mut scenario, corpus) = unscanned(&[1, 1]);
        for _ in 0..9 {
            let sources = candidates(&scenario, corpus, true).unwrap();
            let job = scenario.start_merge(corpus, &sources);
            scenario.accept(settle(job.lease, CompactionResult::Failed { reason: reason.to_owned() }));
            scenario.wait_ms(1 << 30);
        }
        assert_eq!(candidates(&scenario, corpus, true), expected);
    }
}

#[test]
fn damaged_segment_does_not_keep_others_from_merging() {
    let (mut scenario, corpus) = unscanned(&[1; 64]);
    for _ in 0..10 {
        while let Some(sources) = candidates(&scenario, corpus, true) {
            if sources.contains(&5) {
                let job = scenario.start_merge(corpus, &sources);
                scenario.accept(settle(job.lease, CompactionResult::Failed { reason: "lost".to_owned() }));
            } else {
                scenario.merge(corpus, &sources);
            }
        }
        scenario.wait_ms(1 << 30);
    }
    assert!(scenario.live(corpus).len() <= 6, "{:?}", scenario.live(corpus));
    scenario.assert_portable();
}

#[test]
fn few_segments_are_merged_after_a_quiet_period() {
    let ((mut scenario, corpus), mut planner) = (unscanned(&[1, 1]), MergePlanner::default());
    let mut next_after = |scenario: &mut Scenario, wait_ms| {
        scenario.wait_ms(wait_ms);
        planner.next(&scenario.state, corpus, scenario.now()).map(|sources| sources.len())
    };
    assert_eq!(next_after(&mut scenario, 0), None);
    scenario.list(corpus, &[1]);
    assert_eq!([20_000, 29_000, 1_000].map(|wait_ms| next_after(&mut scenario, wait_ms)), [None, None, Some(3)]);
    scenario.merge(corpus, &[0, 1]);
    assert_eq!(next_after(&mut scenario, 0), Some(2), "a merge does not end the quiet period");
}

#[test]
fn one_search_sorts_only_the_newest_segments() {
    let (mut scenario, corpus) = unscanned(&[1; 4_096]);
    scenario.list(corpus, &[1; 4_096]);
    scenario.list(corpus, &[1; 100]);
    let sources = MergePlanner::default().next(&scenario.state, corpus, scenario.now()).unwrap();
    assert_eq!(Vec::from_iter(sources.iter().map(|source| source.0)), Vec::from_iter(100..612));
}
