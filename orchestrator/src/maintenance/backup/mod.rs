//! Backs up the replicated state to object storage, and restores it as a new cluster.
//!
//! ```text
//! frozen view ──► file (header, zstd state, SHA-256) ──► <url>/<UTC time>-<cluster id>-<log index>.backup
//! ```
//!
//! A backup is one object, written atomically and verified by checksum when read. Manifests and findings in the
//! cluster's own object storage are not copied: they are immutable, and the state references them.

mod file;
mod location;
mod restore;
mod schedule;

pub(crate) use location::{Backup, BackupLocation};
pub(crate) use restore::{RestoreOptions, first_index_since_restore, restore};
pub(crate) use schedule::{AUDIT_CALL, BackupRunner, Schedule};

use std::io;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("no place for backups was named, neither in the call nor by --backup-url")]
    NoLocation,
    #[error("failed to open {url} for backups")]
    Open { url: String, source: store::Error },
    #[error("failed to use {url} for backups")]
    Storage { url: String, source: store::Error },
    #[error("there is no backup at {url}")]
    Missing { url: String },
    #[error("{url} is no backup that this program can read: {reason}")]
    Damaged { url: String, reason: String },
    #[error(
        "{url} holds more of the log of cluster {cluster_id:?} than this member has: it is behind, or another cluster had that name before, \
         whose backups need a place of their own"
    )]
    Behind { url: String, cluster_id: String },
    #[error("{cluster_id:?} is the name of the cluster that was backed up; a restored one is a new cluster")]
    SameCluster { cluster_id: String },
    #[error("failed to pack the state")]
    Pack { source: io::Error },
    #[error("failed to write the restored state to {dir}")]
    Disk { dir: std::path::PathBuf, source: io::Error },
    #[error(transparent)]
    Identity(#[from] crate::cluster::identity::Error),
}

impl Error {
    /// Returns true if a retry may succeed.
    pub(crate) fn is_retryable(&self) -> bool {
        match self {
            Self::Open { source, .. } | Self::Storage { source, .. } => source.is_retryable(),
            Self::Disk { .. } => true,
            Self::NoLocation
            | Self::Missing { .. }
            | Self::Damaged { .. }
            | Self::Behind { .. }
            | Self::SameCluster { .. }
            | Self::Pack { .. }
            | Self::Identity(_) => false,
        }
    }
}
