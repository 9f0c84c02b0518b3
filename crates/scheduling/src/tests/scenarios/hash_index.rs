//! Tests which segments a hash index covers, and when its runs are merged.

use std::collections::BTreeMap;

use testkit::Rng;
use types::{CorpusId, Exception, FileOrdinal, SegmentOrdinal};

use crate::{
    Command, HashIndex, HashIndexCommand, IndexedSegment, Lacking, RulesetState, RunMerge, State,
    tests::{
        harness::{Scenario, clean, failed, found},
        history::{Kind, Leader},
    },
};

fn begin(corpus: CorpusId, id: u64, segments: &[u32]) -> Command {
    let segments = segments.iter().copied().map(SegmentOrdinal).collect();
    Command::HashIndex { corpus, command: HashIndexCommand::BeginBuild { id, segments } }
}

/// Finishes a build whose segments have `rows` rows each, and a count of 1.
fn finish(corpus: CorpusId, id: u64, segments: &[u32], rows: u32, lacking: Lacking) -> Command {
    let record = IndexedSegment { pack: id, start: 0, rows, counts: vec![(0, 1)], lacking };
    let segments = segments.iter().map(|segment| (SegmentOrdinal(*segment), record.clone())).collect();
    Command::HashIndex { corpus, command: HashIndexCommand::FinishBuild { id, buckets: 1, segments } }
}

pub(super) fn build(scenario: &mut Scenario, corpus: CorpusId, id: u64, segments: &[u32], rows: u32, lacking: Lacking) {
    scenario.accept(begin(corpus, id, segments));
    scenario.accept(finish(corpus, id, segments, rows, lacking));
}

fn index(state: &State, corpus: CorpusId) -> &HashIndex {
    &state.corpus(corpus).unwrap().hash_index
}

fn covered(state: &State, corpus: CorpusId) -> Vec<u32> {
    let covered = index(state, corpus).covered();
    assert_eq!(index(state, corpus).totals().values().sum::<u64>(), covered.len());
    covered.into_iter().collect()
}

#[test]
fn only_a_successful_job_leaves_its_segment_covered() {
    let (mut scenario, corpus, _) = Scenario::with_segments(4);
    build(&mut scenario, corpus, 1, &[0, 1, 2, 3], 1, Lacking::Nothing);
    let jobs = scenario.grant_many("scanner", 4);
    scenario.settle(&jobs[0], &found(0, 0, &[(1, Exception::TimedOut)]));
    scenario.settle(&jobs[1], &failed());
    scenario.lose("scanner");
    assert_eq!(covered(&scenario.state, corpus), [jobs[0].segment().0]);

    let snapshot = rmp_serde::to_vec_named(&scenario.state).unwrap();
    assert_eq!(rmp_serde::from_slice::<State>(&snapshot).unwrap(), scenario.state);
}

#[test]
fn build_omits_segments_that_had_a_job_meanwhile() {
    let (mut scenario, corpus, _) = Scenario::with_segments(3);
    let running = scenario.grant_to("scanner").unwrap();
    scenario.accept(begin(corpus, 1, &[0, 1, 2]));
    let short = scenario.grant_to("scanner").unwrap();
    scenario.settle(&short, &clean());
    scenario.accept(finish(corpus, 2, &[0, 1, 2], 1, Lacking::Nothing));
    assert!(covered(&scenario.state, corpus).is_empty(), "the result of another build");
    scenario.accept(finish(corpus, 1, &[0, 1, 2], 1, Lacking::Nothing));
    assert_eq!(covered(&scenario.state, corpus), [3 - running.segment().0 - short.segment().0]);
}

#[test]
fn deletion_uncovers_a_segment_only_if_the_file_lacks_a_hash() {
    let (mut scenario, corpus, _) = Scenario::with_segments(4);
    let file = |file| Lacking::Files(vec![FileOrdinal(file)]);
    for (segment, lacking) in (0..).zip([Lacking::Nothing, file(4), file(5), Lacking::Many]) {
        build(&mut scenario, corpus, u64::from(segment), &[segment], 1, lacking);
    }
    let gone = (0..4).map(|segment| (SegmentOrdinal(segment), vec![FileOrdinal(5)])).collect();
    let lease = scenario.start_listing(corpus).lease;
    scenario.accept(Command::AppendSegments { lease, segments: Vec::new(), gone });
    assert_eq!(covered(&scenario.state, corpus), [0, 1]);
}

#[test]
fn deleted_hunt_uncovers_only_the_segments_that_had_its_own_exceptions() {
    let (mut scenario, corpus, _) = Scenario::with_segments(2);
    let too_large = (1, Exception::TooLarge);
    (0..2).for_each(|_| scenario.scan_next(&found(0, 0, &[too_large])));
    let once = scenario.push("once", &["b"]);
    let jobs = scenario.grant_many("scanner", 2);
    scenario.settle(&jobs[0], &found(0, 0, &[too_large]));
    scenario.settle(&jobs[1], &found(0, 0, &[too_large, (2, Exception::TimedOut)]));
    build(&mut scenario, corpus, 1, &[0, 1], 1, Lacking::Many);

    scenario.set_state("once", RulesetState::Retired);
    while let Some(command) = scenario.state.next_retention_command(scenario.now(), 0) {
        scenario.submit(command);
    }
    assert!(scenario.state.coverage(corpus, once).is_none());
    assert_eq!(covered(&scenario.state, corpus), [jobs[0].segment().0]);
}

#[test]
fn runs_of_similar_size_are_merged_and_keep_their_packs() {
    let (mut scenario, corpus, _) = Scenario::with_segments(4);
    let change = |command| Command::HashIndex { corpus, command };
    build(&mut scenario, corpus, 1, &[0], 10_000_000, Lacking::Nothing);
    build(&mut scenario, corpus, 2, &[1, 2], 100_000, Lacking::Nothing);
    assert_eq!(index(&scenario.state, corpus).next_merge(), None);
    build(&mut scenario, corpus, 3, &[3], 100_000, Lacking::Nothing);
    assert_eq!(index(&scenario.state, corpus).next_merge(), Some((vec![3, 2], 300_000)));

    scenario
        .accept(change(HashIndexCommand::BeginMerge { id: 4, merge: RunMerge { sources: vec![3, 2], buckets: 1 } }));
    assert_eq!(index(&scenario.state, corpus).next_merge(), None);
    scenario.accept(change(HashIndexCommand::Uncover { segment: SegmentOrdinal(3) }));
    scenario.accept(change(HashIndexCommand::FinishMerge { id: 4 }));
    assert_eq!(covered(&scenario.state, corpus), [0, 1, 2]);
    assert_eq!(Vec::from_iter(index(&scenario.state, corpus).objects()), [1, 2, 4]);

    scenario.accept(change(HashIndexCommand::Discard { ids: vec![2] }));
    assert_eq!(Vec::from_iter(index(&scenario.state, corpus).objects()), [1]);
}

#[test]
fn run_with_few_valid_rows_is_rewritten_in_many_parts() {
    let (mut scenario, corpus, _) = Scenario::with_segments(100);
    build(&mut scenario, corpus, 1, &Vec::from_iter(0..100), 8_000_000, Lacking::Nothing);
    for segment in (1..100).map(SegmentOrdinal) {
        scenario.accept(Command::HashIndex { corpus, command: HashIndexCommand::Uncover { segment } });
    }
    assert_eq!(index(&scenario.state, corpus).next_merge(), Some((vec![1], 100_000_000)));
}

#[test]
fn counts_of_covered_segments_are_never_stale_in_random_histories() {
    let inputs = |state: &State, id, segment: u32| {
        let (corpus, segment) = (state.corpus(id).unwrap(), SegmentOrdinal(segment));
        let settings = (corpus.spec.max_file_bytes, corpus.spec.max_stored_bytes(), corpus.spec.identity_level());
        let files = (corpus.segment(segment).copied(), corpus.gone_of(segment).count());
        (settings, files, state.missing_hash_causes(id, segment))
    };
    let common = [Kind::Plan, Kind::Plan, Kind::SettleScan, Kind::SettleScan, Kind::SettleListing, Kind::SettleJob];
    let rare = [Kind::PutCorpus, Kind::Push, Kind::SetState, Kind::End, Kind::Rescan, Kind::Retention, Kind::Expire];
    let kinds = [&common[..], &common[..], &rare[..], &[Kind::GrantJob, Kind::Format12, Kind::Containers][..]].concat();
    for seed in 0..40 {
        let (rng, mut leader, mut state) = (&mut Rng::new(seed), Leader::new(), State::default());
        let mut indexed = BTreeMap::new();
        for run in 0..200 {
            let (stamp, command) = leader.step(&state, rng.pick(&kinds), rng.next_u64());
            let events = state.apply(stamp, command.clone());
            leader.on_event(&state, &events);
            for id in state.corpora().map(|(id, _)| id).collect::<Vec<_>>() {
                for segment in covered(&state, id) {
                    assert_eq!(inputs(&state, id, segment), indexed[&(id, segment)], "seed {seed}: {command:?}");
                }
                let new = Vec::from_iter(state.corpus(id).unwrap().segments_to_cover());
                indexed.extend(new.iter().map(|segment| ((id, *segment), inputs(&state, id, *segment))));
                state.apply(stamp, begin(id, run, &new));
                state.apply(stamp, finish(id, run, &new, 1, Lacking::Many));
            }
        }
    }
}
