//! Errors of the version manager and their classification.

use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use dataset::{FetchError, VersionId, verify};
use kv_admin::{ErrorCode, Kind, LastError};
use service::clock::unix_millis;
use telemetry::chain;

use super::{disk, open_versions::VersionError};

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to open the dataset at {url}")]
    Repository { url: String, source: store::Error },
    #[error("failed to read the announcement")]
    Announcement { source: dataset::Error },
    #[error(
        "announced.json is missing from {url}; keeping the last announcement (epoch {epoch}). Check that the directory \
         is mounted and the URL is correct. If the file was lost, announce a version again"
    )]
    AnnouncementMissing { url: String, epoch: u64 },
    #[error(
        "announced.json in {url} is stale (epoch {epoch}); keeping the last announcement (epoch {known}). A replica or \
         cache may be lagging. If the file was restored from a backup, remove it and announce a version again"
    )]
    AnnouncementStale { url: String, epoch: u64, known: u64 },
    #[error("failed to read the manifest of version {version}")]
    Manifest { version: VersionId, source: dataset::Error },
    #[error("object storage timed out after {} s while reading {object}", timeout.as_secs_f32())]
    StorageTimeout { object: String, timeout: Duration },
    #[error("version {version} has {shards} shards, and --shards selects none of them")]
    NoSelectedShard { version: VersionId, shards: usize },
    #[error(
        "version {version} has {shards} shards, and --shards omits the currently served hash slot {slot}; \
         restart with --shards part:I/N, which selects the same keys in every version"
    )]
    SlotsChanged { version: VersionId, shards: usize, slot: u16 },
    #[error(
        "version {version} needs {needed} bytes in {}, but {free} are free and {reserve} are reserved; free up space or move \
         --data-dir to a larger disk", dir.display()
    )]
    NoSpace { version: VersionId, dir: PathBuf, needed: u64, free: u64, reserve: u64 },
    #[error("failed to download version {version}")]
    Fetch { version: VersionId, source: Box<FetchError> },
    #[error("version {version} failed verification")]
    Verify { version: VersionId, dir: PathBuf, source: Box<verify::Error> },
    #[error("failed to read the local manifest of version {version}: {reason}")]
    LocalManifest { version: VersionId, reason: Box<dyn std::error::Error + Send + Sync> },
    #[error("cancelled because the version is no longer needed")]
    Cancelled,
    #[error(transparent)]
    Disk(#[from] disk::Error),
    #[error(transparent)]
    Version(#[from] VersionError),
    #[error("request to the server failed: {reason}")]
    Server { reason: String },
    #[error("request to the server failed: {reason}")]
    Rejected { code: ErrorCode, reason: String },
    #[error("the server is unreachable: {reason}")]
    ServerUnreachable { reason: String },
    #[error("background job failed: {reason}")]
    Panicked { reason: String },
}

impl Error {
    /// Returns whether a partial download can be resumed after this error.
    pub(crate) fn keeps_download(&self) -> bool {
        match self {
            Self::Fetch { source, .. } => source.is_resumable(),
            // The error occurred before the transfer or interrupted it.
            Self::Repository { .. }
            | Self::Announcement { .. }
            | Self::AnnouncementMissing { .. }
            | Self::AnnouncementStale { .. }
            | Self::Manifest { .. } => true,
            Self::StorageTimeout { .. } | Self::Cancelled => true,
            Self::Server { .. } | Self::Rejected { .. } | Self::ServerUnreachable { .. } | Self::Version(_) => true,
            // Discard the download if it is corrupt, is in an unknown state, or occupies disk space that is needed.
            Self::NoSelectedShard { .. } | Self::SlotsChanged { .. } | Self::NoSpace { .. } => false,
            Self::Verify { source, .. } => is_io_error(source),
            Self::LocalManifest { .. } => false,
            Self::Disk(_) | Self::Panicked { .. } => false,
        }
    }

    /// Converts the error to a timestamped status entry.
    pub(crate) fn to_last_error(&self, version: Option<VersionId>) -> LastError {
        let (file, offset) = self.location();
        LastError {
            at_ms: unix_millis(),
            version,
            kind: self.kind(),
            code: self.code(),
            error: store::summarize(&chain(self)),
            file,
            offset,
        }
    }

    /// Returns the machine-readable error code, or `None` if no code is more specific than the error's `Kind`.
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Manifest { source: dataset::Error::NoVersion { .. }, .. } => Some(ErrorCode::VersionNotFound),
            Self::Manifest { .. } if self.kind() == Kind::Verification => Some(ErrorCode::InvalidManifest),
            Self::Version(error) => Some(error.code()),
            Self::Rejected { code, .. } => Some(*code),
            _ => None,
        }
    }

    /// Returns whether the announcement in object storage is stale or invalid. The dataset versions may still be
    /// intact.
    pub(crate) fn is_rejected_announcement(&self) -> bool {
        match self {
            Self::Announcement { .. } => self.kind() == Kind::Verification,
            other => matches!(other, Self::AnnouncementStale { .. }),
        }
    }

    pub(crate) fn kind(&self) -> Kind {
        match self {
            Self::Announcement { source } | Self::Manifest { source, .. } => storage_kind(source),
            Self::Fetch { source, .. } => fetch_kind(source),
            Self::Repository { .. } | Self::StorageTimeout { .. } => Kind::Storage,
            Self::AnnouncementMissing { .. } | Self::AnnouncementStale { .. } => Kind::Storage,
            Self::Verify { source, .. } if is_io_error(source) => Kind::Local,
            Self::Verify { .. } | Self::LocalManifest { .. } => Kind::Verification,
            Self::NoSelectedShard { .. } | Self::SlotsChanged { .. } => Kind::Verification,
            Self::NoSpace { .. } => Kind::NoSpace,
            Self::Disk(disk::Error::Io { source, .. }) => disk_kind(source),
            Self::Disk(_) | Self::Version(_) | Self::Panicked { .. } | Self::Cancelled => Kind::Local,
            Self::Server { .. } | Self::Rejected { .. } | Self::ServerUnreachable { .. } => Kind::Local,
        }
    }

    /// Returns the file and offset that the error refers to.
    fn location(&self) -> (Option<String>, Option<u64>) {
        let (file, offset) = match self {
            Self::Announcement { .. } | Self::AnnouncementMissing { .. } | Self::AnnouncementStale { .. } => {
                ("announced.json".to_owned(), None)
            }
            Self::Manifest { version, .. } => (format!("versions/{version}/manifest.json"), None),
            Self::LocalManifest { .. } => ("manifest.json".to_owned(), None),
            Self::Fetch { source, .. } => match &**source {
                FetchError::Download { file, offset, .. }
                | FetchError::Stalled { file, offset, .. }
                | FetchError::ChunkDigest { file, offset, .. }
                | FetchError::Truncated { file, found: offset, .. } => (file.clone(), Some(*offset)),
                FetchError::FileDigest { file, .. } => (file.clone(), None),
                FetchError::Write { path, offset, .. } => (path.display().to_string(), *offset),
                _ => return (None, None),
            },
            Self::Verify { dir, source, .. } => match &**source {
                verify::Error::ChunkDigest { file, offset, .. } => (relative_path(dir, file), Some(*offset)),
                verify::Error::Size { file, found, expected } => (relative_path(dir, file), Some(*found.min(expected))),
                verify::Error::Missing { file }
                | verify::Error::Unexpected { file }
                | verify::Error::FileDigest { file, .. }
                | verify::Error::Read { path: file, .. }
                | verify::Error::Content { dir: file, .. }
                | verify::Error::Slot { dir: file, .. } => (relative_path(dir, file), None),
                verify::Error::Shard(shard::Error::LocatorMismatch { table, offset, .. }) => {
                    (relative_path(dir, table), *offset)
                }
                verify::Error::Shard(shard::Error::LocatorExtraEntries { table, .. }) => {
                    (relative_path(dir, table), None)
                }
                _ => return (None, None),
            },
            _ => return (None, None),
        };
        (Some(file), offset)
    }
}

/// Returns the path of `file` relative to the version's directory. The full path is not reported, because the directory
/// may be in a temporary location.
fn relative_path(dir: &Path, file: &Path) -> String {
    file.strip_prefix(dir).unwrap_or(file).display().to_string()
}

/// Returns whether verification failed with an I/O error, which does not imply corrupt data.
fn is_io_error(error: &verify::Error) -> bool {
    match error {
        verify::Error::Read { .. } => true,
        verify::Error::Shard(error) => error.is_io(),
        _ => false,
    }
}

fn storage_kind(error: &dataset::Error) -> Kind {
    match error {
        dataset::Error::Store(_) => Kind::Storage,
        _ => Kind::Verification, // storage responded, but with corrupt data
    }
}

fn fetch_kind(error: &FetchError) -> Kind {
    match error {
        FetchError::Download { source: store::Error::NotFound { .. }, .. } => Kind::Verification,
        FetchError::Download { .. } | FetchError::Stalled { .. } => Kind::Storage,
        FetchError::Write { source, .. } => disk_kind(source),
        _ => Kind::Verification,
    }
}

fn disk_kind(error: &io::Error) -> Kind {
    use io::ErrorKind::{FileTooLarge, QuotaExceeded, StorageFull};
    match error.kind() {
        StorageFull | QuotaExceeded | FileTooLarge => Kind::NoSpace,
        _ => Kind::Local,
    }
}
