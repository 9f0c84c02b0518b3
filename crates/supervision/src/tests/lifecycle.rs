use super::harness::{Harness, secs};
use crate::{
    Action::{CloseInput, Died, Kill},
    Event,
    ExitCause::{Crashed, Hung},
};

#[test]
fn scanner_does_not_start_without_work() {
    let mut harness = Harness::new();
    harness.wait(secs(100), []);
}

#[test]
fn an_idle_scanner_never_hangs() {
    let mut harness = Harness::running();
    harness.wait(secs(10_000), []);
    harness.on_event(Event::SentFiles, []);
    harness.wait(secs(9), []);
}

#[test]
fn scanner_without_progress_is_killed_as_hung() {
    let mut harness = Harness::running();
    harness.on_event(Event::SentFiles, []);
    harness.wait(secs(9), []);
    harness.on_event(Event::Progressed, []);
    harness.wait(secs(9), []);
    harness.on_event(Event::SentFiles, []); // queueing more work is not progress
    harness.wait(secs(1), [Kill]);
    harness.wait(secs(100), []); // it is killed only once
    harness.on_event(Event::Exited, [Died(Hung)]);
}

#[test]
fn compiling_has_its_own_timeout() {
    let mut harness = Harness::running();
    harness.on_event(Event::SentRules, []);
    harness.on_event(Event::SentFiles, []);
    harness.wait(secs(59), []);
    harness.wait(secs(1), [Kill]);
}

#[test]
fn progress_timeout_applies_after_rules_are_loaded() {
    let mut harness = Harness::running();
    harness.on_event(Event::SentRules, []);
    harness.wait(secs(50), []);
    harness.on_event(Event::Progressed, []);
    harness.wait(secs(10), [Kill]);
}

#[test]
fn first_restart_is_immediate_and_later_ones_back_off() {
    let mut harness = Harness::running();
    for backoff in [0, 1, 2, 4, 8, 8, 8] {
        harness.on_event(Event::Exited, [Died(Crashed)]);
        assert_eq!(harness.backoff(), secs(backoff));
        if backoff > 0 {
            harness.on_event(Event::WorkAvailable, []); // still in backoff
        }
        harness.restart();
    }
}

#[test]
fn stable_uptime_resets_backoff() {
    let mut harness = Harness::running();
    for _ in 0..5 {
        harness.on_event(Event::Exited, [Died(Crashed)]);
        harness.restart();
    }
    harness.wait(secs(30), []);
    harness.on_event(Event::Exited, [Died(Crashed)]);
    assert_eq!(harness.backoff(), secs(0));
}

#[test]
fn failed_start_counts_as_crash() {
    let mut harness = Harness::new();
    harness.on_event(Event::WorkAvailable, [crate::Action::Start]);
    harness.on_event(Event::StartFailed, [Died(Crashed)]);
    harness.on_event(Event::WorkAvailable, [crate::Action::Start]);
    harness.on_event(Event::StartFailed, [Died(Crashed)]);
    assert_eq!(harness.backoff(), secs(1));
}

#[test]
fn stop_closes_input_and_kills_after_timeout() {
    let mut harness = Harness::running();
    harness.on_event(Event::StopRequested, [CloseInput]);
    harness.on_event(Event::StopRequested, []);
    harness.wait(secs(1), [Kill]);
    harness.on_event(Event::Exited, []);
    harness.on_event(Event::WorkAvailable, []); // a stopped scanner never restarts
}
