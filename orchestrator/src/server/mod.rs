//! Startup and graceful shutdown of the disk, ports, Raft, driver and services.

mod http;

use std::{
    collections::BTreeMap,
    fs::{File, TryLockError},
    future::Future,
    io,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use openraft::{BasicNode, async_runtime::WatchReceiver};
use protocol::{
    ADDRESSEE_METADATA, MAX_MESSAGE_BYTES,
    client::LeaderClient,
    v1::{
        MemberRole, approvals_server::ApprovalsServer, cluster_server::ClusterServer, on_demand_server::OnDemandServer,
        raft_server::RaftServer, receipts_server::ReceiptsServer, retention_server::RetentionServer,
        scan_server::ScanServer, storage_server::StorageServer, tables_server::TablesServer,
        worker_server::WorkerServer,
    },
};
use store::Store;
use tokio::{
    net::TcpListener,
    task::JoinSet,
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{
    Request, Status,
    service::{Routes, interceptor::InterceptedService},
};

use crate::{audit::{self, AuditLog, reads::ReadAuditDedup}, maintenance::{backup, prefilter_misses, rescan, retention}, config::{Config, Start}, leader::{dataset_warnings::DatasetWarnings, self, Driver, on_demand}, auth::{self, Authenticator}, grpc, cluster::{identity::{self, Origin}, join, log_version::{self, NegotiatedVersion}, membership, readiness::LastLeaderContact, state_digest::StateDigests}, metrics::Metrics, node::Node, raft::{self, Raft, log_store::LogStore, machine::Machine, network::Network, snapshot::SnapshotDir, snapshot_policy}, storage::{self, Adoption, Damage, health::{probe_loop, StorageHealth}}};

/// TCP listen backlog, sized for a whole fleet that reconnects at once. A dropped connection attempt is retried only
/// after 1 s. The kernel caps it at `net.core.somaxconn`.
const BACKLOG: i32 = 16_384;

/// Minimum interval between checks of Raft's metrics, which change several times per entry.
const RAFT_POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to prepare the directory {dir}")]
    Directory { dir: PathBuf, source: io::Error },
    #[error("another orchestrator runs in {dir}")]
    Locked { dir: PathBuf },
    #[error("failed to listen on {address}: is the port taken?")]
    Listen { address: SocketAddr, source: io::Error },
    #[error("no certificate to show, which --access both and strict need")]
    Credentials { source: ::auth::credentials::Error },
    #[error("failed to open the object storage {url}")]
    Storage { url: String, source: store::Error },
    #[error(transparent)]
    Join(#[from] join::Error),
    #[error("failed to open the log in {dir}")]
    Log { dir: PathBuf, source: io::Error },
    #[error("failed to open the snapshots in {dir}")]
    Snapshots { dir: PathBuf, source: io::Error },
    #[error("raft cannot run with this configuration")]
    RaftConfig { source: openraft::ConfigError },
    /// A fatal error. The process exits, and all acknowledged entries are on disk for the restart.
    #[error("raft has stopped: {reason}")]
    Raft { reason: String },
    #[error("failed to found the cluster: {reason}")]
    Bootstrap { reason: String },
    #[error("the service on {address} has stopped")]
    Serve { address: SocketAddr, source: tonic::transport::Error },
    #[error("a background task ended: {reason}")]
    Task { reason: String },
}

/// A bound and running member.
pub struct Server {
    node: Arc<Node>,
    address: SocketAddr,
    tasks: JoinSet<Result<(), Error>>,
    /// Exclusive lock on the directory. Two processes would corrupt the log.
    _lock: File,
}

impl Server {
    /// Opens the disk, binds the ports, loads or creates the node's identity, and starts all tasks.
    pub async fn bind(config: Config) -> Result<Self, Error> {
        let lock = lock(&config)?;
        let listen = |source| Error::Listen { address: config.listen, source };
        let listener = listen_on(config.listen).map_err(listen)?;
        let address = listener.local_addr().map_err(listen)?;
        let mut tasks = JoinSet::new();
        let stop = CancellationToken::new();
        let health = http::Health::default();
        if let Some(address) = config.http_listen {
            let serving = http::serve(http::bind(address)?, health.clone(), config.scraping.clone(), stop.clone());
            tasks.spawn(async move {
                serving.await;
                Ok(())
            });
        }
        // Do not create the storage on a restart: it may only be unmounted.
        let open = if identity::log_dir(&config.dir).is_dir() { Store::open_existing } else { Store::open };
        let store = open(&config.storage_url)
            .map(Store::requiring_conditional_writes)
            .map_err(|source| Error::Storage { url: config.storage_url.clone(), source })?;
        let (listener, waiting) = duplicate_listener(listener).map_err(listen)?;
        let authenticator = Authenticator::new(&config).map_err(|source| Error::Credentials { source })?;
        let identity = join::load_or_create_identity(&config, &authenticator, waiting).await?;
        let storage_marker = store::keys::marker(&identity.cluster_id);
        let store = store.requiring_marker(&storage_marker);

        let (log, machine) = open_disk(&config)?;
        let startup_term =
            log.last_term().map_err(|source| Error::Log { dir: identity::log_dir(&config.dir), source })?;
        let view = machine.view();
        let network = Network {
            cluster_id: identity.cluster_id.clone(),
            own_id: identity.node_id,
            dialer: authenticator.dialer(),
        };
        let raft_config = raft::config(&identity.cluster_id, config.keep_log_entries)
            .map_err(|source| Error::RaftConfig { source })?;
        let raft = Raft::new(identity.node_id, raft_config, network, log.clone(), machine)
            .await
            .map_err(|fatal| Error::Raft { reason: fatal.to_string() })?;

        let driver_config = leader::Config {
            session_ttl: config.session_ttl,
            heartbeat: config.session_ttl / 3,
            storage_url: config.storage_url.clone(),
            storage_marker,
        };
        let metrics = Arc::new(Metrics::default());
        let negotiated_version = Arc::<NegotiatedVersion>::default();
        let (driver, driver_handle) = Driver::new(
            raft.clone(),
            view.clone(),
            driver_config,
            startup_term,
            Arc::clone(&negotiated_version),
            Arc::clone(&metrics),
        );
        let tracker = TaskTracker::new();
        let node = Arc::new(Node {
            identity,
            raft,
            view,
            log,
            driver: driver_handle,
            adoption: Adoption::load(&config.dir, &store),
            damage: Damage::default(),
            store,
            metrics,
            digests: StateDigests::default(),
            backups: backup::BackupRunner::new(config.backup_default_url.clone()),
            dataset_warnings: DatasetWarnings::default(),
            negotiated_version,
            on_demand: on_demand::Dispatcher::default(),
            read_audit: ReadAuditDedup::default(),
            audit: AuditLog::default(),
            dialer: authenticator.dialer(),
            auth_mode: authenticator.mode_name(),
            storage_health: StorageHealth::default(),
            advertise: config.advertise.clone(),
            leader_contact: LastLeaderContact::new(),
            was_member: AtomicBool::new(false),
            membership: Arc::default(),
            artifact_locks: Default::default(),
            stop: stop.clone(),
            tasks: tracker,
        });

        health.set_node(&node);
        tasks.spawn(serve(Arc::clone(&node), authenticator, listener, address));
        let driver_stop = stop.clone();
        tasks.spawn(async move {
            driver.run(driver_stop).await;
            Ok(())
        });
        tasks.spawn(watch_raft(Arc::clone(&node)));
        tasks.spawn(snapshot_policy::snapshot_loop(Arc::clone(&node), config.clone()));
        let formats = Arc::clone(&node);
        tasks.spawn(async move {
            log_version::negotiate_loop(formats).await;
            Ok(())
        });
        let auditing = Arc::clone(&node);
        tasks.spawn(async move {
            audit::run(auditing).await;
            Ok(())
        });
        let reaching = Arc::clone(&node);
        tasks.spawn(async move {
            probe_loop(reaching).await;
            Ok(())
        });
        let verifying = storage::scrub_loop(Arc::clone(&node), config.verify_objects_per_s);
        tasks.spawn(async move {
            verifying.await;
            Ok(())
        });
        let changing = Arc::clone(&node);
        tasks.spawn(async move {
            membership::finish_changes(changing).await;
            Ok(())
        });
        if let Some(wait) = config.retry_exceptions {
            let node = Arc::clone(&node);
            tasks.spawn(async move {
                rescan::retry_failed_files(node, wait).await;
                Ok(())
            });
        }
        let looking = Arc::clone(&node);
        tasks.spawn(async move {
            prefilter_misses::poll_loop(looking).await;
            Ok(())
        });
        let signing = Arc::clone(&node);
        tasks.spawn(async move {
            retention::heartbeat_loop(signing).await;
            Ok(())
        });
        if let Some(after) = config.forget_after {
            let node = Arc::clone(&node);
            tasks.spawn(async move {
                retention::gc_loop(node, after).await;
                Ok(())
            });
        }
        if let Some(schedule) = config.backup.clone() {
            let node = Arc::clone(&node);
            tasks.spawn(async move {
                backup::backup_loop(node, schedule).await;
                Ok(())
            });
        }
        if !node.is_initialized().await? {
            node.enter_cluster(&config, &mut tasks).await?;
        } else if let (Start::Join(members), MemberRole::Learner | MemberRole::Joining) = (&config.start, node.role()) {
            // The previous run stopped between joining and promotion. The local log may not show the membership yet.
            let (id, stop) = (node.identity.node_id, node.stop.clone());
            let client = LeaderClient::new(members.clone()).with_dialer(node.dialer.clone());
            tasks.spawn(async move {
                join::request_promotion(id, client, stop).await;
                Ok(())
            });
        }
        tracing::info!(node_id = node.identity.node_id, %address, "orchestrator listening");
        Ok(Self { node, address, tasks, _lock: lock })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub fn node_id(&self) -> u64 {
        self.node.identity.node_id
    }

    /// Runs until `shutdown` completes. Returns an error if a task fails.
    pub async fn run_until(&mut self, shutdown: impl Future<Output = ()>) -> Result<(), Error> {
        tokio::pin!(shutdown);
        loop {
            tokio::select! {
                () = &mut shutdown => return Ok(()),
                Some(ended) = self.tasks.join_next() => match ended {
                    Ok(Ok(())) => {} // a task such as joining the cluster may finish normally
                    Ok(Err(error)) => return Err(error),
                    Err(error) => return Err(Error::Task { reason: error.to_string() }),
                },
            }
        }
    }

    /// Shuts down gracefully: transfers leadership, closes all streams, and stops Raft.
    pub async fn drain(mut self, time_limit: Duration) -> Result<(), Error> {
        let started = Instant::now();
        self.node.flush_audit().await;
        let has_others = self.node.members().iter().any(|it| it.voter && it.id != self.node.identity.node_id);
        if self.node.raft.is_leader() && has_others {
            match self.node.transfer_leadership(None, time_limit / 2).await {
                Ok(to) => tracing::info!(to, "leadership handed over"),
                Err(error) => tracing::warn!(error, "leaving without handing leadership over"),
            }
        }
        self.node.stop.cancel();
        self.node.tasks.close();
        let remaining = time_limit.saturating_sub(started.elapsed()).max(Duration::from_secs(1));
        let all = async {
            self.node.tasks.wait().await;
            while self.tasks.join_next().await.is_some() {}
        };
        if timeout(remaining, all).await.is_err() {
            tracing::warn!("some connections did not end in time");
        }
        self.node.raft.shutdown().await.map_err(|error| Error::Raft { reason: error.to_string() })
    }
}

impl Node {
    async fn is_initialized(&self) -> Result<bool, Error> {
        self.raft.is_initialized().await.map_err(|fatal| Error::Raft { reason: fatal.to_string() })
    }

    /// Bootstraps a cluster, requests membership, or waits to be added, depending on the node's origin. Also resumes
    /// after a crash that occurred just after the identity was written.
    async fn enter_cluster(&self, config: &Config, tasks: &mut JoinSet<Result<(), Error>>) -> Result<(), Error> {
        match (&config.start, self.identity.origin) {
            (Start::Bootstrap, Origin::Unknown) | (_, Origin::Founded) => {
                let members = BTreeMap::from([(self.identity.node_id, BasicNode::new(&config.advertise))]);
                let initialized = self.raft.initialize(members).await;
                initialized.map_err(|error| Error::Bootstrap { reason: error.to_string() })
            }
            (Start::Join(members), _) => {
                let (identity, stop) = (self.identity.clone(), self.stop.clone());
                let client = LeaderClient::new(members.clone()).with_dialer(self.dialer.clone());
                let address = config.advertise.clone();
                tasks.spawn(async move {
                    join::request_membership(identity, client, address, stop).await;
                    Ok(())
                });
                Ok(())
            }
            // The client that called `Join` also calls `AddMember`.
            (Start::AwaitRole | Start::Rejoin | Start::Bootstrap | Start::Restore(_), Origin::Joined) => Ok(()),
            (_, Origin::Unknown | Origin::Restored) => Err(join::Error::NoCluster { dir: config.dir.clone() }.into()),
        }
    }
}

fn listen_on(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = telemetry::listen(address)?;
    rustix::net::listen(&listener, BACKLOG)?; // listen again to raise the standard library's backlog
    TcpListener::from_std(listener)
}

/// Duplicates a listener for two servers that run in sequence. Connections that arrive in between wait for the second.
fn duplicate_listener(listener: TcpListener) -> io::Result<(TcpListener, TcpListener)> {
    let listener = listener.into_std()?;
    let other = listener.try_clone()?;
    Ok((TcpListener::from_std(listener)?, TcpListener::from_std(other)?))
}

fn lock(config: &Config) -> Result<File, Error> {
    let directory = |source| Error::Directory { dir: config.dir.clone(), source };
    std::fs::create_dir_all(&config.dir).map_err(directory)?;
    let lock = File::create(config.dir.join("lock")).map_err(directory)?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(Error::Locked { dir: config.dir.clone() }),
        Err(TryLockError::Error(source)) => Err(directory(source)),
    }
}

fn open_disk(config: &Config) -> Result<(LogStore, Machine), Error> {
    let dir = identity::snapshot_dir(&config.dir);
    let snapshots = SnapshotDir::open(dir.clone()).and_then(Machine::open);
    let machine = snapshots.map_err(|source| Error::Snapshots { dir, source })?;
    let dir = identity::log_dir(&config.dir);
    let log = LogStore::open(&dir).map_err(|source| Error::Log { dir, source })?;
    Ok((log, machine))
}

async fn serve(
    node: Arc<Node>,
    authenticator: Arc<Authenticator>,
    listener: TcpListener,
    address: SocketAddr,
) -> Result<(), Error> {
    macro_rules! service {
        ($server:ident, $module:ident) => {
            $server::new(grpc::$module::Service(Arc::clone(&node)))
                .max_decoding_message_size(MAX_MESSAGE_BYTES)
                .max_encoding_message_size(MAX_MESSAGE_BYTES)
        };
    }
    let routes = Routes::new(service!(RaftServer, raft))
        .add_service(service!(ClusterServer, cluster))
        .add_service(InterceptedService::new(service!(ScanServer, scan), check_addressee(node.advertise.clone())))
        .add_service(InterceptedService::new(service!(TablesServer, tables), check_addressee(node.advertise.clone())))
        .add_service(InterceptedService::new(
            service!(ReceiptsServer, receipts),
            check_addressee(node.advertise.clone()),
        ))
        .add_service(InterceptedService::new(
            service!(RetentionServer, retention),
            check_addressee(node.advertise.clone()),
        ))
        .add_service(InterceptedService::new(
            service!(OnDemandServer, on_demand),
            check_addressee(node.advertise.clone()),
        ))
        .add_service(InterceptedService::new(service!(StorageServer, storage), check_addressee(node.advertise.clone())))
        .add_service(InterceptedService::new(
            service!(ApprovalsServer, approvals),
            check_addressee(node.advertise.clone()),
        ))
        .add_service(service!(WorkerServer, worker));
    let routes = audit::record_denials(Arc::clone(&node), auth::authorize(routes));
    let router = auth::server().trace_fn(|request| call_span(request.uri().path())).add_routes(routes);
    let served = router
        .serve_with_incoming_shutdown(authenticator.incoming(listener), node.stop.clone().cancelled_owned())
        .await;
    served.map_err(|source| Error::Serve { address, source })
}

/// Returns an interceptor that rejects calls whose addressee metadata does not match `address`.
fn check_addressee(address: String) -> impl Fn(Request<()>) -> Result<Request<()>, Status> + Clone {
    move |request| {
        let addressee = request.metadata().get(ADDRESSEE_METADATA);
        let is_addressee = addressee.is_none_or(|end| end.to_str().is_ok_and(|end| address.ends_with(end)));
        let refused = || Status::unavailable(format!("{address} is of another cluster than was meant"));
        if is_addressee { Ok(request) } else { Err(refused()) }
    }
}

/// Creates a span for a client call. Skips Raft calls, which are too frequent, and worker streams, which last for days.
fn call_span(path: &str) -> tracing::Span {
    let name = path.strip_prefix("/dragnet.v1.").unwrap_or(path);
    if name.starts_with("Raft/") || name.starts_with("Worker/") {
        return tracing::Span::none();
    }
    tracing::info_span!("call", method = name)
}

/// Returns an error, which ends the process, when Raft fails fatally, for example on a full disk.
async fn watch_raft(node: Arc<Node>) -> Result<(), Error> {
    let mut metrics = node.raft.metrics();
    loop {
        if let Err(fatal) = &metrics.borrow_watched().running_state {
            return Err(Error::Raft { reason: fatal.to_string() });
        }
        let changed = async {
            sleep(RAFT_POLL_INTERVAL).await;
            metrics.changed().await
        };
        tokio::select! {
            () = node.stop.cancelled() => return Ok(()),
            changed = changed => {
                if changed.is_err() {
                    return if node.stop.is_cancelled() { Ok(()) } else { Err(Error::Raft { reason: "its core is gone".to_owned() }) };
                }
            }
        }
    }
}
