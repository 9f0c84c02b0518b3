//! Errors from opening, switching or rolling back dataset versions.

use dataset::VersionId;
use kv_admin::ErrorCode;

use crate::catalog::OpenError;

#[derive(Debug, thiserror::Error)]
pub enum VersionError {
    #[error("unknown dataset {name}")]
    UnknownDataset { name: String },
    #[error("dataset {name} is an external RocksDB directory and has no versions")]
    Unversioned { name: String },
    #[error("version {pin} is pinned; run `dragnet dataset unpin` first")]
    Pinned { pin: VersionId },
    #[error("cannot switch: no usable version is ready or announced; specify a version")]
    NothingReady,
    #[error("cannot roll back: this server has no usable previous version on disk")]
    NoPreviousVersion,
    #[error(
        "cannot switch or roll back manually on a server that runs with --desired-file; change spec.version of the \
         BatchDataset, or use `dragnet dataset rollback` or `dragnet dataset pin`"
    )]
    Owned,
    #[error("cannot set the desired versions, because this server was started without --desired-file")]
    NotOwned,
    #[error("desired state generation {generation} is stale; send a generation above {current}")]
    StaleGeneration { generation: u64, current: u64 },
    #[error("cannot switch to version {version}, because the desired state does not select it")]
    NotDesired { version: VersionId },
    #[error("version {version} is not open")]
    NotOpen { version: VersionId },
    #[error("failed to read the local manifest of version {version}")]
    Manifest { version: VersionId, source: Box<dyn std::error::Error + Send + Sync> },
    #[error("failed to open version {version}")]
    Open { version: VersionId, source: OpenError },
    #[error("failed to load version {version} into the page cache")]
    Warm { version: VersionId, source: shard::Error },
    #[error("opening version {version} was aborted: {reason}")]
    Panicked { version: VersionId, reason: String },
}

impl VersionError {
    pub fn code(&self) -> ErrorCode {
        match self {
            Self::UnknownDataset { .. } => ErrorCode::UnknownDataset,
            Self::Unversioned { .. } => ErrorCode::Unversioned,
            Self::Pinned { .. } => ErrorCode::Pinned,
            Self::NothingReady => ErrorCode::NothingReady,
            Self::NoPreviousVersion => ErrorCode::NoPreviousVersion,
            Self::Owned => ErrorCode::Owned,
            Self::NotOwned => ErrorCode::NotOwned,
            Self::StaleGeneration { .. } => ErrorCode::StaleGeneration,
            Self::NotDesired { .. } => ErrorCode::NotDesired,
            Self::NotOpen { .. } => ErrorCode::NotOpen,
            Self::Manifest { .. } | Self::Open { .. } | Self::Warm { .. } | Self::Panicked { .. } => {
                ErrorCode::Internal
            }
        }
    }
}
