//! Remembers the objects of recently closed findings. Garbage collection spares them, so that an undo can pin them
//! again.
//!
//! Only the leader's memory has them. After a change of leader, an object has just its retention period.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Mutex,
    time::Duration,
};

use scheduling::Pin;
use tokio::time::Instant;
use types::{Lock as _, Tenant};

use super::key;

const GRACE_PERIOD: Duration = Duration::from_secs(3_600);

/// The objects that findings have released. It holds no more than the pins of the last [`GRACE_PERIOD`].
#[derive(Default)]
pub(super) struct Released(Mutex<BTreeMap<(Tenant, Pin), Release>>);

struct Release {
    until: Instant,
    findings: BTreeSet<u128>,
}

impl Released {
    /// Starts the grace period of objects, each with the findings that release it.
    pub(super) fn add(&self, tenant: &Tenant, objects: BTreeMap<Pin, Vec<u128>>, now: Instant) {
        let until = now + GRACE_PERIOD;
        let mut releases = self.0.locked();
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
        self.0.locked().retain(|(owner, _), release| {
            if owner == tenant {
                release.findings.retain(|finding| !forgotten.contains(finding));
            }
            !release.findings.is_empty()
        });
    }

    /// Returns the sorted storage keys of the objects whose grace period lasts.
    pub(super) fn keys(&self, now: Instant) -> Vec<String> {
        let mut releases = self.0.locked();
        releases.retain(|_, release| release.until > now);
        let mut keys: Vec<String> = releases.keys().map(|(tenant, object)| key(tenant, object)).collect();
        keys.sort_unstable();
        keys
    }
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
}
