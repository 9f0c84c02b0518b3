//! The rule that decides `Ready` and `Degraded` for every kind.
//!
//! | report | situation | `Ready` | `Degraded` |
//! |---|---|---|---|
//! | [`fault`] | the resource cannot do its job | false | true |
//! | [`warning`] | it works, but its configuration or a dependency is wrong | unchanged | true |
//! | [`wait`] | it is starting, paused or expired | false | unchanged |
//! | [`stall`] | work is held up, which is normal for a while | false after the grace period | true after it |
//! | [`note`] | it works, and a user has a task | unchanged | unchanged |
//!
//! A controller may make any number of reports, and [`conditions::merge`](super::conditions::merge) combines them. An
//! update that sets `Ready` to false is a wait, one that sets `Degraded` to true is a warning, and both with the same
//! reason are a fault. `Ready` gets the reason of the worst report, because `kubectl get` prints that reason.
//!
//! The condition `Interrupted` records when a grace period began, so that a restart of the operator does not extend it.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crd::{
    Condition,
    ConditionType::{self, BackupHealthy, Degraded, Fresh, Interrupted, Ready, StorageHealthy, WebReady},
    reason,
};
use jiff::{SignedDuration, Timestamp};

use super::conditions::{ConditionUpdate, find};

/// Time for which a ready resource stays ready during an outage. It outlasts an election or the restart of a pod.
pub(crate) const OUTAGE_GRACE: SignedDuration = SignedDuration::from_secs(30);
/// Time after which a stall becomes a fault. It leaves time to start a node for a worker.
pub(crate) const STALL_GRACE: SignedDuration = SignedDuration::from_mins(5);
/// Maximum interval between the reconciles of a resource that is `Interrupted`.
const INTERRUPTED_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Reasons that describe the outage of a dependency, which may end without a change to any resource.
const OUTAGES: [&str; 9] = [
    reason::NO_LEADER,
    reason::ORCHESTRATOR_UNREACHABLE,
    reason::ORCHESTRATOR_BUSY,
    reason::ROUTER_UNREACHABLE,
    reason::CELL_UNREACHABLE,
    reason::STORAGE_REFUSED,
    reason::STORAGE_UNREACHABLE,
    reason::LISTING_FAILED,
    reason::DELIVERY_FAILING,
];
/// Reasons for which a specific condition, such as `WebReady`, is false although nothing is wrong.
const HARMLESS: [&str; 3] = [reason::NOT_CONFIGURED, reason::WAITING_FOR_PODS, reason::PAUSED_BY_SPEC];

/// Reports that the resource cannot do its job.
pub(crate) fn fault(reason: &'static str, message: impl Into<String>) -> Vec<ConditionUpdate> {
    let message = message.into();
    [wait(reason, message.clone()), warning(reason, message)].concat()
}

/// Reports a fault in the configuration or in a dependency of a resource that still works.
pub(crate) fn warning(reason: &'static str, message: impl Into<String>) -> Vec<ConditionUpdate> {
    vec![ConditionUpdate::yes(Degraded, reason, message)]
}

/// Reports that the resource does not work yet, although nothing is wrong.
pub(crate) fn wait(reason: &'static str, message: impl Into<String>) -> Vec<ConditionUpdate> {
    vec![ConditionUpdate::no(Ready, reason, message)]
}

/// Reports that work is held up. It becomes a fault if it lasts for [`STALL_GRACE`].
pub(crate) fn stall(reason: &'static str, message: impl Into<String>) -> Vec<ConditionUpdate> {
    vec![ConditionUpdate::yes(Interrupted, reason, message)]
}

/// Reports a task for a user of a resource that works. It appears as the reason of `Ready` while nothing is wrong.
pub(crate) fn note(reason: &'static str, message: impl Into<String>) -> Vec<ConditionUpdate> {
    vec![ConditionUpdate::no(Degraded, reason, message)]
}

/// Returns the delay until the next reconcile if the resource is interrupted.
pub(crate) fn poll_interval(conditions: &[Condition]) -> Option<Duration> {
    find(conditions, Interrupted).map(|_| INTERRUPTED_POLL_INTERVAL)
}

/// Returns whether the rule decides this condition.
pub(super) fn decides(condition: ConditionType) -> bool {
    matches!(condition, Ready | Degraded | Interrupted)
}

/// The reason and message of a condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Cause {
    pub(super) reason: String,
    pub(super) message: String,
}

impl Cause {
    pub(super) fn new(reason: &str, message: &str) -> Self {
        Self { reason: reason.to_owned(), message: message.to_owned() }
    }

    fn is_outage(&self) -> bool {
        OUTAGES.contains(&self.reason.as_str())
    }

    /// Returns when this outage or stall began, or `None` if it is new. An outage that follows a stall has its own grace
    /// period, and so has a stall that follows an outage.
    pub(super) fn since(&self, before: &[Condition]) -> Option<Timestamp> {
        let previous = find(before, Interrupted)?;
        let is_same = OUTAGES.contains(&previous.reason.as_str()) == self.is_outage();
        is_same.then_some(previous.last_transition_time.0)
    }

    /// Appends the message of `other`, unless this message already includes it.
    fn mention(&mut self, other: &Self) {
        if !self.message.contains(&other.message) {
            self.message = format!("{}. Also: {}", self.message, other.message);
        }
    }
}

/// The conditions that the rule has decided.
#[derive(Debug)]
pub(super) struct Verdict {
    /// Whether the resource is ready, and why. `None` if the controller does not know.
    pub(super) ready: Option<(bool, Cause)>,
    /// `None` if the resource is not degraded.
    pub(super) degraded: Option<Cause>,
    pub(super) interrupted: Option<Cause>,
}

/// A controller's reports by their effect, each in the order in which they were made.
#[derive(Default)]
struct Reports {
    /// The description of the resource when it works.
    working: Option<Cause>,
    /// Waits and faults.
    blockers: Vec<Cause>,
    /// Warnings and faults.
    warnings: Vec<Cause>,
    stalls: Vec<Cause>,
    notes: Vec<Cause>,
}

/// Applies the rule. `specific` has the current values of the kind's other conditions, and `before` is the previous
/// status.
pub(super) fn decide(
    updates: &[ConditionUpdate],
    specific: &[Condition],
    before: &[Condition],
    generation: Option<i64>,
    now: Timestamp,
) -> Verdict {
    let mut reports = Reports::new(updates);
    reports.add_specific(specific);
    let interrupted = reports.apply_grace(before, generation, now);
    let degraded = reports.degraded();
    Verdict { ready: reports.ready(degraded.as_ref()), degraded, interrupted }
}

impl Reports {
    fn new(updates: &[ConditionUpdate]) -> Self {
        let mut reports = Self::default();
        for update in updates {
            let cause = Cause::new(update.reason, &update.message);
            match (update.condition, update.status == Some(true)) {
                (Ready, true) => _ = reports.working.get_or_insert(cause),
                (Ready, false) => reports.blockers.push(cause),
                (Degraded, true) => reports.warnings.push(cause),
                (Degraded, false) if update.reason != reason::AS_EXPECTED => reports.notes.push(cause),
                (Interrupted, true) => reports.stalls.push(cause),
                _other => {}
            }
        }
        reports
    }

    /// Adds a report for each specific condition that shows a problem. Only the storage is essential, and a stale
    /// dataset is no fault, because its source may simply not have changed.
    fn add_specific(&mut self, conditions: &[Condition]) {
        for condition in [StorageHealthy, BackupHealthy, WebReady, Fresh] {
            let Some(found) = find(conditions, condition) else { continue };
            if found.status != "False" || HARMLESS.contains(&found.reason.as_str()) {
                continue;
            }
            let cause = Cause::new(&found.reason, &found.message);
            if found.reason == reason::STALE {
                self.notes.push(cause);
                continue;
            }
            if condition == StorageHealthy {
                self.blockers.push(cause.clone());
            }
            self.warnings.push(cause);
        }
    }

    /// Postpones an outage, or turns a lasting outage or stall into a fault. Returns the outage or stall.
    fn apply_grace(&mut self, before: &[Condition], generation: Option<i64>, now: Timestamp) -> Option<Cause> {
        // A new or edited spec gets no grace period for an outage, because a mistake in it is the likely cause.
        let was_ready =
            find(before, Ready).is_some_and(|ready| ready.status == "True" && ready.observed_generation == generation);
        let has_worked = was_ready || find(before, Interrupted).is_some();
        let outage = if has_worked { self.blockers.iter().find(|blocker| blocker.is_outage()) } else { None };
        let cause = outage.or(self.stalls.first())?.clone();
        let grace = if cause.is_outage() { OUTAGE_GRACE } else { STALL_GRACE };
        if cause.since(before).is_some_and(|since| now.duration_since(since) >= grace) {
            self.blockers.push(cause.clone());
            self.warnings.push(cause.clone());
            return Some(cause);
        }
        if was_ready && cause.is_outage() {
            self.blockers.retain(|blocker| !blocker.is_outage());
            self.working = Some(cause.clone());
        }
        self.notes.insert(0, cause.clone());
        Some(cause)
    }

    /// Returns the first fault, or else the first warning. Its message includes those of the others.
    fn degraded(&self) -> Option<Cause> {
        let warning_of = |blocker: &Cause| self.warnings.iter().find(|warning| warning.reason == blocker.reason);
        let mut worst = self.blockers.iter().find_map(warning_of).or(self.warnings.first())?.clone();
        self.warnings.iter().for_each(|warning| worst.mention(warning));
        Some(worst)
    }

    fn ready(&self, degraded: Option<&Cause>) -> Option<(bool, Cause)> {
        let is_ready = self.blockers.is_empty();
        let Some(degraded) = degraded else {
            let working = self.working.as_ref().map(|working| self.notes.first().unwrap_or(working));
            return Some((is_ready, self.blockers.first().or(working)?.clone()));
        };
        // A report with the same reason describes the same problem from the point of view of `Ready`.
        let own: Vec<&Cause> = if is_ready { self.working.iter().collect() } else { self.blockers.iter().collect() };
        if let Some(same) = own.iter().find(|cause| cause.reason == degraded.reason) {
            return Some((is_ready, (*same).clone()));
        }
        let first = own.first()?;
        let mut shown = degraded.clone();
        if !is_ready {
            shown.mention(first);
        }
        Some((is_ready, shown))
    }
}

/// Returns `updates` with the one `Ready` and the one `Degraded` that a new resource would get.
#[cfg(test)]
pub(crate) fn resolved(updates: &[ConditionUpdate]) -> Vec<ConditionUpdate> {
    let update = |condition, status, cause: Cause| ConditionUpdate {
        condition,
        status: Some(status),
        reason: cause.reason.leak(),
        message: cause.message,
    };
    let Verdict { ready, degraded, .. } = decide(updates, &[], &[], None, Timestamp::UNIX_EPOCH);
    let mut resolved: Vec<_> = updates.iter().filter(|it| !decides(it.condition)).cloned().collect();
    resolved.extend(ready.map(|(status, cause)| update(Ready, status, cause)));
    resolved.push(match degraded {
        Some(cause) => update(Degraded, true, cause),
        None => ConditionUpdate::no(Degraded, reason::AS_EXPECTED, ""),
    });
    resolved.sort_by_key(|it| it.condition);
    resolved
}

/// Formats the resolved `Ready` and `Degraded`, such as `Ready+NoFiles Degraded+NoFiles`.
#[cfg(test)]
pub(crate) fn summary(updates: &[ConditionUpdate]) -> String {
    let format = |it: ConditionUpdate| {
        let sign = if it.status == Some(true) { '+' } else { '-' };
        format!("{}{sign}{}", it.condition, it.reason)
    };
    resolved(updates).into_iter().filter(|it| decides(it.condition)).map(format).collect::<Vec<_>>().join(" ")
}
