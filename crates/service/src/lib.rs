//! Connection limits and metrics authentication for ports that untrusted clients can reach.
//!
//! Without a limit, idle connections could exhaust the file descriptors and lock out legitimate clients.

pub mod http;
mod limiter;
mod metrics_auth;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

pub use limiter::{ConnectionLimiter, ConnectionPermit, RequestGuard};
pub use metrics_auth::{Args as MetricsAuthArgs, Error as MetricsAuthError, MetricsAuth};

/// Raises the soft limit on open file descriptors to the hard limit. Returns the limit in effect, or `None` if
/// unlimited.
pub fn raise_descriptors() -> Option<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let raised = current != maximum && setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).is_ok();
    if raised { maximum } else { current }
}
