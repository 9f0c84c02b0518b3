//! Workers that cannot reach the files of a corpus.

use types::SessionId;

use crate::{
    AttemptResult, Command, FreeSlots, Reservations,
    tests::harness::{Job, Scenario, clean, transient_failure},
};

fn settle(scenario: &mut Scenario, job: &Job, outcome: &AttemptResult) {
    let command = Command::SettleAttempt { lease: job.lease, results: job.results(outcome) };
    scenario.planner.observe(&scenario.state, job.lease, &command);
    scenario.commit(command);
}

/// Returns the sessions that get a job when each of these workers has one free slot.
fn chosen(scenario: &mut Scenario, workers: &[&str]) -> Vec<SessionId> {
    let free: Vec<_> = workers.iter().map(|worker| FreeSlots { session: scenario.session(worker), slots: 1 }).collect();
    let now = scenario.now();
    let grants = scenario.planner.plan(&scenario.state, &Reservations::default(), now, &free);
    grants.iter().map(|grant| grant.session).collect()
}

#[test]
fn retry_goes_to_another_worker() {
    let (mut scenario, ..) = Scenario::with_segments(1);
    let job = scenario.grant_to("blind").unwrap();
    settle(&mut scenario, &job, &transient_failure());
    scenario.wait_ms(600_000);
    assert_eq!(chosen(&mut scenario, &["blind", "good"]), [scenario.session("good")]);
    assert_eq!(chosen(&mut scenario, &["blind"]), [scenario.session("blind")], "it may have recovered");
}

#[test]
fn transient_failure_pauses_worker_only_for_that_corpus() {
    let (mut scenario, ..) = Scenario::with_segments(3);
    let job = scenario.grant_to("blind").unwrap();
    settle(&mut scenario, &job, &transient_failure());
    assert_eq!(scenario.grant_to("blind"), None);

    let other = scenario.put_corpus("other");
    scenario.list(other, &[1]);
    assert_eq!(scenario.grant_to("blind").unwrap().corpus(), other);

    scenario.wait_ms(1_000);
    let job = scenario.grant_to("blind").unwrap();
    settle(&mut scenario, &job, &clean());
    assert_eq!(chosen(&mut scenario, &["blind", "good"]).len(), 2, "a success clears the worker's failure record");
}

#[test]
fn sole_worker_is_never_paused() {
    let (mut scenario, ..) = Scenario::with_segments(2);
    let job = scenario.grant_to("lister").unwrap();
    settle(&mut scenario, &job, &transient_failure());
    assert!(scenario.grant_to("lister").is_some());
}
