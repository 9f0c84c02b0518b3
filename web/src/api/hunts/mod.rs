//! Hunts: their progress, their receipts, and rescans.

mod events;
mod files;
mod paging;
mod rates;
mod types;
mod view;

use client::{Cluster, names};
use protocol::v1;
use utoipa_axum::{router::OpenApiRouter, routes};

use self::{
    events::Streams,
    rates::Rates,
    types::{Hunt, HuntPath, RescanRequest, RescanResponse},
    view::HuntReader,
};
use crate::{ApiError, AppState, Json, Page, Path, Scope};

/// The state shared by all requests to the hunt routes.
#[derive(Default)]
pub(crate) struct Hunts {
    rates: Rates,
    streams: Streams,
}

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(events::watch))
        .routes(routes!(get))
        .routes(routes!(files::list))
        .routes(routes!(rescan))
}

/// List hunts
///
/// Returns one hunt for each pair of a ruleset and a corpus that the ruleset scans, sorted by ruleset and corpus.
#[utoipa::path(get, path = "/tenants/{tenant}/hunts", operation_id = "list_hunts", tag = "hunts",
    responses((status = 200, description = "The hunts", body = Page<Hunt>)))]
async fn list(scope: Scope) -> Result<Json<Page<Hunt>>, ApiError> {
    Ok(Json(Page::all(HuntReader::new(scope).list().await?)))
}

/// Get a hunt and its receipt
#[utoipa::path(get, path = "/tenants/{tenant}/hunts/{ruleset}/{corpus}", operation_id = "get_hunt", tag = "hunts",
    params(HuntPath),
    responses(
        (status = 200, description = "The hunt", body = Hunt),
        (status = 404, description = "There is no such hunt"),
    ))]
async fn get(scope: Scope, Path(path): Path<HuntPath>) -> Result<Json<Hunt>, ApiError> {
    let hunt = find(scope.cluster(), &path).await?;
    HuntReader::new(scope).view(&hunt).await.map(Json)
}

/// Rescan the files of a hunt
#[utoipa::path(post, path = "/tenants/{tenant}/hunts/{ruleset}/{corpus}/rescan", operation_id = "rescan_hunt",
    tag = "hunts", params(HuntPath), request_body = RescanRequest,
    responses(
        (status = 200, description = "The files are pending again", body = RescanResponse),
        (status = 404, description = "There is no such hunt"),
        (status = 409, description = "The ruleset is retired, the corpus has no datasets to check, or a member is unreachable or runs an older release"),
    ))]
async fn rescan(
    scope: Scope,
    Path(path): Path<HuntPath>,
    Json(request): Json<RescanRequest>,
) -> Result<Json<RescanResponse>, ApiError> {
    find(scope.cluster(), &path).await?;
    let segments = scope.cluster().rescan(&path.ruleset, Some(&path.corpus), request.scope).await?;
    Ok(Json(RescanResponse { segments }))
}

async fn find(cluster: &Cluster, HuntPath { ruleset, corpus }: &HuntPath) -> Result<v1::Hunt, ApiError> {
    let is_requested = |hunt: &v1::Hunt| {
        names::has_name(hunt.ruleset.as_ref(), ruleset.as_str())
            && names::has_name(hunt.corpus.as_ref(), corpus.as_str())
    };
    let hunt = cluster.hunts(false).await?.into_iter().find(is_requested);
    hunt.ok_or_else(|| ApiError::not_found(format!("there is no hunt of ruleset {ruleset} in corpus {corpus}")))
}
