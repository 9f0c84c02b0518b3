//! Runs the version manager.
//!
//! Also lets a server start with the dataset versions on its disk, so that it need not wait for a manager that runs as
//! a sidecar.

use std::{collections::BTreeMap, io, path::Path, sync::Arc};

use dataset::VersionId;
use kv_admin::Report;
use service::clock::unix_millis;
use telemetry::chain;
use tokio::{sync::oneshot, task::JoinSet};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};
use url::Url;

use super::{
    Config, Datasets, Error,
    decide::{Announced, Failure, Local, Policy, Step, decide},
    disk::{DatasetDir, Lock},
    open_versions::{OpenVersions, WarmUp},
    persisted::PersistedState,
    reconciler::DatasetReconciler,
    server::Server,
    sidecar_client::{self, SidecarClient},
    storage::Storage,
    verify,
};
use crate::{admin::Token, catalog::ShardSelection};

/// The version manager, with one `DatasetReconciler` per dataset. Holds the manager lock on the data directory.
pub struct Manager {
    reconcilers: Vec<DatasetReconciler>,
    _lock: Lock,
}

impl Manager {
    /// Creates a manager for the datasets of the server in this process.
    ///
    /// Fails if another manager holds the directory, a URL is invalid, or the directory cannot be read.
    pub fn in_process(managed: &Datasets, data_dir: &Path, config: Config) -> Result<Self, Error> {
        let lock = Lock::for_manager(data_dir)?;
        let config = Arc::new(config);
        let reconcilers = managed.iter().map(|open_versions| {
            let storage = Storage::new(open_versions.url())?;
            let server = Server::InProcess(open_versions.clone());
            DatasetReconciler::new(
                open_versions.name(),
                storage,
                open_versions.dataset_dir().clone(),
                server,
                config.clone(),
            )
        });
        Ok(Self { reconcilers: reconcilers.collect::<Result<_, _>>()?, _lock: lock })
    }

    /// Creates a version manager that runs as a sidecar. The server must be on this machine and use the same data
    /// directory. `datasets` maps each dataset's name to its URL.
    pub fn sidecar(
        server: &Url,
        token: Option<Token>,
        datasets: &BTreeMap<String, Url>,
        data_dir: &Path,
        config: Config,
    ) -> Result<Self, Error> {
        let lock = Lock::for_manager(data_dir)?;
        let (config, client) = (Arc::new(config), sidecar_client::client()?);
        let reconcilers = datasets.iter().map(|(name, url)| {
            let sidecar_client = SidecarClient::new(client.clone(), server.clone(), name, token.clone());
            let dataset_dir = DatasetDir::open(data_dir, name)?;
            DatasetReconciler::new(
                name,
                Storage::new(url.as_str())?,
                dataset_dir,
                Server::Remote(sidecar_client),
                config.clone(),
            )
        });
        Ok(Self { reconcilers: reconcilers.collect::<Result<_, _>>()?, _lock: lock })
    }

    async fn run_reconcilers(self, stop: CancellationToken) {
        let mut tasks = JoinSet::new();
        for reconciler in self.reconcilers {
            tasks.spawn(reconciler.run(stop.clone()));
        }
        while let Some(ended) = tasks.join_next().await {
            if let Err(error) = ended {
                error!(%error, "dataset reconciler exited unexpectedly");
                stop.cancel(); // stop the process, or its versions would go stale unnoticed
            }
        }
    }
}

/// Creates a manager and runs it on the calling thread until `stop` is cancelled. The result of creating the manager is
/// sent to `created`.
///
/// Call this function on a dedicated thread: reconcilers write to the disk, and a hung disk must not block anything
/// else.
pub fn run(
    create: impl FnOnce() -> Result<Manager, Error>,
    created: oneshot::Sender<Result<(), Error>>,
    stop: CancellationToken,
) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        // Sending fails only if the process is shutting down.
        match create() {
            Ok(manager) => {
                let _ = created.send(Ok(()));
                manager.run_reconcilers(stop).await;
            }
            Err(error) => drop(created.send(Err(error))),
        }
    });
    runtime.shutdown_background(); // do not wait for tasks blocked on a hung disk
    Ok(())
}

/// Starts serving datasets from the local disk. Does not wait for the sidecar manager, which may be down.
///
/// Uses each dataset's selected version if possible. Otherwise falls back to the best local version that is allowed. No
/// versions are downloaded or deleted.
pub async fn start_without_manager(managed: &Datasets, shards: &ShardSelection, policy: Policy) {
    for open_versions in managed.iter() {
        start(open_versions, shards, policy).await;
    }
}

async fn start(open_versions: &Arc<OpenVersions>, shards: &ShardSelection, policy: Policy) {
    let (reader, shards) = (Arc::clone(open_versions), shards.clone());
    // Use a blocking thread, because the disk may be slow.
    let reading = tokio::task::spawn_blocking(move || {
        let versions = reader.dataset_dir().versions().unwrap_or_else(|error| {
            warn!(
                dataset = reader.name(),
                error = chain(&error),
                "failed to list local versions; waiting for the manager"
            );
            Vec::new()
        });
        let is_verified = |it: &VersionId| verify::is_verified(&reader.dataset_dir().version(*it), *it, &shards);
        (PersistedState::read(reader.dataset_dir()), versions.into_iter().filter(is_verified).collect())
    });
    let Ok((persisted, verified)) = reading.await else { return };
    let announced = persisted.announcement.as_ref().map(Announced::from);
    if let Some(announcement) = persisted.announcement {
        // Restore the announcement, so that overrides use its epoch and respect its pin even before the manager is
        // back.
        open_versions.report(Report { announcement, managed_since_ms: Some(unix_millis()), ..Report::default() });
    }
    let mut local = Local { verified, failures: persisted.failures.to_model(), now: unix_millis(), ..Local::default() };
    loop {
        let observed = open_versions.observed();
        match decide(&observed, announced.as_ref(), &local, policy) {
            // If a version is already served, this opens the previous one for rollback.
            Step::Open(version) if observed.serving.is_none() || observed.previous == Some(version) => {
                if let Err(error) = open_versions.open(version, WarmUp::Unthrottled(observed.serving.is_none())).await {
                    warn!(dataset = open_versions.name(), %version, error = chain(&error), "failed to open version");
                    let at = local.now;
                    local.failures.insert(version, Failure { at, retry_at: u64::MAX, is_corrupt: false });
                }
            }
            Step::Switch(version) if observed.serving.is_none() && open_versions.switch(version).is_ok() => {}
            _ => break,
        }
    }
    if open_versions.observed().serving.is_none() {
        info!(dataset = open_versions.name(), "nothing to serve yet; waiting for the manager");
    }
}
