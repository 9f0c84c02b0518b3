//! Logging in and out, and the current session.

mod login;
mod types;

use std::{collections::BTreeSet, time::Duration};

use ::types::Tenant;
use auth::rbac::RPC_RULES;
use axum::extract::State;
use protocol::v1;
use tokio::time::timeout;
use utoipa_axum::{router::OpenApiRouter, routes};

use self::types::{Session, SessionAccess, SessionTenant};
use crate::{
    ApiError, AppState, Json, Time, UserRole,
    login::{Authenticated, Grant},
};

/// Timeout for listing the cluster's tenants. After a timeout, the session is returned without that list, so that the
/// UI still loads during an outage.
const TENANTS_TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn routes() -> OpenApiRouter<AppState> {
    login::routes().routes(routes!(get_session))
}

/// Get the current user
///
/// If the user has access to all tenants, `tenants` lists `default` and every tenant that has a corpus or a ruleset.
#[utoipa::path(get, path = "/session", operation_id = "get_session", tag = "session",
    responses((status = 200, description = "The user and the user's roles", body = Session)))]
async fn get_session(State(state): State<AppState>, user: Authenticated) -> Json<Session> {
    let mut names: BTreeSet<_> = user.grants.iter().filter_map(|grant| grant.tenant.clone()).collect();
    let everywhere = user.grants.iter().find(|grant| grant.tenant.is_none());
    names.extend(everywhere.map(|_| Tenant::default()));
    // A user who has only some tenants needs the listing only to choose between `default` and the others.
    let listing_grant = everywhere.or_else(|| user.grant_for(&Tenant::default()).filter(|_| names.len() > 1));
    let active = match listing_grant {
        Some(grant) => timeout(TENANTS_TIMEOUT, active_tenants(&state, &user, grant)).await.ok().and_then(Result::ok),
        None => None,
    };
    names.extend(active.iter().flatten().filter(|tenant| user.grant_for(tenant).is_some()).cloned());
    let describe = |tenant: &Tenant| {
        let role = user.grant_for(tenant)?.role;
        Some(SessionTenant { name: tenant.to_string(), role, permissions: permissions(role) })
    };
    Json(Session {
        user: user.name.to_string(),
        method: user.method,
        expires_at: Time(user.expires_at),
        tenants: names.iter().filter_map(describe).collect(),
        initial_tenant: initial_tenant(&names, active.as_ref()).to_string(),
        other_tenants: everywhere.map(|grant| SessionAccess { role: grant.role, permissions: permissions(grant.role) }),
        version: env!("CARGO_PKG_VERSION"),
    })
}

/// Chooses the tenant to open first. `active` holds the tenants that have a corpus or a ruleset, if they are known.
fn initial_tenant(names: &BTreeSet<Tenant>, active: Option<&BTreeSet<Tenant>>) -> Tenant {
    let default = Tenant::default();
    let rank = |name: &&Tenant| {
        let is_empty = active.is_some_and(|active| !active.contains(*name));
        // `default` is the first of the tenants in use, and the last of the empty ones.
        (is_empty, (**name == default) == is_empty)
    };
    names.iter().min_by_key(rank).cloned().unwrap_or_default()
}

/// Returns the tenants that have a corpus or a ruleset. Behind a router, tenants in unreachable cells are omitted.
async fn active_tenants(state: &AppState, user: &Authenticated, grant: &Grant) -> Result<BTreeSet<Tenant>, ApiError> {
    let cluster = state.clusters.client(&state.clusters.identity(&user.name, grant), None, &Tenant::default()).await?;
    // Both requests share one timeout.
    let keys = cluster.call_with(TENANTS_TIMEOUT, |channel| async move {
        let corpora = channel.send(v1::ListCorporaRequest::default()).await?.into_inner().corpora;
        let rulesets = channel.send(v1::ListRulesetsRequest::default()).await?.into_inner().rulesets;
        let keys = corpora.into_iter().map(|corpus| corpus.key).chain(rulesets.into_iter().map(|ruleset| ruleset.key));
        Ok(keys.flatten().collect::<Vec<_>>())
    });
    let keys = keys.await.map_err(client::Error::request("list the tenants"))?;
    Ok(keys.into_iter().filter_map(|key| key.tenant.parse().ok()).collect())
}

/// Returns the RPCs that can be made through the web server with `role`.
fn permissions(role: UserRole) -> Vec<&'static str> {
    let allowed = RPC_RULES.iter().filter(|rule| !rule.cluster_scoped && rule.roles.contains(&role.into()));
    allowed.map(|rule| rule.name).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn empty_default_tenant_is_opened_last() {
        let set =
            |names: &str| names.split_whitespace().map(|name| name.parse().unwrap()).collect::<BTreeSet<Tenant>>();
        for (names, active, expected) in [
            ("default", Some(""), "default"),
            ("blue default red", Some("blue default"), "default"),
            ("blue default red", Some("red"), "red"),
            ("default red", Some(""), "red"),
            ("blue default", None, "default"),
            ("blue red", None, "blue"),
        ] {
            assert_eq!(initial_tenant(&set(names), active.map(set).as_ref()).to_string(), expected, "{names}");
        }
    }
}
