//! Garbage collection of unreferenced objects, by mark and sweep.
//!
//! ```text
//!  state ──► referenced? ──no──► marked in litter/ ──still unreferenced after the retention──► deleted
//! ```
//! An object is deleted only after being unreferenced for the retention period, so a backup that is younger than that
//! period still finds all of its objects. A user who needs the space at once can waive that.
//!
//! The collector must not delete an object that the state is about to reference:
//!
//! - Findings are safe to collect once the lease that wrote them has ended, because it can no longer commit a result.
//! - Manifests are written before they are referenced, so any written since a running listing or compaction started are
//!   kept.
//! - Manifests and sources are rewritten when a deleted corpus is added again or the same version is pushed again, so a
//!   rewrite restarts the retention period.
//!
//! Catalogs and the objects of hash indexes are deleted without being marked first, because a restored cluster rebuilds
//! any that are missing.
//!
//! This module decides what is garbage. [`super::pass`] lists the storage, and [`super::sweep`] deletes.

use std::collections::BTreeSet;

use futures::TryStreamExt as _;
use scheduling::{Corpus, Coverage, State, Work};
use store::{ObjectInfo, Store, keys};
use types::{Digest, LeaseId, Name, SegmentOrdinal, Tenant, Timestamp};

use super::{
    Deletions,
    marks::short_digest,
    merges::{self, DueMerges},
    pass::GcStats,
};
use crate::{low_priority::run_blocking, maintenance::pins};

/// The directories whose objects have a retention period, each with the number of directory levels below it.
pub(super) const ROOTS: [(&str, u8); 8] = [
    ("findings", 4),
    ("manifests", 1),
    (keys::HASHES, 1),
    (keys::IDENTITIES, 2),
    ("ctimes", 1),
    ("index", 2),
    ("rulesets", 0),
    (keys::REPORT_RECORDS, 1),
];
/// Minimum retention period for unreferenced manifests, ruleset sources and records of reports.
///
/// These objects look like garbage when new, because they are written up to a few minutes before the state references
/// them. The minimum protects them even if the storage's clock is wrong.
const MIN_RETENTION_MS: u64 = 3_600_000;
/// Resolution of the storage's timestamps, with a margin.
const TIMESTAMP_SLACK_MS: u64 = 2_000;

pub(crate) struct GarbageCollector<'a> {
    /// Index of the last log entry in the state.
    pub(crate) index: u64,
    pub(crate) state: &'a State,
    pub(crate) now: Timestamp,
    /// How far `now` and the times in the state are ahead of the storage's clock. See
    /// [`super::storage_heartbeat`].
    pub(crate) skew_ms: u64,
    pub(crate) retention_ms: u64,
    /// The sorted keys of the objects that an undo may pin again. A tenant's directory stands for all of its objects.
    pub(crate) released: &'a [String],
}

/// The stored objects that are still in use. Covers only the kinds that cannot be looked up directly in the state by
/// storage key.
pub(super) struct LiveSet<'a> {
    /// All segments, sorted by the start of their manifest's digest.
    segments: Vec<(u64, &'a Corpus, SegmentOrdinal)>,
    /// The manifests that alerts need.
    manifests: BTreeSet<Digest>,
    /// The sources of ruleset versions, and of revisions that feeds hold for review.
    rulesets: BTreeSet<Digest>,
    report_records: BTreeSet<(Tenant, Digest)>,
    /// The findings that alerts and the effects of versions need, by tenant, ruleset and lease.
    for_alerts: BTreeSet<(&'a Tenant, &'a Name, LeaseId)>,
    /// The keys of the objects that hold findings on which work has started.
    pinned: BTreeSet<String>,
}

impl<'a> LiveSet<'a> {
    pub(super) fn new(state: &'a State) -> Self {
        let mut segments = Vec::new();
        run_blocking(|| {
            for corpus in state.stored_corpora() {
                segments.extend(corpus.segments().map(|(ordinal, it)| (short_digest(&it.manifest), corpus, ordinal)));
            }
            segments.sort_unstable_by_key(|(digest, ..)| *digest);
        });
        let versions = state.rulesets().flat_map(|(_, ruleset)| &ruleset.versions).map(|version| version.digest);
        let held = state.feeds().filter_map(|(_, feed)| feed.review()).map(|review| review.digest);
        let records =
            state.rulesets().filter_map(|(_, it)| Some((it.key.tenant.clone(), it.report.as_ref()?.record?.digest)));
        let mut live = Self {
            segments,
            manifests: BTreeSet::new(),
            rulesets: versions.chain(held).collect(),
            report_records: records.collect(),
            for_alerts: BTreeSet::new(),
            pinned: BTreeSet::new(),
        };
        for (tenant, triage) in state.all_triage() {
            live.pinned.extend(triage.pins().map(|(pin, _)| pins::key(tenant, pin)));
        }
        live.for_alerts.extend(state.objects_of_effects().map(|(tenant, it)| (tenant, &it.ruleset, it.lease)));
        for (tenant, alerts) in state.all_alerts() {
            live.manifests.extend(alerts.manifests());
            live.for_alerts.extend(alerts.objects().map(|(ruleset, _, _, object)| (tenant, ruleset, object.lease)));
        }
        for deleted in state.deleted_corpora() {
            let tenant = &deleted.corpus().key.tenant;
            live.for_alerts
                .extend(deleted.alerted_objects().map(|(ruleset, _, object)| (tenant, ruleset, object.lease)));
        }
        live
    }

    /// Returns the segments that have this manifest.
    fn segments_with(&self, manifest: Digest) -> impl Iterator<Item = (&'a Corpus, SegmentOrdinal)> {
        let wanted = short_digest(&manifest);
        let rest = &self.segments[self.segments.partition_point(|(digest, ..)| *digest < wanted)..];
        let similar = rest.iter().take_while(move |(digest, ..)| *digest == wanted);
        let similar = similar.map(|(_, corpus, ordinal)| (*corpus, *ordinal));
        similar.filter(move |(corpus, ordinal)| corpus.segment(*ordinal).is_some_and(|it| it.manifest == manifest))
    }

    fn is_needed_for_alerts(&self, attempt: &keys::Attempt) -> bool {
        let keys::Attempt { ruleset, lease, output, .. } = attempt;
        *output == keys::AttemptOutput::Findings && self.for_alerts.contains(&(&ruleset.tenant, &ruleset.name, *lease))
    }
}

impl GarbageCollector<'_> {
    /// Returns the start of an unreferenced object's retention period, and whether it is due for deletion. `marked` is
    /// the time at which an earlier run first saw the object unreferenced.
    pub(super) fn age(&self, object: &ObjectInfo, marked: Option<Timestamp>) -> (Timestamp, bool) {
        let min_ms = if object.key.starts_with("findings/") { 0 } else { MIN_RETENTION_MS };
        // Rewriting an object restarts its retention period.
        let since = marked.filter(|since| self.written_at(object) <= *since);
        let since = since.map_or(self.now, |since| since.min(self.now));
        // A spared object keeps its mark, or frequent changes of leader would restart a long retention period forever.
        (since, since.plus_ms(self.retention_ms.max(min_ms)) <= self.now && !self.is_released(object))
    }

    /// Returns a time on the storage's clock before which no running or future job has written anything.
    /// `storage_time` is a reading of that clock from before the state was copied.
    pub(super) fn jobs_started(&self, storage_time: Timestamp) -> Timestamp {
        let Some(oldest) = self.state.leases().map(|(_, lease)| lease.granted_at).min() else { return storage_time };
        // Only a duration passes from one clock to the other, so their difference does not matter.
        let age_ms = self.now.0.saturating_sub(oldest.0) + TIMESTAMP_SLACK_MS;
        Timestamp(storage_time.0.saturating_sub(age_ms))
    }

    /// Returns whether an unreferenced object was written too long ago for the state to come to reference it.
    pub(super) fn is_abandoned(&self, object: &ObjectInfo, jobs_started: Timestamp) -> bool {
        // The leader writes these itself, so no lease shows that it is about to reference one.
        let has_no_job = keys::parse_ruleset(&object.key).is_some() || keys::parse_report_record(&object.key).is_some();
        let margin_ms = if has_no_job { MIN_RETENTION_MS } else { 0 };
        object.written_at_ms.saturating_add(margin_ms) < jobs_started.0 && !self.is_released(object)
    }

    /// Finds the catalogs and the objects of hash indexes that are due for deletion, without deleting them. The
    /// configured retention period does not apply to them.
    pub(super) async fn plan_catalogs(&self, store: &Store) -> Result<(Vec<ObjectInfo>, GcStats), store::Error> {
        let live: BTreeSet<_> = self.state.stored_corpora().flat_map(|corpus| corpus.discovery.catalogs()).collect();
        let mut runs = BTreeSet::new();
        run_blocking(|| {
            for (_, corpus) in self.state.corpora() {
                runs.extend(corpus.hash_index.objects().into_iter().map(|id| (corpus.key.clone(), id)));
            }
        });
        let written_before = self.first_listing().0.saturating_sub(MIN_RETENTION_MS);
        let is_paused = Deletions::are_paused(self.state);
        let (mut overdue, mut stats) = (Vec::new(), GcStats::default());
        let mut objects =
            futures::StreamExt::chain(store.list_with_times("catalogs"), store.list_with_times(keys::HASH_INDEX));
        while let Some(object) = objects.try_next().await? {
            if keys::parse_catalog(&object.key).is_some_and(|digest| !live.contains(&digest))
                || keys::parse_hash_index(&object.key).is_some_and(|run| !runs.contains(&run))
            {
                let is_overdue = !is_paused && object.written_at_ms < written_before;
                let usage = if is_overdue { &mut stats.removed } else { &mut stats.waiting };
                usage.count(&object);
                overdue.extend(is_overdue.then_some(object));
            }
        }
        Ok((overdue, stats))
    }

    /// Finds the objects that are due for deletion without a retention period: obsolete catalogs, and the objects that
    /// compaction or a report replaced. `storage_now` is the current time on the storage's clock.
    pub(super) async fn plan_replaced(
        &self,
        store: &Store,
        storage_now: Timestamp,
    ) -> Result<Vec<ObjectInfo>, store::Error> {
        let (mut overdue, _) = self.plan_catalogs(store).await?;
        if Deletions::are_paused(self.state) {
            return Ok(overdue);
        }
        let is_object = |key: &str| {
            keys::Attempt::parse(key).is_some()
                || keys::parse_index(key).is_some()
                || keys::parse_manifest(key).is_some()
                || keys::parse_identities(key).is_some()
                || keys::parse_report_record(key).is_some()
        };
        let DueMerges { lists, obsolete_marks } = merges::find_due(store, storage_now.0, is_object).await?;
        if lists.is_empty() {
            return Ok([overdue, obsolete_marks].concat());
        }
        let (live, first_listing) = (LiveSet::new(self.state), self.first_listing());
        let is_awaited = |object: &ObjectInfo| {
            self.is_released(object)
                || keys::Attempt::parse(&object.key).is_some_and(|attempt| live.is_needed_for_alerts(&attempt))
        };
        let mut finished = obsolete_marks;
        for (list, mut objects) in lists {
            finished.extend((!objects.iter().any(is_awaited)).then_some(list));
            objects.retain(|object| self.is_garbage(object, &live, first_listing) && !self.is_released(object));
            overdue.append(&mut objects);
        }
        // The lists go last, so that an interrupted run can be repeated.
        overdue.append(&mut finished);
        Ok(overdue)
    }

    /// Returns the start time of the oldest running job that writes manifests, or the current time if there is none.
    pub(super) fn first_listing(&self) -> Timestamp {
        let jobs = self.state.leases().filter(|(_, it)| !matches!(it.work, Work::Scan { .. } | Work::Index { .. }));
        let started = jobs.map(|(_, lease)| lease.granted_at);
        Timestamp(started.min().unwrap_or(self.now).0.saturating_sub(self.skew_ms))
    }

    /// Returns the time at which an object was written, in cluster time.
    fn written_at(&self, object: &ObjectInfo) -> Timestamp {
        Timestamp(object.written_at_ms).plus_ms(self.skew_ms)
    }

    fn is_released(&self, object: &ObjectInfo) -> bool {
        let is_listed = |key: &str| self.released.binary_search_by(|listed| listed.as_str().cmp(key)).is_ok();
        let tenant_dir = object.key.match_indices('/').nth(1).map(|(end, _)| &object.key[..=end]);
        is_listed(&object.key) || tenant_dir.is_some_and(is_listed)
    }

    /// Returns whether an object is garbage.
    ///
    /// `first_listing` is the start time of the oldest running job that writes manifests. Newer manifests and
    /// identities are kept, because the state may not reference them yet.
    pub(super) fn is_garbage(&self, object: &ObjectInfo, live: &LiveSet<'_>, first_listing: Timestamp) -> bool {
        if let Some(attempt) = keys::Attempt::parse(&object.key) {
            return !self.may_be_referenced(&attempt)
                && !live.is_needed_for_alerts(&attempt)
                && !live.pinned.contains(&object.key);
        }
        if let Some(digest) = keys::parse_ruleset(&object.key) {
            return !live.rulesets.contains(&digest);
        }
        if let Some(record) = keys::parse_report_record(&object.key) {
            return !live.report_records.contains(&record);
        }
        if let Some((format, manifest)) = keys::parse_index(&object.key) {
            return !live.segments_with(manifest).any(|(corpus, it)| corpus.index.format_of(it) == Some(format));
        }
        let is_unreferenced = match keys::parse_identities(&object.key) {
            Some((tenant, manifest)) => !live.segments_with(manifest).any(|(corpus, _)| corpus.key.tenant == tenant),
            None => keys::parse_manifest(&object.key)
                .is_some_and(|it| live.segments_with(it).next().is_none() && !live.manifests.contains(&it)),
        };
        is_unreferenced && object.written_at_ms < first_listing.0
    }

    /// Returns whether the output object of a scan or compaction is in use. Also returns `true` if the state could
    /// still reference the object later.
    fn may_be_referenced(&self, attempt: &keys::Attempt) -> bool {
        let keys::Attempt { ruleset, corpus, lease, .. } = attempt;
        // If another cell owns the tenant, no future lease here can reference the object. Garbage collection is aborted
        // if the tenant starts moving to this cell.
        let is_elsewhere = self.state.tenancy(&corpus.tenant).is_some_and(|tenancy| !tenancy.phase.is_owner());
        let is_future = !is_elsewhere && lease.index > self.state.lease_index(self.index);
        if is_future || self.state.lease(*lease).is_some() {
            return true;
        }
        self.state.stored_coverage(corpus, ruleset).any(|coverage| refers_to(coverage, attempt))
    }
}

/// Returns whether a hunt's results use the output object of a scan or compaction.
fn refers_to(coverage: &Coverage, attempt: &keys::Attempt) -> bool {
    let keys::Attempt { version, segment, lease, output, .. } = attempt;
    let is_referenced =
        coverage.findings_of(*segment).is_some_and(|found| (found.version, found.lease) == (*version, *lease));
    match output {
        keys::AttemptOutput::Findings => is_referenced,
        // The state records no lease for an attempt without findings.
        keys::AttemptOutput::RuleFailures => is_referenced || coverage.done_version(*segment) == Some(*version),
        keys::AttemptOutput::DatasetValues => {
            coverage.values_of(*segment).is_some_and(|object| (object.version, object.lease) == (*version, *lease))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::maintenance::retention::Sweeper;
    use crate::testing::fixtures::{delete_destination, hold_revision, manifest, state_with, state_with_alerts};

    fn store() -> (tempfile::TempDir, Store) {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&format!("file://{}", dir.path().display())).unwrap();
        (dir, store)
    }

    async fn sweep(collector: &GarbageCollector<'_>, store: &Store) -> GcStats {
        let sweeper = Sweeper { store, state: collector.state, deletions: None, pins: None, audit: None };
        collector.collect(store, Some(&sweeper)).await.unwrap()
    }

    /// Collects garbage, and returns the sorted keys of the objects that are then marked.
    async fn marked(collector: &GarbageCollector<'_>, store: &Store) -> Vec<String> {
        sweep(collector, store).await;
        let mut marked = Vec::new();
        for file in store.list(keys::GC_CANDIDATES).await.unwrap() {
            let text = String::from_utf8(store.get(&file.key).await.unwrap().into()).unwrap();
            marked.extend(text.lines().map(|line| line.split_once(' ').unwrap().1.to_owned()));
        }
        marked.sort();
        marked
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
            let collector =
                GarbageCollector { index: 99, state: &state, now, skew_ms: 0, retention_ms: 1, released: &[] };
            let stats = sweep(&collector, &store).await;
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
    async fn collection_without_grace_spares_what_a_job_or_a_push_may_reference() {
        use scheduling::{Command, SegmentGrant};
        use types::{CorpusId, RulesetId};

        use crate::testing::fixtures::{SESSION, commit};

        let (_dir, store) = store();
        let idle = state_with(&[("red", 1)]);
        let mut busy = idle.clone();
        let segment = SegmentOrdinal(0);
        let grant = SegmentGrant { session: SESSION, corpus: CorpusId(1), segment, rulesets: vec![RulesetId(1)] };
        commit(&mut busy, 100, Command::GrantSegments { grants: vec![grant] });
        let live = keys::manifest(&manifest("red", 0));
        let index = keys::index(1, &manifest("red", 7));
        let sources = keys::ruleset(&Digest::of(b"former"));
        for key in [&live, &index, &sources] {
            store.put(key, "files".into()).await.unwrap();
        }
        let written_at = store.stat(&sources).await.unwrap().unwrap().written_at_ms;
        let count_removed = async |state: &State, later_ms: u64| {
            let now = state.now().plus_ms(later_ms);
            let collector = GarbageCollector { index: 100, state, now, skew_ms: 0, retention_ms: 0, released: &[] };
            collector.collect_now(&store, None, Timestamp(written_at + later_ms)).await.unwrap().removed.objects
        };
        assert_eq!(count_removed(&busy, 60_000).await, 0, "the job may have written the index");
        assert_eq!(count_removed(&idle, 60_000).await, 1, "a push may have written the sources");
        assert_eq!(count_removed(&idle, MIN_RETENTION_MS + 1).await, 2);
    }

    #[tokio::test]
    async fn objects_of_a_deleted_corpus_are_kept_for_pending_alerts() {
        let ((_dir, store), (mut state, needed)) = (store(), state_with_alerts("red"));
        for key in &needed {
            store.put(key, "files".into()).await.unwrap();
        }
        let unreferenced = async |state: &State| {
            let collector = GarbageCollector {
                index: 999,
                state,
                now: Timestamp(1 << 50),
                skew_ms: 0,
                retention_ms: 1,
                released: &[],
            };
            marked(&collector, &store).await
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
        let collector = GarbageCollector {
            index: 999,
            state: &state,
            now: Timestamp(1 << 50),
            skew_ms: 0,
            retention_ms: 1,
            released: &[],
        };
        assert_eq!(marked(&collector, &store).await, [foreign, replaced]);
    }

    #[tokio::test]
    async fn only_the_dataset_values_of_a_segments_result_are_kept() {
        use scheduling::{AttemptResult, Command, ScanDone, SegmentGrant, ValuesObject, ValuesResult};
        use types::{CorpusId, RulesetId, RulesetVersion};

        use crate::testing::fixtures::{SESSION, commit, set_datasets};

        let (_dir, store) = store();
        let mut state = state_with(&[("red", 1)]);
        commit(&mut state, 100, Command::EnableFormat(scheduling::DATASETS_FORMAT));
        set_datasets(&mut state, 101, &["nsrl"]);
        let segment = SegmentOrdinal(0);
        let grant = SegmentGrant { session: SESSION, corpus: CorpusId(1), segment, rulesets: vec![RulesetId(1)] };
        commit(&mut state, 103, Command::GrantSegments { grants: vec![grant] });
        let leases = [102, 103].map(|index| LeaseId { index, slot: 0 });
        let values = Some(ValuesResult { object: ValuesObject::Written, ..ValuesResult::default() });
        let outcome = AttemptResult::Done(ScanDone { values, ..ScanDone::default() });
        commit(&mut state, 104, Command::SettleCompact { lease: leases[1], outcome, others: Vec::new() });

        let ruleset = &state.ruleset(RulesetId(1)).unwrap().key;
        let corpus = &state.corpus(CorpusId(1)).unwrap().key;
        let [lost, current] =
            leases.map(|lease| keys::dataset_values(ruleset, RulesetVersion(1), corpus, segment, lease));
        for key in [&lost, &current] {
            store.put(key, "values".into()).await.unwrap();
        }
        let now = Timestamp(1 << 50);
        let collector = GarbageCollector { index: 999, state: &state, now, skew_ms: 0, retention_ms: 1, released: &[] };
        assert_eq!(marked(&collector, &store).await, [lost]);
    }

    #[tokio::test]
    async fn only_the_current_record_of_a_report_is_kept() {
        let ((dir, store), mut state) = (store(), crate::records::tests::state_with_report(1));
        let (digest, now) = (Digest::of(b"current"), state.now());
        let record = scheduling::ReportRecord { digest, findings: digest, as_of: now };
        let change = scheduling::ReportChange::Record { created_at: now, previous: None, record };
        crate::records::tests::change_report(&mut state, 51, change);
        let [own, foreign, replaced] = [("red", digest), ("blue", digest), ("red", Digest::of(b"earlier"))]
            .map(|(tenant, digest)| keys::report_record(&tenant.parse().unwrap(), &digest));
        for key in [&own, &foreign, &replaced] {
            store.put(key, "hits".into()).await.unwrap();
        }
        let collector = GarbageCollector {
            index: 999,
            state: &state,
            now: Timestamp(1 << 50),
            skew_ms: 0,
            retention_ms: 1,
            released: &[],
        };
        merges::ensure_first_mark(&store, "cluster").await.unwrap();
        let mark = std::fs::File::options().write(true).open(dir.path().join(keys::backup_mark("cluster", 0))).unwrap();
        mark.set_modified(std::time::UNIX_EPOCH).unwrap();
        let list = keys::replaced(&digest);
        store.put(&list, format!("{own}\n{replaced}").into()).await.unwrap();
        let without_retention = collector.plan_replaced(&store, collector.now).await.unwrap();
        assert_eq!(without_retention.iter().map(|it| &it.key).collect::<Vec<_>>(), [&replaced, &list]);
        assert_eq!(marked(&collector, &store).await, [foreign, replaced]);
    }

    #[tokio::test]
    async fn hash_index_keeps_only_the_objects_that_it_uses() {
        let ((_dir, store), mut state, id) = (store(), state_with(&[("red", 1)]), types::CorpusId(1));
        let command = scheduling::HashIndexCommand::BeginBuild { id: 1, segments: Vec::new() };
        crate::testing::fixtures::commit(&mut state, 100, scheduling::Command::HashIndex { corpus: id, command });
        let corpus = &state.corpus(id).unwrap().key;
        for key in [keys::hash_run(corpus, 1, 0), keys::hash_run(corpus, 2, 0), keys::hash_pack(corpus, 2)] {
            store.put(&key, "rows".into()).await.unwrap();
        }
        let collector = GarbageCollector {
            index: 100,
            state: &state,
            now: Timestamp(1 << 60),
            skew_ms: 0,
            retention_ms: u64::MAX,
            released: &[],
        };
        let mut overdue = Vec::from_iter(collector.plan_catalogs(&store).await.unwrap().0.into_iter().map(|it| it.key));
        overdue.sort();
        assert_eq!(overdue, [keys::hash_run(corpus, 2, 0), keys::hash_pack(corpus, 2)]);
    }

    #[tokio::test]
    async fn unreferenced_catalogs_need_no_retention_period_but_indexes_do() {
        let ((_dir, store), state) = (store(), state_with(&[("red", 1)]));
        let (catalog, index) = (keys::catalog(&Digest::of(b"replaced")), keys::index(1, &manifest("red", 7)));
        for key in [&index, &catalog] {
            store.put(key, "files".into()).await.unwrap();
        }
        let written_at = store.stat(&catalog).await.unwrap().unwrap().written_at_ms;
        let collect = async |later_ms: u64| {
            let now = Timestamp(written_at + later_ms);
            let collector =
                GarbageCollector { index: 99, state: &state, now, skew_ms: 0, retention_ms: u64::MAX, released: &[] };
            (marked(&collector, &store).await, store.stat(&catalog).await.unwrap().is_some())
        };
        assert_eq!(collect(1_000).await, (vec![index.clone()], true));
        assert_eq!(collect(1_000 + MIN_RETENTION_MS).await, (vec![index.clone()], false));
    }
}
