//! State shared by all threads of a server.

use std::{
    hash::{BuildHasher, RandomState},
    sync::Arc,
    time::{Duration, SystemTime},
};

use resp::Limits;

use crate::{
    catalog::Catalog, client_auth::AuthConfig, clients::Clients, cluster::Cluster, command::CoarseClock,
    cursors::Cursors, events::Events, metrics::Metrics,
};

/// The Redis version reported to clients.
///
/// It is 7.x because clients choose commands by version. Below 7.0, some skip features that this server has. From 8.0,
/// one library uses `CLUSTER SHARDS` instead of `CLUSTER SLOTS`.
pub const REDIS_VERSION: &str = "7.4.2";

/// Maximum number of arguments per request; more is a protocol error. Redis allows more, but an MGET of 1 million keys
/// has no practical use.
const MAX_ARGUMENTS: usize = 1024 * 1024;

/// The configuration that commands and connections use.
#[derive(Clone, Debug)]
pub struct Settings {
    pub mutation_error: MutationError,
    /// Number of databases that clients can select.
    pub databases: usize,
    pub threads: usize,
    pub max_connections: usize,
    pub idle_timeout: Option<Duration>,
    /// Timeout for receiving a complete request, for a client to read a reply, and for authentication.
    pub stall_timeout: Duration,
    /// Maximum buffered output per connection, in bytes.
    pub output_limit: usize,
    /// Maximum size of one argument in bytes.
    pub max_bulk: usize,
    /// Maximum size of one request in bytes.
    pub query_limit: usize,
    /// Memory budget for all connections, in bytes.
    pub client_memory: usize,
}

impl Settings {
    /// Returns the memory budget for the connections of one event loop, in bytes.
    pub(crate) fn memory_per_event_loop(&self) -> usize {
        self.client_memory / self.threads.max(1)
    }

    pub(crate) fn limits(&self, authenticated: bool) -> Limits {
        Limits { authenticated, arguments: MAX_ARGUMENTS, bulk: self.max_bulk }
    }
}

/// The error returned for write commands. It is configurable because some clients take READONLY for a failover and
/// retry on another node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum MutationError {
    /// READONLY, as a Redis replica returns
    #[default]
    Readonly,
    /// NOPERM, which clients do not retry
    Noperm,
}

impl MutationError {
    pub(crate) fn text(self, command: &str) -> String {
        match self {
            Self::Readonly => "READONLY You can't write against a read only replica.".to_owned(),
            Self::Noperm => format!("NOPERM this user has no permissions to run the '{command}' command"),
        }
    }
}

/// A callback that returns the status of every dataset as JSON.
pub type DatasetStates = Box<dyn Fn() -> serde_json::Value + Send + Sync>;

pub struct Shared {
    pub settings: Settings,
    pub client_auth: Arc<AuthConfig>,
    pub catalog: Arc<Catalog>,
    pub cluster: Arc<Cluster>,
    pub clients: Clients,
    pub cursors: Cursors,
    pub metrics: Metrics,
    pub events: Events,
    pub clock: CoarseClock,
    pub datasets: DatasetStates,
    pub run_id: String,
    pub started_at: SystemTime,
}

impl Shared {
    pub fn new(
        settings: Settings,
        client_auth: Arc<AuthConfig>,
        catalog: Arc<Catalog>,
        cluster: Arc<Cluster>,
        datasets: DatasetStates,
    ) -> Self {
        Self {
            settings,
            client_auth,
            catalog,
            cluster,
            clients: Clients::default(),
            cursors: Cursors::default(),
            metrics: Metrics::default(),
            events: Events::default(),
            clock: CoarseClock::default(),
            datasets,
            run_id: random_id(),
            started_at: SystemTime::now(),
        }
    }
}

/// Returns 40 random hex digits, the format of Redis's node and run IDs.
pub(crate) fn random_id() -> String {
    let random = || RandomState::new().hash_one(SystemTime::now());
    let mut id = format!("{:016x}{:016x}{:016x}", random(), random(), random());
    id.truncate(40);
    id
}
