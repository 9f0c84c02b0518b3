//! Summarizes the findings, locations and dataset values for one file hash.
//!
//! The summary of a file with findings comes from the findings index, and needs no worker.

use ::types::Digest;
use authoring::file::FileLocation;
use client::locate::member_sha256;
use protocol::v1;

use super::{
    escape,
    locate::{self, Candidate},
    types::{FilePath, FileSummary, LocationQuery},
};
use crate::{ApiError, ErrorCode, Json, Path, Query, Scope, api::findings};

/// Maximum number of findings in a file's summary.
const MAX_FINDINGS: usize = 200;

/// Get a file's findings and locations
///
/// Returns every rule that matched the content with this hash, the paths at which the content was found, and the
/// dataset values of its newest finding. If it has no findings, a worker looks up the hash, and the look-up is recorded
/// in the audit log. If that finds nothing, the worker reads the file that `corpus` and `path` name.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/files/{sha256}",
    operation_id = "get_file",
    tag = "files",
    params(FilePath, LocationQuery),
    responses(
        (status = 200, description = "The file's findings and locations", body = FileSummary),
        (status = 404, description = "No file is known to have this hash"),
        (status = 409, description = "The hash has no findings, and the look-up was inconclusive or had no worker"),
    )
)]
pub(super) async fn get_file(
    scope: Scope,
    Path(path): Path<FilePath>,
    Query(query): Query<LocationQuery>,
) -> Result<Json<FileSummary>, ApiError> {
    let sha256 = path.digest()?;
    let named = query.into_candidate(sha256)?;
    let page = findings::by_sha256(&scope, &sha256, MAX_FINDINGS).await?;
    let mut summary = FileSummary {
        sha256: sha256.to_string(),
        size: 0,
        locations: Vec::new(),
        total_locations: 0,
        datasets: Vec::new(),
        findings: page.items,
        total_findings: page.total,
        coverage: page.coverage,
        lookup: None,
    };
    if summary.findings.is_empty() {
        Box::pin(summary.complete_from_worker(&scope, sha256, named)).await?;
    } else {
        Box::pin(summary.complete_from_findings(&scope, sha256)).await?;
    }
    Ok(Json(summary))
}

impl FileSummary {
    async fn complete_from_findings(&mut self, scope: &Scope, sha256: Digest) -> Result<(), ApiError> {
        let (places, total_locations) = findings::places_of(scope, sha256).await?;
        self.size = places.first().map_or(0, |place| place.size);
        self.locations = places.into_iter().map(|place| place.location).collect();
        self.total_locations = total_locations;
        // A finding in a member has the member's dataset values, not the archive's.
        let own = self.findings.iter().find(|it| it.member.as_ref().is_none_or(|member| member.sha256 == self.sha256));
        if let Some(own) = own {
            self.datasets = findings::dataset_values(&findings::load(scope, &own.id).await?.finding);
        }
        Ok(())
    }

    async fn complete_from_worker(
        &mut self,
        scope: &Scope,
        sha256: Digest,
        named: Option<Candidate>,
    ) -> Result<(), ApiError> {
        match (locate::look_up(scope, sha256).await, named) {
            (Ok(located), _) => {
                self.size = located.result.places.first().map_or(0, |place| place.size);
                self.locations = located.result.places.iter().cloned().map(FileLocation::from).collect();
                (self.total_locations, self.lookup) = (located.result.place_count, Some(located.result));
            }
            (Err(error), _) if error.code == ErrorCode::WorkerStarting => return Err(error),
            (Err(look_up), Some(named)) => {
                let (location, size) = match Box::pin(confirm(scope, sha256, named)).await {
                    // Another file may have the content.
                    Err(error) if error.code == ErrorCode::NotFound && look_up.code != ErrorCode::NotFound => {
                        return Err(ApiError { message: format!("{error}; {look_up}"), ..look_up });
                    }
                    confirmed => confirmed?,
                };
                (self.size, self.locations, self.total_locations) = (size, vec![location], 1);
            }
            (Err(error), None) if error.code == ErrorCode::NotFound && self.coverage.pending > 0 => {
                return Err(ApiError::unavailable("the findings are still being indexed; try again"));
            }
            (Err(error), None) => return Err(error),
        }
        Ok(())
    }
}

/// Checks that a named file has the content, whose hash need not be stored. Returns the content's location and size.
async fn confirm(scope: &Scope, sha256: Digest, (location, file): Candidate) -> Result<(FileLocation, u64), ApiError> {
    if !location.member.is_empty() {
        let listing = v1::Inspection { details: true, ..Default::default() };
        let members = scope.cluster().inspect_file(file.clone(), listing).await?.members;
        // Only the first 1,000 members are listed.
        if let Some(found) = members.into_iter().find(|member| member.sha256 == sha256.as_bytes().as_slice()) {
            let member = found.path.iter().map(|name| escape(name)).collect();
            return Ok((FileLocation { member, ..location }, found.size));
        }
    }
    let inspection = v1::Inspection { member_sha256: member_sha256(&file, sha256), ..Default::default() };
    Ok((location, scope.cluster().inspect_file(file, inspection).await?.size))
}
