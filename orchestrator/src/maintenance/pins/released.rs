//! Remembers the objects of recently closed findings. Garbage collection spares them, so that an undo can pin them
//! again.
//!
//! Only the leader's memory has them. A new leader knows from the state when work may have ended, but not in which
//! objects. It therefore spares all findings of such a tenant for the rest of that hour.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

use scheduling::{Pin, State};
use tokio::time::Instant;
use types::{Lock as _, Tenant, Timestamp};

use super::key;

const GRACE_PERIOD: Duration = Duration::from_secs(3_600);

/// The objects that findings have released. It holds no more than the pins of the last [`GRACE_PERIOD`].
#[derive(Default)]
pub(super) struct Released {
    objects: Mutex<BTreeMap<(Tenant, Pin), Release>>,
    inherited: Mutex<Inherited>,
}

/// The grace periods that earlier leaders have started.
#[derive(Default)]
struct Inherited {
    /// The leader's term in which they were read from the state.
    term: Option<u64>,
    ends: BTreeMap<Tenant, Instant>,
}

struct Release {
    until: Instant,
    findings: BTreeSet<u128>,
}

impl Released {
    /// Returns whether [`Self::inherit`] has been called in this term.
    pub(super) fn has_inherited(&self, term: Option<u64>) -> bool {
        self.inherited.locked().term == term
    }

    /// Takes over the `remaining` grace periods of tenants. Only the first call in a term has an effect.
    pub(super) fn inherit(&self, term: Option<u64>, remaining: BTreeMap<Tenant, Duration>, now: Instant) {
        let mut inherited = self.inherited.locked();
        if inherited.term != term {
            let ends = remaining.into_iter().map(|(tenant, time)| (tenant, now + time)).collect();
            *inherited = Inherited { term, ends };
        }
    }

    /// Starts the grace period of objects, each with the findings that release it.
    pub(super) fn add(&self, tenant: &Tenant, objects: BTreeMap<Pin, Vec<u128>>, now: Instant) {
        let until = now + GRACE_PERIOD;
        let mut releases = self.objects.locked();
        releases.retain(|_, release| release.until > now);
        for (object, findings) in objects {
            let entry = releases.entry((tenant.clone(), object));
            let release = entry.or_insert_with(|| Release { until, findings: BTreeSet::new() });
            release.until = until;
            release.findings.extend(findings);
        }
    }

    /// Ends the grace period of the objects that only `findings` have released.
    pub(super) fn forget(&self, tenant: &Tenant, findings: &[u128]) {
        let forgotten: BTreeSet<u128> = findings.iter().copied().collect();
        self.objects.locked().retain(|(owner, _), release| {
            if owner == tenant {
                release.findings.retain(|finding| !forgotten.contains(finding));
            }
            !release.findings.is_empty()
        });
    }

    /// Returns the sorted storage keys of the objects, and the directories of the tenants, whose grace period lasts.
    pub(super) fn keys(&self, now: Instant) -> Vec<String> {
        let mut releases = self.objects.locked();
        releases.retain(|_, release| release.until > now);
        let mut keys: Vec<String> = releases.keys().map(|(tenant, object)| key(tenant, object)).collect();
        for (tenant, end) in &self.inherited.locked().ends {
            if *end > now {
                keys.push(format!("findings/{tenant}/"));
            }
        }
        keys.sort_unstable();
        keys
    }
}

/// Returns the time that remains of the grace period after each tenant's last decision that may have ended work. Takes
/// one pass over the triaged findings.
pub(super) fn remaining_periods(state: &State, now: Timestamp) -> BTreeMap<Tenant, Duration> {
    let mut periods = BTreeMap::new();
    for (tenant, triage) in state.all_triage() {
        let decisions = triage.changes_after(0).into_iter().map(|(decision, _)| decision);
        let last = decisions.filter(|decision| !decision.is_started()).map(|decision| decision.at).max();
        if let Some(last) = last {
            let age = Duration::from_millis(now.0.saturating_sub(last.0));
            periods.insert(tenant.clone(), GRACE_PERIOD.saturating_sub(age));
        }
    }
    periods
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::maintenance::pins::search::parse_any_key;

    const KEY: &str = "findings/red/rules/v1/things/0-7-0.parquet";

    #[test]
    fn object_is_spared_for_an_hour_after_its_last_release() {
        let (tenant, object) = parse_any_key(KEY).unwrap();
        let released = Released::default();
        let start = Instant::now();
        released.add(&tenant, BTreeMap::from([(object.clone(), vec![1])]), start);
        released.add(&tenant, BTreeMap::from([(object, vec![2])]), start + GRACE_PERIOD / 2);
        released.forget(&tenant, &[1]);
        assert_eq!(released.keys(start + GRACE_PERIOD), [KEY]);
        assert!(released.keys(start + GRACE_PERIOD / 2 * 3).is_empty());
    }

    #[test]
    fn new_leader_spares_a_tenant_for_the_rest_of_the_hour() {
        let (tenant, _) = parse_any_key(KEY).unwrap();
        let released = Released::default();
        let start = Instant::now();
        released.inherit(Some(2), BTreeMap::from([(tenant.clone(), GRACE_PERIOD / 2)]), start);
        // The leader's own decisions must not extend it.
        released.inherit(Some(2), BTreeMap::from([(tenant, GRACE_PERIOD)]), start);
        assert_eq!(released.keys(start), ["findings/red/"]);
        assert!(released.keys(start + GRACE_PERIOD / 2).is_empty());
        assert!(!released.has_inherited(Some(3)));
    }
}
