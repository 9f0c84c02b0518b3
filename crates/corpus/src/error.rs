//! The crate's error type.

use std::{io, path::PathBuf};

use types::{Digest, Mount};

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The URL is invalid or not supported by this build.
    #[error("cannot use {url:?} as a corpus: {reason}")]
    Url { url: String, reason: String },
    /// `mount_point` is the likely place of the directory's volume, in case that is not mounted.
    #[error("the corpus directory {path:?} does not exist; if it is on a volume, {}{mount_point}", Mount::ADVICE)]
    Missing { path: PathBuf, mount_point: String },
    #[error("the corpus path {path:?} is not a directory")]
    NotADirectory { path: PathBuf },
    #[error("failed to open the corpus directory {path:?}")]
    Open { path: PathBuf, source: io::Error },
    #[error(
        "the corpus directory {path:?} holds Dragnet's own state; scanning it would endlessly create new \
         files to scan"
    )]
    OwnState { path: PathBuf },
    #[error(
        "the corpus directory {path:?} is inside {excluded:?}, which is excluded from every corpus; choose a \
         directory outside it"
    )]
    InsideExcluded { path: PathBuf, excluded: PathBuf },
    #[error(
        "the corpus directory {path:?} is on a pseudo file system such as /proc or /sys; choose a directory \
         on a disk"
    )]
    PseudoFs { path: PathBuf },
    #[error(
        "the corpus directory {path:?} does not resolve to a directory in its approved location; check for \
         symbolic links"
    )]
    NotApproved { path: PathBuf },
    /// The directory was removed, replaced or unmounted during the listing, so the results are invalid.
    #[error("the corpus directory {path:?} was removed or replaced during the listing")]
    Vanished { path: PathBuf },

    /// The object is of the wrong kind, or in a format that this build cannot read.
    #[error("the object is not {expected} in a format that this release can read")]
    Format { expected: &'static str },
    #[error("the object is corrupt: {reason}")]
    Corrupt { reason: &'static str },
    /// The object is a valid manifest, but not the expected one.
    #[error("the manifest has digest {found}, expected {expected}")]
    Digest { expected: Digest, found: Digest },
}

impl Error {
    /// Returns whether a retry may succeed without a configuration change. For example, a missing directory may be
    /// mounted again, and corrupt data may have been damaged only in transit.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Url { .. }
            | Self::NotADirectory { .. }
            | Self::OwnState { .. }
            | Self::InsideExcluded { .. }
            | Self::PseudoFs { .. }
            | Self::NotApproved { .. }
            | Self::Format { .. }
            | Self::Digest { .. } => false,
            Self::Missing { .. } | Self::Vanished { .. } | Self::Corrupt { .. } => true,
            Self::Open { source, .. } => source.kind() != io::ErrorKind::PermissionDenied,
        }
    }
}
