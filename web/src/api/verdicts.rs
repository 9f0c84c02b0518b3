//! The route for a file's verdict. It is the only one that a verdict-only token may use.

use std::time::Duration;

use axum::http::Method;
use client::verdicts::{VerdictAnswer, VerdictQuery};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};

use super::{PREFIX, corpora::CorpusPath};
use crate::{ApiError, AppState, Json, Path, Query, Scope};

const ROUTE: &str = "/tenants/{tenant}/corpora/{name}/verdict";
/// The longest wait. Common proxies time out after 60 s.
const MAX_WAIT_MS: u64 = 50_000;

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new().routes(routes!(get_verdict))
}

/// Checks that a verdict-only token may send a request to `route`, which is a path template.
pub(crate) fn check(method: &Method, route: &str) -> Result<(), ApiError> {
    match (method.as_str(), route.strip_prefix(PREFIX)) {
        ("GET", Some(ROUTE)) => Ok(()),
        _ => Err(ApiError::forbidden("this token can only get verdicts; create one with another role")),
    }
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct Params {
    /// The file's path relative to the corpus's URL, or its whole path or URL.
    #[param(min_length = 1)]
    key: String,
    /// The version's ETag, with or without quotes.
    #[param(min_length = 1)]
    etag: Option<String>,
    /// The version's ID, in a bucket with versioning.
    #[param(min_length = 1)]
    version_id: Option<String>,
    /// The SHA-256 of the version's content.
    #[param(pattern = "^[0-9a-fA-F]{64}$")]
    sha256: Option<String>,
    /// Time to wait while the verdict is pending. Default: 0.
    #[param(maximum = 50000)]
    wait_ms: Option<u64>,
}

/// Get a file's verdict
///
/// Returns whether the corpus's gating rulesets found a file clean. An unknown key or version is `pending`, and is
/// looked up. A key that the corpus never scans is `incomplete`, with the cause `excluded`. Name the version that you
/// will use, because the file may have been replaced since its last listing or event.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/corpora/{name}/verdict",
    operation_id = "get_verdict",
    tag = "files",
    params(CorpusPath, Params),
    responses(
        (status = 200, description = "The verdict, whichever it is.", body = VerdictAnswer),
        (status = 404, description = "There is no such corpus."),
        (status = 409, description = "The corpus has no gating ruleset."),
    ),
)]
async fn get_verdict(
    scope: Scope,
    Path(CorpusPath { name }): Path<CorpusPath>,
    Query(Params { key, etag, version_id, sha256, wait_ms }): Query<Params>,
) -> Result<Json<VerdictAnswer>, ApiError> {
    if wait_ms > Some(MAX_WAIT_MS) {
        return Err(ApiError::invalid(format!(
            "wait_ms must be at most {MAX_WAIT_MS}; repeat the call to wait longer"
        )));
    }
    let query = VerdictQuery { key: key.into_bytes(), etag, version_id, sha256 };
    Ok(Json(scope.cluster().verdict(&name, query, Duration::from_millis(wait_ms.unwrap_or(0))).await?))
}
