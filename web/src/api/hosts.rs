//! Routes for hosts: their findings and their coverage.

use client::hosts::{HostDetail, HostList, MAX_HOSTS};
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};

use super::findings;
use crate::{ApiError, AppState, Json, Path, Query, Scope};

const DEFAULT_LIMIT: u32 = 1000;

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new().routes(routes!(list_hosts)).routes(routes!(get_host))
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct HostQuery {
    /// Text that the name must contain. Case is ignored.
    contains: Option<String>,
    /// Maximum number of hosts. Default: 1,000.
    #[param(minimum = 1, maximum = 100000)]
    limit: Option<u32>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct HostPath {
    /// The host's name, as findings have it.
    #[param(min_length = 1)]
    host: String,
}

/// List hosts
///
/// Returns the hosts that have existing files or findings, most urgent first. A corpus's `host_pattern` says which
/// part of a path names the host. After 20 s, the files that have not been counted are reported as a gap.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/hosts",
    operation_id = "list_hosts",
    tag = "findings",
    params(HostQuery),
    responses(
        (status = 200, description = "The hosts.", body = HostList),
        (status = 409, description = "There are more than 100,000 hosts."),
    ),
)]
async fn list_hosts(scope: Scope, Query(query): Query<HostQuery>) -> Result<Json<HostList>, ApiError> {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT) as usize;
    if !(1..=MAX_HOSTS).contains(&limit) {
        return Err(ApiError::invalid(format!("limit must be a number from 1 to {MAX_HOSTS}")));
    }
    let survey = scope.cluster().survey_hosts(None, true).await?;
    let findings = Box::pin(findings::by_host(&scope)).await?;
    Ok(Json(survey.list(&findings, query.contains.as_deref().unwrap_or_default(), limit)))
}

/// Get a host
///
/// Returns the counts of a host's findings, and how many of its files were scanned. A name that no existing file has
/// gets the status `unknown`. To list the findings, pass the name as `host` to `GET /findings`.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/hosts/{host}",
    operation_id = "get_host",
    tag = "findings",
    params(HostPath),
    responses((status = 200, description = "The host.", body = HostDetail)),
)]
async fn get_host(scope: Scope, Path(path): Path<HostPath>) -> Result<Json<HostDetail>, ApiError> {
    let survey = scope.cluster().survey_hosts(Some(&path.host), true).await?;
    let findings = Box::pin(findings::by_host(&scope)).await?;
    Ok(Json(survey.detail(&findings)))
}
