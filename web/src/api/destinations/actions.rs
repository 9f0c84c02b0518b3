//! Approves and tests a destination, replays findings to it, and rotates its signing secret.

use client::alerts::{PutDestination, PutMode, TestOutcome, generate_signing_secret};

use super::{
    DestinationPath,
    types::{ApproveDestination, Destination, DestinationReplay, DestinationTest, SigningSecret},
};
use crate::{ApiError, Json, Path, Scope};

/// Approve a destination
///
/// Allows the cluster to contact the destination's origin, which may be an internal address. Requires the admin role.
#[utoipa::path(post, path = "/tenants/{tenant}/destinations/{name}/approve", operation_id = "approve_destination",
    tag = "alerts", params(DestinationPath), request_body = ApproveDestination,
    responses(
        (status = 200, description = "The approved destination", body = Destination),
        (status = 404, description = "There is no such destination"),
        (status = 409, description = "The destination has a different origin or role; nothing was approved"),
    ))]
pub(super) async fn approve(
    scope: Scope,
    Path(path): Path<DestinationPath>,
    Json(request): Json<ApproveDestination>,
) -> Result<Json<Destination>, ApiError> {
    let role_arn = request.role_arn.as_deref().filter(|arn| !arn.is_empty());
    Ok(Json(scope.cluster().approve_destination(&path.name, &request.origin, role_arn).await?.into()))
}

/// Send a test alert
///
/// Makes one attempt, even if the destination is paused. Test alerts are not counted in the receipt.
#[utoipa::path(post, path = "/tenants/{tenant}/destinations/{name}/test", operation_id = "test_destination",
    tag = "alerts", params(DestinationPath),
    responses(
        (status = 200, description = "The outcome, which may be a failure", body = DestinationTest),
        (status = 404, description = "There is no such destination"),
        (status = 409, description = "The destination is not approved"),
    ))]
pub(super) async fn send_test(
    scope: Scope,
    Path(path): Path<DestinationPath>,
) -> Result<Json<DestinationTest>, ApiError> {
    let TestOutcome { http_status, error, elapsed } = scope.cluster().test_destination(&path.name).await?;
    let elapsed_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
    Ok(Json(DestinationTest { delivered: error.is_none(), http_status, error, elapsed_ms }))
}

/// Replay findings
///
/// Queues all current findings that pass the destination's filter, including findings that were already delivered. The
/// alerts keep their original IDs.
#[utoipa::path(post, path = "/tenants/{tenant}/destinations/{name}/replay", operation_id = "replay_destination",
    tag = "alerts", params(DestinationPath),
    responses(
        (status = 200, description = "The findings were queued", body = DestinationReplay),
        (status = 404, description = "There is no such destination"),
        (status = 409, description = "The tenant does not accept changes at the moment"),
    ))]
pub(super) async fn replay(
    scope: Scope,
    Path(path): Path<DestinationPath>,
) -> Result<Json<DestinationReplay>, ApiError> {
    let queued = scope.cluster().replay_destination(&path.name).await?;
    Ok(Json(DestinationReplay { findings: queued.findings, verdicts: queued.verdicts }))
}

/// Rotate a signing secret
///
/// Gives a webhook a new secret. For 24 hours, requests are signed with both the new and the previous secret. The
/// destination's approval does not change.
#[utoipa::path(post, path = "/tenants/{tenant}/destinations/{name}/rotate-secret",
    operation_id = "rotate_destination_secret", tag = "alerts", params(DestinationPath),
    responses(
        (status = 200, description = "The new secret", body = SigningSecret),
        (status = 404, description = "There is no such destination"),
        (status = 409, description = "The destination's format is not signed"),
    ))]
pub(super) async fn rotate_secret(
    scope: Scope,
    Path(DestinationPath { name }): Path<DestinationPath>,
) -> Result<Json<SigningSecret>, ApiError> {
    let settings = scope.cluster().destination(&name).await?.settings;
    let format = settings.format;
    if !format.is_webhook() {
        return Err(ApiError::conflict(format!("destination {name} has no signing secret: {format} is not signed")));
    }
    let secret = generate_signing_secret();
    let put = PutDestination {
        secret: Some(secret.clone()),
        request_approval: true,
        mode: PutMode::Update,
        ..PutDestination::new(settings)
    };
    scope.cluster().put_destination(&name, put).await?;
    Ok(Json(SigningSecret { secret: secret.expose().to_owned() }))
}
