//! Scenario and property tests for a server that has an owner.

use kv_admin::{Desired, Selection};
use proptest::prelude::*;

use super::simulation::{AUTO, Simulation, v};
use crate::manage::decide::{IdleReason, Step, decide, ready};

const SERVING: Step = Step::Idle(IdleReason::Serving);
const WAITING: Step = Step::Idle(IdleReason::NothingAllowed);

/// Returns a restarted server with an owner but no desired state. It last served `version`, which is announced.
fn owned(version: u32) -> Simulation {
    let mut sim = Simulation::serving(version, AUTO);
    sim.restart();
    (sim.observed.owned, sim.local.reachable) = (true, true);
    sim
}

fn select(sim: &mut Simulation, serve: u32, prepare: Option<u32>, fallback: Option<u32>) {
    let selection = Selection { serve: Some(v(serve)), prepare: prepare.map(v), fallback: fallback.map(v) };
    sim.wait(1);
    sim.observed.desired = Some(Desired { owner: "a".to_owned(), generation: 1, selection });
    sim.observed.desired_at_ms = Some(sim.local.now);
}

#[test]
fn changes_nothing_without_a_desired_state() {
    let mut sim = owned(2);
    sim.interrupt_download(3);
    sim.expect([WAITING]);
}

#[test]
fn prepares_a_version_and_switches_only_when_it_is_selected() {
    let mut sim = owned(1);
    select(&mut sim, 1, Some(2), None);
    sim.expect([Step::Open(v(1)), Step::Switch(v(1)), Step::Download(v(2)), Step::Open(v(2))]);
    sim.expect([Step::Idle(IdleReason::Ready(v(2)))]);
    assert_eq!(ready(&sim.observed, sim.announced.as_ref()), Some(v(2)));
    select(&mut sim, 2, None, None);
    sim.expect([Step::Switch(v(2)), SERVING]);
}

#[test]
fn abandons_a_version_that_is_no_longer_selected() {
    let mut sim = owned(1);
    select(&mut sim, 1, Some(2), None);
    sim.expect([Step::Open(v(1)), Step::Switch(v(1))]);
    sim.start(Step::Download(v(2)));
    sim.interrupt_download(2);
    select(&mut sim, 1, None, None);
    sim.expect([Step::Cancel(v(2)), Step::Discard(v(2)), SERVING]);
}

#[test]
fn only_the_fallback_stands_in_for_a_missing_version() {
    let mut sim = owned(2);
    sim.local.reachable = false;
    select(&mut sim, 3, None, None);
    sim.expect([Step::Idle(IdleReason::Unreachable(v(3)))]);
    select(&mut sim, 3, None, Some(2));
    sim.expect([Step::Open(v(2)), Step::Switch(v(2)), Step::Idle(IdleReason::Unreachable(v(3)))]);
}

#[test]
fn does_not_reopen_the_version_that_was_rolled_back() {
    let mut sim = owned(2);
    select(&mut sim, 1, None, None);
    sim.expect([Step::Open(v(1)), Step::Switch(v(1)), SERVING]);
}

#[test]
fn new_selection_ends_a_backoff_once() {
    let mut sim = owned(1);
    sim.fail(2);
    select(&mut sim, 2, None, None);
    assert_eq!(sim.next(), Step::Download(v(2)));
    sim.fail(2);
    assert!(matches!(sim.next(), Step::Idle(IdleReason::BackingOff { .. })));
    sim.observed.desired_at_ms = Some(sim.local.now + 1_000);
    assert!(matches!(sim.next(), Step::Idle(IdleReason::BackingOff { .. })), "the clock was set back");
}

#[test]
fn prepares_a_replacement_while_the_selected_version_is_failing() {
    let mut sim = owned(1);
    select(&mut sim, 2, Some(3), None);
    assert_eq!(sim.next(), Step::Download(v(2)));
    sim.fail(2);
    sim.expect([Step::Download(v(3)), Step::Open(v(3))]);
    assert!(matches!(sim.next(), Step::Idle(IdleReason::BackingOff { version, .. }) if version == v(2)));
    assert_eq!(ready(&sim.observed, None), Some(v(3)));
    select(&mut sim, 3, None, Some(2));
    sim.expect([Step::Switch(v(3))]);
}

#[test]
fn retry_interrupts_the_replacement_only_after_a_transient_failure() {
    for (is_corrupt, expected) in [(true, Step::Idle(IdleReason::Working(v(3)))), (false, Step::Cancel(v(3)))] {
        let mut sim = owned(1);
        select(&mut sim, 2, Some(3), None);
        sim.fail(2);
        sim.local.failures.get_mut(&v(2)).unwrap().is_corrupt = is_corrupt;
        sim.start(Step::Download(v(3)));
        assert_eq!(sim.next(), Step::Idle(IdleReason::Working(v(3))));
        sim.wait(1_000_000);
        assert_eq!(sim.next(), expected);
        sim.local.working = None;
        assert_eq!(sim.next(), Step::Download(v(2)));
    }
}

proptest! {
    #[test]
    fn serves_only_selected_versions_whatever_is_announced(
        events in prop::collection::vec((0u8..14, 1u32..6, prop::option::of(1u32..6), prop::option::of(1u32..6)), 0..80),
    ) {
        let mut sim = owned(2);
        for (event, version, second, third) in events {
            let step = sim.next();
            prop_assert_eq!(step, decide(&sim.observed, None, &sim.local, sim.policy));
            let selection = sim.observed.desired.as_ref().map(|desired| desired.selection).unwrap_or_default();
            match step {
                Step::Switch(to) => {
                    let is_fallback = sim.observed.serving.is_none() && selection.fallback == Some(to);
                    prop_assert!(selection.serve == Some(to) || is_fallback);
                }
                Step::Download(it) => prop_assert!([selection.serve, selection.prepare].contains(&Some(it))),
                Step::Close(it) | Step::Remove(it) => {
                    prop_assert!(![sim.observed.serving, selection.serve, selection.prepare].contains(&Some(it)));
                }
                _ => {}
            }
            match event {
                0 | 1 => select(&mut sim, version, second, third),
                2 => sim.announce(version),
                3 => sim.pin(second),
                4 => sim.mark_bad(version),
                5 => sim.fail(version),
                6 => sim.restart(),
                7 => sim.local.reachable = true,
                _ => sim.execute(&step),
            }
        }
        sim.local.reachable = true;
        sim.wait(1_000_000);
        sim.run_until_idle();
        prop_assert_eq!(sim.observed.serving, sim.observed.desired.and_then(|desired| desired.selection.serve));
    }
}
