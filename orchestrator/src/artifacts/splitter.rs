//! Splits pushed rules into units in sandboxed processes, with limits on their number, time and memory.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use scanner::{
    analysis::{self, InvalidArtifact, SplitCache},
    compiler::{Error, Limits},
};
use tokio::{
    sync::{Mutex, Semaphore},
    time::Instant,
};
use tonic::Status;
use types::{Digest, Lock as _, RulesetArtifact, RulesetKey, Tenant};

/// Maximum number of concurrent processes. A tenant runs one at a time, so it cannot occupy them all.
const MAX_PROCESSES: usize = 2;
/// Memory that a process may reserve for the stacks of its threads. Little of it is ever used.
const STACKS_BYTES: u64 = 128 << 20;

pub(crate) struct Splitter {
    processes: Arc<Semaphore>,
    /// A lock for each tenant that has a split in progress.
    turns: std::sync::Mutex<BTreeMap<Tenant, Weak<Mutex<()>>>>,
    cache: Arc<SplitCache>,
}

impl Default for Splitter {
    fn default() -> Self {
        Self { processes: Arc::new(Semaphore::new(MAX_PROCESSES)), turns: Default::default(), cache: Arc::default() }
    }
}

impl Splitter {
    /// Decodes an artifact and recomputes its units from the sources. Fails with `INVALID_ARGUMENT` if the artifact is
    /// invalid, or if splitting it exceeds a limit.
    pub(crate) async fn split(&self, tenant: &Tenant, json: Bytes) -> Result<RulesetArtifact, Status> {
        self.run(tenant, json, analysis::split).await
    }

    /// Like [`Self::split`], but does not parse the ruleset's unchanged rules. Also returns the artifact's digest.
    pub(crate) async fn split_version(
        &self,
        key: &RulesetKey,
        json: Bytes,
    ) -> Result<(RulesetArtifact, Digest), Status> {
        let cache = Arc::clone(&self.cache);
        let ruleset = key.clone();
        self.run(&key.tenant, json, move |json, limits| cache.split(&ruleset, json, limits)).await
    }

    /// Calls `split` on a blocking thread, once it is the tenant's turn and a process may start.
    async fn run<T: Send + 'static>(
        &self,
        tenant: &Tenant,
        json: Bytes,
        split: impl FnOnce(&[u8], Limits) -> Result<Result<T, InvalidArtifact>, Error> + Send + 'static,
    ) -> Result<T, Status> {
        let queued = Instant::now();
        let turn = self.turn(tenant).lock_owned().await;
        let process = Arc::clone(&self.processes).acquire_owned().await;
        let waited = queued.elapsed();
        let started = Instant::now();
        let bytes = json.len();
        let task = tokio::task::spawn_blocking(move || {
            let _held = (turn, process); // the process continues even if the client disconnects
            let limits = limits(bytes, service::memory::limit());
            let outcome = split(&json, limits).map_err(|error| status(&error, limits))?;
            outcome.map_err(|invalid| Status::invalid_argument(invalid.to_string()))
        });
        let result = task.await.map_err(|error| Status::internal(error.to_string()))?;
        tracing::debug!(%tenant, bytes, ?waited, elapsed = ?started.elapsed(), "ruleset split");
        result
    }

    fn turn(&self, tenant: &Tenant) -> Arc<Mutex<()>> {
        let mut turns = self.turns.locked();
        turns.retain(|_, turn| turn.strong_count() > 0);
        let turn = turns.get(tenant).and_then(Weak::upgrade).unwrap_or_default();
        turns.insert(tenant.clone(), Arc::downgrade(&turn));
        turn
    }
}

/// Returns the limits for an artifact of `bytes` bytes. The process gets at most half of `memory_bytes`, because
/// Kubernetes kills a whole container that exceeds its limit.
fn limits(bytes: usize, memory_bytes: Option<u64>) -> Limits {
    let limits = Limits::for_rules(bytes);
    let share = memory_bytes.map_or(u64::MAX, |all| all / 2 + STACKS_BYTES);
    Limits { memory_bytes: limits.memory_bytes.min(share), ..limits }
}

fn status(error: &Error, limits: Limits) -> Status {
    const ADVICE: &str = "simplify the rules or divide them into several rulesets";
    let reason = telemetry::chain(error);
    tracing::warn!(reason, "failed to split pushed rules");
    if error.is_crash() {
        let mib = limits.memory_bytes >> 20;
        Status::invalid_argument(format!("{reason}, perhaps at its limit of {mib} MiB of memory; {ADVICE}"))
    } else if matches!(error, Error::TimedOut { .. }) {
        Status::invalid_argument(format!("{reason}; {ADVICE}"))
    } else {
        Status::failed_precondition(format!("the leader failed to split the rules in its sandbox: {reason}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_limit_leaves_room_for_the_leader() {
        let mib = |all: Option<u64>| limits(0, all.map(|mib| mib << 20)).memory_bytes >> 20;
        assert_eq!([mib(None), mib(Some(64_000)), mib(Some(1024))], [2048, 2048, 640]);
    }

    #[test]
    fn tenants_wait_only_for_their_own_splits() {
        let splitter = Splitter::default();
        let [red, blue]: [Tenant; 2] = ["red", "blue"].map(|name| name.parse().unwrap());
        let held = splitter.turn(&red).try_lock_owned().unwrap();
        assert!(splitter.turn(&red).try_lock().is_err());
        assert!(splitter.turn(&blue).try_lock().is_ok());
        drop(held);
        assert!(splitter.turn(&red).try_lock().is_ok());
        assert_eq!(splitter.turns.lock().unwrap().len(), 1);
    }
}
