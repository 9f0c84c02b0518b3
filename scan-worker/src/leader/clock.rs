//! The worker's copy of cluster time, which dates findings even if this machine's clock is wrong.

use std::sync::atomic::{AtomicU64, Ordering};

use protocol::v1;
use service::clock::{machine_id, prefer_wall, unix_millis, uptime_millis};
use types::Timestamp;

/// The cluster time at which this machine booted, in milliseconds. 0 if the leader does not send its time.
static BOOTED_AT_MS: AtomicU64 = AtomicU64::new(0);

/// Returns the cluster time, or this machine's time if the leader runs a release that does not send it.
pub fn cluster_time() -> Timestamp {
    Timestamp(match BOOTED_AT_MS.load(Ordering::Relaxed) {
        0 => unix_millis(),
        booted_at_ms => prefer_wall(unix_millis(), booted_at_ms.saturating_add(uptime_millis())),
    })
}

/// Records the cluster time that the leader has just sent, or 0 if it sent none.
pub(super) fn set(cluster_time_ms: u64) {
    BOOTED_AT_MS.store(cluster_time_ms.saturating_sub(uptime_millis()), Ordering::Relaxed);
}

/// Reads this machine's wall clock.
pub(super) fn reading() -> v1::ClockReading {
    v1::ClockReading { now_ms: unix_millis(), machine: machine_id() }
}
