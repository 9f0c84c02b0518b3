//! Caches the result of a scan of a tenant's findings index.

use std::sync::{Arc, Mutex, Weak};

use findings_index::{Result, Snapshot, Triage};
use types::Lock as _;

/// The latest result, which all users share until the findings, the triage decisions or the policy change.
pub(super) struct ScanCache<T>(Mutex<Option<Cached<T>>>);

/// The weak references identify the inputs without keeping their index files open.
struct Cached<T> {
    snapshot: Weak<Snapshot>,
    triage: Weak<Triage>,
    value: Arc<T>,
}

impl<T> ScanCache<T> {
    pub(super) fn new() -> Self {
        Self(Mutex::new(None))
    }

    /// Holds the lock while it scans the index, so that concurrent requests share one scan.
    pub(super) fn get(
        &self,
        snapshot: &Arc<Snapshot>,
        triage: &Arc<Triage>,
        scan: impl FnOnce(&Snapshot, &Triage) -> Result<T>,
    ) -> Result<Arc<T>> {
        let (weak_snapshot, weak_triage) = (Arc::downgrade(snapshot), Arc::downgrade(triage));
        let mut cached = self.0.locked();
        if let Some(latest) = cached.as_ref()
            && latest.snapshot.ptr_eq(&weak_snapshot)
            && latest.triage.ptr_eq(&weak_triage)
        {
            return Ok(Arc::clone(&latest.value));
        }
        let value = Arc::new(scan(snapshot, triage)?);
        *cached = Some(Cached { snapshot: weak_snapshot, triage: weak_triage, value: Arc::clone(&value) });
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use client::triage::TriageChanges;

    use super::*;

    #[test]
    fn result_is_reused_until_an_input_changes() {
        let (cache, snapshot, mut triage) = (ScanCache::new(), Arc::default(), Arc::<Triage>::default());
        let first = cache.get(&snapshot, &triage, Snapshot::summary).unwrap();
        assert!(Arc::ptr_eq(&first, &cache.get(&snapshot, &triage, Snapshot::summary).unwrap()));
        Arc::make_mut(&mut triage).apply(TriageChanges::default());
        let second = cache.get(&snapshot, &triage, Snapshot::summary).unwrap();
        assert!(!Arc::ptr_eq(&first, &second));
        assert!(!Arc::ptr_eq(&second, &cache.get(&Arc::default(), &triage, Snapshot::summary).unwrap()));
    }
}
