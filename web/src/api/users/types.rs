//! Requests and responses for users.

use protocol::v1;
use serde::{Deserialize, Serialize};
use types::Name;
use utoipa::{IntoParams, ToSchema};

use crate::{Time, api::common::non_empty};

/// A known user, in one tenant or in all tenants.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct User {
    /// The user's name, as in the audit log.
    name: String,
    /// The tenant to which this entry applies, or null for all tenants.
    #[schema(required)]
    tenant: Option<String>,
    /// The role that the user last had, or `none` if the user has lost it. Null if it is unknown.
    #[schema(required)]
    role: Option<String>,
    /// The number of the user's valid API tokens.
    tokens: u64,
    /// Null unless the user is removed.
    #[schema(required)]
    removed_at: Option<Time>,
    #[schema(required)]
    removed_by: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct UserList {
    pub(super) items: Vec<User>,
    /// Always null, because the list has one page.
    #[schema(required)]
    pub(super) next_cursor: Option<String>,
    /// The cells that did not respond. The list omits users that are known only to those cells.
    pub(super) missing_cells: Vec<String>,
}

/// The effect of removing a user.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RemovedUser {
    /// The number of API tokens that no longer work.
    pub(super) tokens_ended: u64,
    /// Whether the user has a role for all tenants, which a removal from one tenant does not end.
    pub(super) keeps_role_in_all_tenants: bool,
    /// The cells that did not respond. They apply the removal when they are reachable again.
    pub(super) missing_cells: Vec<String>,
}

/// The effect of restoring a user.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct RestoredUser {
    pub(super) was_removed: bool,
    /// The cells that did not respond. They apply the change when they are reachable again.
    pub(super) missing_cells: Vec<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct UserPath {
    /// The user's name.
    #[param(value_type = String, example = "oncall")]
    pub(super) name: Name,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ListQuery {
    /// List the users of all tenants. Requires the admin role for all tenants. Default: false.
    pub(super) all_tenants: Option<bool>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ChangeQuery {
    /// Apply the change to all tenants. Requires the admin role for all tenants. Default: false.
    pub(super) all_tenants: Option<bool>,
    /// Accept a name that `list_users` does not return. Default: false.
    pub(super) force: Option<bool>,
}

impl From<v1::KnownUser> for User {
    fn from(user: v1::KnownUser) -> Self {
        Self {
            name: user.name,
            tenant: non_empty(user.tenant),
            role: non_empty(user.role),
            tokens: user.tokens.into(),
            removed_at: Time::from_optional_ms(user.removed_at_ms),
            removed_by: non_empty(user.removed_by),
        }
    }
}

/// The suggested assignees.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct AssigneeList {
    /// The users' names, sorted.
    pub(super) items: Vec<String>,
}
