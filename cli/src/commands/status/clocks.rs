//! Describes the clocks that differ from cluster time.

use std::{ops::RangeInclusive, time::Duration};

use protocol::v1;

use super::{Row, Summary};
use crate::render::{elapsed, one_line};

/// Largest skew that is not worth a warning. The cluster treats such clocks as equal.
const TOLERANCE_MS: u64 = 5_000;

/// Returns how far a member's clock is ahead of cluster time, according to the member itself.
pub(super) fn own_skew_ms(status: &v1::StatusResponse) -> Option<i64> {
    status.clock.filter(|_| status.cluster_time_ms > 0)?.now_ms.checked_signed_diff(status.cluster_time_ms)
}

/// Returns how far this machine's clock is at least ahead of cluster time, which was read during `local_ms`.
pub(super) fn client_skew_ms(local_ms: &RangeInclusive<u64>, cluster_time_ms: u64) -> i64 {
    let closest = cluster_time_ms.max(*local_ms.start()).min(*local_ms.end());
    closest.checked_signed_diff(cluster_time_ms).unwrap_or_default()
}

pub(super) fn warnings(summary: &Summary<'_>, rows: &[Row]) -> Vec<String> {
    let members = rows.iter().filter_map(|row| Some((format!("node {}", row.node_id?), row.clock_skew_ms)));
    let workers = summary.sessions.iter().map(|it| (format!("worker {}", one_line(it.worker)), it.clock_skew_ms));
    let others = [("the storage", summary.storage_clock_skew_ms), ("this machine", summary.client_clock_skew_ms)];
    let clocks = members.chain(workers).chain(others.map(|(name, skew_ms)| (name.to_owned(), skew_ms)));
    let skewed = clocks.filter_map(|(name, skew_ms)| {
        let skew_ms = skew_ms.filter(|ms| ms.unsigned_abs() > TOLERANCE_MS)?;
        let (skew, side) =
            (Duration::from_millis(skew_ms.unsigned_abs()), if skew_ms > 0 { "ahead of" } else { "behind" });
        Some(format!("{name} is {} {side} cluster time; synchronize its clock", elapsed(skew)))
    });
    let log = (summary.log_ahead_ms > 0).then(|| {
        let ahead = elapsed(Duration::from_millis(summary.log_ahead_ms));
        format!("new records are dated {ahead} ahead; the leader corrects them once every member is upgraded and up")
    });
    skewed.chain(log).collect()
}
