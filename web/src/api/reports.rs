//! Routes that turn a threat report into the affected hosts.

use axum::{
    body::Body,
    http::{StatusCode, header},
    response::{IntoResponse as _, Response},
};
use client::ErrorKind;
use protocol::v1;
use reports::{
    Extent, HitContext, HitContextRequest, LIMITS, NewReport, ReportAnswer, ReportDismissal, ReportDraft,
    ReportExportFormat, ReportPlace, ReportProgress, ReportSummary,
};
use serde::{Deserialize, Serialize};
use types::Name;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::{
    router::{OpenApiRouter, UtoipaMethodRouterExt as _},
    routes,
};

use super::{
    common::Page,
    documents::DocumentContent,
    page::{PageQuery, item_id},
};
use crate::{
    ApiError, AppState, Json, Path, Query, Scope, json_limit,
    memory::{self, spawn_blocking},
};

/// Size limit for a new report: 8 MiB of text, as much again for its escapes, and 2 MiB for the names of the fields.
const MAX_BODY_BYTES: u64 = 18 << 20;
/// Number of places that an answer lists for each indicator.
const MAX_PLACES: usize = 20;
/// Memory of an answer for each hit: as the leader sends it, as a place, and in an export.
const HIT_BYTES: usize = 1_100;
/// Memory of an answer for each indicator: its definition, its rule and its result.
const INDICATOR_BYTES: usize = 4 << 10;
/// Memory for the look-ups that stand in for a record that has not caught up.
const LOOK_UP_BYTES: usize = 64 << 20;

#[derive(Deserialize, IntoParams)]
struct ReportPath {
    /// The report's name.
    #[param(value_type = String)]
    report: Name,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct IndicatorPath {
    /// The report's name.
    #[param(value_type = String)]
    report: Name,
    /// The indicator's `id` in the report's answer.
    indicator: usize,
}

/// One page of the places of an indicator.
#[derive(Serialize, ToSchema)]
struct IndicatorPlacePage {
    /// Sorted by grade. Within a grade, existing files come before gone ones.
    items: Vec<ReportPlace>,
    /// The `cursor` parameter that requests the next page, or null on the last page.
    #[schema(required)]
    next_cursor: Option<String>,
    /// Number of places on all pages.
    total: u64,
    /// Whether the indicator has further places, which only `dragnet report export` lists.
    capped: bool,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ExtractQuery {
    /// The file's name. It appears in messages, is a hint for the format, and is the title if the file has none.
    #[param(min_length = 1, max_length = 1024)]
    name: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ExportQuery {
    /// The file format.
    #[param(inline)]
    format: ReportExportFormat,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct ActivateQuery {
    /// Whether possible hits cause alerts too. Default: false.
    possible: Option<bool>,
}

#[derive(Serialize, ToSchema)]
struct ReportList {
    /// Newest first.
    items: Vec<ReportSummary>,
}

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(extract))
        .routes(routes!(list, create).layer(json_limit(MAX_BODY_BYTES)))
        .routes(routes!(get, delete))
        .routes(routes!(places))
        .routes(routes!(progress))
        .routes(routes!(export))
        .routes(routes!(dismiss))
        .routes(routes!(context))
        .routes(routes!(activate))
        .routes(routes!(deactivate))
        .routes(routes!(refresh))
}

impl From<reports::Error> for ApiError {
    fn from(error: reports::Error) -> Self {
        match error {
            reports::Error::Invalid(message) => Self::invalid(message),
            reports::Error::TooLarge(message) => Self::too_large(message),
            reports::Error::Cluster(error) => error.into(),
            reports::Error::Compiler(_)
            | reports::Error::Decode { .. }
            | reports::Error::Artifact(_)
            | reports::Error::Task(_) => Self::internal(&error),
        }
    }
}

/// Read the indicators in a report
///
/// Returns up to 10,000 indicators in a document of at most 64 MiB, or in at most 16 MiB of text, for review and then
/// `POST /reports`. Those that would match everywhere are marked as excluded. Stores nothing.
#[utoipa::path(post, path = "/tenants/{tenant}/reports/extract", operation_id = "extract_report", tag = "reports",
    params(ExtractQuery),
    request_body(content = DocumentContent, content_type = "application/octet-stream"),
    responses((status = 200, description = "The indicators", body = ReportDraft)))]
async fn extract(scope: Scope, Query(query): Query<ExtractQuery>, body: Body) -> Result<Json<ReportDraft>, ApiError> {
    scope.require("Reports/PutReport")?;
    let name = query.name.as_deref().unwrap_or("the text");
    let document = scope.state().features.documents.read(&scope, name, body, LIMITS).await?;
    Ok(Json(spawn_blocking(move || ReportDraft::new(&document, query.name.as_deref())).await??))
}

/// Create a report
///
/// Starts the search for the indicators that are not excluded. The report sends no alerts until it is activated. If an
/// equal report exists, it is refreshed instead.
#[utoipa::path(post, path = "/tenants/{tenant}/reports", operation_id = "create_report", tag = "reports",
    request_body = NewReport,
    responses(
        (status = 200, description = "The report", body = ReportSummary),
        (status = 404, description = "A named corpus does not exist"),
        (status = 409, description = "The tenant has 1,000 reports, or a member of the cluster runs an older release"),
    ))]
async fn create(scope: Scope, Json(report): Json<NewReport>) -> Result<Json<ReportSummary>, ApiError> {
    scope.require("Reports/PutReport")?;
    let prepared = scope.state().features.rule_compiler.run(move || reports::prepare(report)).await??;
    Ok(Json(reports::create(scope.cluster(), prepared).await?))
}

/// List the reports
#[utoipa::path(get, path = "/tenants/{tenant}/reports", operation_id = "list_reports", tag = "reports",
    responses((status = 200, description = "The reports", body = ReportList)))]
async fn list(scope: Scope) -> Result<Json<ReportList>, ApiError> {
    Ok(Json(ReportList { items: reports::list(scope.cluster()).await? }))
}

/// Get a report's answer
///
/// Returns each indicator as seen, not seen or unknown, with up to 20 places, and the affected hosts. Each request runs
/// look-ups, so poll `progress` instead.
#[utoipa::path(get, path = "/tenants/{tenant}/reports/{report}", operation_id = "get_report", tag = "reports",
    params(ReportPath),
    responses(
        (status = 200, description = "The answer", body = ReportAnswer),
        (status = 404, description = "There is no such report"),
    ))]
async fn get(scope: Scope, Path(path): Path<ReportPath>) -> Result<Json<ReportAnswer>, ApiError> {
    Ok(Json(answer(&scope, &path.report, MAX_PLACES).await?))
}

async fn answer(scope: &Scope, name: &Name, max_places: usize) -> Result<ReportAnswer, ApiError> {
    let status = reserve_answer(scope, name).await?;
    answer_from(scope, name, status, max_places).await
}

/// Reads a report's status, and reserves the memory for its answer.
async fn reserve_answer(scope: &Scope, name: &Name) -> Result<v1::GetReportResponse, ApiError> {
    let status = scope.cluster().report(name).await?;
    let indicators = status.report.as_ref().map_or(0, |report| report.indicators);
    let hits = memory::times(status.findings.max(status.recorded_hits.unwrap_or(0)), HIT_BYTES);
    let look_ups = if status.recorded_hits.is_some() { 0 } else { LOOK_UP_BYTES };
    memory::reserve(hits.saturating_add(memory::times(indicators.into(), INDICATOR_BYTES) + look_ups)).await?;
    Ok(status)
}

async fn answer_from(
    scope: &Scope,
    name: &Name,
    status: v1::GetReportResponse,
    max_places: usize,
) -> Result<ReportAnswer, ApiError> {
    let extent = Extent { max_places, is_bounded: true };
    Ok(Box::pin(reports::answer_from(scope.cluster(), name, status, extent)).await?)
}

/// List the places of an indicator
///
/// Returns the files and archive members that have the indicator. Each request runs the look-ups of the whole answer.
#[utoipa::path(get, path = "/tenants/{tenant}/reports/{report}/indicators/{indicator}/places",
    operation_id = "list_indicator_places", tag = "reports", params(IndicatorPath, PageQuery),
    responses(
        (status = 200, description = "One page of places", body = IndicatorPlacePage),
        (status = 404, description = "There is no such report, or it does not search for such an indicator"),
        (status = 409, description = "The earlier pages have changed"),
    ))]
async fn places(
    scope: Scope,
    Path(IndicatorPath { report, indicator }): Path<IndicatorPath>,
    Query(page): Query<PageQuery>,
) -> Result<Json<IndicatorPlacePage>, ApiError> {
    let pager = page.pager()?;
    let find = |answer: ReportAnswer| {
        let result = answer.indicators.into_iter().find(|result| result.id == indicator);
        result.ok_or_else(|| ApiError::not_found(format!("report {report} searches for no indicator {indicator}")))
    };
    let status = reserve_answer(&scope, &report).await?;
    let mut result = find(answer_from(&scope, &report, status.clone(), pager.needed()).await?)?;
    if result.place_count_capped {
        // The hash index has only the newest places of a common file. Without a limit, every segment is read.
        result = find(answer_from(&scope, &report, status, 0).await?)?;
    }
    let id = |place: &ReportPlace| item_id((&place.corpus, &place.path, &place.member, place.sha256));
    let Page { items, next_cursor } = pager.page(result.places, id)?;
    let (total, capped) = (result.place_count, result.place_count_capped);
    Ok(Json(IndicatorPlacePage { items, next_cursor, total, capped }))
}

/// Get the progress of a report's search
#[utoipa::path(get, path = "/tenants/{tenant}/reports/{report}/progress", operation_id = "get_report_progress",
    tag = "reports", params(ReportPath),
    responses(
        (status = 200, description = "The progress, with the estimate for each corpus", body = ReportProgress),
        (status = 404, description = "There is no such report"),
    ))]
async fn progress(scope: Scope, Path(path): Path<ReportPath>) -> Result<Json<ReportProgress>, ApiError> {
    Ok(Json(reports::progress(scope.cluster(), &path.report).await?))
}

/// Export a report
///
/// Returns the answer with up to 100,000 places from each look-up and from the search. CSV has a row for each place,
/// and for each indicator without one. Cells that look like spreadsheet formulas are prefixed with an apostrophe.
#[utoipa::path(get, path = "/tenants/{tenant}/reports/{report}/export", operation_id = "export_report", tag = "reports",
    params(ReportPath, ExportQuery),
    responses(
        (status = 200, description = "The answer", content((String = "text/csv"), (ReportAnswer = "application/json"))),
        (status = 404, description = "There is no such report"),
    ))]
async fn export(
    scope: Scope,
    Path(ReportPath { report }): Path<ReportPath>,
    Query(ExportQuery { format }): Query<ExportQuery>,
) -> Result<Response, ApiError> {
    let answer = answer(&scope, &report, 0).await?;
    let (content_type, extension) = match format {
        ReportExportFormat::Csv => ("text/csv; charset=utf-8", "csv"),
        ReportExportFormat::Json => ("application/json", "json"),
    };
    let disposition = format!("attachment; filename=\"{report}.{extension}\"");
    let headers = [(header::CONTENT_TYPE, content_type.to_owned()), (header::CONTENT_DISPOSITION, disposition)];
    Ok((headers, spawn_blocking(move || format.render(&answer)).await?).into_response())
}

/// Dismiss an indicator or a hit
///
/// The hits stay in the answer with the grade `dismissed`, and cause no alerts. The request is safe to repeat.
#[utoipa::path(post, path = "/tenants/{tenant}/reports/{report}/dismiss", operation_id = "dismiss_report_hits",
    tag = "reports", params(ReportPath), request_body = ReportDismissal,
    responses(
        (status = 204, description = "The dismissal was added or removed"),
        (status = 404, description = "There is no such report"),
        (status = 409, description = "There are too many suppressions"),
    ))]
async fn dismiss(
    scope: Scope,
    Path(path): Path<ReportPath>,
    Json(request): Json<ReportDismissal>,
) -> Result<StatusCode, ApiError> {
    Box::pin(reports::dismiss(scope.cluster(), &path.report, &request)).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Get the text around a hit
///
/// A worker reads the file, and the read is recorded in the audit log.
#[utoipa::path(post, path = "/tenants/{tenant}/reports/{report}/context", operation_id = "get_report_hit_context",
    tag = "reports", params(ReportPath), request_body = HitContextRequest,
    responses(
        (status = 200, description = "The hit and the text around it", body = HitContext),
        (status = 404, description = "There is no such report"),
        (status = 409, description = "The file is gone, or the role may not read these bytes"),
    ))]
async fn context(
    scope: Scope,
    Path(path): Path<ReportPath>,
    Json(request): Json<HitContextRequest>,
) -> Result<Json<HitContext>, ApiError> {
    scope.cluster().report(&path.report).await?;
    match reports::context(scope.cluster(), &request).await {
        Err(error) if error.kind() == ErrorKind::NotFound => Err(ApiError::conflict(ApiError::from(error).message)),
        result => Ok(Json(result?)),
    }
}

/// Keep a report active
///
/// The report then checks new files for all of its indicators and sends alerts, whose description is the indicator's
/// label. Its findings are listed with all others from now on. By default, a suppression covers its possible hits.
#[utoipa::path(post, path = "/tenants/{tenant}/reports/{report}/activate", operation_id = "activate_report",
    tag = "reports", params(ReportPath, ActivateQuery),
    responses(
        (status = 200, description = "The report", body = ReportSummary),
        (status = 404, description = "There is no such report"),
        (status = 409, description = "There are too many suppressions"),
    ))]
async fn activate(
    scope: Scope,
    Path(path): Path<ReportPath>,
    Query(query): Query<ActivateQuery>,
) -> Result<Json<ReportSummary>, ApiError> {
    let report = Box::pin(reports::activate(scope.cluster(), &path.report, query.possible.unwrap_or_default())).await?;
    scope.state().features.findings.invalidate(scope.tenant()).await;
    Ok(Json(report))
}

/// Deactivate a report
///
/// The report checks no more new files. Its findings stay.
#[utoipa::path(post, path = "/tenants/{tenant}/reports/{report}/deactivate", operation_id = "deactivate_report",
    tag = "reports", params(ReportPath),
    responses(
        (status = 200, description = "The report", body = ReportSummary),
        (status = 404, description = "There is no such report"),
    ))]
async fn deactivate(scope: Scope, Path(path): Path<ReportPath>) -> Result<Json<ReportSummary>, ApiError> {
    Ok(Json(reports::deactivate(scope.cluster(), &path.report).await?))
}

/// Refresh a report
///
/// Searches the files that arrived since the last search, and those that it could not read.
#[utoipa::path(post, path = "/tenants/{tenant}/reports/{report}/refresh", operation_id = "refresh_report",
    tag = "reports", params(ReportPath),
    responses(
        (status = 200, description = "The report", body = ReportSummary),
        (status = 404, description = "There is no such report"),
    ))]
async fn refresh(scope: Scope, Path(path): Path<ReportPath>) -> Result<Json<ReportSummary>, ApiError> {
    Ok(Json(reports::refresh(scope.cluster(), &path.report).await?))
}

/// Delete a report
///
/// Also deletes its suppressions and its findings, except those on which work has started.
#[utoipa::path(delete, path = "/tenants/{tenant}/reports/{report}", operation_id = "delete_report", tag = "reports",
    params(ReportPath),
    responses(
        (status = 204, description = "The report was deleted"),
        (status = 404, description = "There is no such report"),
    ))]
async fn delete(scope: Scope, Path(path): Path<ReportPath>) -> Result<StatusCode, ApiError> {
    reports::delete(scope.cluster(), &path.report).await?;
    scope.state().features.findings.invalidate(scope.tenant()).await;
    Ok(StatusCode::NO_CONTENT)
}
