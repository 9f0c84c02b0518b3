//! Tests of the rule on sequences of reports. `testing::health` checks the reports that each kind makes.

use crd::Kind;

use super::*;
use crate::runtime::conditions::merge;

/// A resource's conditions over time.
struct History {
    conditions: Vec<Condition>,
    generation: i64,
}

impl History {
    fn new() -> Self {
        Self { conditions: Vec::new(), generation: 1 }
    }

    fn ready() -> Self {
        let mut history = Self::new();
        assert_eq!(history.report(0, Vec::new()), "True AsExpected, False");
        history
    }

    /// Merges `updates` at `second`. Returns the status and reason of `Ready`, and the status of `Degraded`.
    fn merge(&mut self, second: i64, updates: &[ConditionUpdate]) -> String {
        let now = Timestamp::from_second(second).unwrap();
        self.conditions = merge(Kind::Orchestrator, &self.conditions, updates, Some(self.generation), now);
        let (ready, degraded) = (self.get(Ready), self.get(Degraded));
        format!("{} {}, {}", ready.status, ready.reason, degraded.status)
    }

    /// Like `merge`, for a resource that works apart from `reports`.
    fn report(&mut self, second: i64, reports: Vec<ConditionUpdate>) -> String {
        let working = vec![ConditionUpdate::yes(Ready, reason::AS_EXPECTED, "it works")];
        self.merge(second, &[working, reports].concat())
    }

    fn get(&self, condition: ConditionType) -> &Condition {
        find(&self.conditions, condition).unwrap()
    }
}

fn outage() -> Vec<ConditionUpdate> {
    fault(reason::STORAGE_REFUSED, "403")
}

#[test]
fn outage_degrades_at_once_and_ends_readiness_after_the_grace_period() {
    let mut history = History::ready();
    assert_eq!(history.report(100, outage()), "True StorageRefused, True");
    let unchanged = history.conditions.clone();
    history.report(129, outage());
    assert_eq!(history.conditions, unchanged, "the status is not written again");
    assert_eq!(history.report(130, outage()), "False StorageRefused, True");
    assert_eq!(history.report(500, outage()), "False StorageRefused, True");
    assert_eq!(history.report(501, Vec::new()), "True AsExpected, False");
    assert_eq!(poll_interval(&history.conditions), None);
    assert_eq!(history.report(502, outage()), "True StorageRefused, True", "each outage has its own grace period");
    assert_eq!(poll_interval(&history.conditions), Some(INTERRUPTED_POLL_INTERVAL));
}

#[test]
fn new_or_edited_spec_gets_no_grace_period() {
    assert_eq!(History::new().report(0, outage()), "False StorageRefused, True");
    let mut edited = History { generation: 2, ..History::ready() };
    assert_eq!(edited.report(1, outage()), "False StorageRefused, True");
    assert_eq!(edited.report(2, outage()), "False StorageRefused, True");
}

#[test]
fn earlier_warning_does_not_shorten_the_grace_period() {
    let mut history = History::ready();
    let empty = || warning(reason::NO_FILES, "empty");
    assert_eq!(history.report(1, empty()), "True NoFiles, True");
    assert_eq!(history.report(1000, [empty(), outage()].concat()), "True NoFiles, True");
    assert_eq!(history.report(1030, [empty(), outage()].concat()), "False StorageRefused, True");
    assert_eq!(history.get(Degraded).message, "403. Also: empty");
}

#[test]
fn election_changes_neither_condition() {
    let mut history = History::ready();
    let election = wait(reason::NO_LEADER, "none");
    assert_eq!(history.merge(10, &election), "True NoLeader, False");
    assert_eq!(history.merge(40, &election), "False NoLeader, True");
    let mut starting = History::new();
    assert_eq!([0, 999].map(|second| starting.merge(second, &election)), ["False NoLeader, False"; 2]);
}

#[test]
fn outage_does_not_postpone_another_fault() {
    let reports = [outage(), fault(reason::INVALID_SPEC, "wrong")].concat();
    assert_eq!(History::ready().report(1, reports), "False InvalidSpec, True");
}

#[test]
fn missing_reference_degrades_only_if_it_lasts() {
    let mut history = History::new();
    let missing = fault(reason::REFERENCE_NOT_FOUND, "typo");
    assert_eq!([0, 29].map(|second| history.merge(second, &missing)), ["False ReferenceNotFound, False"; 2]);
    assert_eq!([30, 999].map(|second| history.merge(second, &missing)), ["False ReferenceNotFound, True"; 2]);
}

#[test]
fn only_a_pod_that_waits_for_a_node_gets_a_grace_period() {
    for (problem, expected) in [
        ("pod x: not scheduled: 1 node(s) had volume node affinity conflict", "True PodsNotStarting, False"),
        ("pod x: not scheduled: pod has unbound immediate PersistentVolumeClaims", "True PodsNotStarting, True"),
        ("pod x: CrashLoopBackOff", "True PodsNotStarting, True"),
    ] {
        assert_eq!(History::ready().report(1, warning(reason::PODS_NOT_STARTING, problem)), expected);
    }
}

#[test]
fn paused_resource_is_ready_unless_it_has_a_fault() {
    let paused = || vec![ConditionUpdate::yes(Paused, reason::PAUSED_BY_SPEC, "paused")];
    let unstarted = [paused(), wait(reason::WAITING_FOR_PODS, "0 of 1")].concat();
    assert_eq!(History::new().merge(0, &unstarted), "True PausedBySpec, False");
    let waiting = [paused(), vec![gap(reason::WAITING_FOR_PODS, "0 of 1")]].concat();
    assert_eq!(History::ready().merge(0, &waiting), "True PausedBySpec, False");
    let broken = [paused(), fault(reason::QUORUM_LOST, "1 of 3")].concat();
    assert_eq!(History::new().merge(0, &broken), "False QuorumLost, True");
}

/// Returns the reports of a resource that cannot reach an Orchestrator which has made `reports`.
fn unreachable(reports: Vec<ConditionUpdate>) -> Vec<ConditionUpdate> {
    let mut orchestrator = History::new();
    orchestrator.report(0, reports);
    let mut updates = fault(reason::ORCHESTRATOR_UNREACHABLE, "no response");
    Upstream::new("Orchestrator main", &orchestrator.conditions).amend(&mut updates);
    updates
}

#[test]
fn dependent_resource_takes_its_state_from_the_orchestrator() {
    let mut history = History::new();
    let restoring = unreachable(wait(reason::RECOVERING, "restoring"));
    assert_eq!([0, 999].map(|second| history.merge(second, &restoring)), ["False OrchestratorNotReady, False"; 2]);
    assert_eq!(history.get(Ready).message, "waiting for Orchestrator main, which is not ready yet (Recovering)");
    let serving = unreachable(Vec::new());
    assert_eq!([1000, 1299].map(|second| history.merge(second, &serving)), ["False OrchestratorUnreachable, False"; 2]);
    assert_eq!(history.merge(1300, &serving), "False OrchestratorUnreachable, True");

    let mut history = History::ready();
    let lost = unreachable(fault(reason::QUORUM_LOST, "1 of 3"));
    assert_eq!(history.merge(1, &lost), "False OrchestratorUnreachable, True");
    assert_eq!(history.get(Degraded).message, "Orchestrator main is degraded (QuorumLost): no response");
}

#[test]
fn edit_during_an_election_stays_ready_for_its_previous_generation() {
    let mut history = History { generation: 2, ..History::ready() };
    assert_eq!(history.merge(1, &unreachable(Vec::new())), "True OrchestratorUnreachable, False");
    assert_eq!(history.get(Ready).observed_generation, Some(1));
    history.report(2, Vec::new());
    assert_eq!(history.get(Ready).observed_generation, Some(2));
}

#[test]
fn stall_becomes_a_fault_only_if_it_lasts() {
    let mut history = History::new();
    let idle = || stall(reason::NO_WORKERS, "none");
    assert_eq!([0, 299].map(|second| history.report(second, idle())), ["True NoWorkers, False"; 2]);
    assert_eq!(history.report(299, Vec::new()), "True AsExpected, False");
    assert_eq!([300, 599].map(|second| history.report(second, idle())), ["True NoWorkers, False"; 2]);
    assert_eq!(history.report(600, idle()), "False NoWorkers, True");
}

#[test]
fn outage_and_stall_have_separate_grace_periods() {
    let mut history = History::ready();
    let idle = || stall(reason::NO_WORKERS, "none");
    history.report(0, idle());
    assert_eq!([100, 129].map(|second| history.report(second, outage())), ["True StorageRefused, True"; 2]);
    assert_eq!(history.report(130, outage()), "False StorageRefused, True");
    assert_eq!(history.report(1000, idle()), "True NoWorkers, False");
}

#[test]
fn worst_report_is_shown() {
    let (task, mistake) = (|| note(reason::UPDATE_HELD, "held"), || warning(reason::NO_FILES, "empty"));
    let starting = || wait(reason::WAITING_FOR_PODS, "0 of 1");
    assert_eq!(History::new().report(0, task()), "True UpdateHeld, False");
    assert_eq!(History::new().report(0, [task(), starting()].concat()), "False WaitingForPods, False");
    assert_eq!(History::new().report(0, [task(), mistake()].concat()), "True NoFiles, True");
    let mut history = History::new();
    assert_eq!(history.report(0, [starting(), mistake()].concat()), "False NoFiles, True");
    assert_eq!(history.get(Ready).message, "empty. Also: 0 of 1");
    assert_eq!(summary(&[starting(), mistake()].concat()), "Ready-NoFiles Degraded+NoFiles");
}

#[test]
fn partial_update_keeps_readiness_and_the_grace_period() {
    let mut history = History::ready();
    history.report(10, outage());
    let unchanged = history.conditions.clone();
    history.merge(20, &[]);
    assert_eq!(history.conditions, unchanged);
    history.report(40, outage());
    assert_eq!(history.merge(41, &note(reason::UPDATE_HELD, "held")), "False StorageRefused, True");
    assert_eq!(history.merge(42, &warning(reason::API_REFUSED, "no")), "False ApiRefused, True");
    assert_eq!(history.get(Interrupted).last_transition_time.0.as_second(), 10);
}

#[test]
fn only_problems_of_specific_conditions_degrade() {
    for (condition, cause, expected) in [
        (WebReady, reason::NOT_CONFIGURED, "True AsExpected, False"),
        (WebReady, reason::WAITING_FOR_PODS, "True AsExpected, False"),
        (WebReady, reason::NAME_TAKEN, "True NameTaken, True"),
        (ConditionType::Secured, reason::ACCESS_NOT_CHOSEN, "True AsExpected, False"),
        (StorageHealthy, reason::STORAGE_REFUSED, "False StorageRefused, True"),
    ] {
        let mut history = History::new();
        history.merge(0, &[ConditionUpdate::no(condition, cause, "x")]);
        assert_eq!(history.report(1, Vec::new()), expected);
    }
}
