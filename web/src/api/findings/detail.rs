//! Reads a complete finding, including its matches, from object storage.

use client::findings::{Download, ObjectReader, is_lost_object};
use findings::{Finding, FindingId};
use findings_index::Entry;
use tokio::task::spawn_blocking;

use super::{
    types::{FindingDetail, FindingPath, FindingSummary},
    view::{View, query, query_complete},
};
use crate::{ApiError, Json, Path, Scope};

/// A whole finding, with its entry in the index.
pub(crate) struct Loaded {
    pub(crate) finding: Finding,
    pub(crate) summary: FindingSummary,
}

/// Get a finding
///
/// Returns a finding with its matches, its rule's metadata, its dataset values and its triage state.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/findings/{id}",
    operation_id = "get_finding",
    tag = "findings",
    params(FindingPath),
    responses(
        (status = 200, description = "The finding.", body = FindingDetail),
        (status = 404, description = "No current finding has this ID."),
        (status = 409, description = "The finding may be among those that are still being indexed."),
    ),
)]
pub(super) async fn get_finding(scope: Scope, Path(path): Path<FindingPath>) -> Result<Json<FindingDetail>, ApiError> {
    let Loaded { finding, summary } = load(&scope, &path.id).await?;
    Ok(Json(FindingDetail::new(summary, &finding)))
}

/// Returns the finding with the ID `id`. Reads the findings object through the leader, on behalf of the user.
pub(crate) async fn load(scope: &Scope, id: &str) -> Result<Loaded, ApiError> {
    let id: FindingId = id.parse().map_err(ApiError::invalid)?;
    let mut is_retry = false;
    loop {
        let (entry, summary) = find(scope, id).await?;
        match read(scope, entry).await? {
            Ok(Some(finding)) => return Ok(Loaded { finding, summary }),
            Ok(None) => return Err(not_found(id, 0)),
            Err(error) if !is_lost_object(&error) => return Err(error.into()),
            Err(error) if is_retry => {
                let cause = telemetry::chain(&error);
                return Err(ApiError::unavailable(format!("failed to read finding {id} from storage: {cause}")));
            }
            // The object may have been replaced since it was listed.
            Err(_) => scope.state().features.findings.tenant(scope.tenant()).invalidate().await,
        }
        is_retry = true;
    }
}

/// Looks up a finding's ID in the index. Waits for indexing only if the first lookup does not find the ID.
async fn find(scope: &Scope, id: FindingId) -> Result<(Entry, FindingSummary), ApiError> {
    let find = move |view: &View| {
        let found = view.snapshot.find(id)?.map(|entry| (view.summarize(&entry), entry));
        Ok((found, view.snapshot.coverage()))
    };
    let (found, coverage) = match query(scope, find).await? {
        (None, _) => {
            // An alert can name a finding that was committed after the last check.
            scope.state().features.findings.tenant(scope.tenant()).expire_check().await;
            query_complete(scope, find).await?
        }
        answer => answer,
    };
    found.map(|(summary, entry)| (entry, summary)).ok_or_else(|| not_found(id, coverage.unreadable))
}

async fn read(scope: &Scope, entry: Entry) -> Result<client::Result<Option<Finding>>, ApiError> {
    let download = Download::fetch(&entry.object, &mut ObjectReader::through_leader(scope.cluster())).await;
    let decode = move || Ok(entry.select(download?.decode_rules(|name| name == entry.rule.name)?.findings));
    Ok(spawn_blocking(decode).await?)
}

/// Returns the error for an unknown finding ID. If some findings could not be indexed (`unreadable > 0`), the message
/// says that it may be one of those.
pub(super) fn not_found(id: FindingId, unreadable: u64) -> ApiError {
    let hint = match unreadable {
        0 => "its rule or corpus may have been changed or removed",
        _ => "it may be among the findings that could not be read from object storage",
    };
    ApiError::not_found(format!("there is no finding {id}; {hint}"))
}
