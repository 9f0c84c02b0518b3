//! Datasets: immutable, numbered versions of key-value data in object storage.
//!
//! ```text
//! table files, RocksDB ──► build ──► shards, manifest ──► object storage ──► fetch ──► verify ──► local disk
//!                                                           announced.json: the version to serve
//! ```
//! A version exists once its manifest is written, and it never changes. One small object selects the version to serve
//! and is updated only by compare-and-swap.
//!
//! Serving, polling for changes, and deciding when to switch or retry a version are left to the caller.

pub mod announcement;
pub mod build;
mod digest;
pub mod fetch;
mod hash;
mod layout;
pub mod low_priority;
pub mod manifest;
pub mod prune;
mod random;
mod rate;
pub mod repository;
mod slots;
pub mod stale_builds;
pub mod verified_marker;
pub mod verify;
mod version;

pub use announcement::{AnnounceOutcome, Announcement, BadMark};
pub use digest::{ContentDigest, ContentDigestError};
pub use fetch::{FetchError, FetchOptions, FetchProgress};
pub use hash::hash_file;
pub use kv_admin::KeyLoss;
pub use layout::is_versions_dir;
pub use manifest::{Manifest, shard_dir_name};
pub use prune::{Removal, RemovalReason, RetentionPolicy};
pub use rate::RateLimit;
pub use repository::{Announced, Error, Repository, Rollback};
pub use slots::{MAX_SHARDS, SlotHasher, SlotRange};
pub use stale_builds::StaleBuild;
pub use version::{VersionId, VersionIdError};
