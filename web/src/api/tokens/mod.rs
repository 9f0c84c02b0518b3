//! Creating, listing and revoking API tokens. The cluster decides which tokens a user may manage.

mod types;

use std::time::Duration;

use axum::http::StatusCode;
use utoipa_axum::{router::OpenApiRouter, routes};

use self::types::{CreateToken, CreatedToken, Token, TokenPath};
use crate::{ApiError, AppState, Json, Page, Path, Scope, UserRole};

const DEFAULT_LIFETIME_DAYS: u32 = 90;
const DAY: Duration = Duration::from_secs(24 * 3600);

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new().routes(routes!(list_tokens, create_token)).routes(routes!(revoke_token))
}

/// List API tokens
///
/// Returns the user's unexpired tokens, newest first. An admin gets all of the tenant's tokens. A request that is
/// authenticated with a non-admin token gets only that token.
#[utoipa::path(get, path = "/tenants/{tenant}/tokens", operation_id = "list_tokens", tag = "tokens",
    responses((status = 200, description = "The tokens", body = Page<Token>)))]
async fn list_tokens(scope: Scope) -> Result<Json<Page<Token>>, ApiError> {
    Ok(Json(Page::all(scope.cluster().tokens().await?.into_iter().map(Token::from).collect())))
}

/// Create an API token
///
/// The token belongs to the user and is valid only in this tenant. A request that is authenticated with a token cannot
/// create tokens.
#[utoipa::path(post, path = "/tenants/{tenant}/tokens", operation_id = "create_token", tag = "tokens",
    request_body = CreateToken,
    responses(
        (status = 201, description = "The token and its secret", body = CreatedToken),
        (status = 404, description = "The site has no such tenant yet"),
        (status = 409, description = "There are too many tokens, or the cluster is being upgraded")))]
async fn create_token(
    scope: Scope,
    Json(request): Json<CreateToken>,
) -> Result<(StatusCode, Json<CreatedToken>), ApiError> {
    let lifetime = DAY * request.expires_in_days.unwrap_or(DEFAULT_LIFETIME_DAYS);
    let (cluster, name) = (scope.cluster(), &request.name);
    let (secret, token) = match (request.ingest_only == Some(true), request.verdict_only == Some(true), request.role) {
        (false, false, role) => cluster.create_token(name, role.map(Into::into), lifetime).await?,
        (true, false, None | Some(UserRole::Analyst)) => cluster.create_ingest_token(name, lifetime).await?,
        (false, true, None | Some(UserRole::Analyst)) => cluster.create_verdict_token(name, lifetime).await?,
        _ => return Err(ApiError::invalid("set only one of `role`, `ingest_only` and `verdict_only`")),
    };
    Ok((StatusCode::CREATED, Json(CreatedToken { token: token.into(), secret: secret.expose() })))
}

/// Revoke an API token
///
/// Every web server rejects the token within 2 seconds.
#[utoipa::path(delete, path = "/tenants/{tenant}/tokens/{id}", operation_id = "revoke_token", tag = "tokens",
    params(TokenPath),
    responses(
        (status = 204, description = "The token was revoked"),
        (status = 404, description = "No token with this ID is visible to the user")))]
async fn revoke_token(scope: Scope, Path(TokenPath { id }): Path<TokenPath>) -> Result<StatusCode, ApiError> {
    scope.cluster().revoke_token(&id).await?;
    Ok(StatusCode::NO_CONTENT)
}
