//! The garbage collector, which removes or reports what the operator created once no resource declares it.
//!
//! It removes tokens, suppressions and overrides, which a resource can bring back without loss. It only reports corpora,
//! rulesets, feeds and destinations, because removing them would end findings or drop pending alerts.
//!
//! Finalizers would miss forced deletions, restored backups and a Site's former tenants. The collector calls each
//! Orchestrator directly, so it does not depend on a Site or its router. It also visits paused Orchestrators, because
//! their tokens keep working.

mod history;
mod objects;
mod refusals;
pub(super) mod report;
mod scope;
mod visit;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use kube::ResourceExt as _;
use tokio::{
    sync::{Mutex as AsyncMutex, Notify, OwnedMutexGuard, watch},
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use types::{Backoff, Lock as _};

use self::{history::History, refusals::Refusals, visit::Visit};
use crate::{
    runtime::{Context, Key},
    tenant_watch,
};

/// Longest time between two visits of an Orchestrator.
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// Shortest time between two visits, so that a burst of deletions causes few of them.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// Time between two visits while the status reports undeclared objects, so that it clears soon after the remedy.
const UNDECLARED_INTERVAL: Duration = Duration::from_secs(15);
/// Time that the other manifests get to arrive after a recreated or restored Orchestrator has started to respond.
const GRACE_PERIOD: jiff::SignedDuration = jiff::SignedDuration::from_mins(30);
/// Interval for finding new Orchestrators in the watch cache. A restored one may hold undeclared tokens.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(5);

/// The garbage collector's shared state.
#[derive(Default)]
pub(super) struct Collector {
    /// Requests a collection, with `notify_one`.
    pub(super) wake: Arc<Notify>,
    /// The locks in use, by the cluster's namespace and the tenant.
    locks: Mutex<BTreeMap<Key, Arc<AsyncMutex<()>>>>,
    refusals: Refusals,
}

impl Collector {
    /// Runs until `stop` is cancelled. Each Orchestrator has its own loop, so an unreachable one delays no other.
    pub(super) async fn run(&self, ctx: &Context, stop: &CancellationToken) {
        let requests = watch::Sender::new(());
        let (mut known, mut loops) = (BTreeSet::<String>::new(), FuturesUnordered::new());
        loop {
            for orchestrator in ctx.orchestrators.all() {
                let key = (orchestrator.namespace().unwrap_or_default(), orchestrator.name_any());
                let uid = orchestrator.uid().unwrap_or_default();
                if known.insert(uid.clone()) {
                    loops.push(self.run_for(ctx, key, uid, requests.subscribe()));
                }
            }
            tokio::select! {
                () = stop.cancelled() => return,
                () = self.wake.notified() => requests.send_replace(()),
                () = sleep(DISCOVERY_INTERVAL) => {}
                Some(deleted) = loops.next() => {
                    known.remove(&deleted);
                    ctx.undeclared.locked().remove(&deleted);
                }
            }
        }
    }

    /// Visits one Orchestrator repeatedly, and returns its UID once it has been deleted or recreated.
    async fn run_for(&self, ctx: &Context, key: Key, uid: String, mut requests: watch::Receiver<()>) -> String {
        let mut backoff = Backoff::new(MIN_INTERVAL, MAX_INTERVAL);
        let (mut previous, mut history) = (None, History::new());
        while let Some(orchestrator) = ctx.orchestrators.get(&key.0, &key.1)
            && orchestrator.uid().unwrap_or_default() == uid
        {
            let client = Box::pin(tenant_watch::unwatched_client(ctx, &orchestrator, previous.take())).await;
            let visit = Visit { ctx, collector: self, orchestrator: &orchestrator, key: &key, client: &client };
            let is_complete = Box::pin(visit.run(&mut history)).await;
            let undeclared = report::summarize(&history);
            let delay = if is_complete {
                backoff.reset();
                if undeclared.is_some() { UNDECLARED_INTERVAL } else { MAX_INTERVAL }
            } else {
                backoff.next_delay()
            };
            // A failed visit does not show that nothing is undeclared.
            if is_complete || undeclared.is_some() {
                ctx.undeclared.locked().insert(uid.clone(), undeclared);
            }
            previous = Some(client);
            sleep(MIN_INTERVAL).await;
            // A request and the timeout both start the next visit.
            let _ = timeout(delay.saturating_sub(MIN_INTERVAL), requests.changed()).await;
        }
        uid
    }

    /// Locks a tenant's suppressions in the clusters of one namespace. Without the lock, the collector could delete a
    /// suppression that a new list has just reported as active.
    pub(super) async fn lock_suppressions(&self, cluster_namespace: &str, tenant: &str) -> OwnedMutexGuard<()> {
        let lock = {
            let mut locks = self.locks.locked();
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
            Arc::clone(locks.entry((cluster_namespace.to_owned(), tenant.to_owned())).or_default())
        };
        lock.lock_owned().await
    }
}
