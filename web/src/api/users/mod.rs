//! Listing, removing and restoring users. The cluster records removals and enforces them.

mod types;

use std::collections::BTreeSet;

use ::types::{Name, Tenant};
use auth::identity::Role;
use protocol::v1;
use scheduling::user_key;
use utoipa_axum::{router::OpenApiRouter, routes};

use self::types::{AssigneeList, ChangeQuery, ListQuery, RemovedUser, RestoredUser, User, UserList, UserPath};
use crate::{ApiError, AppState, Json, Path, Query, Scope};

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new()
        .routes(routes!(list_users))
        .routes(routes!(remove_user))
        .routes(routes!(restore_user))
        .routes(routes!(list_assignees))
}

/// List users
///
/// Returns the users who have logged in, own an API token, appear in recent audit records or were removed. Requires the
/// admin role.
#[utoipa::path(get, path = "/tenants/{tenant}/users", operation_id = "list_users", tag = "users", params(ListQuery),
    responses((status = 200, description = "The users", body = UserList)))]
async fn list_users(scope: Scope, Query(query): Query<ListQuery>) -> Result<Json<UserList>, ApiError> {
    let list = scope.cluster().users(selected_tenant(&scope, query.all_tenants)?).await?;
    let items = list.users.into_iter().map(User::from).collect();
    Ok(Json(UserList { items, next_cursor: None, missing_cells: list.missing_cells }))
}

/// Suggest assignees
///
/// Returns the caller, and the known users who have at least the analyst role in the tenant. Findings can also be
/// assigned to other names.
#[utoipa::path(get, path = "/tenants/{tenant}/assignees", operation_id = "list_assignees", tag = "users",
    responses((status = 200, description = "The names", body = AssigneeList)))]
async fn list_assignees(scope: Scope) -> Result<Json<AssigneeList>, ApiError> {
    scope.require("Users/ListAssignees")?;
    let mut names = BTreeSet::from_iter(scope.cluster().assignees().await?);
    names.insert(scope.identity().name.to_string());
    Ok(Json(AssigneeList { items: names.into_iter().collect() }))
}

/// Remove a user
///
/// Ends the user's sessions, login links and API tokens within seconds, and refuses the user's logins and client
/// certificates until the user is restored. Requires the admin role.
#[utoipa::path(post, path = "/tenants/{tenant}/users/{name}/remove", operation_id = "remove_user", tag = "users",
    params(UserPath, ChangeQuery),
    responses(
        (status = 200, description = "The user is removed", body = RemovedUser),
        (status = 404, description = "The cluster knows no such user"),
        (status = 409, description = "The cluster is being upgraded"),
    ))]
async fn remove_user(
    scope: Scope,
    Path(UserPath { name }): Path<UserPath>,
    Query(query): Query<ChangeQuery>,
) -> Result<Json<RemovedUser>, ApiError> {
    let tenant = check_change(&scope, &name, &query).await?;
    let response = scope.cluster().remove_user(tenant, &name).await?;
    Ok(Json(RemovedUser {
        tokens_ended: response.tokens_ended.into(),
        keeps_role_in_all_tenants: response.keeps_role_in_all_tenants,
        missing_cells: response.missing_cells,
    }))
}

/// Restore a user
///
/// Allows a removed user to log in again, and accepts the user's unexpired client certificates. Earlier sessions, login
/// links and API tokens stay invalid. Requires the admin role.
#[utoipa::path(post, path = "/tenants/{tenant}/users/{name}/restore", operation_id = "restore_user", tag = "users",
    params(UserPath, ChangeQuery),
    responses(
        (status = 200, description = "The user is not removed any more", body = RestoredUser),
        (status = 404, description = "The cluster knows no such user"),
        (status = 409, description = "The cluster is being upgraded"),
    ))]
async fn restore_user(
    scope: Scope,
    Path(UserPath { name }): Path<UserPath>,
    Query(query): Query<ChangeQuery>,
) -> Result<Json<RestoredUser>, ApiError> {
    let tenant = check_change(&scope, &name, &query).await?;
    let response = scope.cluster().restore_user(tenant, &name).await?;
    Ok(Json(RestoredUser { was_removed: response.was_removed, missing_cells: response.missing_cells }))
}

/// Returns the tenant to which a request applies, or `None` for all tenants.
fn selected_tenant(scope: &Scope, all_tenants: Option<bool>) -> Result<Option<&Tenant>, ApiError> {
    if all_tenants != Some(true) {
        return Ok(Some(scope.tenant()));
    }
    // The cluster would apply the request to the user's own tenant instead of refusing it.
    if scope.identity().tenant.is_some() || scope.identity().role != Role::Admin {
        return Err(ApiError::forbidden("all_tenants requires the admin role for all tenants"));
    }
    Ok(None)
}

/// Checks the parameters of a removal or a restoration, and returns its tenant.
async fn check_change<'a>(scope: &'a Scope, name: &Name, query: &ChangeQuery) -> Result<Option<&'a Tenant>, ApiError> {
    let tenant = selected_tenant(scope, query.all_tenants)?;
    if query.force != Some(true) {
        check_known(name, &scope.cluster().users(tenant).await?)?;
    }
    Ok(tenant)
}

/// Rejects an unknown name, so that a typing error does not look like a successful removal.
fn check_known(name: &Name, list: &v1::ListUsersResponse) -> Result<(), ApiError> {
    let is_same = |user: &v1::KnownUser| {
        user.name == name.as_str() || (!user.exact_name && user_key(&user.name) == user_key(name.as_str()))
    };
    if list.users.iter().any(is_same) {
        return Ok(());
    }
    if list.missing_cells.is_empty() {
        return Err(ApiError::not_found(format!("there is no user {name}; check the name, or pass force=true")));
    }
    let cells = list.missing_cells.join(", ");
    Err(ApiError::unavailable(format!(
        "found no user {name}, but some cells did not respond ({cells}); try again, or pass force=true"
    )))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorCode;

    #[test]
    fn name_is_unknown_only_if_every_cell_responded() {
        let user = v1::KnownUser { name: "oncall-3f2a9c81d07e".to_owned(), ..Default::default() };
        let mut list = v1::ListUsersResponse { users: vec![user], missing_cells: Vec::new() };
        let check = |name: &str, list: &v1::ListUsersResponse| {
            check_known(&name.parse().unwrap(), list).map_err(|error| error.code)
        };
        assert_eq!(check("renamed-3f2a9c81d07e", &list), Ok(()));
        assert_eq!(check("oncall", &list), Err(ErrorCode::NotFound));
        list.users[0].exact_name = true;
        assert_eq!(check("renamed-3f2a9c81d07e", &list), Err(ErrorCode::NotFound));
        list.missing_cells.push("b".to_owned());
        assert_eq!(check("oncall", &list), Err(ErrorCode::Unavailable));
    }
}
