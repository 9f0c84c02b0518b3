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
    #[error("no good version is ready or announced; specify a version")]
    NothingReady,
    #[error("there is no good local version to roll back to")]
    NoPreviousVersion,
    #[error(
        "this server's owner selects its version; change spec.version of the BatchDataset, or use `dragnet dataset \
         rollback` or `dragnet dataset pin`"
    )]
    Owned,
    #[error("this server follows the announcement; start it with --desired-file to give it an owner")]
    NotOwned,
    #[error("generation {generation} is stale; send a generation above {current}")]
    StaleGeneration { generation: u64, current: u64 },
    #[error("the server's owner has not selected version {version}")]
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
