//! Reads the costs and the earlier versions of cached rulesets in the background, so that searches do not wait for them.
//!
//! A request starts the work, and it runs on behalf of that request's user.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use authoring::catalog::{Costs, History, IndexedRuleset};
use futures::future::select;
use tokio::{
    sync::oneshot,
    task::{JoinSet, spawn_blocking},
    time::Instant,
};
use tracing::warn;
use types::{Lock as _, Tenant};

use super::cache::{Cached, Entry, Failure};
use crate::{ApiError, Scope};

/// Time after which costs are read again, and a version that could not be read is retried.
pub(super) const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// Time after which a task starts no further round, so that a long history does not delay other rulesets. The next
/// request continues the work.
const TASK_DURATION: Duration = Duration::from_secs(30);

/// At most one task for each tenant.
#[derive(Default)]
pub(super) struct Refreshers(Mutex<HashMap<Tenant, JoinSet<()>>>);

impl Refreshers {
    /// Starts to refresh `entries`, unless the tenant has a task. The receiver completes when the new task ends.
    pub(super) fn start(&self, scope: &Scope, entries: Vec<Arc<Entry>>) -> Option<oneshot::Receiver<()>> {
        let mut tasks = self.0.locked();
        tasks.retain(|tenant, task| {
            if let Some(Err(error)) = task.try_join_next() {
                warn!(%tenant, %error, "failed to refresh the costs and last changes of rules");
            }
            !task.is_empty()
        });
        if tasks.contains_key(scope.tenant()) {
            return None;
        }
        let (done, receiver) = oneshot::channel();
        let (task, scope) = (tasks.entry(scope.tenant().clone()).or_default(), scope.clone());
        task.spawn(async move {
            select(Box::pin(scope.ended()), Box::pin(refresh(&scope, &entries))).await;
            _ = done.send(());
        });
        Some(receiver)
    }
}

impl Cached {
    /// Returns whether the costs or the last changes remain to be read.
    pub(super) fn is_pending(&self) -> bool {
        self.has_stale_costs() || self.next_version().is_some()
    }

    fn has_stale_costs(&self) -> bool {
        self.costs_read_at.elapsed() >= REFRESH_INTERVAL
    }

    fn next_version(&self) -> Option<u32> {
        if self.history_failure.is_some() { None } else { self.rules.history.next_version() }
    }
}

async fn refresh(scope: &Scope, entries: &[Arc<Entry>]) {
    let deadline = Instant::now() + TASK_DURATION;
    for entry in entries {
        refresh_costs(scope, entry).await;
    }
    let mut has_advanced = true;
    while has_advanced && Instant::now() < deadline {
        has_advanced = false;
        for entry in entries {
            has_advanced |= advance_history(scope, entry).await;
        }
    }
}

async fn refresh_costs(scope: &Scope, entry: &Entry) {
    let Some(Cached { rules, .. }) = entry.cached.locked().clone().filter(Cached::has_stale_costs) else { return };
    let result = read_costs(scope, &rules).await;
    // A request may have indexed a newer version in the meantime.
    let mut cached = entry.cached.locked();
    let Some(cached) = cached.as_mut().filter(|cached| Arc::ptr_eq(&cached.rules.index, &rules.index)) else { return };
    (cached.costs_read_at, cached.costs_failure) = (Instant::now(), None);
    match result {
        Ok(costs) => cached.rules.costs = Arc::new(costs),
        Err(error) => cached.costs_failure = Some(error.message),
    }
}

async fn read_costs(scope: &Scope, rules: &IndexedRuleset) -> Result<Costs, ApiError> {
    let costs = scope.cluster().unit_costs(rules.index.ruleset()).await?;
    let index = Arc::clone(&rules.index);
    Ok(spawn_blocking(move || Costs::new(&index, &costs)).await?)
}

/// Compares a ruleset with one more version. Returns `false` if there was none to compare.
async fn advance_history(scope: &Scope, entry: &Entry) -> bool {
    let Some(before) = entry.cached.locked().clone() else { return false };
    let Some(number) = before.next_version() else { return false };
    let result = compare_version(scope, &before.rules, number).await;
    let mut cached = entry.cached.locked();
    if let Some(cached) = cached.as_mut().filter(|cached| Arc::ptr_eq(&cached.rules.history, &before.rules.history)) {
        match result {
            Ok(history) => cached.rules.history = Arc::new(history),
            Err(error) => cached.history_failure = Some(Failure { message: error.message, at: Instant::now() }),
        }
    }
    true
}

async fn compare_version(scope: &Scope, rules: &IndexedRuleset, number: u32) -> Result<History, ApiError> {
    // An earlier version has about the size of the current one, which its index exceeds.
    let _charge = service::budget::charge(rules.heap_bytes().saturating_mul(2)).await?;
    let reads = &scope.state().features.rule_catalog.reads;
    let _permit = reads.acquire().await.map_err(|error| ApiError::internal(&error))?;
    let (_, artifact) = scope.cluster().read_artifact(rules.index.ruleset(), Some(number)).await?;
    let known = Arc::clone(&rules.history);
    let compare = move || {
        let mut history = History::clone(&known);
        history.compare(&artifact);
        history
    };
    Ok(spawn_blocking(compare).await?)
}
