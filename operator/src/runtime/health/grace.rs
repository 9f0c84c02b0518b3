//! Grace periods, which keep elections, restarts and the order of applies from looking like faults.
//!
//! The condition `Interrupted` records when a grace period began, so that a restart of the operator does not extend it.

use crd::{
    Condition,
    ConditionType::{Degraded, Interrupted, Ready},
    reason,
};
use jiff::{SignedDuration, Timestamp};

use super::{Cause, Reports, is_temporary};
use crate::runtime::{conditions::find, pods};

/// Outlasts an election, the restart of a pod, or the time between the applies of one release.
pub(crate) const SHORT_GRACE: SignedDuration = SignedDuration::from_secs(30);
/// Leaves time to drain a node or to start one.
pub(crate) const LONG_GRACE: SignedDuration = SignedDuration::from_mins(5);

/// Reasons for the outage of a service that the spec names. A mistake is the likely cause after an edit of the spec.
const EXTERNAL_OUTAGES: [&str; 4] =
    [reason::STORAGE_REFUSED, reason::STORAGE_UNREACHABLE, reason::LISTING_FAILED, reason::DELIVERY_FAILING];
/// Reasons for the outage of Dragnet's own pods, which any rolling update can cause for a moment.
const INTERNAL_OUTAGES: [&str; 3] = [reason::NO_LEADER, reason::ROUTER_UNREACHABLE, reason::CELL_UNREACHABLE];
/// Reasons for warnings that are normal for a moment, while related resources are applied or restarted.
const BRIEF_WARNINGS: [&str; 7] = [
    reason::REFERENCE_NOT_FOUND,
    reason::SECRET_MISSING,
    reason::GATE_HOLDING,
    reason::DATASET_NOT_ON_WORKERS,
    reason::DATASET_UNAVAILABLE,
    reason::ROUTER_UNREACHABLE,
    reason::CELL_UNREACHABLE,
];

/// A group of causes that share the start of their grace periods. `Interrupted` times the first group that has a cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Timer {
    Outage,
    Upstream,
    Other,
}

impl Timer {
    fn of(cause: &str) -> Self {
        if is_outage(cause) || cause == reason::WAITING_FOR_PODS {
            Self::Outage
        } else if is_temporary(cause) {
            Self::Upstream
        } else {
            Self::Other
        }
    }
}

fn is_outage(cause: &str) -> bool {
    EXTERNAL_OUTAGES.contains(&cause) || INTERNAL_OUTAGES.contains(&cause)
}

/// Returns when the grace period of `cause` began, or `None` if it begins now.
pub(in crate::runtime) fn since(cause: &Cause, before: &[Condition]) -> Option<Timestamp> {
    let previous = find(before, Interrupted)?;
    (Timer::of(&previous.reason) == Timer::of(&cause.reason)).then_some(previous.last_transition_time.0)
}

/// Returns the time after which a warning sets `Degraded`, or `None` if it does so at once.
fn warning_grace(warning: &Cause) -> Option<SignedDuration> {
    if BRIEF_WARNINGS.contains(&warning.reason.as_str()) {
        Some(SHORT_GRACE)
    } else if warning.reason == reason::PODS_NOT_STARTING && pods::awaits_node(&warning.message) {
        Some(LONG_GRACE)
    } else {
        None
    }
}

/// The previous conditions, and the current generation and time.
pub(super) struct History<'a> {
    pub(super) before: &'a [Condition],
    pub(super) generation: Option<i64>,
    pub(super) now: Timestamp,
}

impl History<'_> {
    fn was_ready(&self) -> bool {
        find(self.before, Ready).is_some_and(|ready| ready.status == "True")
    }

    fn is_edited(&self) -> bool {
        find(self.before, Ready).is_some_and(|ready| ready.observed_generation != self.generation)
    }

    fn was_degraded_by(&self, cause: &Cause) -> bool {
        find(self.before, Degraded).is_some_and(|degraded| degraded.status == "True" && degraded.reason == cause.reason)
    }

    fn has_lasted(&self, cause: &Cause, grace: SignedDuration) -> bool {
        since(cause, self.before).is_some_and(|since| self.now.duration_since(since) >= grace)
    }
}

impl Reports {
    /// Postpones the reports that are within their grace periods, and escalates the others. Returns the cause that
    /// `Interrupted` must time.
    pub(super) fn apply_grace(&mut self, history: &History<'_>) -> Option<Cause> {
        let timed = [
            self.apply_outage(history),
            self.apply_gap(history),
            self.apply_stall(history),
            self.postpone_warnings(history),
        ];
        timed.into_iter().flatten().min_by_key(|cause| Timer::of(&cause.reason))
    }

    fn apply_outage(&mut self, history: &History<'_>) -> Option<Cause> {
        let outage = self.blockers.iter().find(|blocker| is_outage(&blocker.reason))?.clone();
        let may_be_mistake = history.is_edited() && EXTERNAL_OUTAGES.contains(&outage.reason.as_str());
        let may_stay_ready = history.was_ready() && !may_be_mistake;
        if !may_stay_ready && since(&outage, history.before).is_none() {
            return None;
        }
        if history.has_lasted(&outage, SHORT_GRACE) {
            self.warnings.push(outage.clone());
        } else if may_stay_ready {
            self.blockers.retain(|blocker| !is_outage(&blocker.reason));
            self.stay_ready(&outage);
        }
        Some(outage)
    }

    fn apply_gap(&mut self, history: &History<'_>) -> Option<Cause> {
        let gap = self.gaps.first()?.clone();
        let is_delay = self.delays.iter().any(|delay| delay.reason == gap.reason);
        let grace = if is_delay { LONG_GRACE } else { SHORT_GRACE };
        // A paused resource stays ready through a plain wait, so it needs no grace period.
        let is_plain_pause = self.paused.is_some() && !is_delay;
        if is_plain_pause || !history.was_ready() || history.has_lasted(&gap, grace) {
            self.blockers.push(gap);
            return None;
        }
        self.stay_ready(&gap);
        Some(gap)
    }

    fn apply_stall(&mut self, history: &History<'_>) -> Option<Cause> {
        let stall = self.stalls.first()?.clone();
        if history.has_lasted(&stall, LONG_GRACE) {
            self.blockers.push(stall.clone());
            self.warnings.push(stall.clone());
        } else if !self.is_in_grace {
            self.notes.insert(0, stall.clone());
        }
        Some(stall)
    }

    fn postpone_warnings(&mut self, history: &History<'_>) -> Option<Cause> {
        let mut candidates = Vec::new();
        for warning in std::mem::take(&mut self.warnings) {
            candidates.push((warning_grace(&warning), warning));
        }
        for delay in std::mem::take(&mut self.delays) {
            candidates.push((Some(LONG_GRACE), delay));
        }
        let mut timed = Vec::new();
        for (grace, cause) in candidates {
            let Some(grace) = grace else {
                self.warnings.push(cause);
                continue;
            };
            timed.push(cause.clone());
            if history.has_lasted(&cause, grace) || history.was_degraded_by(&cause) {
                self.warnings.push(cause);
            } else {
                self.postponed.push(cause);
            }
        }
        timed.into_iter().min_by_key(|cause| Timer::of(&cause.reason))
    }

    fn stay_ready(&mut self, cause: &Cause) {
        self.working = Some(cause.clone());
        self.notes.insert(0, cause.clone());
        self.is_in_grace = true;
    }
}
