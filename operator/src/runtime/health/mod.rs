//! The rule that decides `Ready` and `Degraded` for every kind.
//!
//! | report | situation | `Ready` | `Degraded` |
//! |---|---|---|---|
//! | [`fault`] | the resource cannot do its job | false | true |
//! | [`warning`] | it works, but its configuration or a dependency is wrong | unchanged | true |
//! | [`wait`] | it is starting | false, unless it is paused | unchanged |
//! | [`gap`] | it may not work at the moment, which is normal | false after the grace period | unchanged |
//! | [`delay`] | a part of it is held up, which is normal for a while | unchanged | true after the grace period |
//! | [`stall`] | its work is held up, which is normal for a while | false after the grace period | true after it |
//! | [`note`] | it works, and a user has a task | unchanged | unchanged |
//!
//! A controller may make any number of reports, and [`conditions::merge`](super::conditions::merge) combines them. An
//! update that sets `Ready` to false is a wait, one that sets `Degraded` to true is a warning, and both with the same
//! reason are a fault. `Ready` gets the reason of the worst report, because `kubectl get` prints that reason.
//!
//! Some reasons get a [`grace`] period whichever controller reports them. [`Availability`] judges pods, and
//! [`Upstream`] judges failed calls to an Orchestrator or Site.

mod availability;
pub(super) mod grace;
#[cfg(test)]
mod tests;
mod upstream;

use std::time::Duration;

use crd::{
    Condition,
    ConditionType::{self, BackupHealthy, Degraded, Fresh, Interrupted, Paused, Ready, StorageHealthy, WebReady},
    reason,
};
use jiff::Timestamp;

use super::conditions::{ConditionUpdate, find};

pub(crate) use availability::{Availability, PodGroup};
#[cfg(test)]
pub(crate) use grace::LONG_GRACE;
pub(crate) use grace::SHORT_GRACE;
pub(crate) use upstream::{Upstream, is_temporary};

/// Maximum interval between the reconciles of a resource that is `Interrupted`.
const INTERRUPTED_POLL_INTERVAL: Duration = Duration::from_secs(10);

/// Reasons for which a specific condition, such as `WebReady`, is false although nothing is wrong.
pub(super) const HARMLESS: [&str; 3] = [reason::NOT_CONFIGURED, reason::WAITING_FOR_PODS, reason::PAUSED_BY_SPEC];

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

/// Reports a wait through which a ready resource stays ready for a short grace period, or for the long one if there is
/// a [`delay`] with the same reason.
pub(crate) fn gap(reason: &'static str, message: impl Into<String>) -> ConditionUpdate {
    ConditionUpdate { condition: Ready, status: None, reason, message: message.into() }
}

/// Reports a problem that becomes a warning if it lasts for [`grace::LONG_GRACE`].
pub(crate) fn delay(reason: &'static str, message: impl Into<String>) -> ConditionUpdate {
    ConditionUpdate { condition: Degraded, status: None, reason, message: message.into() }
}

/// Reports that work is held up. It becomes a fault if it lasts for [`grace::LONG_GRACE`].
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
    /// Whether the resource is ready only because it was before, so that its current spec may not be in effect.
    pub(super) is_in_grace: bool,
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
    gaps: Vec<Cause>,
    delays: Vec<Cause>,
    stalls: Vec<Cause>,
    notes: Vec<Cause>,
    /// Warnings and delays that are within their grace periods.
    postponed: Vec<Cause>,
    /// The description of the pause, if the spec asks for one.
    paused: Option<Cause>,
    /// Whether a grace period has excused an outage or a gap.
    is_in_grace: bool,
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
    let interrupted = reports.apply_grace(&grace::History { before, generation, now });
    let degraded = reports.worst(&reports.warnings);
    let problem = degraded.clone().or_else(|| reports.worst(&reports.postponed));
    Verdict { ready: reports.ready(problem.as_ref()), degraded, interrupted, is_in_grace: reports.is_in_grace }
}

impl Reports {
    fn new(updates: &[ConditionUpdate]) -> Self {
        let mut reports = Self::default();
        for update in updates {
            let cause = Cause::new(update.reason, &update.message);
            match (update.condition, update.status) {
                (Ready, Some(true)) => _ = reports.working.get_or_insert(cause),
                (Ready, Some(false)) => reports.blockers.push(cause),
                (Ready, None) => reports.gaps.push(cause),
                (Degraded, Some(true)) => reports.warnings.push(cause),
                (Degraded, Some(false)) if update.reason != reason::AS_EXPECTED => reports.notes.push(cause),
                (Degraded, None) => reports.delays.push(cause),
                (Interrupted, Some(true)) => reports.stalls.push(cause),
                (Paused, Some(true)) => reports.paused = Some(cause),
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

    /// Returns the first of `warnings` that is a fault, or else the first. Its message includes those of the others.
    fn worst(&self, warnings: &[Cause]) -> Option<Cause> {
        let warning_of = |blocker: &Cause| warnings.iter().find(|warning| warning.reason == blocker.reason);
        let mut worst = self.blockers.iter().find_map(warning_of).or(warnings.first())?.clone();
        warnings.iter().for_each(|warning| worst.mention(warning));
        Some(worst)
    }

    /// Returns whether the resource is ready, and why. `degraded` is its worst problem, which may be postponed.
    fn ready(&self, degraded: Option<&Cause>) -> Option<(bool, Cause)> {
        let is_ready = self.blockers.is_empty();
        let Some(degraded) = degraded else {
            // A resource that is paused before it has started would wait forever, although its spec asks for that.
            if !is_ready && let Some(paused) = &self.paused {
                let mut shown = paused.clone();
                self.blockers.iter().for_each(|blocker| shown.mention(blocker));
                return Some((true, shown));
            }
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

/// Returns `updates` with the one `Ready` and the one `Degraded` that a new resource has after the short grace period.
#[cfg(test)]
pub(crate) fn resolved(updates: &[ConditionUpdate]) -> Vec<ConditionUpdate> {
    let update = |condition, status, cause: Cause| ConditionUpdate {
        condition,
        status: Some(status),
        reason: cause.reason.leak(),
        message: cause.message,
    };
    let first = super::conditions::merge(crd::Kind::Corpus, &[], updates, None, Timestamp::UNIX_EPOCH);
    let Verdict { ready, degraded, .. } = decide(updates, &[], &first, None, Timestamp::UNIX_EPOCH + SHORT_GRACE);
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
