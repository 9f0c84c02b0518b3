//! Garbage collection of unreferenced objects, by mark and sweep.
//!
//! ```text
//!  state ──► referenced? ──no──► marked in litter/<time>.txt ──still unreferenced after the retention──► deleted
//! ```
//! An object is deleted only after being unreferenced for the retention period, so a backup that is younger than that
//! period still finds all of its objects.
//!
//! The collector must not delete an object that the state is about to reference:
//!
//! - Findings are safe to collect once the lease that wrote them has ended, because it can no longer commit a result.
//! - Manifests are written before they are referenced, so any written since a running listing or compaction started are
//!   kept.
//! - Manifests and sources are rewritten when a deleted corpus is added again or the same version is pushed again, so a
//!   rewrite restarts the retention period.
//!
//! Catalogs are deleted without being marked first, because a restored cluster rebuilds any that are missing.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use scheduling::{State, Work};
use store::{ObjectInfo, Store, keys};
use tonic::Status;
use types::{Digest, LeaseId, Name, Tenant, Timestamp};

use super::{
    Deletions,
    merges::{self, DueMerges},
};
use crate::maintenance::{Pins, pins};

/// Maximum number of concurrent storage requests.
const MAX_CONCURRENT_REQUESTS: usize = 16;
/// Number of objects per batch of deletions. Before each batch, the collector confirms that its plan is still valid.
const BATCH_SIZE: usize = 256;
/// Minimum retention period for unreferenced manifests and ruleset sources.
///
/// These objects look like garbage when new, because they are written up to a few minutes before the state references
/// them. The minimum protects them even if the storage's clock is wrong.
const MIN_RETENTION_MS: u64 = 3_600_000;

pub(crate) struct GarbageCollector<'a> {
    /// Index of the last log entry in the state.
    pub(crate) index: u64,
    pub(crate) state: &'a State,
    pub(crate) now: Timestamp,
    /// How far `now` and the times in the state are ahead of the storage's clock. See
    /// [`super::storage_heartbeat`].
    pub(crate) skew_ms: u64,
    pub(crate) retention_ms: u64,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum SweepError {
    #[error(transparent)]
    Storage(#[from] store::Error),
    /// Garbage collection stopped because the leader changed, or because a tenant began moving to this cell.
    #[error(transparent)]
    Interrupted(#[from] Status),
}

/// A number of objects and their total size.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Usage {
    pub(crate) objects: u64,
    pub(crate) bytes: u64,
}

/// Statistics of one garbage collection run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct GcStats {
    pub(crate) removed: Usage,
    /// Unreferenced objects that are still within the retention period, or whose deletion is paused.
    pub(crate) waiting: Usage,
}

/// The stored objects that are still in use. Covers only the kinds that cannot be looked up directly in the state by
/// storage key.
struct LiveSet<'a> {
    manifests: BTreeSet<Digest>,
    /// The sources of ruleset versions, and of revisions that feeds hold for review.
    rulesets: BTreeSet<Digest>,
    /// The segments that may have identities, as pairs of tenant and manifest digest.
    identities: BTreeSet<(&'a Tenant, Digest)>,
    /// The content indexes in use, as pairs of index format version and manifest digest.
    indexes: BTreeSet<(u32, Digest)>,
    /// The findings that alerts need, by tenant, ruleset and lease.
    for_alerts: BTreeSet<(&'a Tenant, &'a Name, LeaseId)>,
    /// The keys of the objects that hold findings on which work has started.
    pinned: BTreeSet<String>,
}

impl<'a> LiveSet<'a> {
    fn new(state: &'a State) -> Self {
        let manifests = state.corpora().flat_map(|(_, corpus)| corpus.segments()).map(|(_, segment)| segment.manifest);
        let indexes = state.corpora().flat_map(|(_, corpus)| {
            corpus
                .segments()
                .filter_map(|(ordinal, segment)| Some((corpus.index.format_of(ordinal)?, segment.manifest)))
        });
        let versions = state.rulesets().flat_map(|(_, ruleset)| &ruleset.versions).map(|version| version.digest);
        let held = state.feeds().filter_map(|(_, feed)| feed.review()).map(|review| review.digest);
        let identities = state
            .corpora()
            .flat_map(|(_, corpus)| corpus.segments().map(move |(_, segment)| (&corpus.key.tenant, segment.manifest)));
        let mut live = Self {
            manifests: manifests.collect(),
            rulesets: versions.chain(held).collect(),
            identities: identities.collect(),
            indexes: indexes.collect(),
            for_alerts: BTreeSet::new(),
            pinned: BTreeSet::new(),
        };
        for (tenant, triage) in state.all_triage() {
            live.pinned.extend(triage.pins().map(|(pin, _)| pins::key(tenant, pin)));
        }
        for (tenant, alerts) in state.all_alerts() {
            live.manifests.extend(alerts.manifests());
            live.for_alerts.extend(alerts.objects().map(|(ruleset, _, _, object)| (tenant, ruleset, object.lease)));
        }
        live
    }

    fn is_needed_for_alerts(&self, attempt: &keys::Attempt) -> bool {
        let keys::Attempt { ruleset, lease, is_findings, .. } = attempt;
        *is_findings && self.for_alerts.contains(&(&ruleset.tenant, &ruleset.name, *lease))
    }
}

/// The time at which each object was first seen unreferenced, by key.
type Marks = BTreeMap<String, Timestamp>;

/// A garbage collection plan, computed by listing the object storage once.
pub(crate) struct Plan {
    pub(crate) stats: GcStats,
    overdue: Vec<ObjectInfo>,
    waiting: Marks,
    /// Storage keys of the existing mark files, which record when each object was first seen unreferenced.
    mark_files: Vec<String>,
}

impl Plan {
    /// Summarizes the deletions for the audit log. Objects are counted by kind. Findings objects are also broken down
    /// by tenant.
    pub(crate) fn describe(&self) -> String {
        let mut prefixes: BTreeMap<String, u64> = BTreeMap::new();
        for object in &self.overdue {
            let depth = if object.key.starts_with("findings/") { 2 } else { 1 };
            *prefixes.entry(object.key.split('/').take(depth).collect::<Vec<_>>().join("/")).or_default() += 1;
        }
        let prefixes: Vec<_> = prefixes.iter().map(|(prefix, objects)| format!("{objects} in {prefix}")).collect();
        format!("deleting unreferenced objects of {} bytes: {}", self.stats.removed.bytes, prefixes.join(", "))
    }
}

impl GarbageCollector<'_> {
    /// Finds the objects that are due for deletion. Changes nothing.
    pub(crate) async fn plan(&self, store: &Store) -> Result<Plan, store::Error> {
        let live = LiveSet::new(self.state);
        let first_listing = self.first_listing();
        let is_paused = Deletions::are_paused(self.state);
        let (marks, mark_files) = read_marks(store).await?;
        let Plan { mut waiting, mut overdue, mut stats, .. } = self.plan_catalogs(store).await?;
        for prefix in ["findings", "manifests", "hashes", keys::IDENTITIES, "ctimes", "index", "rulesets"] {
            let retention_ms =
                if prefix == "findings" { self.retention_ms } else { self.retention_ms.max(MIN_RETENTION_MS) };
            let mut objects = store.list_with_times(prefix);
            while let Some(object) = objects.try_next().await? {
                if !self.is_garbage(&object, &live, first_listing) {
                    continue;
                }
                // Rewriting an object restarts its retention period.
                let since = marks.get(&object.key).copied().filter(|since| self.written_at(&object) <= *since);
                let since = since.map_or(self.now, |since| since.min(self.now));
                let is_overdue = !is_paused && since.plus_ms(retention_ms) <= self.now;
                let usage = if is_overdue { &mut stats.removed } else { &mut stats.waiting };
                usage.objects += 1;
                usage.bytes += object.bytes;
                if is_overdue {
                    overdue.push(object);
                } else {
                    waiting.insert(object.key, since);
                }
            }
        }
        Ok(Plan { stats, overdue, waiting, mark_files })
    }

    /// Finds the catalogs that are due for deletion, without deleting them. The configured retention period does not
    /// apply to catalogs.
    async fn plan_catalogs(&self, store: &Store) -> Result<Plan, store::Error> {
        let live: BTreeSet<_> = self.state.corpora().flat_map(|(_, corpus)| corpus.discovery.catalogs()).collect();
        let written_before = self.first_listing().0.saturating_sub(MIN_RETENTION_MS);
        let is_paused = Deletions::are_paused(self.state);
        let (mut overdue, mut stats) = (Vec::new(), GcStats::default());
        let mut objects = store.list_with_times("catalogs");
        while let Some(object) = objects.try_next().await? {
            if keys::parse_catalog(&object.key).is_some_and(|digest| !live.contains(&digest)) {
                let is_overdue = !is_paused && object.written_at_ms < written_before;
                let usage = if is_overdue { &mut stats.removed } else { &mut stats.waiting };
                usage.objects += 1;
                usage.bytes += object.bytes;
                overdue.extend(is_overdue.then_some(object));
            }
        }
        Ok(Plan { stats, overdue, waiting: Marks::new(), mark_files: Vec::new() })
    }

    /// Finds the objects that are due for deletion without a retention period: obsolete catalogs, and the objects that
    /// compaction replaced. `storage_now` is the current time on the storage's clock.
    pub(crate) async fn plan_replaced(&self, store: &Store, storage_now: Timestamp) -> Result<Plan, store::Error> {
        let mut plan = self.plan_catalogs(store).await?;
        if Deletions::are_paused(self.state) {
            return Ok(plan);
        }
        let is_object = |key: &str| {
            keys::Attempt::parse(key).is_some()
                || keys::parse_index(key).is_some()
                || keys::parse_manifest(key).is_some()
                || keys::parse_identities(key).is_some()
        };
        let DueMerges { lists, obsolete_marks } = merges::find_due(store, storage_now.0, is_object).await?;
        let (live, first_listing) = (LiveSet::new(self.state), self.first_listing());
        let is_awaited =
            |it: &ObjectInfo| keys::Attempt::parse(&it.key).is_some_and(|it| live.is_needed_for_alerts(&it));
        let mut finished = obsolete_marks;
        for (list, mut objects) in lists {
            finished.extend((!objects.iter().any(is_awaited)).then_some(list));
            objects.retain(|object| self.is_garbage(object, &live, first_listing));
            plan.overdue.append(&mut objects);
        }
        // The lists go last, so that an interrupted run can be repeated.
        plan.overdue.append(&mut finished);
        let bytes = plan.overdue.iter().map(|object| object.bytes).sum();
        plan.stats.removed = Usage { objects: plan.overdue.len() as u64, bytes };
        Ok(plan)
    }

    /// Returns the start time of the oldest running job that writes manifests, or the current time if there is none.
    fn first_listing(&self) -> Timestamp {
        let jobs = self.state.leases().filter(|(_, it)| !matches!(it.work, Work::Scan { .. } | Work::Index { .. }));
        let started = jobs.map(|(_, lease)| lease.granted_at);
        Timestamp(started.min().unwrap_or(self.now).0.saturating_sub(self.skew_ms))
    }

    /// Returns the time at which an object was written, in cluster time.
    fn written_at(&self, object: &ObjectInfo) -> Timestamp {
        Timestamp(object.written_at_ms).plus_ms(self.skew_ms)
    }

    /// Deletes the objects whose retention period has ended. For the other unreferenced objects, records when they were
    /// first seen unreferenced.
    ///
    /// `pins` spares the objects of started findings that the plan did not know. It needs a Tokio runtime, so the
    /// simulator passes `None`.
    pub(crate) async fn sweep(
        &self,
        store: &Store,
        plan: Plan,
        deletions: &Deletions,
        pins: Option<&Pins>,
    ) -> Result<(), SweepError> {
        for batch in plan.overdue.chunks(BATCH_SIZE) {
            let batch = match pins {
                Some(pins) => Box::pin(pins.spare_started(batch)).await?,
                None => batch.to_vec(),
            };
            let _permit = deletions.permit(self.state).await?;
            remove(store, batch).await?;
        }
        Ok(self.write_marks(store, &plan.waiting, plan.mark_files).await?)
    }

    /// Returns whether an object is garbage.
    ///
    /// `first_listing` is the start time of the oldest running job that writes manifests. Newer manifests and
    /// identities are kept, because the state may not reference them yet.
    fn is_garbage(&self, object: &ObjectInfo, live: &LiveSet<'_>, first_listing: Timestamp) -> bool {
        if let Some(attempt) = keys::Attempt::parse(&object.key) {
            return !self.may_be_referenced(&attempt)
                && !live.is_needed_for_alerts(&attempt)
                && !live.pinned.contains(&object.key);
        }
        if let Some(digest) = keys::parse_ruleset(&object.key) {
            return !live.rulesets.contains(&digest);
        }
        if let Some(index) = keys::parse_index(&object.key) {
            return !live.indexes.contains(&index);
        }
        let is_unreferenced = match keys::parse_identities(&object.key) {
            Some((tenant, manifest)) => !live.identities.contains(&(&tenant, manifest)),
            None => keys::parse_manifest(&object.key).is_some_and(|digest| !live.manifests.contains(&digest)),
        };
        is_unreferenced && object.written_at_ms < first_listing.0
    }

    /// Returns whether the output object of a scan or compaction is in use. Also returns `true` if the state could
    /// still reference the object later.
    fn may_be_referenced(&self, attempt: &keys::Attempt) -> bool {
        let keys::Attempt { ruleset, version, corpus, segment, lease, is_findings } = attempt;
        // If another cell owns the tenant, no future lease here can reference the object. Garbage collection is aborted
        // if the tenant starts moving to this cell.
        let is_elsewhere = self.state.tenancy(&corpus.tenant).is_some_and(|tenancy| !tenancy.phase.is_owner());
        let is_future = !is_elsewhere && lease.index > self.state.lease_index(self.index);
        if is_future || self.state.lease(*lease).is_some() {
            return true;
        }
        let ids = self.state.corpus_id(corpus).zip(self.state.ruleset_id(ruleset));
        let Some(coverage) = ids.and_then(|(corpus, ruleset)| self.state.coverage(corpus, ruleset)) else {
            return false;
        };
        let is_referenced =
            coverage.findings_of(*segment).is_some_and(|found| (found.version, found.lease) == (*version, *lease));
        // The state records no lease for an attempt without findings.
        is_referenced || (!is_findings && coverage.done_version(*segment) == Some(*version))
    }

    /// Writes a new mark file, which records when each object was first seen unreferenced. Then deletes the previous
    /// mark files.
    async fn write_marks(&self, store: &Store, waiting: &Marks, before: Vec<String>) -> Result<(), store::Error> {
        let now = keys::gc_candidates(self.now);
        if !waiting.is_empty() {
            let lines: String = waiting.iter().map(|(key, since)| format!("{since} {key}\n")).collect();
            store.put(&now, lines.into()).await?;
        }
        for mark_file in before.iter().filter(|mark_file| **mark_file != now || waiting.is_empty()) {
            store.remove(mark_file).await?;
        }
        Ok(())
    }
}

/// Deletes the objects in `listed`. Spares any that may have been rewritten since the listing, because the state may be
/// about to reference them again.
async fn remove(store: &Store, listed: Vec<ObjectInfo>) -> Result<(), store::Error> {
    let removals = stream::iter(listed).map(async |listed: ObjectInfo| match store.stat(&listed.key).await? {
        Some(now) if (1..=listed.written_at_ms).contains(&now.written_at_ms) => store.remove(&listed.key).await,
        Some(_) | None => Ok(()),
    });
    removals.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_collect().await
}

/// Reads the mark files, which record when each object was first seen unreferenced. Returns these times and the keys of
/// the mark files.
///
/// There can be several mark files if a leader failed while replacing the old file.
async fn read_marks(store: &Store) -> Result<(Marks, Vec<String>), store::Error> {
    let mark_files: Vec<String> = store.list(keys::GC_CANDIDATES).await?.into_iter().map(|object| object.key).collect();
    let mut marks = Marks::new();
    for mark_file in &mark_files {
        let lines = store.get_optional(mark_file).await?.unwrap_or_default();
        // Skipping a corrupt line only delays the deletion of its object.
        for (since, key) in String::from_utf8_lossy(&lines).lines().filter_map(|line| line.split_once(' ')) {
            if let Ok(since) = since.parse().map(Timestamp) {
                let first = marks.entry(key.to_owned()).or_insert(since);
                *first = since.min(*first);
            }
        }
    }
    Ok((marks, mark_files))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::{delete_destination, hold_revision, manifest, state_with, state_with_alerts};

    fn store() -> (tempfile::TempDir, Store) {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        (dir, store)
    }

    #[tokio::test]
    async fn unreferenced_objects_are_deleted_after_the_minimum_retention() {
        let (_dir, store) = store();
        let state = state_with(&[("red", 1)]);
        let [live, unreferenced] = [0, 7].map(|segment| keys::manifest(&manifest("red", segment)));
        let [sources, old_sources] = ["rules", "former"].map(|rules| keys::ruleset(&Digest::of(rules.as_bytes())));
        for key in [&live, &unreferenced, &sources, &old_sources] {
            store.put(key, "files".into()).await.unwrap();
        }
        let written_at = store.stat(&old_sources).await.unwrap().unwrap().written_at_ms;
        let collect = async |later_ms: u64| {
            let now = Timestamp(written_at + 1_000 + later_ms);
            let collector = GarbageCollector { index: 99, state: &state, now, skew_ms: 0, retention_ms: 1 };
            let plan = collector.plan(&store).await.unwrap();
            let stats = plan.stats;
            remove(&store, plan.overdue).await.unwrap();
            collector.write_marks(&store, &plan.waiting, plan.mark_files).await.unwrap();
            (stats.removed.objects, stats.waiting.objects)
        };
        assert_eq!(collect(0).await, (0, 2));
        assert_eq!(collect(MIN_RETENTION_MS - 1).await, (0, 2));
        assert_eq!(collect(MIN_RETENTION_MS).await, (2, 0));
        for (key, stays) in [(&live, true), (&unreferenced, false), (&sources, true), (&old_sources, false)] {
            assert_eq!(store.stat(key).await.unwrap().is_some(), stays, "{key}");
        }
    }

    #[tokio::test]
    async fn objects_of_a_deleted_corpus_are_kept_for_pending_alerts() {
        let ((_dir, store), (mut state, needed)) = (store(), state_with_alerts("red"));
        for key in &needed {
            store.put(key, "files".into()).await.unwrap();
        }
        let unreferenced = async |state: &State| {
            let collector =
                GarbageCollector { index: 999, state, now: Timestamp(1 << 50), skew_ms: 0, retention_ms: 1 };
            collector.plan(&store).await.unwrap().waiting.into_keys().collect::<Vec<_>>()
        };
        assert_eq!(unreferenced(&state).await, [""; 0]);
        delete_destination(&mut state, "red");
        assert_eq!(unreferenced(&state).await, needed);
    }

    #[tokio::test]
    async fn held_sources_and_the_identities_of_a_tenants_own_segments_are_kept() {
        let ((_dir, store), mut state) = (store(), state_with(&[("red", 1), ("blue", 1)]));
        let held = keys::ruleset(&hold_revision(&mut state, "red"));
        let [own, foreign, replaced] = [("red", 0), ("blue", 0), ("red", 7)]
            .map(|(tenant, segment)| keys::identities(&tenant.parse().unwrap(), &manifest("red", segment)));
        for key in [&held, &own, &foreign, &replaced] {
            store.put(key, "files".into()).await.unwrap();
        }
        let collector =
            GarbageCollector { index: 999, state: &state, now: Timestamp(1 << 50), skew_ms: 0, retention_ms: 1 };
        let unreferenced: Vec<_> = collector.plan(&store).await.unwrap().waiting.into_keys().collect();
        assert_eq!(unreferenced, [foreign, replaced]);
    }

    #[tokio::test]
    async fn unreferenced_catalogs_need_no_retention_period_but_indexes_do() {
        let ((_dir, store), state) = (store(), state_with(&[("red", 1)]));
        let (catalog, index) = (keys::catalog(&Digest::of(b"replaced")), keys::index(1, &manifest("red", 7)));
        for key in [&index, &catalog] {
            store.put(key, "files".into()).await.unwrap();
        }
        let written_at = store.stat(&catalog).await.unwrap().unwrap().written_at_ms;
        let plan = async |later_ms: u64| {
            let now = Timestamp(written_at + later_ms);
            let collector = GarbageCollector { index: 99, state: &state, now, skew_ms: 0, retention_ms: u64::MAX };
            let plan = collector.plan(&store).await.unwrap();
            let overdue: Vec<_> = plan.overdue.into_iter().map(|object| object.key).collect();
            (overdue, plan.waiting.into_keys().collect::<Vec<_>>())
        };
        assert_eq!(plan(1_000).await, (vec![], vec![index.clone()]));
        assert_eq!(plan(1_000 + MIN_RETENTION_MS).await, (vec![catalog.clone()], vec![index.clone()]));
    }

    #[tokio::test]
    async fn object_rewritten_during_a_sweep_is_kept() {
        let (dir, store) = store();
        store.put("manifests/a", "files".into()).await.unwrap();
        let listed = store.stat("manifests/a").await.unwrap().unwrap();
        remove(&store, vec![ObjectInfo { written_at_ms: listed.written_at_ms - 1, ..listed.clone() }]).await.unwrap();
        assert_eq!(store.stat("manifests/a").await.unwrap().as_ref(), Some(&listed));
        // A server may omit fractional seconds when queried for a single object.
        remove(&store, vec![ObjectInfo { written_at_ms: listed.written_at_ms + 250, ..listed }]).await.unwrap();
        assert_eq!(store.stat("manifests/a").await.unwrap(), None);

        store.put("manifests/b", "files".into()).await.unwrap();
        let listed = store.stat("manifests/b").await.unwrap().unwrap();
        let file = std::fs::File::options().write(true).open(dir.path().join("manifests/b")).unwrap();
        file.set_modified(std::time::UNIX_EPOCH).unwrap();
        remove(&store, vec![listed]).await.unwrap();
        assert!(store.stat("manifests/b").await.unwrap().is_some(), "the modification time is unknown");
    }
}
