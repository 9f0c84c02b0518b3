//! Tests the comparison with the reference model in slices.

use proptest::{prelude::*, strategy::ValueTree, test_runner::TestRunner};
use types::{CorpusId, SegmentOrdinal};

use super::{
    harness::Scenario,
    history::{Kind, Leader},
    properties::{config, steps, steps_with_datasets},
};
use crate::{
    AttemptResult, Command, Event, ListingResult, Stamp, State, Work,
    model::{Slice, SliceCheck, SliceTotals},
};

/// Runs a history. Returns the state after the first `skipped` steps, and the commands of the others.
fn history(steps: &[(Kind, u64)], skipped: usize) -> (State, Vec<(Stamp, Command)>) {
    let (mut state, mut leader) = (State::default(), Leader::new());
    let (mut start, mut log) = (State::default(), Vec::new());
    for (at, (kind, seed)) in steps.iter().enumerate() {
        let (stamp, command) = leader.step(&state, *kind, *seed);
        let events = state.apply(stamp, command.clone());
        leader.on_event(&state, &events);
        if at < skipped {
            (start, log) = (state.clone(), Vec::new());
        } else {
            log.push((stamp, command));
        }
    }
    (start, log)
}

type Apply = fn(&mut State, Stamp, Command) -> Vec<Event>;

/// Checks `log` in `count` slices, and starts again after each command that they cannot follow. The whole state applies
/// each command through `apply`.
fn differences(start: &State, log: &[(Stamp, Command)], count: u64, apply: Apply) -> Vec<String> {
    let is_barrier = |(_, command): &(Stamp, Command)| {
        !SliceCheck::can_follow(start, command) || (count > 1 && SliceCheck::needs_whole_state(command))
    };
    let (mut state, mut differences) = (start.clone(), Vec::new());
    for part in log.split_inclusive(is_barrier) {
        let (followed, barrier) = part.split_at(part.iter().take_while(|entry| !is_barrier(entry)).count());
        differences.extend(follow(&mut state, followed, count, apply));
        barrier.iter().for_each(|(stamp, command)| drop(apply(&mut state, *stamp, command.clone())));
    }
    differences
}

/// Checks commands that every slice can follow, and applies them to `whole`.
fn follow(whole: &mut State, log: &[(Stamp, Command)], count: u64, apply: Apply) -> Vec<String> {
    let (mut differences, mut totals, start) = (Vec::new(), SliceTotals::default(), whole.clone());
    for slice in Slice::divide(count, 1) {
        let (mut check, initial) = SliceCheck::start(&start, slice);
        differences.extend(initial);
        *whole = start.clone();
        for (stamp, command) in log {
            let events = apply(whole, *stamp, command.clone());
            differences.extend(check.apply(*stamp, command, &events, whole));
        }
        differences.extend(check.finish(whole, &mut totals));
    }
    differences.extend(totals.differences(whole));
    differences
}

/// Asserts that a log that begins with the empty state has no differences in 3 slices.
pub(super) fn assert_slices_agree(log: &[(Stamp, Command)]) {
    assert_eq!(differences(&State::default(), log, 3, State::apply), [""; 0]);
}

proptest! {
    #![proptest_config(ProptestConfig { max_shrink_iters: 200, ..config(testkit::budget(16, 300)) })]

    #[test]
    fn correct_state_has_no_differences(steps in steps_with_datasets(), skipped in 0..200_usize, count in 1..5_u64) {
        let (start, log) = history(&steps, skipped);
        prop_assert_eq!(differences(&start, &log, count, State::apply), Vec::<String>::new());
    }
}

/// Returns fixed histories that end with at least one result.
fn histories_with_results() -> Vec<(State, Vec<(Stamp, Command)>)> {
    let mut runner = TestRunner::deterministic();
    let count = testkit::budget(12, 40);
    let all = (0..count).map(|_| history(&steps().new_tree(&mut runner).unwrap().current(), 0));
    let histories: Vec<_> = all.filter(|(start, log)| has_results(&replay(start, log))).collect();
    assert!(histories.len() >= count / 4, "only {} histories", histories.len());
    histories
}

fn replay(start: &State, log: &[(Stamp, Command)]) -> State {
    let mut state = start.clone();
    log.iter().for_each(|(stamp, command)| drop(state.apply(*stamp, command.clone())));
    state
}

fn has_results(state: &State) -> bool {
    state.hunts().any(|hunt| hunt.state != crate::HuntState::Superseded && hunt.findings > 0)
}

#[test]
fn wrong_result_in_the_whole_state_is_detected() {
    let miscount: Apply = |state: &mut State, stamp, mut command| {
        let outcomes: Vec<_> = match &mut command {
            Command::SettleAttempt { results, .. } => results.iter_mut().map(|it| &mut it.outcome).collect(),
            Command::SettleCompact { outcome, others, .. } => {
                others.iter_mut().map(|it| &mut it.outcome).chain([outcome]).collect()
            }
            _ => Vec::new(),
        };
        for outcome in outcomes {
            if let AttemptResult::Done(done) = outcome {
                done.findings = done.findings.saturating_mul(2);
            }
        }
        state.apply(stamp, command)
    };
    for (start, log) in histories_with_results() {
        let found = differences(&start, &log, 3, miscount);
        assert!(found.iter().any(|it| it.contains("the results in corpus")), "{found:?}");
    }
}

#[test]
fn totals_that_differ_from_the_sum_of_the_slices_are_detected() {
    for (start, log) in histories_with_results() {
        let (state, mut totals) = (replay(&start, &log), SliceTotals::default());
        for slice in Slice::divide(2, 1).chain(Slice::divide(2, 1)) {
            assert_eq!(SliceCheck::start(&state, slice).0.finish(&state, &mut totals), Vec::<String>::new());
        }
        let found = totals.differences(&state);
        assert!(found.iter().any(|it| it.starts_with("totals of hunt")), "{found:?}");
    }
}

#[test]
fn listing_that_a_long_tail_requests_is_no_difference() {
    let mut scenario = Scenario::new();
    let corpus = scenario.put_corpus("files");
    let lease = scenario.start_listing(corpus).lease;
    scenario.accept(Command::SettleListing { lease, result: ListingResult::Split { boundaries: Vec::new() } });
    let lease = scenario.grant("worker", Work::LookUp { corpus }).lease;
    let segments = (0..49).map(|_| scenario.segment(4096)).collect();
    let stamp = Stamp { index: 100, at: scenario.now(), first_slot: 0 };
    let log = [(stamp, Command::AppendSegments { lease, segments, gone: Vec::new() })];
    assert!(replay(&scenario.state, &log).corpus(corpus).unwrap().discovery.relist);
    for count in [1, 3] {
        assert_eq!(differences(&scenario.state, &log, count, State::apply), [""; 0]);
    }
}

#[test]
fn slices_divide_each_corpus_evenly() {
    for corpus in [1, 2, u32::MAX].map(CorpusId) {
        let mut all = Vec::new();
        for slice in Slice::divide(700, 100) {
            let segments: Vec<_> = slice.segments(corpus, 3..1_000).collect();
            assert!((142..=143).contains(&segments.len()), "{slice:?} has {} segments", segments.len());
            assert!(segments.iter().all(|(segment, position)| slice.position(corpus, *segment) == Some(*position)));
            all.extend(segments.into_iter().map(|(segment, _)| segment));
        }
        all.sort();
        assert_eq!(all, (3..1_000).map(SegmentOrdinal).collect::<Vec<_>>());
    }
}

#[test]
fn endings_and_chains_are_no_difference_wherever_the_check_starts() {
    let mut scenario = Scenario::with_shortened_chains();
    scenario.merge(CorpusId(1), &[0, 1]);
    for skipped in 0..=scenario.log.len() {
        let (before, log) = scenario.log.split_at(skipped);
        let start = replay(&State::default(), before);
        for count in 1..=3 {
            assert_eq!(differences(&start, log, count, State::apply), [""; 0], "{count} slices from entry {skipped}");
        }
    }
}
