//! Rollout scenarios with servers that obey an assignment.

use kv_admin::Assignment;

use super::*;

const OWNER: &str = "dataset-uid";

struct Owned {
    scenario: Scenario,
    assignment: Option<Assignment>,
    /// Version that servers cannot download.
    pruned: Option<&'static str>,
}

impl Owned {
    /// Creates 3 servers that serve A and have seen the announcement of B.
    fn new() -> Self {
        let mut owned = Self { scenario: Scenario::new(3), assignment: None, pruned: None };
        owned.change_reports(|report| (report.accepts_assignments, report.prepared) = (true, None));
        owned
    }

    /// Like [`Self::new`], after the canary has switched to B.
    fn with_canary() -> Self {
        let mut owned = Self::new();
        assert_eq!(owned.steps(3), [A, A, B]);
        owned
    }

    fn change_reports(&mut self, change: impl Fn(&mut ServerReport)) {
        self.scenario.servers.iter_mut().filter_map(|server| server.report.as_mut()).for_each(change);
    }

    /// Repeatedly decides and lets the servers obey. Returns the served versions.
    fn steps(&mut self, count: usize) -> Vec<&str> {
        for _ in 0..count {
            let decision = self.scenario.decide();
            let Scenario { servers, now, .. } = &mut self.scenario;
            self.assignment = next_assignment(OWNER, &decision, servers, self.assignment.as_ref(), *now);
            for server in servers {
                let (Some(assignment), Some(report)) = (&self.assignment, &mut server.report) else { continue };
                let desired = assignment.desired_for(server.uid.as_deref());
                let is_acceptable = |old: &kv_admin::Desired| old.generation < desired.generation || *old == desired;
                assert!(report.desired.as_ref().is_none_or(is_acceptable), "{:?} then {desired:?}", report.desired);
                let serve = desired.selection.serve.map(String::from);
                report.serving =
                    serve.filter(|version| self.pruned != Some(version.as_str())).or(report.serving.take());
                report.prepared = desired.selection.prepare.map(String::from);
                report.desired = Some(desired);
            }
        }
        self.scenario.servers.iter().map(|server| server.serving().unwrap_or_default()).collect()
    }

    /// Returns the version that a new pod would read from the ConfigMap.
    fn version_of_a_new_pod(&self) -> String {
        self.assignment.as_ref().unwrap().desired_for(Some("new-uid")).selection.serve.unwrap().into()
    }
}

#[test]
fn default_changes_only_when_the_rollout_completes() {
    let mut owned = Owned::with_canary();
    assert_eq!(owned.version_of_a_new_pod(), A);
    owned.scenario.advance(60);
    assert_eq!(owned.steps(1), [B, B, B]);
    assert_eq!(owned.version_of_a_new_pod(), A);
    owned.steps(1);
    assert_eq!(owned.version_of_a_new_pod(), B);
    let settled = owned.assignment.clone().unwrap();
    owned.scenario.advance(60);
    owned.steps(2);
    assert_eq!((settled.servers.len(), owned.assignment), (0, Some(settled)));
}

#[test]
fn rejected_version_leaves_the_assignment_at_once() {
    let mut owned = Owned::with_canary();
    owned.scenario.report(2).keys = 1;
    assert_eq!(owned.steps(1), [A, A, A]);
    assert!(!serde_json::to_string(&owned.assignment).unwrap().contains(B), "{:?}", owned.assignment);
}

#[test]
fn stopped_rollout_keeps_its_canary_but_not_for_a_replacement() {
    let mut owned = Owned::with_canary();
    (owned.scenario.rules.automatic_rollback, owned.scenario.report(2).keys) = (false, 1);
    assert_eq!(owned.steps(2), [A, A, B]);
    assert_eq!((owned.scenario.phase(), owned.version_of_a_new_pod().as_str()), (Some(Phase::Stopped), A));
    (owned.scenario.servers[2].uid, owned.scenario.report(2).serving) = (Some("new-uid".into()), None);
    assert_eq!(owned.steps(1), [A, A, A]);
}

#[test]
fn version_pinned_in_storage_is_prepared_and_can_be_rolled_back() {
    let mut owned = Owned::new();
    owned.change_reports(|report| report.pinned = Some(C.into()));
    assert_eq!(owned.steps(1), [A, A, A], "the canary has not prepared the version");
    assert_eq!(owned.steps(1), [A, A, C]);
    owned.scenario.report(2).keys = 1;
    assert_eq!(owned.steps(5), [A, A, A], "the pin still overrides the announcement of B");
    assert_eq!(owned.scenario.status.bad_versions[0].version, C);
}

#[test]
fn servers_that_cannot_load_the_served_version_get_the_next_one() {
    let mut owned = Owned::new();
    owned.pruned = Some(A);
    for empty in [1, 2] {
        (owned.scenario.servers[empty].ready, owned.scenario.report(empty).serving) = (false, None);
    }
    assert_eq!(owned.steps(2), [A, "", B], "the canary switches although it is empty and not ready");
    owned.scenario.servers[2].ready = true;
    owned.steps(1);
    owned.scenario.advance(60);
    assert_eq!(owned.steps(1), [B, B, B]);
    owned.scenario.servers[1].ready = true;
    owned.steps(1);
    assert_eq!((owned.scenario.status.serving_version.as_deref(), owned.scenario.phase()), (Some(B), None));
}

#[test]
fn spec_version_overrides_a_pin_in_storage() {
    let mut owned = Owned::new();
    owned.change_reports(|report| report.pinned = Some(A.into()));
    assert_eq!(owned.steps(3), [A, A, A]);
    owned.scenario.pin = Some(C);
    assert_eq!(owned.steps(3), [A, A, C]);
}

#[test]
fn most_recent_announcement_wins_over_the_newest_version() {
    let mut scenario = Scenario::new(3);
    let mut target_with = |ordinal, version: &str, (lineage, epoch), read_at_ms| {
        let report = scenario.report(ordinal);
        (report.announced, report.epoch) = (Some(version.into()), epoch);
        (report.lineage, report.read_at_ms) = (Some(String::from(lineage)), Some(read_at_ms));
        scenario.decide().target.unwrap()
    };
    assert_eq!(target_with(2, C, ("first", 5), 20), C);
    assert_eq!(target_with(1, B, ("first", 6), 10), B, "an older version was announced");
    assert_eq!(target_with(0, A, ("second", 1), 30), A, "the announcement was recreated");
}

#[test]
fn first_version_is_assigned_without_a_rollout() {
    for (pin, expected) in [(None, B), (Some(A), A)] {
        let mut owned = Owned::new();
        (owned.scenario.status, owned.scenario.pin) = (BatchDatasetStatus::default(), pin);
        owned.change_reports(|report| (report.serving, report.is_opening) = (None, true));
        assert_eq!(owned.steps(1), [""; 3], "the servers may be resuming a version");
        owned.change_reports(|report| report.is_opening = false);
        assert_eq!(owned.steps(2), [expected; 3]);
        assert_eq!((owned.scenario.status.serving_version.as_deref(), owned.scenario.phase()), (Some(expected), None));
    }
}

#[test]
fn generation_increases_after_the_config_map_is_lost() {
    let mut owned = Owned::with_canary();
    let lost = owned.assignment.take().unwrap();
    owned.scenario.advance(1);
    let initial = initial_assignment(OWNER, &owned.scenario.status, owned.scenario.now).unwrap();
    assert!(initial.generation > lost.generation && initial.default.serve == A.parse().ok(), "{initial:?}");
    owned.scenario.advance(-3600);
    assert_eq!(owned.steps(1), [A, A, B], "the servers' generation counts if the clock was set back");
}

#[test]
fn impossible_version_name_is_rejected_at_once() {
    let mut owned = Owned::new();
    owned.scenario.pin = Some("0000002-bbbbbbbb");
    assert_eq!(owned.steps(1), [A, A, A]);
    assert_eq!(owned.scenario.status.bad_versions[0].reason, "VersionNotFound");
}
