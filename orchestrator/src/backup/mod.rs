//! Stores backups of the replicated state in object storage, and restores one as a new cluster. `maintenance` decides
//! when to take them.
//!
//! ```text
//! cloned state ──► file (header, zstd state, SHA-256) ──► <url>/<UTC time>-<cluster id>-<log index>.backup
//! ```
//!
//! A backup is one object, written atomically and verified by checksum when read. Manifests and findings in the
//! cluster's own object storage are not copied: they are immutable, and the state references them.

pub(crate) mod file;
mod hold;
mod location;
pub mod offline;
mod restore;
pub(crate) mod search;

pub(crate) use location::{Backup, BackupLocation};
pub(crate) use restore::{RestoreOptions, first_index_since_restore, restore};

use std::io;

use crate::storage::revocations;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("no backup location; pass --to URL (--at URL to list backups), or set the orchestrator's --backup-url")]
    NoLocation,
    #[error("failed to open the backup location {url}")]
    Open { url: String, source: store::Error },
    #[error("failed to access the backup location {url}")]
    Storage { url: String, source: store::Error },
    #[error("there is no backup at {url}")]
    Missing { url: String },
    #[error("failed to read the backup {url}: {reason}")]
    Damaged { url: String, reason: String },
    #[error(
        "cannot back up: the existing backup {url} is ahead of this member's log; back up from the leader, or use a \
         separate backup location if another cluster was also named {cluster_id:?}"
    )]
    Behind { url: String, cluster_id: String },
    #[error("{cluster_id:?} is the name of the cluster that was backed up; choose a new name for the restored cluster")]
    SameCluster { cluster_id: String },
    #[error(
        "cannot read the revoked API tokens and locations, because the object storage {url} lacks {marker}; mount \
         the storage of the cluster that was backed up, or if it is permanently lost, create an empty object with that \
         key and check `dragnet token list` and `dragnet approval list` after the restore"
    )]
    WrongStorage { url: String, marker: String },
    #[error("failed to read the removed users and revoked access from the object storage {url}")]
    Revocations { url: String, source: revocations::Error },
    #[error("failed to encode the state")]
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
            Self::Revocations { source: revocations::Error::Storage(source), .. } => source.is_retryable(),
            Self::Disk { .. } => true,
            Self::NoLocation
            | Self::Missing { .. }
            | Self::Damaged { .. }
            | Self::Behind { .. }
            | Self::SameCluster { .. }
            | Self::WrongStorage { .. }
            | Self::Revocations { .. }
            | Self::Pack { .. }
            | Self::Identity(_) => false,
        }
    }
}
