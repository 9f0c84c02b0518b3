//! Routes for hosts: their findings, their coverage, the hits of reports, and previews of host patterns.

use client::hosts::{HostDetail, HostList, HostPreview, MAX_HOSTS, UnscannedPage};
use corpus::GlobFilter;
use reports::{MAX_SIGHTINGS, Sighting, SightingQuery, Sightings};
use serde::{Deserialize, Serialize};
use types::{CorpusPatch, CorpusSpec, HostPattern};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::{router::OpenApiRouter, routes};

use super::{
    common::{Page, page_size},
    corpora::corpus_url,
    findings,
    page::{PageQuery, Pager, item_id},
};
use crate::{ApiError, AppState, Json, Path, Query, Scope, memory};

const DEFAULT_LIMIT: u32 = 1000;
/// Further memory for the hits of one value, which may be on every host.
const VALUE_HITS_BYTES: usize = 48 << 20;

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(list_hosts))
        .routes(routes!(get_host))
        .routes(routes!(list_host_unscanned_files))
        .routes(routes!(list_sightings))
        .routes(routes!(preview_hosts))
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
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
}

/// One page of hosts.
#[derive(Serialize, ToSchema)]
struct HostPage {
    #[serde(flatten)]
    list: HostList,
    /// The `cursor` parameter that requests the next page, or null on the last page.
    #[schema(required)]
    next_cursor: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct HostPath {
    /// The host's name, as findings have it.
    #[param(min_length = 1)]
    host: String,
}

#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
struct SightingParams {
    /// The name of a host.
    host: Option<String>,
    /// The SHA-256 of a stored file or an archive member.
    sha256: Option<String>,
    /// The value of an indicator, which may be defanged, or the name of a YARA rule.
    value: Option<String>,
    /// Maximum number of hits. Default: 200.
    #[param(minimum = 1, maximum = 1000)]
    limit: Option<u32>,
    /// The `next_cursor` of the previous page.
    cursor: Option<String>,
}

/// One page of the hits of reports.
#[derive(Serialize, ToSchema)]
struct SightingPage {
    #[serde(flatten)]
    list: Sightings,
    /// The `cursor` parameter that requests the next page, or null on the last page.
    #[schema(required)]
    next_cursor: Option<String>,
}

/// A location, and the host patterns to try on it.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct HostPreviewRequest {
    /// An absolute path or a URL, as for a corpus.
    url: String,
    /// Up to 16 patterns, one per line.
    host_pattern: String,
    /// Globs of the files to include, as for a corpus. Default: all files.
    include: Option<Vec<String>>,
    /// Globs of the files to leave out.
    exclude: Option<Vec<String>>,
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
        (status = 200, description = "The hosts.", body = HostPage),
        (status = 409, description = "There are more than 100,000 hosts, or the earlier pages have changed."),
    ),
)]
async fn list_hosts(scope: Scope, Query(query): Query<HostQuery>) -> Result<Json<HostPage>, ApiError> {
    let limit = query.limit.unwrap_or(DEFAULT_LIMIT) as usize;
    if !(1..=MAX_HOSTS).contains(&limit) {
        return Err(ApiError::invalid(format!("limit must be a number from 1 to {MAX_HOSTS}")));
    }
    let pager = Pager::new(query.cursor.as_deref(), limit)?;
    let mut survey = scope.cluster().survey_hosts(None, true).await?;
    scope.cluster().add_host_reports(&mut survey).await;
    let findings = Box::pin(findings::by_host(&scope)).await?;
    let list = survey.list(&findings, query.contains.as_deref().unwrap_or_default(), pager.needed());
    let Page { items, next_cursor } = pager.page(list.items, |host| item_id(&host.name))?;
    Ok(Json(HostPage { list: HostList { items, ..list }, next_cursor }))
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
    let mut survey = scope.cluster().survey_hosts(Some(&path.host), true).await?;
    scope.cluster().add_host_reports(&mut survey).await;
    let findings = Box::pin(findings::by_host(&scope)).await?;
    Ok(Json(survey.detail(&findings)))
}

/// List a host's unscanned files
///
/// Returns the files that some ruleset could not scan, or scanned only partly. A file that compaction moves between two
/// requests may be listed twice.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/hosts/{host}/unscanned",
    operation_id = "list_host_unscanned_files",
    tag = "findings",
    params(HostPath, PageQuery),
    responses((status = 200, description = "One page of files.", body = UnscannedPage)),
)]
async fn list_host_unscanned_files(
    scope: Scope,
    Path(path): Path<HostPath>,
    Query(page): Query<PageQuery>,
) -> Result<Json<UnscannedPage>, ApiError> {
    let limit = page_size(page.limit)?;
    Ok(Json(scope.cluster().unscanned_files(&path.host, page.cursor.as_deref(), limit).await?))
}

/// List the hits of all reports
///
/// Returns what threat reports have found on a host, in a file, or for a value. Pass exactly one of these three.
/// Reads only the reports' records, and searches no file.
#[utoipa::path(
    get,
    path = "/tenants/{tenant}/sightings",
    operation_id = "list_sightings",
    tag = "reports",
    params(SightingParams),
    responses(
        (status = 200, description = "One page of hits.", body = SightingPage),
        (status = 409, description = "The earlier pages have changed."),
    ),
)]
async fn list_sightings(scope: Scope, Query(params): Query<SightingParams>) -> Result<Json<SightingPage>, ApiError> {
    let limit = if params.limit.is_some() { page_size(params.limit)? } else { MAX_SIGHTINGS };
    let pager = Pager::new(params.cursor.as_deref(), limit)?;
    let query = match (params.host, params.sha256, params.value) {
        (Some(host), None, None) => SightingQuery::Host(host),
        (None, Some(sha256), None) => {
            SightingQuery::File(sha256.parse().map_err(|_| ApiError::invalid("sha256 must have 64 hex digits"))?)
        }
        (None, None, Some(value)) => SightingQuery::Value(value),
        _ => return Err(ApiError::invalid("pass exactly one of host, sha256 and value")),
    };
    if matches!(query, SightingQuery::Value(_)) {
        memory::reserve(VALUE_HITS_BYTES).await?;
    }
    let list = reports::first_sightings(scope.cluster(), &query, pager.needed()).await?;
    let id = |hit: &Sighting| item_id((&hit.report, &hit.indicator, &hit.corpus, &hit.path, &hit.member, &hit.sha256));
    let Page { items, next_cursor } = pager.page(list.items, id)?;
    Ok(Json(SightingPage { list: Sightings { items, ..list }, next_cursor }))
}

/// Preview the hosts of a location
///
/// A worker lists up to 2,000 entries in the first 3 levels, for at most 5 s. No file is read, and no corpus is added.
/// An analyst can only use an approved location.
#[utoipa::path(
    post,
    path = "/tenants/{tenant}/host-preview",
    operation_id = "preview_hosts",
    tag = "corpora",
    request_body = HostPreviewRequest,
    responses(
        (status = 200, description = "The hosts that the patterns find.", body = HostPreview),
        (status = 404, description = "The worker cannot list the location."),
        (status = 409, description = "No worker supports previews."),
    ),
)]
async fn preview_hosts(scope: Scope, Json(request): Json<HostPreviewRequest>) -> Result<Json<HostPreview>, ApiError> {
    let pattern = HostPattern::parse_setting(&request.host_pattern).map_err(ApiError::invalid)?;
    let url = corpus_url(&request.url)?;
    let filter = {
        let patch = CorpusPatch { include: request.include, exclude: request.exclude, ..CorpusPatch::default() };
        let spec = patch.apply(CorpusSpec::new(url.clone())).map_err(ApiError::invalid)?;
        GlobFilter::new(&spec.include, &spec.exclude)
    };
    Ok(Json(scope.cluster().preview_hosts(url, pattern, filter).await?))
}
