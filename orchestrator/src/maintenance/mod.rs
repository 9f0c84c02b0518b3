//! Jobs that run on a schedule or on request: snapshots, backups, retention, scrubs, rescans, consistency checks,
//! look-ups of added hashes, checks of dataset values, and the upkeep of pins, of hash indexes, of reports and of the
//! access ledger.

pub(crate) mod access;
mod added_hashes;
pub(crate) mod backup;
pub(crate) mod consistency_check;
pub(crate) mod dataset_checks;
pub(crate) mod deleted_corpora;
pub(crate) mod effects;
pub(crate) mod failed_lookups;
pub(crate) mod hash_index;
pub(crate) mod pins;
pub(crate) mod prefilter_misses;
pub(crate) mod queries;
pub(crate) mod reopen;
pub(crate) mod reports;
pub(crate) mod rescan;
pub(crate) mod retention;
pub(crate) mod route;
pub(crate) mod scrub;
pub(crate) mod severities;
pub(crate) mod shared_segments;
pub(crate) mod snapshot_policy;
pub(crate) mod too_large;

pub(crate) use access::LedgerKeeper;
pub(crate) use added_hashes::AddedHashes;
pub(crate) use backup::BackupRunner;
pub(crate) use consistency_check::ConsistencyCheck;
pub(crate) use dataset_checks::DatasetChecks;
pub(crate) use pins::Pins;
pub(crate) use rescan::Rescans;
pub(crate) use retention::Retention;
