//! Jobs that run on a schedule or on request: snapshots, backups, retention, scrubs, rescans and consistency checks.

pub(crate) mod backup;
pub(crate) mod consistency_check;
pub(crate) mod prefilter_misses;
pub(crate) mod rescan;
pub(crate) mod retention;
pub(crate) mod scrub;
pub(crate) mod snapshot_policy;
pub(crate) mod too_large;

pub(crate) use backup::BackupRunner;
pub(crate) use consistency_check::ConsistencyCheck;
pub(crate) use rescan::Rescans;
pub(crate) use retention::Retention;
