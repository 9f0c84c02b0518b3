//! Sends the calls of the `Users` service to every cell, because each holds the whole access ledger, and merges the
//! responses. The site's controller later updates the cells that missed a call.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use prost::Message;
use protocol::v1;
use scheduling::{exact_subject, user_key};
use tonic::Status;

use super::Call;
use crate::{
    broadcast::{Broadcast, LOGIN_TIMEOUT},
    codec::{decode, encode},
    rules::{TenantField, UsersCall},
};

/// Timeout for a cell's response to an admin. It leaves the router time to respond within the client's 15 s timeout.
const ADMIN_TIMEOUT: Duration = Duration::from_secs(5);

impl Call {
    pub(super) async fn users(&self, call: UsersCall, request: Bytes) -> Result<Bytes, Status> {
        Ok(match call {
            UsersCall::Remove => {
                let (responses, missing) = self.as_admin(TenantField::of::<v1::RemoveUserRequest>(), &request).await?;
                encode(&merge_removals(&decode_all(&responses)?, missing))
            }
            UsersCall::Restore => {
                let (responses, missing) = self.as_admin(TenantField::of::<v1::RestoreUserRequest>(), &request).await?;
                let was_removed = decode_all::<v1::RestoreUserResponse>(&responses)?.iter().any(|it| it.was_removed);
                encode(&v1::RestoreUserResponse { was_removed, missing_cells: missing })
            }
            UsersCall::List => {
                let (responses, missing) = self.as_admin(TenantField::of::<v1::ListUsersRequest>(), &request).await?;
                encode(&v1::ListUsersResponse { users: merge_users(decode_all(&responses)?), missing_cells: missing })
            }
            UsersCall::StartLogin => encode(&merge_starts(decode_all(&self.as_web_server(&request).await?)?)),
            UsersCall::CheckLogin => encode(&merge_checks(decode_all(&self.as_web_server(&request).await?)?)),
            UsersCall::RecordAccess => self.as_web_server(&request).await.map(|_| Bytes::new())?,
        })
    }

    /// Makes an admin's call. Returns the responses, and the names of the cells that failed.
    async fn as_admin(&self, field: TenantField, request: &Bytes) -> Result<(Vec<Bytes>, Vec<String>), Status> {
        self.scope((field.get)(request)?, request).await?;
        // A change that one cell accepts spreads to all, including those that would reject the caller.
        self.router.cells.check_authentication(&self.caller)?;
        self.broadcast(request, ADMIN_TIMEOUT).all().await
    }

    /// Makes a web server's call about a login.
    async fn as_web_server(&self, request: &Bytes) -> Result<Vec<Bytes>, Status> {
        // The cells cannot check this, because they see the router's own identity.
        if self.caller.tenant().is_some() {
            return Err(Status::permission_denied("this call requires the role router for all tenants"));
        }
        self.broadcast(request, LOGIN_TIMEOUT).earliest(&self.router.background).await
    }

    fn broadcast(&self, request: &Bytes, time_limit: Duration) -> Broadcast {
        Broadcast::new(&self.router.cells, self.route.path, self.forwarded.as_ref(), request, time_limit)
    }
}

fn decode_all<T: Message + Default>(responses: &[Bytes]) -> Result<Vec<T>, Status> {
    responses.iter().map(|response| decode(response)).collect()
}

fn merge_removals(responses: &[v1::RemoveUserResponse], missing_cells: Vec<String>) -> v1::RemoveUserResponse {
    v1::RemoveUserResponse {
        tokens_ended: responses.iter().map(|it| it.tokens_ended).fold(0, u32::saturating_add),
        keeps_role_in_all_tenants: responses.iter().any(|it| it.keeps_role_in_all_tenants),
        missing_cells,
    }
}

/// Returns one row for each user and scope, sorted by name and tenant.
fn merge_users(responses: Vec<v1::ListUsersResponse>) -> Vec<v1::KnownUser> {
    let mut rows: BTreeMap<(String, String), v1::KnownUser> = BTreeMap::new();
    let mut listed: Vec<_> = responses.into_iter().flat_map(|response| response.users).collect();
    // Cells can disagree about a name, for example during an upgrade.
    let keys: BTreeSet<_> = listed.iter().filter(|it| !it.exact_name).map(|it| user_key(&it.name).to_owned()).collect();
    for user in &mut listed {
        user.exact_name &= !keys.contains(user_key(&user.name));
    }
    for user in listed {
        let subject = if user.exact_name { exact_subject(&user.name) } else { user_key(&user.name).to_owned() };
        let row = rows.entry((subject, user.tenant.clone())).or_default();
        // A cell that has never seen the user's name lists its key, which is shorter.
        if user.name.len() > row.name.len() {
            row.name = user.name;
        }
        if row.role.is_empty() {
            row.role = user.role;
        }
        if user.removed_at_ms > row.removed_at_ms {
            (row.removed_at_ms, row.removed_by) = (user.removed_at_ms, user.removed_by);
        }
        (row.tenant, row.exact_name) = (user.tenant, user.exact_name);
        row.tokens = row.tokens.saturating_add(user.tokens);
    }
    let mut users: Vec<_> = rows.into_values().collect();
    users.sort_by(|first, second| (&first.name, &first.tenant).cmp(&(&second.name, &second.tenant)));
    users
}

fn merge_starts(responses: Vec<v1::StartLoginResponse>) -> v1::StartLoginResponse {
    v1::StartLoginResponse {
        started_at_ms: responses.iter().map(|it| it.started_at_ms).max().unwrap_or_default(),
        link_used: responses.iter().any(|it| it.link_used),
        removed: responses.iter().any(|it| it.removed),
        removed_tenants: distinct(responses.into_iter().flat_map(|it| it.removed_tenants).collect()),
    }
}

fn merge_checks(responses: Vec<v1::CheckLoginResponse>) -> v1::CheckLoginResponse {
    v1::CheckLoginResponse {
        ended: responses.iter().any(|it| it.ended),
        removed_tenants: distinct(responses.into_iter().flat_map(|it| it.removed_tenants).collect()),
    }
}

fn distinct(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names.dedup();
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(texts: &[&str]) -> Vec<String> {
        texts.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn removal_counts_the_tokens_of_all_cells() {
        let response = |tokens_ended, keeps_role_in_all_tenants, missing: &[&str]| v1::RemoveUserResponse {
            tokens_ended,
            keeps_role_in_all_tenants,
            missing_cells: strings(missing),
        };
        let merged = merge_removals(&[response(2, true, &[]), response(1, false, &[])], strings(&["c"]));
        assert_eq!(merged, response(3, true, &["c"]));
    }

    #[test]
    fn users_are_merged_by_key_and_scope() {
        let user = |name: &str, tenant: &str, role: &str, tokens| v1::KnownUser {
            name: name.to_owned(),
            tenant: tenant.to_owned(),
            role: role.to_owned(),
            tokens,
            ..v1::KnownUser::default()
        };
        let removed = |user: v1::KnownUser| v1::KnownUser { removed_at_ms: 7, removed_by: "root".to_owned(), ..user };
        let cell = |users| v1::ListUsersResponse { users, missing_cells: Vec::new() };
        let (key, name) = ("0123456789ab", "zoe-0123456789ab");
        let merged = merge_users(vec![
            cell(vec![removed(user(key, "red", "", 1)), user("bob", "red", "viewer", 0)]),
            cell(vec![user(name, "red", "admin", 2), user("bob", "", "admin", 0)]),
        ]);
        let zoe = removed(user(name, "red", "admin", 3));
        assert_eq!(merged, [user("bob", "", "admin", 0), user("bob", "red", "viewer", 0), zoe]);

        let exact = |name| v1::KnownUser { exact_name: true, ..user(name, "red", "", 0) };
        let services = vec![exact("export-123456789012"), exact("oncall-123456789012")];
        assert_eq!(merge_users(vec![cell(services.clone()), cell(services.clone())]), services);
    }

    #[test]
    fn login_is_refused_if_any_cell_refuses_it() {
        let start = |started_at_ms, link_used, removed, tenants: &[&str]| v1::StartLoginResponse {
            started_at_ms,
            link_used,
            removed,
            removed_tenants: strings(tenants),
        };
        let merged = merge_starts(vec![start(9, true, false, &["red"]), start(5, false, true, &["blue", "red"])]);
        assert_eq!(merged, start(9, true, true, &["blue", "red"]));

        let check = |ended, tenants: &[&str]| v1::CheckLoginResponse { ended, removed_tenants: strings(tenants) };
        let merged = merge_checks(vec![check(true, &["red"]), check(false, &["blue", "red"])]);
        assert_eq!(merged, check(true, &["blue", "red"]));
    }
}
