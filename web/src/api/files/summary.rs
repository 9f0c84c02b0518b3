//! Summarizes the answer, findings, locations and dataset values for one file hash.
//!
//! A worker finds the places. If none answers, a file with findings still has a summary from the findings index.

use std::time::Duration;

use ::types::Digest;
use authoring::file::FileLocation;
use client::{
    answer::FileAnswer,
    locate::{Located, member_sha256},
    triage::TriageState,
};
use protocol::v1;
use tokio::time::timeout;

use super::{
    escape,
    locate::{self, Candidate},
    types::{FilePath, FileSummary, LocationQuery},
};
use crate::{
    ApiError, ErrorCode, Json, Path, Query, Scope,
    api::{
        findings,
        pool::{self, PoolState},
    },
};

/// Maximum number of findings in a file's summary.
const MAX_FINDINGS: usize = 200;
const MAX_LOCATIONS: usize = 1_000;
/// Time for which the summary of a file with findings waits for the look-up.
const LOOK_UP_TIMEOUT: Duration = Duration::from_secs(10);

/// Get a file's result, findings and locations
///
/// Returns the result of all hunts for the content with this hash, every rule that matched it, the paths at which it
/// was found, and the dataset values of its newest finding. A worker looks up the hash, which the audit log records. If
/// that finds nothing and there are no findings, the worker reads the file that `corpus` and `path` name.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/files/{sha256}",
    operation_id = "get_file",
    tag = "files",
    params(FilePath, LocationQuery),
    responses(
        (status = 200, description = "The file's result, findings and locations", body = FileSummary),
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
    let has_findings = !page.items.is_empty();
    let mut summary = FileSummary {
        sha256: sha256.to_string(),
        answer: FileAnswer::without_places("the file's hash is not recorded yet"),
        size: 0,
        locations: Vec::new(),
        total_locations: 0,
        datasets: Vec::new(),
        findings: page.items,
        total_findings: page.total,
        coverage: page.coverage,
        lookup: None,
    };
    match Box::pin(look_up(&scope, sha256, has_findings)).await {
        Ok((located, answer)) => summary.add_look_up(located, answer),
        Err(error) if has_findings => summary.answer = FileAnswer::without_places(&error.message),
        Err(error) => Box::pin(summary.add_named(&scope, sha256, named, error)).await?,
    }
    Box::pin(summary.add_findings(&scope, sha256)).await?;
    Ok(Json(summary))
}

/// Finds and explains the places. With `has_findings`, does not wait for long, because those can be shown without it.
async fn look_up(scope: &Scope, sha256: Digest, has_findings: bool) -> Result<(Located, FileAnswer), ApiError> {
    if !has_findings {
        return locate::answer(scope, sha256).await;
    }
    let pool = pool::wake(scope).await?;
    if pool.state != PoolState::Ready {
        return Err(ApiError::unavailable(pool.message));
    }
    match timeout(LOOK_UP_TIMEOUT, Box::pin(locate::answer(scope, sha256))).await {
        Ok(result) => result,
        Err(_) => Err(client::Error::Timeout(LOOK_UP_TIMEOUT).into()),
    }
}

impl FileSummary {
    fn add_look_up(&mut self, located: Located, answer: FileAnswer) {
        self.answer = answer;
        self.size = located.result.places.first().map_or(0, |place| place.size);
        self.locations = located.result.places.iter().cloned().map(FileLocation::from).collect();
        self.total_locations = located.result.place_count;
        self.lookup = Some(located.result);
    }

    /// Adds the file that the request names, after the look-up of a hash without findings has failed with `failure`.
    async fn add_named(
        &mut self,
        scope: &Scope,
        sha256: Digest,
        named: Option<Candidate>,
        failure: ApiError,
    ) -> Result<(), ApiError> {
        let named = match named {
            Some(named) if failure.code != ErrorCode::WorkerStarting => named,
            None if failure.code == ErrorCode::NotFound && self.coverage.pending > 0 => {
                return Err(ApiError::unavailable("the findings are still being indexed; try again"));
            }
            Some(_) | None => return Err(failure),
        };
        let (location, size) = match Box::pin(confirm(scope, sha256, named)).await {
            // Another file may have the content.
            Err(error) if error.code == ErrorCode::NotFound && failure.code != ErrorCode::NotFound => {
                return Err(ApiError { message: format!("{error}; {failure}"), ..failure });
            }
            confirmed => confirmed?,
        };
        self.size = size;
        self.locations = vec![location];
        self.total_locations = 1;
        Ok(())
    }

    /// Adds the places, the result and the dataset values that only the findings have.
    async fn add_findings(&mut self, scope: &Scope, sha256: Digest) -> Result<(), ApiError> {
        let (places, total_locations) = findings::places_of(scope, sha256).await?;
        for place in places {
            self.size = place.size;
            let is_listed = self.locations.iter().any(|known| is_same_place(known, &place.location));
            if !is_listed && self.locations.len() < MAX_LOCATIONS {
                self.locations.push(place.location);
            }
        }
        self.total_locations = self.total_locations.max(total_locations).max(self.locations.len() as u64);

        for finding in &self.findings {
            if !finding.kept && finding.suppression.is_none() && finding.triage.state != TriageState::FalsePositive {
                self.answer.include_match(&finding.rule, finding.severity_level);
            }
        }
        // A finding in a member has the member's dataset values, not the archive's.
        let mut all = self.findings.iter();
        if let Some(own) = all.find(|finding| finding.member.as_ref().is_none_or(|member| member.sha256 == self.sha256))
        {
            let finding = findings::load(scope, &own.id).await?.finding;
            self.datasets = findings::dataset_values(&finding);
            // A kept finding may have outlived all places.
            if self.locations.is_empty() {
                self.size = finding.member.as_ref().map_or(finding.size, |member| member.size);
            }
        }
        Ok(())
    }
}

fn is_same_place(first: &FileLocation, second: &FileLocation) -> bool {
    first.path == second.path
        && first.corpus == second.corpus
        && first.file_sha256 == second.file_sha256
        && first.member == second.member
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
