//! Receives storage events for corpora whose event source is `webhook`. The server never fetches URLs from these
//! requests.

pub(crate) mod credentials;
pub(crate) mod losses;

use axum::{
    body::Body,
    http::{HeaderMap, HeaderValue, StatusCode, header},
};
use discovery::{
    Changes,
    notification::{self, Handshake},
};
use protocol::v1;
use serde::{Deserialize, Serialize};
use types::Name;
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::{router::OpenApiRouter, routes};

use crate::{ApiError, AppState, Json, Path, Query, Scope, login::Authenticated, memory};

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new().routes(routes!(receive, validate))
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct EventsPath {
    /// The name of the corpus.
    #[param(value_type = String, example = "samples")]
    name: Name,
}

// Unknown parameters are allowed, because senders add the token and parameters of their own.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
struct EventsParams {
    /// Whether to wait for the look-up. Use `false` for a sender that posts one event at a time, such as MinIO.
    /// Default: true.
    wait: Option<bool>,
}

/// The result of a notification.
#[derive(Serialize, ToSchema)]
struct EventsAccepted {
    /// The number of reported files that were checked for changes.
    accepted: u32,
    /// The number of reported files that were ignored because they are outside the corpus.
    ignored: u32,
    /// The validation code from the request, if it was an Event Grid subscription handshake.
    #[serde(rename = "validationResponse", skip_serializing_if = "Option::is_none")]
    validation_response: Option<String>,
}

/// Report changed files
///
/// Accepts notifications from S3 and compatible servers, SNS, EventBridge, Pub/Sub and Event Grid, or
/// `{"keys": ["relative/path"], "relist": false}`, with any `Content-Type`. The limits are 2 MiB and 10,000 keys. The
/// server responds after the files have been looked up and the result is committed, or after about 1 s if they are
/// still queued. With `wait=false` it responds as soon as they are queued. The API token may also be sent as the Basic
/// authentication password or in the `token` query parameter.
#[utoipa::path(post, path = "/tenants/{tenant}/corpora/{name}/events", operation_id = "notify_changes", tag = "corpora",
    params(EventsPath, EventsParams), request_body(content = Object, content_type = "application/json"),
    responses(
        (status = 200, description = "The files have been looked up", body = EventsAccepted),
        (status = 202, description = "The files are queued for a look-up", body = EventsAccepted),
        (status = 404, description = "There is no such corpus"),
        (status = 409, description = "The corpus's event source is not `webhook`"),
    ))]
async fn receive(
    scope: Scope,
    user: Authenticated,
    Path(EventsPath { name }): Path<EventsPath>,
    Query(EventsParams { wait }): Query<EventsParams>,
    body: Body,
) -> Result<(StatusCode, Json<EventsAccepted>), ApiError> {
    let body = Box::pin(memory::read_body(body, notification::MAX_BYTES as u64)).await?;
    let notification = notification::parse(&body).map_err(ApiError::invalid)?;
    drop(body);
    // A handshake has no changes, but the cluster still checks the role and the corpus.
    let v1::NotifyChangesResponse { accepted, ignored, queued } =
        notify(&scope, &user, &name, notification.changes, wait.unwrap_or(true)).await?;
    let validation_response = match notification.handshake {
        Some(Handshake::EventGrid { code }) => Some(code),
        // Log the confirmation code for the administrator. Returning it would not help, because SNS discards the
        // response.
        Some(Handshake::Sns { topic, code }) => {
            tracing::warn!(tenant = %scope.tenant(), corpus = %name, topic, code, "SNS subscription needs confirmation");
            None
        }
        None => None,
    };
    let status = if queued && accepted > 0 { StatusCode::ACCEPTED } else { StatusCode::OK };
    Ok((status, Json(EventsAccepted { accepted, ignored, validation_response })))
}

/// Validate a CloudEvents subscription
///
/// Answers the validation handshake of the CloudEvents webhook specification. Event Grid sends it for subscriptions
/// that use the CloudEvents schema.
#[utoipa::path(options, path = "/tenants/{tenant}/corpora/{name}/events", operation_id = "validate_events_subscription",
    tag = "corpora", params(EventsPath),
    responses(
        (status = 200, description = "The corpus accepts events from this sender"),
        (status = 404, description = "There is no such corpus"),
        (status = 409, description = "The corpus's event source is not `webhook`"),
    ))]
async fn validate(
    scope: Scope,
    user: Authenticated,
    Path(EventsPath { name }): Path<EventsPath>,
    request: HeaderMap,
) -> Result<HeaderMap, ApiError> {
    notify(&scope, &user, &name, Changes::default(), true).await?;
    let mut headers = HeaderMap::new();
    headers.insert(header::ALLOW, HeaderValue::from_static("POST, OPTIONS"));
    if let Some(origin) = request.get("webhook-request-origin") {
        headers.insert("webhook-allowed-origin", origin.clone());
        headers.insert("webhook-allowed-rate", HeaderValue::from_static("*"));
    }
    Ok(headers)
}

async fn notify(
    scope: &Scope,
    user: &Authenticated,
    corpus: &Name,
    changes: Changes,
    wait: bool,
) -> Result<v1::NotifyChangesResponse, ApiError> {
    let Changes { keys, objects, relist } = changes;
    let objects =
        objects.into_iter().map(|object| v1::ChangedObject { bucket: object.bucket, name: object.key.into() });
    let (cluster, changes) = (scope.cluster(), v1::Changes { keys, objects: objects.collect(), relist });
    let token_expires_at_ms = user.token_id().and_then(|_| user.expires_at.as_millisecond().try_into().ok());
    let (key, expiry) = (cluster.key(corpus), token_expires_at_ms.unwrap_or(0));
    let call =
        if wait { cluster.notify_changes(key, changes, expiry) } else { cluster.queue_changes(key, changes, expiry) };
    Ok(call.await?)
}
