//! Rollout scenarios with servers that follow or ignore instructions.

mod owned;

use super::*;
use crate::controllers::dataset::observed::{ServerReport, VersionError};

const A: &str = "000001-aaaaaaaa";
const B: &str = "000002-bbbbbbbb";
const C: &str = "000003-cccccccc";

struct Scenario {
    rules: Rollout,
    pin: Option<&'static str>,
    servers: Vec<Server>,
    status: BatchDatasetStatus,
    now: Timestamp,
    spec_changed: bool,
    paused: bool,
}

impl Scenario {
    /// Creates servers that serve A and have seen the announcement of B.
    fn new(count: u16) -> Self {
        let server = |ordinal: u16| Server {
            pod: format!("kv-{ordinal}"),
            uid: Some(format!("uid-{ordinal}")),
            shard: 0,
            ready: true,
            terminating: false,
            restarts: 1,
            node_reboots: 0,
            report: Some(ServerReport {
                serving: Some(A.into()),
                announced: Some(B.into()),
                prepared: Some(B.into()),
                keys: 100,
                ..ServerReport::default()
            }),
        };
        Self {
            rules: Rollout::default(),
            pin: None,
            servers: (0..count).map(server).collect(),
            status: BatchDatasetStatus { serving_version: Some(A.into()), ..BatchDatasetStatus::default() },
            now: "2027-01-01T00:00:00Z".parse().unwrap(),
            spec_changed: false,
            paused: false,
        }
    }

    /// Like [`Self::new`], with shards assigned as for a dataset's pods.
    fn sharded(shards: u16, replicas: u16) -> Self {
        let mut scenario = Self::new(shards * replicas);
        for (ordinal, server) in (0..).zip(&mut scenario.servers) {
            server.shard = ordinal % shards;
        }
        scenario
    }

    fn report(&mut self, ordinal: usize) -> &mut ServerReport {
        self.servers[ordinal].report.as_mut().unwrap()
    }

    fn advance(&mut self, seconds: i64) {
        self.now += SignedDuration::from_secs(seconds);
    }

    fn decide(&mut self) -> Decision {
        let decision = decide(&RolloutInputs {
            rules: &self.rules,
            wait: self.rules.wait.duration().unwrap(),
            deadline: self.rules.deadline.duration().unwrap(),
            pin: self.pin,
            spec_changed: self.spec_changed,
            paused: self.paused,
            servers: &self.servers,
            before: &self.status,
            now: self.now,
        });
        self.spec_changed = false;
        self.status.serving_version = decision.serving.clone();
        self.status.previous_version = decision.previous.clone();
        self.status.target_version = decision.target.clone();
        self.status.rollout = decision.rollout.clone();
        self.status.bad_versions = decision.bad.clone();
        decision
    }

    /// Decides, applies the switches to the servers, and returns them.
    fn step(&mut self) -> Vec<(String, String)> {
        let decision = self.decide();
        for server in &mut self.servers {
            if let (Some(version), Some(report)) = (decision.switch.get(&server.pod), server.report.as_mut()) {
                report.serving = Some(version.clone());
            }
        }
        decision.switch.into_iter().collect()
    }

    fn phase(&self) -> Option<Phase> {
        self.status.rollout.as_ref().map(|rollout| rollout.phase)
    }
}

fn switches(pods: &[&str], version: &str) -> Vec<(String, String)> {
    pods.iter().map(|pod| ((*pod).to_owned(), version.to_owned())).collect()
}

fn verification_error(version: &str, text: &str) -> VersionError {
    VersionError { version: Some(version.into()), is_permanent: true, text: text.into(), ..VersionError::default() }
}

#[test]
fn rollout_switches_canaries_then_waits_then_switches_all() {
    let mut scenario = Scenario::new(4);
    assert_eq!(scenario.step(), switches(&["kv-3"], B));
    assert_eq!(scenario.step(), []);
    assert_eq!(scenario.phase(), Some(Phase::Waiting));
    scenario.advance(59);
    assert_eq!(scenario.step(), []);
    scenario.advance(1);
    assert_eq!(scenario.step(), switches(&["kv-0", "kv-1", "kv-2"], B));
    let done = scenario.decide();
    assert_eq!((done.serving.as_deref(), done.previous.as_deref(), done.rollout), (Some(B), Some(A), None));
    assert_eq!(done.finished.as_deref(), Some(B));
    assert_eq!(scenario.step(), [], "the state is stable");
}

#[test]
fn no_server_switches_before_the_version_is_prepared() {
    let mut scenario = Scenario::new(2);
    scenario.report(1).prepared = None;
    assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Preparing)));
    scenario.report(1).prepared = Some(B.into());
    assert_eq!(scenario.step(), switches(&["kv-1"], B));
}

#[test]
fn version_that_fails_verification_is_never_served() {
    let mut scenario = Scenario::new(2);
    scenario.report(1).prepared = None;
    scenario.step();
    let error = verification_error(B, "chunk 3 of 000009.sst is wrong");
    scenario.report(0).last_error = Some(error);
    let decision = scenario.decide();
    assert_eq!(decision.switch, BTreeMap::new());
    assert_eq!(decision.failed.unwrap().reason, "VerificationFailed");
    assert_eq!((scenario.status.serving_version.as_deref(), scenario.phase()), (Some(A), None));
    assert_eq!(scenario.step(), [], "the version is not retried");
    scenario.servers.iter_mut().for_each(|it| it.report.as_mut().unwrap().announced = Some(C.into()));
    scenario.decide();
    assert_eq!(scenario.status.target_version.as_deref(), Some(C), "the next version is rolled out");
}

fn waiting() -> Scenario {
    let mut scenario = Scenario::new(4);
    scenario.step();
    scenario.step();
    assert_eq!(scenario.phase(), Some(Phase::Waiting));
    scenario
}

fn fails_with(scenario: &mut Scenario, reason: &str) {
    let failed = scenario.step();
    assert_eq!(scenario.status.bad_versions[0].reason, reason);
    assert_eq!(failed, switches(&["kv-3"], A));
    assert_eq!((scenario.phase(), scenario.status.target_version.as_deref()), (Some(Phase::RollingBack), Some(A)));
    assert_eq!(scenario.step(), []);
    assert_eq!((scenario.phase(), scenario.status.serving_version.as_deref()), (None, Some(A)));
    assert_eq!(scenario.step(), [], "the version is not retried");
}

#[test]
fn unready_server_causes_a_rollback() {
    let mut scenario = waiting();
    scenario.servers[3].ready = false;
    assert_eq!(scenario.step(), [], "one failed probe does not fail the rollout");
    scenario.advance(29);
    assert_eq!(scenario.step(), []);
    scenario.advance(1);
    fails_with(&mut scenario, "ServerNotReady");
}

#[test]
fn briefly_unready_server_does_not_fail_the_rollout() {
    let mut scenario = waiting();
    scenario.servers[3].ready = false;
    assert_eq!(scenario.step(), []);
    scenario.advance(20);
    scenario.servers[3].ready = true;
    assert_eq!(scenario.step(), []);
    scenario.advance(20);
    scenario.servers[3].ready = false;
    assert_eq!(
        (scenario.step(), scenario.phase()),
        (vec![], Some(Phase::Waiting)),
        "the timer restarts after the server was ready"
    );
    scenario.advance(20);
    assert_eq!(
        (scenario.step(), scenario.phase()),
        (vec![], Some(Phase::Waiting)),
        "the other servers wait for the canary"
    );
    scenario.servers[3].ready = true;
    assert_eq!(scenario.step(), switches(&["kv-0", "kv-1", "kv-2"], B));
}

#[test]
fn evicted_server_delays_the_rollout() {
    let mut scenario = waiting();
    (scenario.servers[3].ready, scenario.servers[3].terminating) = (false, true); // It still responds while it terminates.
    for _ in 0..10 {
        assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Waiting)));
        scenario.advance(1800);
    }
    let report = scenario.servers[3].report.take();
    assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Waiting)), "the pod is missing");
    (scenario.servers[3].ready, scenario.servers[3].terminating, scenario.servers[3].report) = (true, false, report);
    assert_eq!(scenario.step(), switches(&["kv-0", "kv-1", "kv-2"], B), "the pod was replaced");
}

#[test]
fn dead_node_delays_the_rollout() {
    let mut scenario = waiting();
    scenario.advance(60);
    scenario.servers[1].ready = false;
    let report = scenario.servers[1].report.take();
    assert_eq!(scenario.step(), switches(&["kv-0", "kv-2"], B));
    scenario.advance(86_400);
    assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Everywhere)));
    assert_eq!(scenario.status.bad_versions, []);
    (scenario.servers[1].ready, scenario.servers[1].report) = (true, report);
    assert_eq!(scenario.step(), switches(&["kv-1"], B), "the returned server gets the full deadline");
    scenario.decide();
    assert_eq!((scenario.phase(), scenario.status.serving_version.as_deref()), (None, Some(B)));
}

#[test]
fn returned_server_that_misses_the_deadline_fails_the_rollout() {
    let mut scenario = Scenario::new(4);
    let report = scenario.servers[3].report.take();
    scenario.step();
    scenario.advance(86_400);
    scenario.step();
    scenario.servers[3].report = report;
    scenario.report(3).prepared = None;
    scenario.step();
    scenario.advance(1800);
    assert_eq!((scenario.step(), scenario.status.bad_versions.len()), (vec![], 0));
    scenario.advance(1);
    assert_eq!(scenario.decide().failed.unwrap().reason, "DeadlineExceeded");
}

#[test]
fn rollout_waits_for_a_canary_on_a_dead_node() {
    let mut scenario = Scenario::new(4);
    scenario.servers[3].ready = false;
    scenario.servers[3].report = None;
    scenario.step();
    scenario.advance(86_400);
    assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Preparing)));
    assert_eq!(scenario.status.bad_versions, []);
}

#[test]
fn previously_unready_server_counts_only_after_it_recovers() {
    let mut scenario = Scenario::new(4);
    scenario.servers[3].ready = false;
    assert_eq!(scenario.step(), switches(&["kv-3"], B));
    scenario.servers[3].restarts = 7;
    scenario.advance(86_400);
    assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Canary)), "the server was already unready");
    assert_eq!(scenario.status.bad_versions, []);

    let mut scenario = Scenario::new(4);
    scenario.report(3).prepared = None;
    scenario.servers[3].ready = false;
    assert_eq!(scenario.step(), []);
    scenario.servers[3].ready = true; // With the previous version.
    scenario.step();
    scenario.report(3).prepared = Some(B.into());
    assert_eq!(scenario.step(), switches(&["kv-3"], B));
    scenario.servers[3].ready = false;
    scenario.step();
    scenario.advance(30);
    fails_with(&mut scenario, "ServerNotReady");
}

#[test]
fn restart_of_a_non_canary_does_not_fail_the_rollout() {
    let mut scenario = waiting();
    scenario.servers[0].restarts = 2;
    let report = scenario.servers[0].report.take();
    assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Waiting)));
    scenario.servers[0].report = report;
    scenario.advance(60);
    assert_eq!(scenario.step(), switches(&["kv-0", "kv-1", "kv-2"], B));
    assert_eq!((scenario.decide().finished.as_deref(), scenario.status.bad_versions.len()), (Some(B), 0));
}

#[test]
fn each_replicated_shard_has_a_canary() {
    let first = |shards, replicas, percent| {
        let mut scenario = Scenario::sharded(shards, replicas);
        scenario.rules.canary_percent = percent;
        scenario.step().into_iter().map(|(pod, _)| pod).collect::<Vec<_>>()
    };
    assert_eq!(first(2, 2, 25), ["kv-2", "kv-3"]);
    assert_eq!(first(3, 4, 50), ["kv-10", "kv-11", "kv-6", "kv-7", "kv-8", "kv-9"]);
    assert_eq!(first(1, 4, 25), ["kv-3"]);
    assert_eq!(first(4, 1, 25), ["kv-3"], "not every server can be a canary");
    assert_eq!(first(2, 2, 100), ["kv-0", "kv-1", "kv-2", "kv-3"]);
}

#[test]
fn damage_in_any_shard_is_detected_by_a_canary() {
    for damaged in [2, 3] {
        let mut scenario = Scenario::sharded(2, 2);
        scenario.step();
        scenario.step();
        assert_eq!(scenario.phase(), Some(Phase::Waiting));
        (scenario.report(damaged).requests, scenario.report(damaged).errors) = (100, 100);
        assert_eq!(scenario.step(), switches(&["kv-2", "kv-3"], A));
        assert_eq!(scenario.status.bad_versions[0].reason, "TooManyErrors");
    }
}

#[test]
fn server_restart_causes_a_rollback() {
    let mut scenario = waiting();
    scenario.servers[3].restarts = 2;
    fails_with(&mut scenario, "ServerRestarted");
}

#[test]
fn node_reboot_does_not_fail_the_rollout() {
    let mut scenario = waiting();
    for restarts in [2, 3] {
        (scenario.servers[3].restarts, scenario.servers[3].node_reboots) = (restarts, 1);
        assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Waiting)));
    }
    (scenario.servers[3].restarts, scenario.servers[3].node_reboots) = (4, 0);
    scenario.step();
    assert_eq!(scenario.status.bad_versions[0].reason, "ServerRestarted", "this restart was not a node reboot");
}

#[test]
fn version_that_crashes_the_only_server_is_marked_bad() {
    let mut scenario = Scenario::new(1);
    assert_eq!(scenario.step(), switches(&["kv-0"], B));
    let report = scenario.servers[0].report.take();
    scenario.servers[0].ready = false;
    assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Canary)), "the server may only be busy");
    scenario.servers[0].restarts = 2;
    assert_eq!(scenario.step(), [], "no server responds");
    assert_eq!(scenario.status.bad_versions[0].reason, "ServerRestarted");
    scenario.servers[0].report = report;
    assert_eq!(scenario.step(), switches(&["kv-0"], A));
}

#[test]
fn key_loss_causes_a_rollback() {
    let mut scenario = waiting();
    scenario.report(3).keys = 50;
    assert_eq!(scenario.step(), [], "a loss of 50% is allowed");
    scenario.report(3).keys = 49;
    fails_with(&mut scenario, "TooFewKeys");
    assert!(scenario.status.bad_versions[0].message.contains("49 keys, but the previous version had 100"));
}

#[test]
fn read_errors_cause_a_rollback() {
    let mut scenario = waiting();
    (scenario.report(3).requests, scenario.report(3).errors) = (10_000, 10);
    assert_eq!(scenario.step(), [], "1 error per 1,000 requests is allowed");
    scenario.report(3).errors = 11;
    fails_with(&mut scenario, "TooManyErrors");
}

#[test]
fn missed_deadline_causes_a_rollback() {
    let mut scenario = Scenario::new(4);
    scenario.decide();
    scenario.advance(1801);
    let decision = scenario.decide();
    assert_eq!(decision.failed.unwrap().reason, "DeadlineExceeded");
    assert_eq!(decision.rollout, None, "no server needs a rollback");
}

#[test]
fn clock_set_back_does_not_extend_the_wait() {
    let mut scenario = waiting();
    scenario.advance(-86_400);
    assert_eq!(scenario.step(), []);
    scenario.advance(61);
    assert_eq!(scenario.step(), switches(&["kv-0", "kv-1", "kv-2"], B), "the clock change does not extend the wait");
}

#[test]
fn failed_rollout_stops_without_automatic_rollback() {
    let mut scenario = waiting();
    scenario.rules.automatic_rollback = false;
    scenario.servers[3].ready = false;
    scenario.step();
    scenario.advance(30);
    assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Stopped)));
    scenario.servers[3].ready = true;
    assert_eq!((scenario.step(), scenario.phase()), (vec![], Some(Phase::Stopped)));
    (scenario.pin, scenario.spec_changed) = (Some(A), true);
    assert_eq!(scenario.step(), switches(&["kv-3"], A));
}

#[test]
fn pinning_an_older_version_uses_a_canary_rollout() {
    let mut scenario = Scenario::new(2);
    scenario.servers.iter_mut().for_each(|it| it.report.as_mut().unwrap().serving = Some(B.into()));
    (scenario.status.serving_version, scenario.pin) = (Some(B.into()), Some(A));
    assert_eq!(scenario.step(), switches(&["kv-1"], A));
    scenario.step();
    scenario.advance(60);
    assert_eq!(scenario.step(), switches(&["kv-0"], A));
    scenario.step();
    assert_eq!(scenario.status.serving_version.as_deref(), Some(A));
    assert_eq!(scenario.step(), [], "the pin overrides the announcement");
}

#[test]
fn cancelled_rollout_rolls_back_without_marking_the_version() {
    let mut scenario = waiting();
    scenario.pin = Some(A);
    assert_eq!(scenario.step(), switches(&["kv-3"], A));
    scenario.step();
    assert_eq!((scenario.phase(), scenario.status.bad_versions.len()), (None, 0));
}

#[test]
fn pinning_a_bad_version_retries_it() {
    let mut scenario = Scenario::new(1);
    scenario.status.bad_versions = vec![BadVersion { version: B.into(), ..BadVersion::default() }];
    assert_eq!(scenario.step(), []);
    (scenario.pin, scenario.spec_changed) = (Some(B), true);
    assert_eq!(scenario.step(), switches(&["kv-0"], B));
}

#[test]
fn served_version_is_adopted_and_other_servers_are_switched_back() {
    let mut scenario = Scenario::new(3);
    scenario.status = BatchDatasetStatus::default();
    scenario.pin = Some(A);
    scenario.decide();
    assert_eq!(scenario.status.serving_version.as_deref(), Some(A));
    scenario.report(2).serving = Some(B.into());
    assert_eq!(scenario.step(), switches(&["kv-2"], A), "a new server started with the announced version");
    scenario.servers[0].report = None;
    assert_eq!(scenario.step(), []);
}

#[test]
fn new_server_does_not_serve_a_bad_version() {
    let mut scenario = Scenario::new(3);
    scenario.status.bad_versions = vec![BadVersion { version: B.into(), ..BadVersion::default() }];
    *scenario.report(2) = ServerReport::default();
    assert_eq!(scenario.step(), [], "the server has not read the announcement yet");
    scenario.report(2).announced = Some(B.into());
    assert_eq!(scenario.step(), switches(&["kv-2"], A));
    assert_eq!(scenario.step(), []);

    let mut scenario = Scenario::new(3);
    scenario.servers.iter_mut().for_each(|it| it.report.as_mut().unwrap().announced = Some(A.into()));
    scenario.report(2).serving = None;
    assert_eq!(scenario.step(), [], "the announced version is the right one");
}

#[test]
fn dataset_recreated_during_a_rollout_converges() {
    let mut scenario = Scenario::new(3);
    scenario.status = BatchDatasetStatus::default();
    scenario.report(2).serving = Some(B.into());
    scenario.decide();
    assert_eq!(
        (scenario.status.serving_version.as_deref(), scenario.status.target_version.as_deref()),
        (Some(A), Some(B))
    );
    assert!(scenario.phase().is_some(), "the announced version is rolled out");
    let mut even = Scenario::new(2);
    even.status = BatchDatasetStatus::default();
    even.report(0).serving = Some(B.into());
    assert_eq!(even.decide().serving.as_deref(), Some(A), "the older version wins a tie");
}

#[test]
fn new_server_serves_the_old_version_during_the_canary_phase() {
    let mut scenario = waiting();
    let mut new = scenario.servers[0].clone();
    new.pod = "kv-1".into();
    new.report = Some(ServerReport::default());
    scenario.servers[1] = new;
    assert_eq!(scenario.step(), [], "the server has not read the announcement yet");
    scenario.report(1).announced = Some(B.into());
    assert_eq!(scenario.step(), switches(&["kv-1"], A));
    scenario.advance(60);
    assert_eq!(scenario.step(), switches(&["kv-0", "kv-1", "kv-2"], B));
}

#[test]
fn request_for_a_missing_version_is_withdrawn() {
    let mut scenario = Scenario::new(2);
    scenario.pin = Some(C);
    assert_eq!(scenario.decide().switch, BTreeMap::from([("kv-1".to_owned(), C.to_owned())]));
    let error = VersionError { is_missing: true, ..verification_error(C, "there is no version") };
    (scenario.report(1).last_error, scenario.report(1).requested) = (Some(error), Some(C.into()));
    assert_eq!(scenario.decide().failed.unwrap().reason, "VersionNotFound");
    assert_eq!(scenario.decide().switch, BTreeMap::from([("kv-1".to_owned(), A.to_owned())]));
    scenario.report(1).requested = Some(A.into());
    assert_eq!(scenario.step(), []);
}

#[test]
fn a_dataset_without_any_version_waits() {
    let mut scenario = Scenario::new(1);
    scenario.status = BatchDatasetStatus::default();
    *scenario.report(0) = ServerReport::default();
    let decision = scenario.decide();
    assert_eq!((decision.target, decision.serving, decision.requeue_after), (None, None, Some(ACTIVE_POLL_INTERVAL)));
}

#[test]
fn rollout_does_not_complete_without_servers() {
    let mut scenario = Scenario::new(2);
    let servers = std::mem::take(&mut scenario.servers);
    scenario.pin = Some(B);
    for _ in 0..5 {
        assert_eq!(scenario.decide().finished, None);
        scenario.advance(60);
    }
    assert_eq!((scenario.status.serving_version.as_deref(), scenario.phase()), (Some(A), None));
    scenario.servers = servers;
    assert_eq!(scenario.step(), switches(&["kv-1"], B), "the rollout starts once there are servers");
}

#[test]
fn version_marked_bad_in_storage_is_skipped() {
    let mut scenario = Scenario::new(1);
    scenario.report(0).bad.insert(B.into());
    assert_eq!((scenario.step(), scenario.phase()), (vec![], None));
}

#[test]
fn pause_suspends_the_rollout_and_its_deadline() {
    let mut scenario = Scenario::new(4);
    scenario.report(3).prepared = None;
    scenario.step();
    let before = scenario.status.clone();
    (scenario.paused, scenario.spec_changed) = (true, true);
    scenario.report(3).prepared = Some(B.into());
    scenario.advance(86_400);
    assert_eq!((scenario.step(), &scenario.status), (vec![], &before));
    (scenario.paused, scenario.spec_changed) = (false, true);
    assert_eq!(scenario.step(), switches(&["kv-3"], B), "paused time does not count");
    assert_eq!(scenario.status.bad_versions, []);
}
