//! Uses and builds content indexes. The `content_index` crate has their format and evaluates queries.
//!
//! ```text
//!  read: object storage ──rows──► candidates ──► plan: passes without the excluded files ──► check
//!  build: signatures from the scanners ──► object storage
//! ```
//!
//! A hunt for hashes or for `known_bad` needs no content index. `by_hash` excludes files by their stored hashes.

mod build;
mod by_hash;
mod check;
mod encodings;
mod members;
mod plan;
mod read;
mod rows;
mod trust;

pub(super) use build::report_written;
pub(super) use by_hash::{hunts_hashes, skips_unlisted};
pub(super) use plan::IndexPlan;
pub(crate) use read::{candidates, signatures};

/// A failure to read or write a content index. If an index cannot be read, the job scans all files.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Store(#[from] store::Error),
    #[error(transparent)]
    Damaged(#[from] content_index::Error),
    #[error("a blocking task panicked or was cancelled")]
    Task(#[from] tokio::task::JoinError),
}

impl Error {
    /// Returns whether there is no index in the format that was asked for.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(self, Self::Store(store::Error::NotFound { .. }))
    }

    /// Returns whether the index is missing or damaged, so that it must be built again.
    pub(crate) fn is_lost(&self) -> bool {
        matches!(self, Self::Store(store::Error::NotFound { .. }) | Self::Damaged(_))
    }
}
