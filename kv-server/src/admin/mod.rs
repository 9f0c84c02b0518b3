//! The admin HTTP API: metrics, health checks, version switching, and the endpoint for the sidecar manager.
//!
//! ```text
//! GET  /metrics /healthz /readyz         Prometheus metrics; liveness; readiness (every dataset is served)
//! GET  /datasets                         the status of every dataset, as JSON
//! PUT  /datasets/{name}/desired          the owner's desired state; an owned server rejects switch and rollback
//! POST /datasets/{name}/switch           {"version": "000007-1a2b3c4d"}, or {} for the version that is ready
//! POST /datasets/{name}/rollback         return to the previous version and mark the current one bad
//! PUT  /topology                         apply a newer cluster topology
//! POST /datasets/{name}/manage           sidecar instructions: open, switch, close, report
//! ```
//!
//! Bodies, headers and connections have size, count and time limits. On a non-loopback address, mutating requests need
//! a token. Read-only requests need a token only if the server has one configured. Metrics and health checks never need
//! the token.
//!
//! The API has its own thread, which never blocks, so that a slow disk cannot fail the liveness probe of a healthy
//! server. Calls to `OpenVersions`, which may be writing to that disk, run on blocking threads. Metrics that do not
//! arrive in time are omitted.
//!
//! The semantics of switching and rollback are in [`crate::manage`], and the bodies are in [`kv_admin`].

mod api_error;
mod authorization;
mod routes;
mod serve;

use std::{path::PathBuf, sync::Arc};

pub use authorization::Token;
pub use serve::{Server, run};

use crate::manage::Datasets;

/// State and callbacks that the routes use, supplied by the code that assembles the server.
pub struct Admin {
    pub managed: Arc<Datasets>,
    /// Renders the process's own counters in the Prometheus text format, without the `# EOF` line. Does not block.
    pub metrics: Box<dyn Fn() -> String + Send + Sync>,
    /// Renders the metrics about dataset versions. May block on the lock of an `OpenVersions`.
    pub version_metrics: Box<dyn Fn() -> String + Send + Sync>,
    /// Checks whether the server is ready, and returns the reason if not. The `/readyz` handler separately checks that
    /// every dataset is served.
    pub ready: Box<dyn Fn() -> Result<(), String> + Send + Sync>,
    /// Applies a cluster topology. Returns the resulting epoch, or the reason that the topology was rejected.
    pub topology: ApplyTopology,
    pub token: Option<Token>,
}

pub type ApplyTopology = Box<dyn Fn(&[u8]) -> Result<u64, String> + Send + Sync>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to listen on {address} for the admin API; check that the port is free")]
    Listen { address: std::net::SocketAddr, source: std::io::Error },
    #[error("failed to read the admin token in {path}")]
    ReadToken { path: PathBuf, source: std::io::Error },
    #[error("the admin token in {path} is shorter than 16 characters")]
    ShortToken { path: PathBuf },
}
