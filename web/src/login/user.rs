//! An authenticated user and the user's roles.

use std::{sync::Arc, time::Duration};

use auth::identity::Role;
use axum::{extract::FromRequestParts, http::request::Parts};
use client::tokens::{Token, TokenSecret};
use jiff::Timestamp;
use protocol::v1;
use serde::{Deserialize, Serialize};
use types::{Name, Tenant};
use utoipa::ToSchema;

use super::{OnOutage, key::SealId};
use crate::{ApiError, AppState, UserRole};

/// Interval between checks that the user of a long-running response is still logged in.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A role in one tenant, or in all tenants if `tenant` is `None`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
// Serialized as a tuple, to keep cookies and links short.
#[serde(from = "(Option<Tenant>, UserRole)", into = "(Option<Tenant>, UserRole)")]
pub(crate) struct Grant {
    pub(crate) tenant: Option<Tenant>,
    pub(crate) role: UserRole,
}

impl From<(Option<Tenant>, UserRole)> for Grant {
    fn from((tenant, role): (Option<Tenant>, UserRole)) -> Self {
        Self { tenant, role }
    }
}

impl From<Grant> for (Option<Tenant>, UserRole) {
    fn from(grant: Grant) -> Self {
        (grant.tenant, grant.role)
    }
}

impl From<&Grant> for v1::UserGrant {
    fn from(grant: &Grant) -> Self {
        let tenant = grant.tenant.as_ref().map(Tenant::to_string).unwrap_or_default();
        Self { tenant, role: Role::from(grant.role).to_string() }
    }
}

/// The way in which a user has logged in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(crate) enum LoginMethod {
    Link,
    Oidc,
    Token,
}

/// The authenticated user of a request. This extractor rejects requests without a valid session cookie or API token.
#[derive(Clone, Debug)]
pub(crate) struct Authenticated {
    pub(crate) name: Name,
    pub(crate) grants: Vec<Grant>,
    pub(crate) method: LoginMethod,
    pub(crate) expires_at: Timestamp,
    pub(super) credential: Credential,
}

#[derive(Clone, Debug)]
pub(super) enum Credential {
    Session { id: SealId, started_at_ms: u64 },
    Token { secret: Arc<TokenSecret>, token: Arc<Token> },
}

/// The result of authenticating a request. The middleware stores the result in the request's extensions.
#[derive(Clone, Debug)]
pub(crate) struct Authentication(pub(crate) Result<Authenticated, ApiError>);

impl FromRequestParts<AppState> for Authenticated {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &AppState) -> Result<Self, ApiError> {
        let authentication = parts.extensions.get::<Authentication>();
        authentication.map_or_else(|| Err(ApiError::unauthenticated("log in first")), |result| result.0.clone())
    }
}

impl Authenticated {
    /// Returns the grant that gives the user the highest role in `tenant`. If roles are equal, a grant for all tenants
    /// takes precedence.
    pub(crate) fn grant_for(&self, tenant: &Tenant) -> Option<&Grant> {
        let grants = self.grants.iter().filter(|grant| grant.tenant.as_ref().is_none_or(|own| own == tenant));
        grants.max_by_key(|grant| (grant.role, grant.tenant.is_none()))
    }

    /// Returns the message for a request to a tenant in which the user has no role.
    pub(crate) fn explain_no_role(&self, tenant: &Tenant) -> String {
        match (self.token_id(), &self.grants[..]) {
            (Some(_), [Grant { tenant: Some(own), .. }]) => {
                format!("the token is for tenant {own}, not {tenant}; check the tenant in the URL")
            }
            _ => format!("{} has no role in tenant {tenant}", self.name),
        }
    }

    /// Returns the ID of the API token with which the user has authenticated, if any.
    pub(crate) fn token_id(&self) -> Option<&str> {
        match &self.credential {
            Credential::Token { token, .. } => Some(&token.id),
            Credential::Session { .. } => None,
        }
    }

    /// Returns whether the user has sent an API token that can only send events and upload files.
    pub(crate) fn is_ingest_only(&self) -> bool {
        matches!(&self.credential, Credential::Token { token, .. } if token.ingest_only)
    }

    pub(crate) fn is_verdict_only(&self) -> bool {
        matches!(&self.credential, Credential::Token { token, .. } if token.verdict_only)
    }

    /// Completes when the session or the token has expired, was revoked, or has lost a role.
    pub(crate) async fn invalidated(&self, state: &AppState) {
        while self.token_id().is_some() || Timestamp::now() < self.expires_at {
            tokio::time::sleep(RECHECK_INTERVAL).await;
            if Box::pin(self.has_changed(state)).await {
                return;
            }
        }
    }

    /// Returns whether the user's grants are out of date. An outage of the cluster changes nothing.
    async fn has_changed(&self, state: &AppState) -> bool {
        match &self.credential {
            Credential::Session { id, started_at_ms } => {
                let standing = state.login.sessions.standing(state, self, *id, *started_at_ms, OnOutage::UseLastKnown);
                standing.await.is_ok_and(|standing| !self.grants.iter().all(|grant| standing.keeps(grant)))
            }
            Credential::Token { secret, token } => {
                let current = state.login.api_tokens.look_up(state, secret, None).await;
                current.is_ok_and(|current| current.is_none_or(|current| current.role != token.role))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grant(tenant: Option<&str>, role: UserRole) -> Grant {
        Grant { tenant: tenant.map(|name| name.parse().unwrap()), role }
    }

    #[test]
    fn role_in_one_tenant_does_not_extend_to_others() {
        let (admin, viewer) = (grant(Some("red"), UserRole::Admin), grant(None, UserRole::Viewer));
        let mut user = Authenticated {
            name: "analyst".parse().unwrap(),
            grants: vec![admin.clone(), grant(Some("green"), UserRole::Viewer)],
            method: LoginMethod::Oidc,
            expires_at: Timestamp::MAX,
            credential: Credential::Session { id: SealId::default(), started_at_ms: 0 },
        };
        assert_eq!(user.grant_for(&"blue".parse().unwrap()), None);
        user.grants.insert(0, viewer.clone());
        let grants = ["red", "green", "blue"].map(|tenant| user.grant_for(&tenant.parse().unwrap()));
        assert_eq!(grants, [Some(&admin), Some(&viewer), Some(&viewer)]);
    }
}
