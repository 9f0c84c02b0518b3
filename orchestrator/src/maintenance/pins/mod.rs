//! Pins the object of each finding on which work has started, so that the finding outlives its place in the results.
//!
//! The call that starts the work usually pins it. A background job pins the rest: work that takes long to find, that
//! predates an upgrade or a change of leader, or whose object was lost. Replaced objects are searched too, and garbage
//! collection waits for the job, so a rescan may end the finding at any moment. It also searches each object once more
//! before deleting it.

mod locator;
mod released;
mod search;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::future::join_all;
use scheduling::{Command, MAX_PINS_PER_COMMAND, PINS_FORMAT, Pin, PinFindings, State, Triage, Work};
use store::{ObjectInfo, Store};
use tokio::{
    sync::Mutex,
    task::spawn_blocking,
    time::{Instant, timeout},
};
use tonic::Status;
use types::Tenant;

use crate::{
    cluster::Replica,
    jobs::{Failure, Host as _, Scope},
    low_priority::run_blocking,
    proposer::Proposer,
};
pub(crate) use locator::Locator;
use released::Released;
pub(crate) use search::{current_objects, key, read_ids};

/// Maximum time that a triage call waits for its pins.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_HINTS: usize = 1_000;
/// Maximum number of passes for a state in which all work is pinned. Another is needed only if work starts meanwhile.
const MAX_PASSES: usize = 8;

pub(crate) struct Pins {
    replica: Arc<Replica>,
    proposer: Arc<Proposer>,
    store: Store,
    /// The leader's term, and the progress in it. The lock allows one pass at a time.
    progress: Mutex<(Option<u64>, BTreeMap<Tenant, Progress>)>,
    /// A failure of [`Self::restart_retention`] that the job has yet to report.
    unreported: Mutex<Option<Failure>>,
    released: Released,
}

/// The outcome of the last pass over a tenant, which saves the next one from repeating its reads.
#[derive(Default)]
struct Progress {
    triage_revision: u64,
    /// The started findings that no object has, such as mistyped IDs.
    missing: BTreeSet<u128>,
    /// The lowest lease index of any object that has been committed since.
    first_lease: u64,
    /// The sum of the current versions of the tenant's rulesets.
    versions: u64,
    /// The kept objects that were readable.
    intact: BTreeSet<Pin>,
}

impl Pins {
    pub(crate) fn new(replica: Arc<Replica>, proposer: Arc<Proposer>, store: Store) -> Self {
        Self {
            replica,
            proposer,
            store,
            progress: Mutex::default(),
            unreported: Mutex::default(),
            released: Released::default(),
        }
    }

    /// Starts the grace period of the objects that `findings` have pinned. Call this before a change that may end their
    /// work.
    pub(crate) async fn start_grace_period(&self, tenant: &Tenant, findings: &[u128]) {
        // After a failure, the next attempt also counts this change, which only spares more.
        _ = Box::pin(self.inherit_grace_periods()).await;
        let objects = self.replica.view.read(|state| {
            let mut objects: BTreeMap<Pin, Vec<u128>> = BTreeMap::new();
            for &finding in findings {
                if let Some(object) = state.triage(tenant).and_then(|triage| triage.pin_of(finding)) {
                    objects.entry(object.clone()).or_default().push(finding);
                }
            }
            objects
        });
        self.released.add(tenant, objects, Instant::now());
    }

    /// Ends the grace period for findings whose triage was pruned.
    pub(crate) fn end_grace_period(&self, tenant: &Tenant, findings: &[u128]) {
        self.released.forget(tenant, findings);
    }

    /// Returns the sorted keys of the objects, and the directories of the tenants, that are in a grace period. Call
    /// this after copying the state, so that each object is pinned in the copy or listed here.
    pub(crate) async fn released_keys(&self) -> Result<Vec<String>, Status> {
        Box::pin(self.inherit_grace_periods()).await?;
        Ok(self.released.keys(Instant::now()))
    }

    /// Takes over the grace periods that earlier leaders may have started, once in each term.
    async fn inherit_grace_periods(&self) -> Result<(), Status> {
        let term = self.replica.tenure(Scope::Leader);
        if self.released.has_inherited(term) {
            return Ok(());
        }
        // The state must have all entries of earlier terms.
        self.replica.ensure_leader().await?;
        let (_, state) = self.replica.view.clone_state();
        let now = self.replica.view.time();
        let remaining = run_blocking(|| released::remaining_periods(&state, now));
        self.released.inherit(term, remaining, Instant::now());
        Ok(())
    }

    /// Pins those of `findings` that are started. `hints` are the keys of the objects to read first. After a failure or
    /// [`CALL_TIMEOUT`], the background job takes over.
    pub(crate) async fn pin_now(&self, tenant: &Tenant, findings: &[u128], hints: &[String]) {
        let read = |state: &State| {
            let triage = state.triage(tenant)?;
            Some(unpinned(triage, findings.iter().copied().filter(|id| triage.is_started(*id))))
        };
        let mut wanted = self.replica.view.read(read).unwrap_or_default();
        if wanted.is_empty() {
            return;
        }
        let hints: Vec<_> = hints.iter().take(MAX_HINTS).filter_map(|key| search::parse_key(tenant, key)).collect();
        let pin = async {
            self.pin_in(tenant, &hints, &mut wanted).await?;
            // Only now, because pinning copies the parts of the state that a clone shares.
            let (_, state) = self.replica.view.clone_state();
            self.pin_anywhere(&state, tenant, &mut wanted).await
        };
        _ = timeout(CALL_TIMEOUT, Box::pin(pin)).await;
    }

    /// Pins started findings. Leader only.
    pub(crate) async fn step(&self) -> Result<(), Failure> {
        Box::pin(self.settle()).await?;
        self.unreported.lock().await.take().map_or(Ok(()), Err)
    }

    /// Returns a current state, with its log index, in which every started finding that is in storage is pinned.
    pub(crate) async fn settle(&self) -> Result<(u64, State), Status> {
        let (term, progress) = &mut *self.progress.lock().await;
        if std::mem::replace(term, self.replica.tenure(Scope::Leader)) != *term {
            progress.clear();
        }
        for _ in 0..MAX_PASSES {
            let (index, state) = self.replica.view.clone_state();
            progress.retain(|tenant, _| state.check_write(tenant).is_ok());
            let tenants = state.all_triage().map(|(tenant, _)| tenant.clone());
            let tenants: Vec<_> = tenants.filter(|tenant| state.check_write(tenant).is_ok()).collect();
            // One tenant's failure must not hold up the others.
            let mut results = Vec::new();
            for tenant in tenants {
                let progress = progress.entry(tenant.clone()).or_default();
                results.push(Box::pin(self.pass(index, &state, &tenant, progress)).await);
            }
            if !results.into_iter().collect::<Result<Vec<_>, _>>()?.contains(&true) {
                return Ok((index, state));
            }
        }
        Err(Status::resource_exhausted("many findings are being triaged; try again later"))
    }

    /// Returns the objects in `garbage` that hold no started finding, and pins the others.
    ///
    /// [`Self::settle`] is not enough. Work can start during a garbage collection, and a pass does not read an object
    /// again that was absent when the work started. This reads no object unless a started finding has no pin.
    pub(crate) async fn spare_started(&self, garbage: &[ObjectInfo]) -> Result<Vec<ObjectInfo>, Status> {
        let parsed: Vec<_> = garbage.iter().map(|object| search::parse_any_key(&object.key)).collect();
        let mut by_tenant: BTreeMap<Tenant, Vec<Pin>> = BTreeMap::new();
        for (tenant, object) in parsed.iter().flatten() {
            by_tenant.entry(tenant.clone()).or_default().push(object.clone());
        }
        let (_, state) = self.replica.view.clone_state();
        by_tenant.retain(|tenant, _| state.check_write(tenant).is_ok());
        for (tenant, objects) in by_tenant {
            let mut wanted = all_unpinned(&state, &tenant).await?;
            if !wanted.is_empty() {
                self.pin_in(&tenant, &objects, &mut wanted).await?;
            }
        }
        let (_, state) = self.replica.view.clone_state();
        let is_pinned = |(tenant, object): &(Tenant, Pin)| state.triage(tenant).is_some_and(|it| it.has_pin(object));
        let unneeded = garbage.iter().zip(parsed).filter(|(_, parsed)| !parsed.as_ref().is_some_and(is_pinned));
        Ok(unneeded.map(|(object, _)| object.clone()).collect())
    }

    /// Pins a tenant's started findings, and returns whether it pinned any.
    async fn pass(&self, index: u64, state: &State, tenant: &Tenant, last: &mut Progress) -> Result<bool, Status> {
        let triage_revision = state.triage(tenant).map_or(0, Triage::revision);
        let mut wanted = self.in_lost_objects(state, tenant, last).await?;
        if triage_revision == last.triage_revision {
            wanted.extend(&last.missing);
        } else {
            wanted.extend(all_unpinned(state, tenant).await?);
        }
        let total = wanted.len();
        let (mut missing, mut new): (BTreeSet<u128>, BTreeSet<u128>) =
            wanted.into_iter().partition(|id| last.missing.contains(id));
        self.pin_anywhere(state, tenant, &mut new).await?;
        let versions = sum_of_versions(state, tenant);
        if !missing.is_empty() {
            let mut objects = search::current_objects(state, tenant, last.first_lease);
            // A new version may have replaced an object before any pass saw it.
            if versions != last.versions {
                let others = search::other_objects(&self.store, tenant, &objects).await?;
                objects.extend(others.into_iter().filter(|object| object.lease.index >= last.first_lease));
            }
            self.pin_in(tenant, &objects, &mut missing).await?;
        }
        missing.append(&mut new);
        let scans = state.leases().filter(|(_, lease)| matches!(lease.work, Work::Scan { .. }));
        last.first_lease = scans.map(|(id, _)| id.index).min().unwrap_or_else(|| state.lease_index(index) + 1);
        (last.triage_revision, last.versions, last.missing) = (triage_revision, versions, missing);
        Ok(last.missing.len() < total)
    }

    /// Returns the findings of the kept objects that are missing or corrupt. The repair of such an object writes
    /// another, which must take its place.
    async fn in_lost_objects(
        &self,
        state: &State,
        tenant: &Tenant,
        last: &mut Progress,
    ) -> Result<BTreeSet<u128>, Status> {
        last.intact.retain(|pin| state.triage(tenant).is_some_and(|triage| triage.has_pin(pin)));
        let unchecked: Vec<_> = state.kept_objects(tenant).filter(|(pin, _)| !last.intact.contains(*pin)).collect();
        let mut lost = BTreeSet::new();
        for (pin, findings) in unchecked {
            if findings.is_subset(&last.missing) || search::read_ids(&self.store, tenant, pin).await?.is_empty() {
                lost.extend(findings);
            } else {
                last.intact.insert(pin.clone());
            }
        }
        Ok(lost)
    }

    /// Searches the tenant's results and then its other objects. Removes the findings that it pins from `wanted`.
    async fn pin_anywhere(&self, state: &State, tenant: &Tenant, wanted: &mut BTreeSet<u128>) -> Result<(), Status> {
        if wanted.is_empty() {
            return Ok(());
        }
        let current = search::current_objects(state, tenant, 0);
        self.pin_in(tenant, &current, wanted).await?;
        if !wanted.is_empty() {
            let others = search::other_objects(&self.store, tenant, &current).await?;
            self.pin_in(tenant, &others, wanted).await?;
        }
        Ok(())
    }

    /// Reads `objects` in order until `wanted` is empty. Pins the findings that they have, and removes those from
    /// `wanted`.
    async fn pin_in(&self, tenant: &Tenant, objects: &[Pin], wanted: &mut BTreeSet<u128>) -> Result<(), Status> {
        if objects.is_empty() {
            return Ok(());
        }
        if !self.proposer.can_propose(PINS_FORMAT).await {
            return Err(Status::failed_precondition(
                "open findings cannot be protected from garbage collection while a member runs an older release or is \
                 unreachable; `dragnet status` shows which",
            ));
        }
        let (mut found, mut batches) = (Vec::new(), objects.chunks(search::CONCURRENT_READS));
        while !wanted.is_empty()
            && let Some(batch) = batches.next()
        {
            let mut reads = Vec::new();
            for object in batch {
                reads.push(Box::pin(search::read_ids(&self.store, tenant, object)));
            }
            for (object, ids) in batch.iter().zip(join_all(reads).await) {
                found.extend(ids?.into_iter().filter(|id| wanted.remove(id)).map(|id| (id, object.clone())));
            }
            if found.len() >= MAX_PINS_PER_COMMAND {
                self.propose(tenant, &std::mem::take(&mut found)).await?;
            }
        }
        self.propose(tenant, &found).await
    }

    async fn propose(&self, tenant: &Tenant, found: &[(u128, Pin)]) -> Result<(), Status> {
        self.restart_retention(tenant, found).await;
        for findings in found.chunks(MAX_PINS_PER_COMMAND) {
            let command = PinFindings { tenant: tenant.clone(), findings: findings.to_vec() };
            self.proposer.propose(Command::PinFindings(command), None).await?;
        }
        Ok(())
    }

    /// Rewrites the objects that garbage collection may have marked, which restarts their retention period.
    ///
    /// The next collection may not come before the findings are closed. It would then trust the old mark, and delete an
    /// object that a recent backup refers to.
    async fn restart_retention(&self, tenant: &Tenant, found: &[(u128, Pin)]) {
        let mut objects: BTreeSet<&Pin> = found.iter().map(|(_, object)| object).collect();
        self.replica.view.read(|state| objects.retain(|object| !state.is_result(&object.attempt(tenant))));
        for object in objects {
            let key = key(tenant, object);
            // Pin the object even if the storage is full, because the open work matters more than the backup.
            if let Err(error) = Box::pin(search::rewrite(&self.store, &key)).await {
                tracing::warn!(key, %error, "failed to restart the retention period of a pinned object");
                *self.unreported.lock().await = Some(error.into());
            }
        }
    }
}

/// Returns the tenant's started findings that have no pin.
async fn all_unpinned(state: &State, tenant: &Tenant) -> Result<BTreeSet<u128>, Status> {
    let (state, tenant) = (state.clone(), tenant.clone());
    let all = spawn_blocking(move || {
        state.triage(&tenant).filter(|triage| triage.has_unpinned()).map(|triage| unpinned(triage, triage.started()))
    });
    Ok(all.await.map_err(|error| Status::internal(error.to_string()))?.unwrap_or_default())
}

/// Returns those of `findings` that have no pin.
fn unpinned(triage: &Triage, findings: impl Iterator<Item = u128>) -> BTreeSet<u128> {
    findings.filter(|finding| !triage.is_pinned(*finding)).collect()
}

fn sum_of_versions(state: &State, tenant: &Tenant) -> u64 {
    let rulesets = state.rulesets().filter(|(_, ruleset)| ruleset.key.tenant == *tenant);
    rulesets.map(|(_, ruleset)| u64::from(ruleset.current().number.0)).sum()
}
