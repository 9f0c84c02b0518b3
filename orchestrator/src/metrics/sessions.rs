//! Tracks the throughput, progress, features and datasets of each worker session on the leader.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::{
        Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use scheduling::{State, WorkerDatasets};
use tokio::time::Instant;
use types::{ARCHIVE_FORMATS_VERSION, CorpusId, Lock as _, Name, SessionId, Tenant};

use super::{Stalls, progress::JobProgress};

/// Time window for averaging a worker's throughput. The window is much longer than one segment scan, but short enough
/// to show changes.
const WINDOW: Duration = Duration::from_secs(60);
/// Minimum time over which throughput is averaged. Without it, a new session would report a very high rate after its
/// first segment.
const MIN_WINDOW: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Sessions {
    totals: Mutex<BTreeMap<SessionId, Totals>>,
    /// The tenant of each session whose worker serves a single tenant.
    tenants: Mutex<BTreeMap<SessionId, Tenant>>,
    /// The features that each session's worker lacks.
    outdated: Mutex<BTreeSet<(SessionId, WorkerFeature)>>,
    /// The datasets of each session whose worker reports them.
    datasets: Mutex<BTreeMap<SessionId, WorkerDatasets>>,
    datasets_revision: AtomicU64,
    pub(crate) progress: JobProgress,
    pub(crate) stalls: Stalls,
}

/// A feature that the workers of older releases lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum WorkerFeature {
    Archives,
    /// Opening all archive formats of this release.
    NewestFormats,
    /// Opening containers above the size limit for files.
    Containers,
    /// Scanning other files above that limit.
    LargeFiles,
    /// Listing a corpus that has key ranges or dropped segments.
    IncrementalListing,
    /// Giving manifests digests that no other corpus has.
    ScopedManifests,
    YaraX,
    /// Running rulesets with THOR's conventions.
    Conventions,
    /// Running rules with `known_bad`, honoring the roles of datasets, and checking their values.
    DatasetValues,
}

#[derive(Debug)]
struct Totals {
    since: Instant,
    files: u64,
    bytes: u64,
    recent: VecDeque<(Instant, u64)>,
}

/// A worker's scan totals since this node became the leader, and its scan rate over the last minute.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Throughput {
    pub(crate) files: u64,
    pub(crate) bytes: u64,
    pub(crate) files_per_second: f64,
}

impl Sessions {
    pub(crate) fn record(&self, session: SessionId, files: u64, bytes: u64) {
        self.record_at(Instant::now(), session, files, bytes);
    }

    fn record_at(&self, now: Instant, session: SessionId, files: u64, bytes: u64) {
        let mut sessions = self.totals.locked();
        let totals = sessions.entry(session).or_insert_with(|| Totals {
            since: now,
            files: 0,
            bytes: 0,
            recent: VecDeque::new(),
        });
        totals.files += files;
        totals.bytes = totals.bytes.saturating_add(bytes);
        totals.recent.push_back((now, files));
        totals.evict_old(now);
    }

    pub(crate) fn remove(&self, session: SessionId) {
        self.totals.locked().remove(&session);
        self.progress.remove(session);
        self.set_tenant(session, None);
        self.set_datasets(session, None);
        self.outdated.locked().retain(|(other, _)| *other != session);
    }

    pub(crate) fn set_tenant(&self, session: SessionId, tenant: Option<Tenant>) {
        match tenant {
            Some(tenant) => self.tenants.locked().insert(session, tenant),
            None => self.tenants.locked().remove(&session),
        };
    }

    pub(crate) fn tenant(&self, session: SessionId) -> Option<Tenant> {
        self.tenants.locked().get(&session).cloned()
    }

    pub(crate) fn set_feature(&self, session: SessionId, feature: WorkerFeature, is_supported: bool) {
        if is_supported {
            self.outdated.locked().remove(&(session, feature));
        } else {
            self.outdated.locked().insert((session, feature));
        }
    }

    /// Records the archive formats version of a session's worker, or 0 if it cannot open archives.
    pub(crate) fn set_archive_formats(&self, session: SessionId, version: u32) {
        self.set_feature(session, WorkerFeature::Archives, version > 0);
        self.set_feature(session, WorkerFeature::NewestFormats, version >= ARCHIVE_FORMATS_VERSION);
    }

    /// Returns whether any session's worker lacks a feature.
    pub(crate) fn any_lacks(&self, feature: WorkerFeature) -> bool {
        self.outdated.locked().iter().any(|(_, lacked)| *lacked == feature)
    }

    /// Returns whether any worker that serves the tenant lacks a feature.
    pub(crate) fn any_lacks_for(&self, feature: WorkerFeature, tenant: &Tenant) -> bool {
        let (tenants, outdated) = (self.tenants.locked(), self.outdated.locked());
        outdated.iter().any(|(it, lacked)| *lacked == feature && tenants.get(it).is_none_or(|own| own == tenant))
    }

    /// Returns `true` if the tenant is served by at least one session, and none of those sessions supports `feature`.
    pub(crate) fn all_lack(
        &self,
        feature: WorkerFeature,
        sessions: impl Iterator<Item = SessionId>,
        tenant: &Tenant,
    ) -> bool {
        let (tenants, outdated) = (self.tenants.locked(), self.outdated.locked());
        let mut serving = sessions.filter(|session| tenants.get(session).is_none_or(|own| own == tenant)).peekable();
        !outdated.is_empty()
            && serving.peek().is_some()
            && serving.all(|session| outdated.contains(&(session, feature)))
    }

    pub(crate) fn set_datasets(&self, session: SessionId, datasets: Option<WorkerDatasets>) {
        let old = match datasets.clone() {
            Some(datasets) => self.datasets.locked().insert(session, datasets),
            None => self.datasets.locked().remove(&session),
        };
        if old != datasets {
            self.datasets_revision.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns a number that changes with the datasets of any session.
    pub(crate) fn datasets_revision(&self) -> u64 {
        self.datasets_revision.load(Ordering::Relaxed)
    }

    /// Returns the datasets of a corpus that are still starting, if they keep all of its tenant's workers from scanning
    /// it.
    pub(crate) fn awaited_datasets(&self, state: &State, id: CorpusId) -> Vec<Name> {
        let Some(corpus) = state.corpus(id).filter(|it| !it.spec.datasets.is_empty()) else { return Vec::new() };
        let (tenants, datasets) = (self.tenants.locked(), self.datasets.locked());
        let serving = state.sessions().filter(|(it, _)| tenants.get(it).is_none_or(|own| *own == corpus.key.tenant));
        // A worker that reports no datasets never waits.
        let distinct: Option<BTreeSet<_>> = serving.map(|(session, _)| datasets.get(&session)).collect();
        let workers: Vec<_> = distinct.into_iter().flatten().collect();
        if workers.iter().any(|worker| scheduling::awaited_datasets(state, id, worker, &workers).is_empty()) {
            return Vec::new();
        }
        let is_starting = |name: &&Name| workers.iter().any(|worker| worker.starting.contains(*name));
        corpus.spec.datasets.iter().filter(is_starting).cloned().collect()
    }

    /// Resets all sessions after a change of leadership.
    pub(crate) fn clear(&self) {
        self.totals.locked().clear();
        self.tenants.locked().clear();
        self.outdated.locked().clear();
        self.datasets.locked().clear();
        self.progress.clear();
        self.stalls.set(Vec::new());
    }

    pub(crate) fn throughput(&self, session: SessionId) -> Throughput {
        self.throughput_at(Instant::now(), session)
    }

    fn throughput_at(&self, now: Instant, session: SessionId) -> Throughput {
        let mut sessions = self.totals.locked();
        let Some(totals) = sessions.get_mut(&session) else {
            return Throughput::default();
        };
        totals.evict_old(now);
        let files: u64 = totals.recent.iter().map(|(_, files)| files).sum();
        let window = now.duration_since(totals.since).clamp(MIN_WINDOW, WINDOW);
        Throughput { files: totals.files, bytes: totals.bytes, files_per_second: files as f64 / window.as_secs_f64() }
    }
}

impl Totals {
    fn evict_old(&mut self, now: Instant) {
        while self.recent.pop_front_if(|(at, _)| now.duration_since(*at) > WINDOW).is_some() {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::{SESSION, set_datasets, state_with, worker_datasets};

    #[test]
    fn rate_covers_the_last_minute() {
        let sessions = Sessions::default();
        let mut now = Instant::now();
        for _ in 0..120 {
            sessions.record_at(now, SESSION, 50, 1_000);
            now += Duration::from_secs(1);
        }

        let throughput = sessions.throughput_at(now, SESSION);

        assert_eq!((throughput.files, throughput.bytes), (6_000, 120_000));
        assert!((45.0..=55.0).contains(&throughput.files_per_second), "{throughput:?}");
        assert_eq!(sessions.throughput_at(now + WINDOW * 2, SESSION).files_per_second, 0.0);
        sessions.remove(SESSION);
        assert_eq!(sessions.throughput_at(now, SESSION), Throughput::default());
    }

    #[test]
    fn dataset_is_awaited_while_it_is_starting_on_the_workers_of_the_tenant() {
        let (sessions, mut state) = (Sessions::default(), state_with(&[("red", 1)]));
        set_datasets(&mut state, 100, &["a", "b", "nowhere"]);
        let awaited = || sessions.awaited_datasets(&state, CorpusId(1));
        assert!(awaited().is_empty());
        sessions.set_datasets(SESSION, Some(worker_datasets(&["a"], &["b", "unused"])));
        assert_eq!(awaited(), [Name::new("b").unwrap()]);
        sessions.set_tenant(SESSION, Some("blue".parse().unwrap()));
        assert_eq!((awaited(), sessions.datasets_revision()), (Vec::new(), 1));
    }
}
