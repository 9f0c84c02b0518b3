//! Summarizes the findings, locations and dataset values for one file hash, without reading the file.

use ::types::Digest;

use super::types::{FilePath, FileSummary};
use crate::{
    ApiError, Json, Path, Scope,
    api::findings::{self, types::FindingSummary},
};

/// Maximum number of findings in a file's summary.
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
    let (places, total_locations) = findings::places_of(&scope, sha256).await?;
    let size = places.first().map_or(0, |place| place.size);
    let locations = places.into_iter().map(|place| place.location).collect();
    // A finding in a member has the member's dataset values, not the archive's.
    let own = items.iter().find(|finding| finding.member.as_ref().is_none_or(|member| member.sha256 == hex));
    let datasets = match own {
        Some(own) => findings::dataset_values(&findings::load(&scope, &own.id).await?.finding),
        None => Vec::new(),
    };
    Ok(Json(FileSummary { sha256: hex, size, locations, total_locations, datasets, findings: items, total_findings }))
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

impl FilePath {
    pub(super) fn digest(&self) -> Result<Digest, ApiError> {
        self.sha256.to_ascii_lowercase().parse().map_err(|_| ApiError::invalid("sha256 must be 64 hex digits"))
    }
}
