//! Downloads the matches of a query as one password-protected ZIP archive.

use ::types::Name;
use axum::{
    body::Body,
    http::{StatusCode, header},
    response::{IntoResponse as _, Response},
};
use client::samples::{self, MatchArchive};
use futures::{StreamExt as _, future::ready, stream};
use serde::Deserialize;
use tracing::warn;
use utoipa::IntoParams;

use super::{
    spool::{Permit, disk_error},
    types::FileContent,
};
use crate::{ApiError, Path, Query, Scope};

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct MatchesPath {
    /// The query's name.
    #[param(value_type = String)]
    query: Name,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct MatchesQuery {
    /// Only check the role and the limits, and download nothing. Default: false.
    check: Option<bool>,
}

impl From<samples::Error> for ApiError {
    fn from(error: samples::Error) -> Self {
        match error {
            samples::Error::Cluster(error) => error.into(),
            samples::Error::Disk(error) => disk_error(error),
        }
    }
}

/// Download a query's matches
///
/// Returns a ZIP archive with the password `infected`. Each distinct file or archive member is one entry, named after
/// its SHA-256. The entry `manifest.json` has their paths and rules, and the matches that could not be included. If
/// there are any, or if the query is not complete, there is also an entry `INCOMPLETE.txt`. A failure aborts the
/// response. Requires the role curator or admin. The audit log records each file.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/queries/{query}/download",
    operation_id = "download_query_matches",
    tag = "files",
    params(MatchesPath, MatchesQuery),
    responses(
        (status = 200, description = "The archive", body = FileContent, content_type = "application/zip"),
        (status = 204, description = "With `check`, the download would start"),
        (status = 404, description = "There is no such query"),
        (status = 409, description = "The matches exceed 10,000 distinct files or 3 GiB, or no worker is connected"),
    )
)]
pub(super) async fn download_query_matches(
    scope: Scope,
    Path(MatchesPath { query }): Path<MatchesPath>,
    Query(MatchesQuery { check }): Query<MatchesQuery>,
) -> Result<Response, ApiError> {
    // The role is not checked here, so that the cluster records a denial.
    let (file, permit) = scope.state().features.files.spool.create(&scope).await?;
    let mut archive = MatchArchive::open(scope.cluster(), &query, file).await?;
    if check == Some(true) {
        return Ok(StatusCode::NO_CONTENT.into_response());
    }
    // A missing worker shows at the first file, when the response can still have an error status.
    let first = archive.next_chunk(scope.cluster()).await?.unwrap_or_default();
    let headers = [
        (header::CONTENT_TYPE, "application/zip".to_owned()),
        (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{query}.zip\"")),
    ];
    Ok((headers, body(first, archive, permit, scope)).into_response())
}

/// Streams the archive. The response has no length, so only an error tells the client that it is cut short.
fn body(first: Vec<u8>, archive: MatchArchive, permit: Permit, scope: Scope) -> Body {
    let state = (archive, permit, Box::pin(scope.ended()), scope);
    let rest = stream::try_unfold(state, |(mut archive, permit, mut ended, scope)| async move {
        let chunk = tokio::select! {
            biased;
            () = &mut ended => Err(ApiError::unavailable("the session has ended, or the server is shutting down")),
            chunk = archive.next_chunk(scope.cluster()) => chunk.map_err(ApiError::from),
        };
        match chunk {
            Ok(chunk) => Ok(chunk.map(|chunk| (chunk, (archive, permit, ended, scope)))),
            Err(error) => {
                warn!(query = %archive.summary().query, %error, "download of matches aborted");
                Err(error.message)
            }
        }
    });
    let chunks = stream::iter([Ok(first)]).chain(rest);
    Body::from_stream(chunks.filter(|chunk| ready(!chunk.as_ref().is_ok_and(Vec::is_empty))))
}
