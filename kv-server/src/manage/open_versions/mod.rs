//! The server's side of version management: a dataset's open versions, the served version, and requests to switch
//! versions.
//!
//! A version manager chooses the versions, and [`OpenVersions`] executes the manager's instructions. The manager runs
//! in this process or as a sidecar. A request to serve an already open version takes effect immediately, even without a
//! manager.
//!
//! If the server has an owner, such as the operator, requests come from the owner. Otherwise, they come from manual
//! switches and rollbacks.

mod error;
mod manual;
mod owner;

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
    path::Path,
    sync::{Arc, Mutex},
    time::Duration,
};

use dataset::{Manifest, VersionId};
use kv_admin::{Desired, ManualOverride, Millis, Observed, Report, Status};
use serde::{Deserialize, Serialize};
use service::clock::unix_millis;
use shard::Shard;
use telemetry::chain;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use tracing::{error, info};
use types::Lock as _;

pub use self::error::VersionError;
use super::{
    disk::{self, DatasetDir, read_json, write_json},
    throttle::{Throttle, limit},
};
use crate::catalog::{Catalog, Version};

const STATE_FILE: &str = "serving.json";
const MAX_WARM_UP_TIME: Duration = Duration::from_secs(20 * 60);

/// An instruction from a sidecar manager.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
pub enum Instruction {
    Open { version: VersionId, warm: WarmUp },
    Switch { version: VersionId },
    Close { version: VersionId },
    Report { report: Box<Report> },
}

/// Whether and how fast to load a version into memory when it is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum WarmUp {
    /// If `true`, load the dataset version into memory without a rate limit. If `false`, do not preload it.
    Unthrottled(bool),
    /// Load the dataset version into memory at this many bytes per second. The limit applies only while another version
    /// is served, and 0 means no limit.
    AtRate(u64),
}

/// State that survives restarts, stored in `serving.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct ServingState {
    last_served: Option<VersionId>,
    previous: Option<VersionId>,
    order: Option<ManualOverride>,
    rolled_back: BTreeSet<VersionId>,
    desired: Option<Desired>,
    desired_at_ms: Option<Millis>,
    /// The `owner` field from the last read of the `--desired-file`.
    file_owner: Option<String>,
}

impl ServingState {
    /// Reads the saved state, dropping values that do not apply to the server's current mode so that they cannot
    /// resurface if the mode changes back.
    ///
    /// A server that is `owned`, for example by the operator, drops manual overrides and rollbacks. A standalone server
    /// drops any former owner's desired state.
    fn read(dataset_dir: &DatasetDir, owned: bool) -> Self {
        let state: Self = read_json(&dataset_dir.path().join(STATE_FILE));
        match owned {
            true => Self { order: None, rolled_back: BTreeSet::new(), ..state },
            false => Self { desired: None, desired_at_ms: None, file_owner: None, ..state },
        }
    }
}

/// The serving state of one versioned dataset.
pub struct OpenVersions {
    name: String,
    url: String,
    dataset_dir: DatasetDir,
    catalog: Arc<Catalog>,
    state: Mutex<Inner>,
    served: watch::Sender<Option<VersionId>>,
    /// Notified on each manual switch, rollback or new desired state.
    requested: Notify,
    /// Held while a version is opened, so that concurrent requests open it only once.
    opening: tokio::sync::Mutex<()>,
}

struct Inner {
    /// Whether an owner, such as the operator, selects the dataset version. If not, the server follows the version
    /// announced in object storage.
    owned: bool,
    serving: Option<VersionId>,
    since: Option<Millis>,
    opened: BTreeMap<VersionId, Arc<Version>>,
    /// Closed dataset versions that readers may still be using. They are kept here so that a request thread never drops
    /// the last reference, because freeing a version is slow.
    closing: Vec<(VersionId, Arc<Version>)>,
    persisted: ServingState,
    report: Report,
    switches: u64,
    rollbacks: u64,
}

impl OpenVersions {
    /// Opens the directory of dataset `name` in `data_dir` and restores the persisted state. Opens no versions.
    pub fn new(
        data_dir: &Path,
        name: &str,
        url: &str,
        owned: bool,
        catalog: Arc<Catalog>,
    ) -> Result<Self, disk::Error> {
        let dataset_dir = DatasetDir::open(data_dir, name)?;
        let persisted = ServingState::read(&dataset_dir, owned);
        let inner = Inner {
            owned,
            serving: None,
            since: None,
            opened: BTreeMap::new(),
            closing: Vec::new(),
            persisted,
            report: Report { managed_since_ms: Some(unix_millis()), ..Report::default() },
            switches: 0,
            rollbacks: 0,
        };
        let (name, url) = (name.to_owned(), url.to_owned());
        let (state, served, requested) = (Mutex::new(inner), watch::Sender::new(None), Notify::new());
        Ok(Self { name, url, dataset_dir, catalog, state, served, requested, opening: tokio::sync::Mutex::default() })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    pub(crate) fn dataset_dir(&self) -> &DatasetDir {
        &self.dataset_dir
    }

    pub fn observed(&self) -> Observed {
        self.reap();
        self.state.locked().observed()
    }

    pub fn status(&self) -> Status {
        self.reap(); // a sidecar manager calls only `status`, never `observed`
        let state = self.state.locked();
        let served = state.serving.and_then(|version| state.opened.get(&version));
        Status {
            name: self.name.clone(),
            url: self.url.clone(),
            observed: state.observed(),
            report: state.report.clone(),
            serving_created_at_ms: served
                .and_then(|version| version.manifest())
                .map(|manifest| manifest.created_at_ms.0),
            serving_since_ms: state.since,
            keys: served.map_or(0, |version| version.keys()),
            bytes: served.map_or(0, |version| record_bytes(version)),
            locator_bytes: state.open().flat_map(|version| version.shards()).map(Shard::locator_bytes).sum(),
            mapped_bytes: served.map_or(0, |version| mapped_bytes(version)),
            switches: state.switches,
            rollbacks: state.rollbacks,
        }
    }

    /// Stores the manager's latest report.
    pub fn report(&self, report: Report) {
        let mut state = self.state.locked();
        // Clear the manual override if the announcement was recreated. A recreated announcement restarts at epoch 1, so
        // an expired override could take effect again.
        if report.announcement.is_recreated(&state.report.announcement) && state.persisted.order.take().is_some() {
            self.persist(&state.persisted);
        }
        // An owner ignores the announcement, and has its own limit for lost keys.
        if !state.owned {
            self.catalog.set_unconfirmed(&self.name, report.announcement.unconfirmed.clone());
        }
        state.report = report;
    }

    /// Waits until there has been a manual switch, rollback or new desired state since the last call.
    pub async fn wait_for_request(&self) {
        self.requested.notified().await;
    }

    /// Waits until `version` is served.
    pub async fn until_served(&self, version: VersionId) {
        let mut served = self.served.subscribe();
        // This cannot fail, because the sender lives as long as `self`.
        let _ = served.wait_for(|serving| *serving == Some(version)).await;
    }

    /// Opens `version` from disk, but does not start serving it. The `warm` argument controls the preloading of
    /// memory-mapped shards. Runs at low priority if any dataset is being served.
    pub async fn open(self: &Arc<Self>, version: VersionId, warm: WarmUp) -> Result<(), VersionError> {
        let versions = self.clone();
        // If this dataset serves nothing, its clients are waiting, so warm without a rate limit. Other datasets are
        // protected by the low priority.
        let warm = match warm {
            WarmUp::AtRate(_) if self.state.locked().serving.is_none() => WarmUp::Unthrottled(true),
            warm => warm,
        };
        let is_idle = self.catalog.serving().datasets().iter().all(|dataset| dataset.current.is_none());
        let throttle = if is_idle { Throttle::unlimited() } else { Throttle::background(limit(0)) };
        // Stop warming if the caller goes away, so that other callers do not wait for the lock.
        let abandoned = CancellationToken::new();
        let _waiting = abandoned.clone().drop_guard();
        let opening = throttle.run("kv-open", move || {
            let _guard = versions.opening.blocking_lock();
            if versions.state.locked().opened.contains_key(&version) {
                return Ok(());
            }
            let opened = versions.open_blocking(version, warm, &abandoned)?;
            let mut state = versions.state.locked();
            state.opened.insert(version, Arc::new(opened));
            versions.catalog.set_opened(&versions.name, state.opened.clone());
            Ok(())
        });
        let panicked = |error: std::io::Error| Err(VersionError::Panicked { version, reason: error.to_string() });
        opening.await.unwrap_or_else(panicked)
    }

    fn open_blocking(
        &self,
        version: VersionId,
        warm: WarmUp,
        abandoned: &CancellationToken,
    ) -> Result<Version, VersionError> {
        let dir = self.dataset_dir.version(version);
        let manifest = read_manifest(&dir, version).map_err(|source| VersionError::Manifest { version, source })?;
        let opened = self.catalog.open(&self.name, &dir, Some(Arc::new(manifest)));
        let opened = opened.map_err(|source| VersionError::Open { version, source })?;
        if warm != WarmUp::Unthrottled(false) {
            let throttle = Throttle::background(limit(warming_rate(warm, opened.bytes())));
            for shard in opened.shards().filter(|shard| shard.is_mapped()) {
                let throttled = |bytes| throttle.wait_after(bytes, || abandoned.is_cancelled());
                shard.warm(throttled).map_err(|source| VersionError::Warm { version, source })?;
            }
            if abandoned.is_cancelled() {
                let reason = "the request was cancelled".to_owned();
                return Err(VersionError::Panicked { version, reason });
            }
            opened.check_residency(|| ControlFlow::Continue(()));
        }
        Ok(opened)
    }

    /// Starts serving `version`, which must be open. If an owner such as the operator controls the server, the owner
    /// must have selected `version`.
    pub fn switch(&self, version: VersionId) -> Result<(), VersionError> {
        let mut state = self.state.locked();
        state.check_desired(version)?;
        if !state.opened.contains_key(&version) {
            return Err(VersionError::NotOpen { version });
        }
        self.switch_locked(&mut state, version);
        Ok(())
    }

    fn switch_locked(&self, state: &mut Inner, version: VersionId) {
        if state.serving != Some(version) {
            let switched = self.catalog.switch(&self.name, state.opened[&version].clone());
            switched.expect("the dataset is in the catalog");
            let from = state.serving.replace(version);
            info!(dataset = %self.name, %version, from = from.map(|from| from.to_string()), "version switched");
            state.switches += 1;
            state.since = Some(unix_millis());
            let before = state.persisted.last_served.replace(version);
            if before != Some(version) {
                state.persisted.previous = before;
            }
        }
        self.persist(&state.persisted);
        self.served.send_replace(Some(version));
    }

    /// Closes `version`, unless it is being served.
    pub fn close(&self, version: VersionId) {
        let mut state = self.state.locked();
        if state.serving != Some(version)
            && let Some(closed) = state.opened.remove(&version)
        {
            state.closing.push((version, closed));
            self.catalog.set_opened(&self.name, state.opened.clone());
        }
        drop(state);
        self.reap();
    }

    /// Frees closed versions that have no readers. Unmapping files is slow, so it happens on a separate thread.
    fn reap(&self) {
        let (unused, in_use) = std::mem::take(&mut self.state.locked().closing)
            .into_iter()
            .partition::<Vec<_>, _>(|(_, version)| Arc::strong_count(version) == 1);
        self.state.locked().closing.extend(in_use);
        if !unused.is_empty() {
            std::thread::spawn(move || drop(unused));
        }
    }

    /// Saves the serving state to disk. A failure is only logged, so that it cannot prevent a version switch. The saved
    /// state matters only after a restart.
    fn persist(&self, persisted: &ServingState) {
        if let Err(error) = write_json(&self.dataset_dir.path().join(STATE_FILE), persisted) {
            error!(dataset = %self.name, error = chain(&error), "failed to save the serving state; a restart may serve a different version");
        }
    }
}

impl Inner {
    /// Returns all versions that use memory, including closed ones that are not freed yet.
    fn open(&self) -> impl Iterator<Item = &Version> {
        self.opened.values().chain(self.closing.iter().map(|(_, version)| version)).map(|version| &**version)
    }

    fn observed(&self) -> Observed {
        Observed {
            serving: self.serving,
            previous: self.persisted.previous,
            opened: self.opened.keys().copied().collect(),
            readers: self.closing.iter().map(|(version, _)| *version).collect(),
            last_served: self.persisted.last_served,
            order: self.persisted.order,
            rolled_back: self.persisted.rolled_back.clone(),
            owned: self.owned,
            desired: self.persisted.desired.clone(),
            desired_at_ms: self.persisted.desired_at_ms,
        }
    }
}

/// Returns the rate in bytes per second at which to load a dataset version into memory, or 0 for no limit. Opening a
/// version times out after 30 minutes, so the rate is raised if necessary to finish in time.
fn warming_rate(warm: WarmUp, bytes: u64) -> u64 {
    match warm {
        WarmUp::Unthrottled(_) | WarmUp::AtRate(0) => 0,
        WarmUp::AtRate(rate) => rate.max(bytes / MAX_WARM_UP_TIME.as_secs()),
    }
}

/// Returns the size of the keys and values in the open shards, according to the manifest.
fn record_bytes(version: &Version) -> u64 {
    let Some(manifest) = version.manifest() else { return version.bytes() };
    let held = version.all_shards().iter().zip(&manifest.shards).filter(|(entry, _)| entry.shard().is_some());
    held.map(|(_, shard)| shard.bytes).sum()
}

fn mapped_bytes(version: &Version) -> u64 {
    version.shards().filter(|shard| shard.has_mapped_records()).map(Shard::bytes).sum()
}

/// Reads and validates the manifest of a downloaded version.
pub(crate) fn read_manifest(
    dir: &Path,
    version: VersionId,
) -> Result<Manifest, Box<dyn std::error::Error + Send + Sync>> {
    let text = std::fs::read(dir.join("manifest.json"))?;
    Ok(Manifest::parse(&text, version)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warm_up_rate_is_raised_to_meet_the_timeout() {
        let rate = 128 << 20;
        assert_eq!(warming_rate(WarmUp::AtRate(rate), 10 << 30), rate);
        assert_eq!(warming_rate(WarmUp::AtRate(rate), 1200 << 30), 1 << 30, "raised to 1 GiB/s");
        assert_eq!(warming_rate(WarmUp::AtRate(0), 1 << 40), 0);
        assert_eq!(warming_rate(WarmUp::Unthrottled(true), 1 << 40), 0);
    }

    #[test]
    fn accepts_boolean_warm_from_older_managers() {
        let instruction = |text: &str| serde_json::from_str::<Instruction>(text).unwrap();
        let warm =
            |text: &str| match instruction(&format!(r#"{{"do":"open","version":"000001-00000000","warm":{text}}}"#)) {
                Instruction::Open { warm, .. } => warm,
                other => panic!("{other:?}"),
            };
        assert_eq!(
            [warm("true"), warm("false"), warm("7")],
            [WarmUp::Unthrottled(true), WarmUp::Unthrottled(false), WarmUp::AtRate(7)]
        );
    }
}
