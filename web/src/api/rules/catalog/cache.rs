//! Caches the index of each ruleset's current version, for all tenants.
//!
//! The cache does not check permissions. Callers pass only rulesets that the cluster has just listed for the user.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use authoring::catalog::{History, IndexedRuleset};
use protocol::v1;
use tokio::{
    sync::{Mutex as AsyncMutex, Semaphore},
    task::spawn_blocking,
    time::Instant,
};
use types::{Lock as _, Name, Tenant};

use super::refresh::{REFRESH_INTERVAL, Refreshers};
use crate::{ApiError, Scope, api::rules::sources};

/// Maximum number of cached rulesets, including those that could not be read.
const MAX_RULESETS: usize = 20_000;
/// Maximum number of versions that are read and indexed at once. Each may take a few times its 64 MiB.
const MAX_READS: usize = 2;

pub(crate) struct Catalog {
    slots: Mutex<Slots>,
    pub(super) reads: Semaphore,
    pub(super) refreshers: Refreshers,
}

#[derive(Default)]
struct Slots {
    by_key: HashMap<(Tenant, Name), Slot>,
    /// The sum of the slots' sizes.
    bytes: usize,
    /// The limit on `bytes`.
    max_bytes: usize,
}

struct Slot {
    entry: Arc<Entry>,
    used_at: Instant,
    bytes: usize,
}

/// The cached data of one ruleset.
#[derive(Default)]
pub(super) struct Entry {
    /// Makes concurrent requests share one read of a new version.
    update: AsyncMutex<()>,
    pub(super) cached: Mutex<Option<Cached>>,
}

#[derive(Clone)]
pub(super) struct Cached {
    pub(super) rules: IndexedRuleset,
    pub(super) costs_read_at: Instant,
    pub(super) costs_failure: Option<String>,
    pub(super) history_failure: Option<Failure>,
}

/// A failure to read an earlier version.
#[derive(Clone)]
pub(super) struct Failure {
    pub(super) message: String,
    pub(super) at: Instant,
}

/// A ruleset at the time of a request.
pub(super) struct Loaded {
    pub(super) entry: Arc<Entry>,
    pub(super) cached: Cached,
    /// Whether the request had to update the cache.
    pub(super) is_new: bool,
}

impl Catalog {
    /// Creates a cache of `max_bytes`. A public rule takes about 2 KiB, and an entry of a hash list under 500 bytes.
    pub(crate) fn new(max_bytes: usize) -> Self {
        let slots = Mutex::new(Slots { max_bytes, ..Slots::default() });
        Self { slots, reads: Semaphore::new(MAX_READS), refreshers: Refreshers::default() }
    }

    pub(super) fn max_bytes(&self) -> usize {
        self.slots.locked().max_bytes
    }

    /// Returns the current version of `ruleset`, and reads it if its sources are not cached.
    pub(super) async fn get(&self, scope: &Scope, name: &Name, ruleset: &v1::Ruleset) -> Result<Loaded, ApiError> {
        let key = (scope.tenant().clone(), name.clone());
        let entry = self.slots.locked().entry(&key);
        let has_sources =
            entry.cached.locked().as_ref().is_some_and(|cached| cached.rules.history.has_same_sources(ruleset));
        let bytes = if has_sources { 0 } else { sources::memory_for(sources::current_bytes(ruleset)) };
        let _charge = service::budget::charge(bytes).await?;
        let updating = entry.update.lock().await;
        let known = entry.cached.locked().clone();
        let (mut cached, is_new) = match known {
            Some(known) if known.is_current(ruleset) => (known, false),
            Some(known) if known.rules.history.has_same_sources(ruleset) => {
                (restart_history(known, ruleset).await?, true)
            }
            known => (Box::pin(self.read(scope, name, ruleset, known.map(|known| known.rules.history))).await?, true),
        };
        if is_new {
            *entry.cached.locked() = Some(cached.clone());
            self.slots.locked().resize(&key, cached.rules.heap_bytes());
        }
        drop(updating);
        cached.rules.activity = ruleset.state().into();
        Ok(Loaded { entry, cached, is_new })
    }

    async fn read(
        &self,
        scope: &Scope,
        name: &Name,
        ruleset: &v1::Ruleset,
        known: Option<Arc<History>>,
    ) -> Result<Cached, ApiError> {
        let _permit = self.reads.acquire().await.map_err(|error| ApiError::internal(&error))?;
        let number = ruleset.versions.last().and_then(|current| current.version.as_ref()).map(|version| version.number);
        let version = scope.cluster().read_artifact(name, number).await?;
        let (name, ruleset) = (name.clone(), ruleset.clone());
        let rules = spawn_blocking(move || IndexedRuleset::new(&name, &ruleset, &version, known.as_deref())).await?;
        Ok(Cached { rules, costs_read_at: Instant::now(), costs_failure: None, history_failure: None })
    }
}

impl Cached {
    fn is_current(&self, ruleset: &v1::Ruleset) -> bool {
        let must_retry = self.history_failure.as_ref().is_some_and(|failure| failure.at.elapsed() >= REFRESH_INTERVAL);
        self.rules.history.is_current(ruleset) && !must_retry
    }
}

/// Keeps the index, and continues its history with the versions that `ruleset` has now.
async fn restart_history(mut cached: Cached, ruleset: &v1::Ruleset) -> Result<Cached, ApiError> {
    let (rules, ruleset) = (cached.rules.clone(), ruleset.clone());
    cached.rules.history =
        Arc::new(spawn_blocking(move || History::new(&rules.index, &ruleset, Some(&rules.history))).await?);
    cached.history_failure = None;
    Ok(cached)
}

impl Slots {
    fn entry(&mut self, key: &(Tenant, Name)) -> Arc<Entry> {
        let now = Instant::now();
        let new = || Slot { entry: Arc::default(), used_at: now, bytes: 0 };
        let slot = self.by_key.entry(key.clone()).or_insert_with(new);
        slot.used_at = now;
        let entry = Arc::clone(&slot.entry);
        self.evict();
        entry
    }

    fn resize(&mut self, key: &(Tenant, Name), bytes: usize) {
        if let Some(slot) = self.by_key.get_mut(key) {
            self.bytes = self.bytes - slot.bytes + bytes;
            slot.bytes = bytes;
        }
        self.evict();
    }

    /// Removes the least recently used rulesets until the rest is within the limits, or only one is left.
    fn evict(&mut self) {
        while (self.bytes > self.max_bytes && self.by_key.len() > 1) || self.by_key.len() > MAX_RULESETS {
            let oldest = self.by_key.iter().min_by_key(|(_, slot)| slot.used_at).map(|(key, _)| key.clone());
            let Some(removed) = oldest.and_then(|key| self.by_key.remove(&key)) else { return };
            self.bytes -= removed.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn least_recently_used_rulesets_of_any_tenant_are_evicted() {
        let keys: [(Tenant, Name); 3] =
            ["red", "blue", "green"].map(|tenant| (tenant.parse().unwrap(), "public".parse().unwrap()));
        let mut slots = Slots { max_bytes: 10, ..Slots::default() };
        for (key, later) in keys.iter().zip([2, 1, 3]) {
            slots.entry(key);
            slots.by_key.get_mut(key).unwrap().used_at += Duration::from_secs(later);
            slots.resize(key, 4);
        }
        assert_eq!((keys.each_ref().map(|key| slots.by_key.contains_key(key)), slots.bytes), ([true, false, true], 8));
        slots.resize(&keys[0], 1);
        assert_eq!((slots.by_key.len(), slots.bytes), (2, 5));
    }
}
