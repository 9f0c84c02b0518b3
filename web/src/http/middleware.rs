//! The middleware around every route: origin checks, authentication, limits, security headers, auditing and metrics.

use std::{any::Any, time::Duration};

use axum::{
    Extension,
    body::Body,
    extract::{MatchedPath, Request, State},
    http::{HeaderMap, HeaderValue, header, request::Parts},
    middleware::Next,
    response::{IntoResponse as _, Response},
};
use http_body_util::BodyExt as _;
use service::ConnectionPermit;
use tokio::time::{Instant, timeout};
use tokio_util::task::TaskTracker;

use super::{
    Peer,
    audit::{RequestSummary, Sender},
    origins,
};
use crate::{
    ApiError, AppState,
    api::{
        self,
        events::{credentials, losses::Delivery},
    },
    login::{self, Authentication, LoginMethod, OnOutage},
    memory,
    refusals::Refusal,
};

/// Timeout for starting the response to a request without valid credentials.
const ANONYMOUS_TIMEOUT: Duration = Duration::from_secs(45);
/// Timeout for starting the response to an authenticated request. It is long because reading a file may have to wait
/// for a worker.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5 * 60);
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Default response headers. Each header is added unless the response already has it.
const DEFAULT_HEADERS: [(&str, &str); 7] = [
    ("cache-control", "no-store"),
    ("content-security-policy", "default-src 'none'; frame-ancestors 'none'"),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    // `no-referrer` is not used, because browsers could then send `Origin: null` even in same-origin requests.
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

/// Guards that must stay alive until the response has been sent.
type Guards = Vec<Box<dyn Any + Send>>;

pub(super) async fn handle(
    State((state, requests)): State<(AppState, TaskTracker)>,
    Extension(Peer(connection)): Extension<Peer>,
    Extension(permit): Extension<ConnectionPermit>,
    request: Request,
    next: Next,
) -> Response {
    let (started, route) = (Instant::now(), request.extensions().get::<MatchedPath>().cloned());
    let mut guards: Guards = vec![Box::new(requests.token())];
    let (mut parts, body) = request.into_parts();
    let peer = Peer(state.trusted_proxies.client_address(connection, &parts.headers));
    parts.extensions.insert(peer);
    let (delivery, mut summary) = (Delivery::of(&parts), RequestSummary::new(&parts, peer));
    let request = Request::from_parts(parts, body);
    let response = Box::pin(run(&state, &mut summary, &permit, &mut guards, delivery.as_ref(), request, next)).await;
    let mut response = response.into_response();
    if let Some(delivery) = delivery {
        delivery.record_response(&state, response.status());
    }
    add_default_headers(response.headers_mut(), state.origins.is_https());
    if credentials::is_events_route(route.as_ref()) {
        credentials::challenge(&mut response);
    }
    let route = route.as_ref().map_or("other", MatchedPath::as_str);
    if let Some(refusal) = response.extensions_mut().remove::<Refusal>() {
        summary.record(&state, route, refusal);
    }
    state.metrics.record_request(route, response.status(), started.elapsed());
    response.map(|body| {
        // Move the guards into a closure on the body, so that they live until the body is dropped. `map_err` is used
        // because, unlike `map_frame`, it preserves the body's length.
        Body::new(body.map_err(move |error| {
            let _ = &guards;
            error
        }))
    })
}

async fn run(
    state: &AppState,
    summary: &mut RequestSummary,
    permit: &ConnectionPermit,
    guards: &mut Guards,
    delivery: Option<&Delivery>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if state.stop.is_cancelled() {
        return Err(ApiError::unavailable("the server is shutting down; try again"));
    }
    let (mut parts, body) = request.into_parts();
    state.origins.check_host(&parts)?;
    let mut time_limit = ANONYMOUS_TIMEOUT;
    if parts.uri.path().starts_with(api::PREFIX) {
        let authentication = authenticate(state, &parts, summary).await?;
        if let Ok(user) = &authentication.0 {
            if let Some(delivery) = delivery {
                delivery.record_sender(state, user);
            }
            if user.method != LoginMethod::Token {
                origins::check_csrf_header(&parts)?;
            }
            guards.push(Box::new(state.rate_limits.start_request(user)?));
            let route = parts.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
            if user.is_ingest_only() {
                api::ingest::check(&parts.method, route)?;
            }
            if user.is_verdict_only() {
                api::verdicts::check(&parts.method, route)?;
            }
            // Only authenticated requests protect a connection from eviction, so that anonymous clients cannot occupy
            // every connection.
            guards.push(Box::new(permit.start_request()));
            let is_upload = parts.headers.get(header::CONTENT_TYPE).is_some_and(|it| it == "application/octet-stream");
            time_limit = if is_upload { UPLOAD_TIMEOUT } else { REQUEST_TIMEOUT };
        }
        parts.extensions.insert(authentication);
    }
    let response = memory::run(state, summary.tenant.as_ref(), Request::from_parts(parts, body), next);
    let response = timeout(time_limit, Box::pin(response)).await;
    response.map_err(|_| ApiError::unavailable(format!("the request timed out after {} s", time_limit.as_secs())))?
}

/// Identifies the sender of an API request. Invalid credentials are no error here, because some routes need none.
async fn authenticate(
    state: &AppState,
    parts: &Parts,
    summary: &mut RequestSummary,
) -> Result<Authentication, ApiError> {
    let sender = credentials::sender_token(parts);
    // Skip the origin check if the request carries an explicit token, because such a request cannot be CSRF.
    // CloudEvents senders set `Origin` and would otherwise be rejected.
    if sender.as_ref().is_none_or(|token| token.is_ambient) {
        state.origins.check_origin(parts)?;
    }
    let token =
        sender.as_ref().map(|token| token.secret.as_str()).or_else(|| login::bearer_token(state, &parts.headers));
    // The UI must be able to load and to log out during an outage. Only a tenant's routes return its data.
    let is_for_tenant = parts.uri.path().strip_prefix(api::PREFIX).is_some_and(|path| path.starts_with("/tenants/"));
    let on_outage = if is_for_tenant { OnOutage::Refuse } else { OnOutage::UseLastKnown };
    let user = match token {
        Some(token) => login::authenticate_token(state, token, summary.peer).await,
        None => login::authenticate_session(state, &parts.headers, on_outage).await,
    };
    summary.sender = match &user {
        Ok(user) => Sender::User(user.clone()),
        Err(_) => token.and_then(|token| token.parse().ok()).map_or(Sender::Anonymous, Sender::RejectedToken),
    };
    Ok(Authentication(user))
}

fn add_default_headers(headers: &mut HeaderMap, is_https: bool) {
    let strict_transport = is_https.then_some(("strict-transport-security", "max-age=31536000"));
    for (name, value) in DEFAULT_HEADERS.into_iter().chain(strict_transport) {
        headers.entry(name).or_insert(HeaderValue::from_static(value));
    }
}
