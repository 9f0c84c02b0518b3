//! Limits how many clusters restart at once after an operator upgrade.
//!
//! There is a fixed number of update slots. A healthy cluster must acquire a slot before its update starts, and
//! releases the slot once it is healthy again. This keeps a broken pod template from spreading to other clusters. No
//! slot is occupied if members were already missing, or if a user triggered the update.
//!
//! Worker pools and datasets use the simpler [`crate::runtime::upgrade_limit`]. Its slots expire, and are not recorded
//! in a resource's status.

use std::{collections::BTreeMap, sync::Mutex};

use crd::{RollStatus, reason};
use jiff::{SignedDuration, Timestamp};
use types::Lock as _;

use super::{
    observed::Observed,
    plan::{Plan, Step, is_fully_healthy, plan},
};

/// Namespace and name of an Orchestrator.
type Key = (String, String);

/// How long to wait for an unhealthy cluster to recover before updating it anyway, in case the new pod template fixes
/// it. Such an update waits for the concurrency limit, but does not count towards it.
const UNHEALTHY_GRACE: SignedDuration = SignedDuration::from_secs(60);

/// Returns whether a rolling update is complete: every pod is up to date and healthy. Until then, the cluster counts
/// towards the limit on concurrent updates. This keeps a broken pod template from reaching other clusters.
pub(crate) fn is_update_complete(plan: &Plan) -> bool {
    plan.roll.is_none() && plan.step == Step::Nothing
}

/// Returns whether the cluster's only problem is a leftover recovery annotation. Such a cluster must not hold up the
/// updates of others, because the annotation might never be removed.
fn only_annotation_remains(plan: &Plan, observed: &Observed) -> bool {
    let is_left = matches!(plan.step, Step::Stuck { reason: reason::RECOVERY_FAILED, .. });
    is_left && plan.roll.is_none() && is_fully_healthy(observed)
}

/// Limits the number of concurrent cluster updates. Its state is kept only in memory, but updates in progress still
/// take priority over new ones after an operator restart.
#[derive(Debug, Default)]
pub(crate) struct UpgradeLimiter(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// Clusters that are being updated, and whether each counts towards the limit on concurrent updates.
    updating: BTreeMap<Key, bool>,
    /// Unhealthy clusters that are waiting to be updated, and the time at which each became unhealthy.
    unhealthy: BTreeMap<Key, Timestamp>,
}

impl UpgradeLimiter {
    /// Computes the plan for the cluster `key`, and records the start or end of its rolling update. `limit` is the
    /// maximum number of concurrent updates.
    pub(crate) fn plan(&self, key: &Key, observed: &mut Observed, limit: usize) -> Plan {
        let mut planned = plan(observed);
        let mut state = self.0.locked();
        if observed.resource.spec.paused || is_update_complete(&planned) || only_annotation_remains(&planned, observed)
        {
            // A pause may last for weeks and must not block others. A started update continues after the pause.
            state.release(key);
            return planned;
        }
        let Some(is_staged) = planned.roll.as_ref().map(|roll| roll.staged) else { return planned };
        let before = observed.resource.status.as_ref().and_then(|status| status.roll.as_ref());
        let started = before.filter(|roll| !roll.staged);
        if is_staged {
            observed.may_upgrade = state.acquire(key, started, is_fully_healthy(observed), observed.now, limit);
            planned = plan(observed);
        } else {
            // Track an update that did not have to wait for a slot. If an earlier operator process started it, it keeps
            // its recorded exemption status. If a user caused it, it is exempt from the limit.
            state.updating.entry(key.clone()).or_insert(started.is_some_and(|roll| !roll.aside));
        }
        if let Some(roll) = &mut planned.roll {
            roll.exempt = state.updating.get(key) == Some(&false);
            roll.waiting_for = if roll.staged { state.slot_holders() } else { Vec::new() };
        }
        planned
    }

    /// Stops tracking the updates of deleted clusters. A deleted cluster is never reconciled again, so its update would
    /// otherwise count as running forever.
    pub(crate) fn retain(&self, exists: impl Fn(&Key) -> bool) {
        let mut state = self.0.locked();
        state.updating.retain(|key, _| exists(key));
        state.unhealthy.retain(|key, _| exists(key));
    }
}

impl State {
    /// Returns whether the cluster `key` may be updated now. If `started` is `Some`, the update is already running and
    /// continues regardless of the limit.
    fn acquire(
        &mut self,
        key: &Key,
        started: Option<&RollStatus>,
        is_healthy: bool,
        now: Timestamp,
        limit: usize,
    ) -> bool {
        if self.updating.contains_key(key) {
            return true;
        }
        if let Some(started) = started {
            self.updating.insert(key.clone(), !started.aside);
            return true;
        }
        if is_healthy {
            self.unhealthy.remove(key);
        } else {
            let since = *self.unhealthy.entry(key.clone()).or_insert(now);
            if now.duration_since(since) < UNHEALTHY_GRACE {
                return false;
            }
        }
        let has_slot = self.slot_holders().len() < limit;
        if has_slot {
            self.updating.insert(key.clone(), is_healthy);
        }
        has_slot
    }

    /// Returns the clusters that count towards the limit on concurrent updates.
    fn slot_holders(&self) -> Vec<String> {
        let awaited = self.updating.iter().filter(|(_, counts)| **counts);
        awaited.map(|((namespace, name), _)| format!("{namespace}/{name}")).collect()
    }

    /// Stops counting the cluster `key` towards the limit on concurrent updates.
    fn release(&mut self, key: &Key) {
        self.updating.remove(key);
        self.unhealthy.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clusters_are_updated_one_at_a_time() {
        let (limiter, key) = (UpgradeLimiter::default(), |name: &str| ("n".to_owned(), name.to_owned()));
        let take = |name: &str, started: Option<&RollStatus>| {
            limiter.0.lock().unwrap().acquire(&key(name), started, true, Timestamp::UNIX_EPOCH, 1)
        };
        assert!(take("a", None));
        assert!(!take("b", None));
        assert!(take("a", None), "a keeps its slot");
        limiter.0.lock().unwrap().release(&key("a"));
        assert!(take("b", None));
        assert!(take("c", Some(&RollStatus::default())), "a started update continues");
        assert!(!take("d", None));
        limiter.retain(|(_, name)| name == "d");
        assert!(take("d", None), "the others were deleted");
    }

    #[test]
    fn unhealthy_cluster_is_updated_later_and_blocks_no_others() {
        let (mut state, key) = (State::default(), |name: &str| ("n".to_owned(), name.to_owned()));
        let at = |second| Timestamp::from_second(second).unwrap();
        assert!(!state.acquire(&key("broken"), None, false, at(0), 1), "the cluster may recover soon");
        assert!(state.acquire(&key("a"), None, true, at(0), 1), "a healthy cluster goes first");
        assert!(!state.acquire(&key("broken"), None, false, at(60), 1));
        state.release(&key("a"));
        assert!(state.acquire(&key("broken"), None, false, at(61), 1));
        assert!(state.acquire(&key("b"), None, true, at(62), 1));
        assert_eq!(state.slot_holders(), ["n/b"]);
        assert!(!state.acquire(&key("c"), None, true, at(9999), 1), "b keeps its slot until it is healthy");

        let (mut after_a_restart, exempt) = (State::default(), RollStatus { aside: true, ..RollStatus::default() });
        assert!(after_a_restart.acquire(&key("broken"), Some(&exempt), false, at(0), 1));
        assert!(after_a_restart.acquire(&key("a"), None, true, at(0), 1));
    }
}
