//! Caches data that is derived from the current version of each of a tenant's rulesets.

use std::{collections::HashMap, sync::Arc};

use protocol::v1;
use tokio::sync::{Mutex, OwnedSemaphorePermit, Semaphore};
use types::Name;

/// Identifies a ruleset's current version.
pub(crate) struct CurrentVersion {
    pub(crate) number: u32,
    pub(crate) source_bytes: u64,
    digest: Vec<u8>,
    units: u32,
}

impl CurrentVersion {
    pub(crate) fn of(mut ruleset: v1::Ruleset) -> Option<Self> {
        let current = ruleset.versions.pop()?;
        let v1::VersionRef { number, digest } = current.version?;
        let units = current.units_new.saturating_add(current.units_carried);
        Some(Self { number, source_bytes: current.source_bytes, digest, units })
    }
}

/// A cache with at most one value per ruleset. It does not check permissions.
pub(crate) struct VersionCache<T> {
    /// Has a permit for each unit that may still be cached. All tenants share it.
    budget: Arc<Semaphore>,
    /// The lock makes concurrent requests share one read of a new version.
    entries: Mutex<HashMap<Name, Entry<T>>>,
}

struct Entry<T> {
    digest: Vec<u8>,
    value: Arc<T>,
    _permit: OwnedSemaphorePermit,
}

impl<T> VersionCache<T> {
    pub(super) fn new(budget: Arc<Semaphore>) -> Self {
        Self { budget, entries: Mutex::default() }
    }

    pub(crate) async fn contains(&self, name: &Name, version: &CurrentVersion) -> bool {
        self.entries.lock().await.get(name).is_some_and(|entry| entry.digest == version.digest)
    }

    /// Returns the cached value for a version, or else awaits `read`. Keeps the result only if it fits in the budget.
    pub(crate) async fn get<E>(
        &self,
        name: &Name,
        version: &CurrentVersion,
        read: impl Future<Output = Result<T, E>>,
    ) -> Result<Arc<T>, E> {
        let mut entries = self.entries.lock().await;
        if let Some(entry) = entries.get(name).filter(|entry| entry.digest == version.digest) {
            return Ok(entry.value.clone());
        }
        entries.remove(name);
        let value = Arc::new(read.await?);
        if let Ok(permit) = self.budget.clone().try_acquire_many_owned(version.units.max(1)) {
            entries
                .insert(name.clone(), Entry { digest: version.digest.clone(), value: value.clone(), _permit: permit });
        }
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn get(cache: &VersionCache<u32>, name: &str, digest: u8, fresh: u32) -> u32 {
        let version = CurrentVersion { number: 1, source_bytes: 0, digest: vec![digest], units: 2 };
        *cache.get(&Name::new(name).unwrap(), &version, async { Ok::<_, String>(fresh) }).await.unwrap()
    }

    #[tokio::test]
    async fn tenants_share_the_budget_but_no_values() {
        let budget = Arc::new(Semaphore::new(3));
        let (red, blue) = (VersionCache::new(budget.clone()), VersionCache::new(budget));
        assert_eq!([get(&red, "a", 1, 10).await, get(&red, "a", 1, 11).await], [10, 10]);
        assert_eq!([get(&red, "a", 2, 12).await, get(&red, "a", 2, 13).await], [12, 12]);
        assert_eq!([get(&blue, "a", 2, 20).await, get(&blue, "a", 2, 21).await], [20, 21]);
        drop(red);
        assert_eq!([get(&blue, "a", 2, 22).await, get(&blue, "a", 2, 23).await], [22, 22]);
    }
}
