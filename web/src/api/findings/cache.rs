//! Keeps each tenant's findings index, triage decisions and policy in sync with the cluster.

use std::{
    collections::HashMap,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use auth::identity::Identity;
use authoring::catalog::FindingCounts;
use client::{
    Cluster,
    findings::{self, incomplete},
    policy::Policy,
};
use findings_index::{Changes, Directory, Index, Summary, Triage};
use protocol::v1;
use tokio::{
    sync::{Mutex as AsyncMutex, Semaphore},
    task::{JoinSet, spawn_blocking},
    time::Instant,
};
use types::{Lock as _, Tenant};

use super::{
    export_queue::ExportQueue, history::History, indexer::Indexer, scan_cache::ScanCache, version_cache::VersionCache,
};
use crate::{ApiError, Scope};

/// Maximum interval between checks for new hunt results. Between checks, requests assume that nothing has changed.
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Interval of three infrequent tasks: refreshing the list of findings objects even if nothing seems to have changed,
/// retrying unreadable objects, and writing another audit record for a user who keeps reading findings.
const SLOW_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of open tenant indexes. At this limit, the least recently used idle index is closed. Its files stay
/// on disk.
const MAX_OPEN_TENANTS: usize = 32;
/// Maximum number of units whose rule names are cached, in all tenants together. Each takes about 150 bytes.
const MAX_CACHED_UNITS: usize = 1_000_000;
/// Maximum number of queries that run at once, which bounds their threads and memory.
const MAX_QUERIES: usize = 8;

/// The indexes of all tenants.
pub(crate) struct Indexes {
    directory: Arc<Directory>,
    /// Each tenant's cache, with the time of its last use.
    tenants: Mutex<HashMap<Tenant, (Instant, Arc<TenantCache>)>>,
    pub(super) queries: Arc<Semaphore>,
    cached_units: Arc<Semaphore>,
}

impl Indexes {
    pub(crate) fn new(dir: &Path) -> findings_index::Result<Self> {
        let directory = Arc::new(Directory::lock(dir)?);
        Ok(Self {
            directory,
            tenants: Mutex::default(),
            queries: Arc::new(Semaphore::new(MAX_QUERIES)),
            cached_units: Arc::new(Semaphore::new(MAX_CACHED_UNITS)),
        })
    }

    /// Makes the tenant's next request fetch the changes to its findings.
    pub(crate) async fn invalidate(&self, tenant: &Tenant) {
        self.tenant(tenant).invalidate().await;
    }

    pub(super) fn tenant(&self, tenant: &Tenant) -> Arc<TenantCache> {
        let mut tenants = self.tenants.locked();
        if tenants.len() >= MAX_OPEN_TENANTS && !tenants.contains_key(tenant) {
            let unused = tenants.iter().filter(|(_, (_, cache))| Arc::strong_count(cache) == 1);
            if let Some(oldest) = unused.min_by_key(|(_, (used, _))| *used).map(|(tenant, _)| tenant.clone()) {
                tenants.remove(&oldest);
            }
        }
        let new = || (Instant::now(), Arc::new(TenantCache::new(self.directory.clone(), &self.cached_units)));
        let (used, cache) = tenants.entry(tenant.clone()).or_insert_with(new);
        *used = Instant::now();
        cache.clone()
    }
}

/// The findings, triage decisions and policy of one tenant.
pub(super) struct TenantCache {
    directory: Arc<Directory>,
    decisions: AsyncMutex<Decisions>,
    listing: AsyncMutex<Listing>,
    pub(super) exports: Arc<ExportQueue>,
    pub(super) history: History,
    pub(super) summary: ScanCache<Summary>,
    pub(super) rule_counts: ScanCache<FindingCounts>,
}

#[derive(Default)]
struct Decisions {
    triage: Arc<Triage>,
    /// The position from which to fetch newer triage decisions.
    cursor: String,
    kept_checksum: u64,
    policy: Policy,
}

#[derive(Default)]
struct Listing {
    indexer: Option<Arc<Indexer>>,
    /// The indexer's task, if it has been started and not yet joined.
    task: JoinSet<()>,
    /// The cluster's state just before the list of findings objects was last fetched.
    progress: Progress,
    check: Timer,
    relist: Timer,
    retry: Timer,
    /// A timer for each user who recently read findings. Until it expires, that user's further reads add no audit
    /// records.
    readers: HashMap<Identity, Timer>,
}

/// A summary of the cluster's state, compared between polls to detect new results. It changes whenever a findings
/// object is added or removed.
#[derive(Default, PartialEq)]
struct Progress {
    hunts: Arc<[v1::Hunt]>,
    gone_files: Vec<u64>,
}

/// A deadline. The default value has already expired.
#[derive(Default)]
struct Timer(Option<Instant>);

impl Timer {
    fn after(duration: Duration) -> Self {
        Self(Some(Instant::now() + duration))
    }

    fn is_due(&self) -> bool {
        self.0.is_none_or(|deadline| Instant::now() >= deadline)
    }
}

impl TenantCache {
    fn new(directory: Arc<Directory>, cached_units: &Arc<Semaphore>) -> Self {
        Self {
            directory,
            decisions: AsyncMutex::default(),
            listing: AsyncMutex::default(),
            exports: Arc::default(),
            summary: ScanCache::new(),
            rule_counts: ScanCache::new(),
            history: History::new(VersionCache::new(cached_units.clone())),
        }
    }

    /// Returns the triage decisions and the policy, with all changes that were committed before this call. If the
    /// kept findings have changed, the next refresh lists the objects again.
    pub(super) async fn decisions(&self, cluster: &Cluster) -> Result<(Arc<Triage>, Policy), ApiError> {
        let Decisions { triage, cursor, kept_checksum, policy } = &mut *self.decisions.lock().await;
        let (mut changes, latest) = tokio::try_join!(cluster.triage_changes(cursor), cluster.refresh_policy(policy))?;
        *cursor = std::mem::take(&mut changes.cursor);
        *policy = latest;
        if std::mem::replace(kept_checksum, changes.kept_checksum) != changes.kept_checksum {
            self.invalidate().await;
        }
        if !changes.chains.is_empty() {
            // A chain takes earlier versions out of the inbox, so the index must have the latest one.
            self.expire_check().await;
        }
        if changes.is_full {
            *triage = Arc::default();
        }
        if !changes.decisions.is_empty() || !changes.chains.is_empty() {
            Arc::make_mut(triage).apply(changes);
        }
        // `make_mut` copies all decisions if a query is running, so call it only for a real change.
        let (old, new) = (triage.matcher(), &policy.matcher);
        let is_unchanged = Arc::ptr_eq(old, new) || (old.is_empty() && new.is_empty());
        if !is_unchanged {
            Arc::make_mut(triage).set_matcher(new.clone());
        }
        if *triage.host_patterns() != policy.hosts {
            Arc::make_mut(triage).set_host_patterns(policy.hosts.clone());
        }
        Ok((triage.clone(), policy.clone()))
    }

    /// Refreshes the list of findings objects if a refresh is due, and starts indexing any new objects. Returns the
    /// indexer and the active hunts.
    pub(super) async fn refresh(&self, scope: &Scope) -> Result<(Arc<Indexer>, Arc<[v1::Hunt]>), ApiError> {
        let listing = &mut *self.listing.lock().await;
        let reader = scope.identity();
        let has_listed = listing.check.is_due() && self.check(scope, listing).await?;
        let indexer = listing.indexer.clone().expect("the first check opens the index");
        if listing.readers.get(reader).is_none_or(Timer::is_due) {
            // Make a listing request only so that the leader audits this user's read. The leader writes the audit
            // record before it responds, so the response can be dropped.
            if !has_listed {
                findings::Listing::with_kept(scope.cluster(), indexer.index.cursor()).await?;
            }
            listing.readers.retain(|_, timer| !timer.is_due());
            listing.readers.insert(reader.clone(), Timer::after(SLOW_INTERVAL));
        }

        listing.task.try_join_next().transpose()?;
        if listing.task.is_empty() && (has_listed || indexer.index.snapshot().coverage().pending > 0) {
            let retries_unreadable = listing.retry.is_due();
            if retries_unreadable {
                listing.retry = Timer::after(SLOW_INTERVAL);
            }
            listing.task.spawn(indexer.clone().start(scope.clone(), retries_unreadable));
        }
        Ok((indexer, listing.progress.hunts.clone()))
    }

    /// Makes the next request fetch the changes to the list of findings objects.
    pub(super) async fn invalidate(&self) {
        let listing = &mut *self.listing.lock().await;
        (listing.check, listing.relist) = Default::default();
    }

    /// Makes the next request check whether the hunts have new results.
    pub(super) async fn expire_check(&self) {
        self.listing.lock().await.check = Timer::default();
    }

    /// Fetches the changes to the list of findings objects if there may be any. Returns whether they were fetched.
    async fn check(&self, scope: &Scope, listing: &mut Listing) -> Result<bool, ApiError> {
        let (cluster, started) = (scope.cluster(), Instant::now());
        let (hunts, corpora) = tokio::try_join!(cluster.hunts(false), cluster.corpora())?;
        let hunts = incomplete::relevant_hunts(hunts, None, None).into();
        let progress = Progress { hunts, gone_files: corpora.iter().map(|corpus| corpus.gone_files).collect() };
        let must_list = listing.relist.is_due() || progress != listing.progress;
        if must_list {
            let cursor = listing.indexer.as_ref().map(|indexer| indexer.index.cursor()).unwrap_or_default();
            let changes = list_changes(cluster, cursor).await?;
            if let Some(indexer) = listing.indexer.clone() {
                spawn_blocking(move || indexer.index.apply(changes)).await?;
            } else {
                let (directory, tenant) = (self.directory.clone(), scope.tenant().clone());
                let index = spawn_blocking(move || Index::open(directory, tenant, changes)).await?;
                listing.indexer = Some(Arc::new(Indexer::new(index.map_err(|error| ApiError::internal(&error))?)));
            }
            (listing.progress, listing.relist) = (progress, Timer::after(SLOW_INTERVAL));
        }
        // Wait 10 times as long as the check took, up to `MAX_CHECK_INTERVAL`, so that fast checks use at most about
        // 10% of the time. Checks are fast for a small tenant, so nearly all of its requests see the latest results.
        listing.check = Timer::after((started.elapsed() * 10).min(MAX_CHECK_INTERVAL));
        Ok(must_list)
    }
}

async fn list_changes(cluster: &Cluster, cursor: String) -> client::Result<Changes> {
    let mut listing = findings::Listing::with_kept(cluster, cursor).await?;
    let mut changes = Changes::new(listing.start.clone());
    while let Some(object) = listing.next().await? {
        changes.push(object);
    }
    Ok(changes)
}
