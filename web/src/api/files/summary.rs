//! Summarizes the findings, locations and dataset values for one file hash, without reading the file.

use ::types::Digest;

use super::types::{FileLocation, FilePath, FileSummary};
use crate::{
    ApiError, Json, Path, Scope,
    api::findings::{self, types::FindingSummary},
};

/// Maximum number of findings that a file's summary is based on.
const MAX_FINDINGS: usize = 200;

/// Get a file's findings
///
/// Returns every rule that matched the content with this hash, the paths at which the content was found, and the
/// content's dataset values.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/files/{sha256}",
    operation_id = "get_file",
    tag = "files",
    params(FilePath),
    responses(
        (status = 200, description = "The file's findings", body = FileSummary),
        (status = 404, description = "No finding has this hash"),
    )
)]
pub(super) async fn get_file(scope: Scope, Path(path): Path<FilePath>) -> Result<Json<FileSummary>, ApiError> {
    let sha256 = path.digest()?;
    let (items, total_findings) = findings_of(&scope, sha256).await?;
    let hex = sha256.to_string();
    let mut locations = Vec::new();
    for location in items.iter().map(|finding| location(finding, &hex)) {
        if !locations.contains(&location) {
            locations.push(location);
        }
    }
    let size = match &items[0].member {
        Some(member) if member.sha256 == hex => member.size,
        Some(_) | None => items[0].size,
    };
    // A finding in a member has the member's dataset values, not the archive's.
    let own = items.iter().find(|finding| finding.member.as_ref().is_none_or(|member| member.sha256 == hex));
    let datasets = match own {
        Some(own) => findings::dataset_values(&findings::load(&scope, &own.id).await?.finding),
        None => Vec::new(),
    };
    Ok(Json(FileSummary { sha256: hex, size, locations, datasets, findings: items, total_findings }))
}

/// Returns the newest findings for a hash, and the total number of its findings. Fails if there are none.
pub(super) async fn findings_of(scope: &Scope, sha256: Digest) -> Result<(Vec<FindingSummary>, u64), ApiError> {
    let page = findings::by_sha256(scope, &sha256, MAX_FINDINGS).await?;
    match (page.items.is_empty(), page.coverage.pending) {
        (false, _) => Ok((page.items, page.total)),
        (true, 0) => Err(ApiError::not_found(format!("no finding has the SHA-256 {sha256}"))),
        (true, _) => Err(ApiError::unavailable("the findings are still being indexed; try again")),
    }
}

/// Returns the location of the content with the hash `sha256`: either the finding's stored file or its archive member.
pub(super) fn location(finding: &FindingSummary, sha256: &str) -> FileLocation {
    let member = finding.member.as_ref().filter(|_| finding.sha256 != sha256);
    FileLocation {
        corpus: finding.corpus.clone(),
        path: finding.path.clone(),
        file_sha256: finding.sha256.clone(),
        member: member.map(|member| member.path.clone()).unwrap_or_default(),
        gone: finding.gone,
    }
}

impl FilePath {
    pub(super) fn digest(&self) -> Result<Digest, ApiError> {
        self.sha256.to_ascii_lowercase().parse().map_err(|_| ApiError::invalid("sha256 must be 64 hex digits"))
    }
}
