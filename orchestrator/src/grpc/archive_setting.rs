//! Decides whether to scan inside archive files when a corpus is added or updated.

use protocol::v1;
use scheduling::ARCHIVES_FORMAT;
use tonic::{Code, Status};
use types::{ArchiveLimits, CorpusSpec};

use crate::cluster::LogVersions;

/// Returns the archive extraction limits for a corpus, or `None` if archive scanning is off. `before` holds the
/// corpus's current settings, and is `None` for a new corpus.
pub(super) async fn resolve(
    log_versions: &LogVersions,
    requested: Option<v1::ArchiveSetting>,
    before: Option<&CorpusSpec>,
) -> Result<Option<ArchiveLimits>, Status> {
    match (requested.map(v1::ArchiveSetting::to_limits).transpose()?, before) {
        (Some(None), _) => Ok(None),
        (Some(Some(limits)), _) => {
            log_versions.require_format(ARCHIVES_FORMAT).await.map_err(|it| explain("turn archives on", it))?;
            Ok(Some(limits))
        }
        (None, Some(before)) => Ok(before.archives),
        (None, None) => Ok(log_versions.is_readable(ARCHIVES_FORMAT).await.then_some(ArchiveLimits::DEFAULT)),
    }
}

/// Adds the prefix `cannot {change}: ` to the `FailedPrecondition` error that reports an unsupported log format.
/// Returns redirects and all other errors unchanged.
pub(super) fn explain(change: &str, status: Status) -> Status {
    let is_redirect = status.metadata().contains_key(protocol::LEADER_METADATA);
    if status.code() != Code::FailedPrecondition || is_redirect {
        return status;
    }
    Status::failed_precondition(format!("cannot {change}: {}", status.message()))
}
