//! Logs the events of connections under a rate limit, so that a misbehaving client cannot fill the disk with logs.

use std::{net::SocketAddr, sync::Mutex, time::Duration};

use tokio::time::Instant;
use tracing::{error, info, warn};
use types::Lock as _;

use crate::metrics::CloseReason;

const LINES_PER_SECOND: u32 = 20;

/// Logs events without blocking, and counts those that exceed the rate limit.
#[derive(Default)]
pub struct Events(Mutex<RateLimit>);

#[derive(Default)]
struct RateLimit {
    /// The start of the current second.
    since: Option<Instant>,
    logged: u32,
    skipped: u64,
    skipped_in_total: u64,
}

impl Events {
    pub(crate) fn malformed(&self, peer: SocketAddr, error: resp::Error) {
        if self.admits_line() {
            info!(%peer, %error, "connection closed");
        }
    }

    pub(crate) fn closed(&self, peer: SocketAddr, reason: CloseReason) {
        if self.admits_line() {
            info!(%peer, reason = reason.as_str(), "connection closed");
        }
    }

    pub(crate) fn read_failed(&self, error: &shard::Error) {
        if self.admits_line() {
            error!(error = telemetry::chain(error), "dataset read failed");
        }
    }

    pub(crate) fn too_many_connections(&self, peer: SocketAddr) {
        if self.admits_line() {
            warn!(%peer, "connection rejected: too many connections");
        }
    }

    pub(crate) fn accept_failed(&self, error: &std::io::Error) {
        if self.admits_line() {
            warn!(%error, "failed to accept a connection");
        }
    }

    /// Returns the number of log lines that the rate limit or a blocked output has dropped.
    pub fn lost(&self) -> u64 {
        self.0.locked().skipped_in_total + telemetry::output::lost_lines()
    }

    fn admits_line(&self) -> bool {
        let mut limit = self.0.locked();
        if limit.since.is_none_or(|since| since.elapsed() > Duration::from_secs(1)) {
            if limit.skipped > 0 {
                info!(skipped = limit.skipped, "log lines dropped by the rate limit");
            }
            (limit.since, limit.logged, limit.skipped) = (Some(Instant::now()), 0, 0);
        }
        if limit.logged < LINES_PER_SECOND {
            limit.logged += 1;
            return true;
        }
        limit.skipped += 1;
        limit.skipped_in_total += 1;
        false
    }
}
