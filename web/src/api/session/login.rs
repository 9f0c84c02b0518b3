//! The routes that start and end a browser's session. They need no credentials.

use axum::{
    Extension,
    extract::State,
    http::{HeaderMap, StatusCode},
    response::{AppendHeaders, IntoResponse, Redirect, Response},
};
use utoipa_axum::{
    router::{OpenApiRouter, UtoipaMethodRouterExt as _},
    routes,
};

use super::types::{AuthConfig, LinkLogin, OidcCallback, OidcProvider, OidcStart};
use crate::{
    ApiError, AppState, ErrorCode, Json, Query,
    http::Peer,
    json_limit,
    login::oidc::{Failure, FailureKind, Oidc, Step},
    refusals::{Check, Refusal},
};

const MAX_LINK_BYTES: u64 = 4096;

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(get_auth_config))
        .routes(routes!(log_in_with_link).layer(json_limit(MAX_LINK_BYTES)))
        .routes(routes!(start_oidc_login))
        .routes(routes!(finish_oidc_login))
        .routes(routes!(log_out))
}

/// List the ways to log in
#[utoipa::path(get, path = "/auth/config", operation_id = "get_auth_config", tag = "session",
    responses((status = 200, description = "The configured login methods", body = AuthConfig)))]
async fn get_auth_config(State(state): State<AppState>) -> Json<AuthConfig> {
    Json(AuthConfig { oidc: state.login.oidc.as_ref().map(|oidc| OidcProvider { name: oidc.name().to_owned() }) })
}

/// Log in with a login link
#[utoipa::path(post, path = "/auth/link", operation_id = "log_in_with_link", tag = "session", request_body = LinkLogin,
    responses(
        (status = 204, description = "The session cookie is set"),
        (status = 401, description = "The link is invalid, has expired or was already used, or its user was removed"),
    ))]
async fn log_in_with_link(
    State(state): State<AppState>,
    Extension(peer): Extension<Peer>,
    Json(link): Json<LinkLogin>,
) -> Result<impl IntoResponse, ApiError> {
    let cookie = state.login.sessions.redeem_link(&state, &link.token).await;
    if cookie.as_ref().is_err_and(|error| error.code == ErrorCode::Unauthenticated) {
        state.rate_limits.count_attempt(peer)?;
    }
    Ok((StatusCode::NO_CONTENT, [cookie?]))
}

/// Start logging in with OpenID Connect
#[utoipa::path(get, path = "/auth/oidc/start", operation_id = "start_oidc_login", tag = "session", params(OidcStart),
    responses(
        (status = 303, description = "A redirect to the provider, or to `/login?error=CODE`"),
        (status = 404, description = "OpenID Connect is not configured"),
    ))]
async fn start_oidc_login(State(state): State<AppState>, Query(query): Query<OidcStart>) -> Result<Response, ApiError> {
    Ok(redirect(Box::pin(oidc(&state)?.start(query.return_to)).await))
}

/// Finish logging in with OpenID Connect
///
/// Register this URL with the provider as the redirect URI.
#[utoipa::path(get, path = "/auth/oidc/callback", operation_id = "finish_oidc_login", tag = "session",
    params(OidcCallback),
    responses(
        (status = 303, description = "A redirect to the UI with the session cookie, or to `/login?error=CODE`"),
        (status = 404, description = "OpenID Connect is not configured"),
    ))]
async fn finish_oidc_login(
    State(state): State<AppState>,
    headers: HeaderMap,
    Query(query): Query<OidcCallback>,
) -> Result<Response, ApiError> {
    let oidc = oidc(&state)?;
    let step = match query {
        OidcCallback { error: Some(error), .. } => Err(Failure::from_provider(&error)),
        OidcCallback { code: Some(code), state: Some(login), .. } => {
            Box::pin(oidc.finish(&state, &headers, code, &login)).await
        }
        OidcCallback { .. } => Err(FailureKind::Failed.because("the callback lacks the code or the state")),
    };
    let refusal = step.as_ref().err().map(|failure| Refusal {
        check: Check::Login,
        reason: failure.kind.code().to_owned(),
        user: failure.user.clone(),
    });
    Ok((refusal.map(Extension), redirect(step)).into_response())
}

/// Log out
#[utoipa::path(post, path = "/auth/logout", operation_id = "log_out", tag = "session",
    responses((status = 204, description = "The session, if there was one, has ended")))]
async fn log_out(State(state): State<AppState>, headers: HeaderMap) -> impl IntoResponse {
    (StatusCode::NO_CONTENT, [state.login.sessions.end(&state, &headers).await])
}

fn oidc(state: &AppState) -> Result<&Oidc, ApiError> {
    let oidc = state.login.oidc.as_ref();
    oidc.ok_or_else(|| ApiError::not_found("OpenID Connect is not configured; start the server with --oidc-config"))
}

fn redirect(step: Result<Step, Failure>) -> Response {
    match step {
        Ok(Step { cookies, location }) => (AppendHeaders(cookies), Redirect::to(&location)).into_response(),
        Err(Failure { kind, reason, .. }) => {
            tracing::warn!(?reason, "OpenID Connect login failed");
            Redirect::to(&format!("/login?error={}", kind.code())).into_response()
        }
    }
}
