//! Manages alert destinations. The cluster encrypts each destination's secrets and decides who may approve a
//! destination.

mod actions;
mod convert;
mod types;

use ::types::Name;
use authoring::warnings::{self, DestinationWarnings};
use axum::http::StatusCode;
use serde::Deserialize;
use utoipa::IntoParams;
use utoipa_axum::{router::OpenApiRouter, routes};

use self::types::{Destination, PutDestination, SavedDestination, UpdateDestination};
use crate::{ApiError, AppState, Json, Page, Path, Scope};

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(list))
        .routes(routes!(get, put, update, delete))
        .routes(routes!(get_warnings))
        .routes(routes!(actions::approve))
        .routes(routes!(actions::send_test))
        .routes(routes!(actions::replay))
        .routes(routes!(actions::rotate_secret))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct DestinationPath {
    /// The name of the destination.
    #[param(value_type = String, example = "siem")]
    name: Name,
}

/// List destinations
///
/// Returns the tenant's destinations with their receipts, sorted by name.
#[utoipa::path(get, path = "/tenants/{tenant}/destinations", operation_id = "list_destinations", tag = "alerts",
    responses((status = 200, description = "The destinations", body = Page<Destination>)))]
async fn list(scope: Scope) -> Result<Json<Page<Destination>>, ApiError> {
    Ok(Json(Page::all(scope.cluster().destinations().await?.into_iter().map(Destination::from).collect())))
}

/// Get a destination
#[utoipa::path(get, path = "/tenants/{tenant}/destinations/{name}", operation_id = "get_destination", tag = "alerts",
    params(DestinationPath),
    responses(
        (status = 200, description = "The destination", body = Destination),
        (status = 404, description = "There is no such destination"),
    ))]
async fn get(scope: Scope, Path(path): Path<DestinationPath>) -> Result<Json<Destination>, ApiError> {
    Ok(Json(scope.cluster().destination(&path.name).await?.into()))
}

/// Get the warnings about a destination
///
/// Checks up to 50 rulesets that the destination selects for rules whose findings reach no destination. A destination
/// that is paused or not approved selects none.
#[utoipa::path(get, path = "/tenants/{tenant}/destinations/{name}/warnings", operation_id = "get_destination_warnings",
    tag = "alerts", params(DestinationPath),
    responses(
        (status = 200, description = "The warnings", body = DestinationWarnings),
        (status = 404, description = "There is no such destination"),
    ))]
async fn get_warnings(scope: Scope, Path(path): Path<DestinationPath>) -> Result<Json<DestinationWarnings>, ApiError> {
    scope.require("Scan/ReadRuleset")?;
    scope.cluster().destination(&path.name).await?;
    super::rules::sources::reserve_for_any(&scope).await?;
    Ok(Json(Box::pin(warnings::of_destination(scope.cluster(), &path.name)).await?))
}

/// Add a destination or replace its settings
///
/// A new destination receives only future findings. Nothing is sent until the destination is approved. Destinations
/// that an admin saves are approved automatically. If any other user changes the URL's origin, `ca_pem`,
/// `role_arn`, `include_matches` or the names in `headers`, the approval is withdrawn.
#[utoipa::path(put, path = "/tenants/{tenant}/destinations/{name}", operation_id = "put_destination", tag = "alerts",
    params(DestinationPath), request_body = PutDestination,
    responses(
        (status = 200, description = "The destination existed and has these settings", body = SavedDestination),
        (status = 201, description = "The destination was added", body = SavedDestination),
        (status = 404, description = "The site has no such tenant yet"),
        (status = 409, description = "The destination exists and `create_only` is set, there are too many \
            destinations, or the cluster has no keyring or is being upgraded"),
    ))]
async fn put(
    scope: Scope,
    Path(path): Path<DestinationPath>,
    Json(request): Json<PutDestination>,
) -> Result<(StatusCode, Json<SavedDestination>), ApiError> {
    let saved = scope.cluster().put_destination(&path.name, request.into()).await?;
    let status = if saved.created { StatusCode::CREATED } else { StatusCode::OK };
    let generated_secret = saved.generated_secret.map(|secret| secret.expose().to_owned());
    Ok((status, Json(SavedDestination { destination: saved.destination.into(), generated_secret })))
}

/// Pause or resume a destination
///
/// The alerts of a paused destination stay pending. Its approval does not change. Resuming also ends the pause that
/// follows a response with status 410.
#[utoipa::path(patch, path = "/tenants/{tenant}/destinations/{name}", operation_id = "update_destination",
    tag = "alerts", params(DestinationPath), request_body = UpdateDestination,
    responses(
        (status = 200, description = "The destination after the change", body = Destination),
        (status = 404, description = "There is no such destination"),
        (status = 409, description = "The tenant does not accept changes at the moment"),
    ))]
async fn update(
    scope: Scope,
    Path(path): Path<DestinationPath>,
    Json(request): Json<UpdateDestination>,
) -> Result<Json<Destination>, ApiError> {
    Ok(Json(scope.cluster().set_destination_paused(&path.name, request.paused).await?.into()))
}

/// Remove a destination
///
/// Discards its pending alerts, its receipt and its secrets.
#[utoipa::path(delete, path = "/tenants/{tenant}/destinations/{name}", operation_id = "delete_destination",
    tag = "alerts", params(DestinationPath),
    responses(
        (status = 204, description = "The destination was removed"),
        (status = 404, description = "There is no such destination"),
        (status = 409, description = "The tenant does not accept changes at the moment"),
    ))]
async fn delete(scope: Scope, Path(path): Path<DestinationPath>) -> Result<StatusCode, ApiError> {
    let deleted = scope.cluster().delete_destination(&path.name).await?;
    if deleted { Ok(StatusCode::NO_CONTENT) } else { Err(client::Error::NoSuchDestination(path.name).into()) }
}
