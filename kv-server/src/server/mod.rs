//! Server startup and shutdown: opens the datasets, binds the ports, and runs the event loops, read pool, admin API and
//! manager.

mod housekeeping;

use std::{
    future::Future,
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    thread::JoinHandle,
    time::Duration,
};

use prometheus_client::registry::Registry;
use service::{
    fs::{temp_path, write_atomic_unsynced},
    process::raise_file_limit,
};
use tokio::{
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::Instant,
};
use tokio_util::sync::CancellationToken;

use crate::{
    admin::{self, Admin, Token},
    catalog::{self, Catalog, MemoryBudget, Source},
    cluster::{self, Cluster},
    config::{Config, ManageConfig, ManagerMode},
    manage::{self, Datasets, DesiredFileReader, Lock, Manager},
    metrics,
    net::{Acceptor, AcceptorHandle, EventLoop, Mailbox, Message, Pool},
    shared::{Settings, Shared},
};

/// Minimum number of databases, which is Redis's default. Some clients select a database without checking how many
/// exist.
const MIN_DATABASES: usize = 16;
/// Maximum size of one argument. This is Redis's maximum value size.
const MAX_BULK: usize = 512 << 20;
/// Maximum size of one request. This is ample for a read-only server: an MGET of 100,000 keys takes 4 MB.
const QUERY_LIMIT: usize = 64 << 20;
/// Percentage of the memory budget that connection buffers may use.
const CLIENT_PERCENT: u64 = 10;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Datasets(#[from] catalog::Error),
    #[error("failed to open the RocksDB directory {path}")]
    Directory { path: PathBuf, source: Box<catalog::OpenError> },
    #[error("failed to use the data directory {path}")]
    DataDir { path: PathBuf, source: manage::DiskError },
    #[error("failed to load the topology")]
    Topology(#[source] cluster::Error),
    #[error("failed to listen on {address}; check that the port is free")]
    Listen { address: SocketAddr, source: io::Error },
    #[error(transparent)]
    Admin(admin::Error),
    #[error("failed to start the version manager")]
    Manager(#[source] manage::Error),
    #[error("failed to write the port file {path}")]
    PortFile { path: PathBuf, source: io::Error },
    #[error("failed to start a thread")]
    Start(#[source] io::Error),
    #[error("thread {name} exited unexpectedly")]
    Thread { name: String },
    #[error("background task exited unexpectedly: {reason}")]
    Task { reason: String },
}

/// File descriptors reserved for open versions, downloads and the admin port.
const RESERVED_FDS: u64 = 256;

/// Returns the connection limit, lowered if necessary to fit the available file descriptors. Otherwise, a flood of
/// clients could leave no descriptors for the server's own files.
fn connection_limit(wanted: usize, descriptors: Option<u64>) -> usize {
    let Some(descriptors) = descriptors else { return wanted };
    let room = usize::try_from(descriptors.saturating_sub(RESERVED_FDS).max(descriptors / 2)).unwrap_or(usize::MAX);
    if room < wanted {
        tracing::warn!(
            wanted,
            room,
            descriptors,
            "connection limit lowered to fit the open file limit; raise it with ulimit -n"
        );
    }
    wanted.min(room)
}

/// A bound and running server.
pub struct Server {
    shared: Arc<Shared>,
    kv: SocketAddr,
    admin: SocketAddr,
    acceptor: AcceptorHandle,
    loops: Vec<Arc<Mailbox>>,
    pool: Arc<Pool>,
    threads: Vec<JoinHandle<()>>,
    /// The version manager's thread, or `None` if no manager runs in this process.
    manager_thread: Option<JoinHandle<()>>,
    /// Names of threads that have exited.
    exited: mpsc::UnboundedReceiver<String>,
    stop: CancellationToken,
    tasks: JoinSet<()>,
    _lock: Option<Lock>,
}

impl Server {
    /// Opens the local datasets, binds both ports, and starts all threads and tasks.
    pub async fn bind(config: Config) -> Result<Self, Error> {
        let Config {
            datasets,
            data_dir,
            listen,
            admin_listen,
            port_file,
            threads,
            read_threads,
            memory,
            max_connections,
            idle_timeout,
            stall_timeout,
            output_limit,
            client_auth,
            mutation_error,
            cluster_topology,
            cluster_node,
            announce,
            shards,
            owner,
            manager,
            versions,
            admin_token_file,
            scraping,
            drain: _,
        } = config;
        let databases = datasets.iter().map(|spec| spec.db as usize + 1).max().unwrap_or(0).max(MIN_DATABASES);
        let client_memory = usize::try_from(memory / 100 * CLIENT_PERCENT).unwrap_or(usize::MAX);
        let catalog = Arc::new(Catalog::new(datasets, shards.clone(), MemoryBudget::new(memory))?);
        let cluster = Arc::new(Cluster::new(cluster_node, announce));
        let topology = cluster_topology.map(|path| housekeeping::TopologyFile::load(path, &cluster)).transpose();
        let topology = topology.map_err(Error::Topology)?;
        open_directories(&catalog).await?;

        let data_dir = data_dir.unwrap_or_default();
        let unusable = |source| Error::DataDir { path: data_dir.clone(), source };
        let has_versions = catalog.specs().iter().any(|spec| matches!(spec.source, Source::Repository(_)));
        if has_versions {
            tracing::info!(dir = %data_dir.display(), "using data directory");
        }
        // Use a blocking thread, so that shutdown signals are handled even if the disk hangs.
        let (dir, served) = (data_dir.clone(), catalog.clone());
        let opening = tokio::task::spawn_blocking(move || {
            let lock = has_versions.then(|| Lock::for_server(&dir)).transpose()?;
            let managed = Arc::new(Datasets::new(served, &dir, owner.is_some())?);
            // Read the file before serving anything, because the owner may have rejected the persisted version.
            let mut desired_file = owner.map(DesiredFileReader::new);
            if let Some(file) = &mut desired_file {
                file.reload(&managed);
            }
            Ok((lock, managed, desired_file))
        });
        let opened = opening.await.map_err(|error| Error::Task { reason: error.to_string() })?;
        let (lock, managed, desired_file) = opened.map_err(unusable)?;
        let token = admin_token_file.as_deref().map(Token::read).transpose().map_err(Error::Admin)?;

        let max_connections = connection_limit(max_connections, raise_file_limit());
        let settings = Settings {
            mutation_error,
            databases,
            threads,
            max_connections,
            idle_timeout,
            stall_timeout,
            output_limit,
            max_bulk: MAX_BULK,
            query_limit: QUERY_LIMIT,
            client_memory,
        };
        let states = managed.clone();
        let states = move || serde_json::to_value(states.statuses()).unwrap_or_default();
        let shared = Arc::new(Shared::new(settings, client_auth, catalog.clone(), cluster.clone(), Box::new(states)));

        let failed = |source| Error::Listen { address: listen, source };
        let acceptor = Acceptor::bind(listen).map_err(failed)?;
        let admin_server = admin::Server::bind(admin_listen).map_err(Error::Admin)?;
        let (kv, admin_address) = (acceptor.address(), admin_server.address());

        let stop = CancellationToken::new();
        let (exit_sender, exited) = mpsc::unbounded_channel();
        let mut manager_thread = None;
        if has_versions {
            match manager {
                ManagerMode::InProcess => {
                    let (managed, data_dir) = (managed.clone(), data_dir.clone());
                    let create = move || Manager::in_process(&managed, &data_dir, versions);
                    manager_thread = Some(start_manager(create, &exit_sender, &stop).await?);
                }
                ManagerMode::Sidecar => manage::start_without_manager(&managed, &shards, versions.policy).await,
            }
        }
        let mut threads = Threads::start(&shared, acceptor, read_threads, &exit_sender).map_err(Error::Start)?;
        let wake = threads.loops.clone();
        catalog.on_change(move || wake.iter().for_each(|it| drop(it.wake()))); // fails only if the loop has exited

        let (admin, stop_admin) = (admin(&shared, managed.clone(), token), stop.clone());
        let serve_admin =
            move || log_failure("admin API failed", admin::run(admin_server, admin, scraping, stop_admin));
        threads.handles.push(spawn("kv-admin".to_owned(), &exit_sender, serve_admin).map_err(Error::Start)?);
        let mut tasks = JoinSet::new();
        tasks.spawn(housekeeping::watch_residency(catalog, stop.clone()));
        if shared.client_auth.has_files() {
            tasks.spawn(housekeeping::watch_credentials(shared.clone(), stop.clone()));
        }
        if let Some(topology) = topology {
            tasks.spawn(topology.watch(cluster, stop.clone()));
        }
        if let Some(file) = desired_file {
            tasks.spawn(housekeeping::watch_desired_file(file, managed, stop.clone()));
        }
        if let Some(path) = port_file {
            let written = write_port_file(&path, kv, admin_address);
            written.map_err(|source| Error::PortFile { path, source })?;
        }
        let Threads { acceptor, loops, pool, handles } = threads;
        Ok(Self {
            shared,
            kv,
            admin: admin_address,
            acceptor,
            loops,
            pool,
            threads: handles,
            manager_thread,
            exited,
            stop,
            tasks,
            _lock: lock,
        })
    }

    pub fn kv_address(&self) -> SocketAddr {
        self.kv
    }

    pub fn admin_address(&self) -> SocketAddr {
        self.admin
    }

    pub fn catalog(&self) -> &Arc<Catalog> {
        &self.shared.catalog
    }

    /// Serves until `shutdown` resolves. Fails if any thread or task exits early, because some connections might then
    /// never be served.
    pub async fn run_until(&mut self, shutdown: impl Future<Output = ()>) -> Result<(), Error> {
        tokio::select! {
            () = shutdown => Ok(()),
            Some(name) = self.exited.recv() => Err(Error::Thread { name }),
            Some(ended) = self.tasks.join_next() => {
                let reason = ended.err().map_or_else(|| "the task returned".to_owned(), |error| error.to_string());
                Err(Error::Task { reason })
            }
        }
    }

    /// Shuts down gracefully: stops accepting, finishes in-flight requests and stops all threads. Connections that are
    /// still busy after `max_wait` are closed.
    pub async fn drain(mut self, max_wait: Duration) -> Result<(), Error> {
        self.acceptor.stop();
        let deadline = Instant::now() + max_wait;
        for mailbox in &self.loops {
            let _ = mailbox.send(Message::Drain { deadline }); // fails only if the loop has exited
        }
        self.stop.cancel();
        let manager_deadline = Instant::now() + MANAGER_EXIT_TIMEOUT;
        self.tasks.shutdown().await; // these are only watchers, and may be blocked on the disk
        let reads = |thread: &JoinHandle<()>| thread.thread().name().is_some_and(|name| name.starts_with(READ_THREADS));
        let (readers, others): (Vec<_>, Vec<_>) = std::mem::take(&mut self.threads).into_iter().partition(reads);
        // Wait for the event loops first, because they still need the read pool for their last jobs.
        wait_for_threads(others, deadline + THREAD_EXIT_TIMEOUT).await;
        self.pool.stop();
        wait_for_threads(readers, deadline + THREAD_EXIT_TIMEOUT).await;
        wait_for_threads(self.manager_thread.take().into_iter().collect(), manager_deadline).await;
        Ok(())
    }
}

const READ_THREADS: &str = "kv-read";
/// Extra time for threads to exit after the deadline for draining connections. Needed because event loops check that
/// deadline only once per second.
const THREAD_EXIT_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum time to wait for the version manager to exit. The manager waits at most 2 s for its jobs, so a longer delay
/// means that the disk is hung.
const MANAGER_EXIT_TIMEOUT: Duration = Duration::from_secs(3);

/// Waits until all threads have exited or the deadline `until` passes. Any remaining threads are left running until the
/// process exits, because a scan of a large shard can take minutes.
async fn wait_for_threads(mut threads: Vec<JoinHandle<()>>, until: Instant) {
    loop {
        threads.retain(|thread| !thread.is_finished()); // the panic hook has already reported any panic
        if threads.is_empty() {
            return;
        }
        if Instant::now() >= until {
            tracing::warn!(busy = threads.len(), "threads did not exit before the shutdown deadline");
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

struct Threads {
    acceptor: AcceptorHandle,
    loops: Vec<Arc<Mailbox>>,
    pool: Arc<Pool>,
    handles: Vec<JoinHandle<()>>,
}

impl Threads {
    fn start(
        shared: &Arc<Shared>,
        acceptor: Acceptor,
        read_threads: usize,
        ended: &mpsc::UnboundedSender<String>,
    ) -> io::Result<Self> {
        let (pool, pool_work) = Pool::new(read_threads, shared);
        let mut handles = Vec::new();
        let mut loops = Vec::new();
        for number in 0..shared.settings.threads {
            let event_loop = EventLoop::new(shared.clone(), pool.clone())?;
            loops.push(event_loop.mailbox());
            let run = move || log_failure("event loop failed", event_loop.run());
            handles.push(spawn(format!("kv-loop-{number}"), ended, run)?);
        }
        let acceptor_handle = acceptor.handle();
        let (shared, stats, mailboxes) = (shared.clone(), shared.metrics.register_thread(), loops.clone());
        let accept = move || log_failure("acceptor failed", acceptor.run(&shared, &stats, &mailboxes));
        handles.insert(0, spawn("kv-accept".to_owned(), ended, accept)?);
        for (number, work) in pool_work.into_iter().enumerate() {
            handles.push(spawn(format!("{READ_THREADS}-{number}"), ended, work)?);
        }
        Ok(Self { acceptor: acceptor_handle, loops, pool, handles })
    }
}

/// Starts the version manager on its own thread, and waits until the manager is initialized.
async fn start_manager(
    create: impl FnOnce() -> Result<Manager, manage::Error> + Send + 'static,
    ended: &mpsc::UnboundedSender<String>,
    stop: &CancellationToken,
) -> Result<JoinHandle<()>, Error> {
    let ((created_sender, created), stop, name) = (oneshot::channel(), stop.clone(), "kv-manager".to_owned());
    let run = move || log_failure("version manager failed", manage::run(create, created_sender, stop));
    let thread = spawn(name.clone(), ended, run).map_err(Error::Start)?;
    created.await.map_err(|_| Error::Thread { name })?.map_err(Error::Manager)?;
    Ok(thread)
}

/// Spawns a thread that sends its name to `ended` when it exits.
fn spawn(
    name: String,
    ended: &mpsc::UnboundedSender<String>,
    work: impl FnOnce() + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let guard = ExitGuard { name: name.clone(), exited: ended.clone() };
    std::thread::Builder::new().name(name).spawn(move || {
        let _guard = guard;
        work();
    })
}

/// A guard that reports a thread's exit, including by panic.
struct ExitGuard {
    name: String,
    exited: mpsc::UnboundedSender<String>,
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        let _ = self.exited.send(std::mem::take(&mut self.name)); // the receiver is gone during shutdown
    }
}

fn log_failure(message: &str, result: io::Result<()>) {
    if let Err(error) = result {
        tracing::error!(%error, "{message}");
    }
}

/// Opens and serves the external RocksDB directories.
async fn open_directories(catalog: &Arc<Catalog>) -> Result<(), Error> {
    for spec in catalog.specs() {
        let Source::Directory(path) = &spec.source else { continue };
        let (name, dir, opener) = (spec.name.clone(), path.clone(), catalog.clone());
        let opening = tokio::task::spawn_blocking(move || opener.open(&name, &dir, None)).await;
        let opened = opening.map_err(|error| Error::Task { reason: error.to_string() })?;
        let version = opened.map_err(|source| Error::Directory { path: path.clone(), source: Box::new(source) })?;
        let version = Arc::new(version);
        tracing::info!(dataset = spec.name, keys = version.keys(), bytes = version.bytes(), "RocksDB directory opened");
        catalog.switch(&spec.name, version.clone())?;
        housekeeping::warm(version);
    }
    Ok(())
}

fn admin(shared: &Arc<Shared>, managed: Arc<Datasets>, token: Option<Token>) -> Admin {
    let encode = |registry: &Registry| {
        let mut text = String::new();
        // This fails only if a collector does. Discard the partial output, which is invalid.
        let encoded = prometheus_client::encoding::text::encode_registry(&mut text, registry);
        encoded.map_or_else(|_| String::new(), |()| text)
    };
    let (mut serving, mut versions) = (Registry::default(), Registry::default());
    metrics::register(shared.clone(), &mut serving);
    manage::register(managed.clone(), &mut versions);
    let (metrics, version_metrics) = (Box::new(move || encode(&serving)), Box::new(move || encode(&versions)));
    let cluster = shared.cluster.clone();
    let topology = move |json: &[u8]| cluster.apply(json).map_err(|error| telemetry::chain(&error));
    Admin { managed, metrics, version_metrics, ready: Box::new(|| Ok(())), topology: Box::new(topology), token }
}

/// Writes the port file atomically, because readers parse it as soon as it exists.
fn write_port_file(path: &Path, kv: SocketAddr, admin: SocketAddr) -> io::Result<()> {
    write_atomic_unsynced(&temp_path(path), path, format!("kv {kv}\nadmin {admin}\n").as_bytes())
}

/// Runs `kv-server manage`, the sidecar manager, until `shutdown` resolves.
pub async fn manage(config: ManageConfig, shutdown: impl Future<Output = ()>) -> Result<(), Error> {
    let ManageConfig { server, datasets, data_dir, admin_token_file, versions } = config;
    let token = admin_token_file.as_deref().map(Token::read).transpose().map_err(Error::Admin)?;
    let (stop, (exit_sender, mut names)) = (CancellationToken::new(), mpsc::unbounded_channel());
    let create = move || Manager::sidecar(&server, token, &datasets, &data_dir, versions);
    let mut shutdown = pin!(shutdown);
    let manager_thread = tokio::select! {
        manager_thread = start_manager(create, &exit_sender, &stop) => manager_thread?,
        () = &mut shutdown => return Ok(()), // even if startup is blocked, for example on a hung disk
    };
    tokio::select! {
        () = shutdown => stop.cancel(),
        Some(name) = names.recv() => return Err(Error::Thread { name }),
    }
    wait_for_threads(vec![manager_thread], Instant::now() + MANAGER_EXIT_TIMEOUT).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn busy_thread_does_not_block_shutdown() {
        let (release, wait) = std::sync::mpsc::channel::<()>();
        let busy = std::thread::spawn(move || wait.recv().unwrap_or_default());
        let done = std::thread::spawn(|| {});
        wait_for_threads(vec![busy, done], Instant::now()).await;
        drop(release);
    }

    #[test]
    fn connection_limit_reserves_file_descriptors() {
        assert_eq!(connection_limit(10_000, None), 10_000);
        assert_eq!(connection_limit(10_000, Some(1 << 20)), 10_000);
        assert_eq!(connection_limit(10_000, Some(1024)), 768);
        assert_eq!(connection_limit(10_000, Some(100)), 50);
        assert_eq!(connection_limit(10, Some(1024)), 10);
    }
}
