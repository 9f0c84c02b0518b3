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
    let reports = [outage(), fault(reason::SECRET_MISSING, "gone")].concat();
    assert_eq!(History::ready().report(1, reports), "False SecretMissing, True");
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
        (WebReady, reason::SECRET_MISSING, "True SecretMissing, True"),
        (ConditionType::Secured, reason::ACCESS_NOT_CHOSEN, "True AsExpected, False"),
        (StorageHealthy, reason::STORAGE_REFUSED, "False StorageRefused, True"),
    ] {
        let mut history = History::new();
        history.merge(0, &[ConditionUpdate::no(condition, cause, "x")]);
        assert_eq!(history.report(1, Vec::new()), expected);
    }
}
