//! The service that removes, restores and lists users, and that keeps logins consistent across web servers.
//!
//! All of it is recorded in the access ledger, so a cell answers for every tenant, including those of other cells.

mod directory;
mod logins;
mod removal;

use std::sync::Arc;

use protocol::v1::{self, users_server};
use scheduling::{Fact, FactKind, Ledger, State};
use tonic::{Request, Response, Status};
use types::{Name, Tenant, Timestamp};

use crate::{auth::admit, maintenance::access::wire::parse_scope, node::Node};

/// Names that are not people: the operator, unauthenticated callers, and the web server when it reports lost events
/// or adds the corpus for uploads.
const RESERVED_NAMES: [&str; 4] = ["operator", "anyone", "webhook-receiver", "upload-receiver"];
/// The call whose audit record is about the user who logged in.
const START_LOGIN: &str = "Users/StartLogin";

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl users_server::Users for Service {
    async fn remove_user(
        &self,
        request: Request<v1::RemoveUserRequest>,
    ) -> Result<Response<v1::RemoveUserResponse>, Status> {
        let (caller, v1::RemoveUserRequest { tenant, name }) = admit(request)?;
        let (scope, name) = (parse_scope(&tenant)?, parse_user(&name)?);
        Box::pin(removal::remove(&self.0, &caller, scope.as_ref(), name.as_str())).await.map(Response::new)
    }

    async fn restore_user(
        &self,
        request: Request<v1::RestoreUserRequest>,
    ) -> Result<Response<v1::RestoreUserResponse>, Status> {
        let (caller, v1::RestoreUserRequest { tenant, name }) = admit(request)?;
        let (scope, name) = (parse_scope(&tenant)?, parse_user(&name)?);
        Box::pin(removal::restore(&self.0, &caller, scope.as_ref(), name.as_str())).await.map(Response::new)
    }

    async fn list_users(
        &self,
        request: Request<v1::ListUsersRequest>,
    ) -> Result<Response<v1::ListUsersResponse>, Status> {
        let (_, v1::ListUsersRequest { tenant }) = admit(request)?;
        let scope = parse_scope(&tenant)?;
        let (state, now) = current_state(&self.0).await?;
        let users = directory::list(&state, scope.as_ref(), now);
        Ok(Response::new(v1::ListUsersResponse { users, missing_cells: Vec::new() }))
    }

    async fn list_assignees(
        &self,
        request: Request<v1::ListAssigneesRequest>,
    ) -> Result<Response<v1::ListAssigneesResponse>, Status> {
        let (_, v1::ListAssigneesRequest { tenant }) = admit(request)?;
        let tenant = parse_scope(&tenant)?.ok_or_else(|| Status::invalid_argument("the request needs a tenant"))?;
        let (state, now) = current_state(&self.0).await?;
        Ok(Response::new(v1::ListAssigneesResponse { names: directory::assignees(&state, &tenant, now) }))
    }

    async fn start_login(
        &self,
        request: Request<v1::StartLoginRequest>,
    ) -> Result<Response<v1::StartLoginResponse>, Status> {
        let (caller, request) = admit(request)?;
        Box::pin(logins::start(&self.0, &caller, request)).await.map(Response::new)
    }

    async fn check_login(
        &self,
        request: Request<v1::CheckLoginRequest>,
    ) -> Result<Response<v1::CheckLoginResponse>, Status> {
        let (caller, request) = admit(request)?;
        logins::check(&self.0, &caller, &request).await.map(Response::new)
    }

    async fn record_access(
        &self,
        request: Request<v1::RecordAccessRequest>,
    ) -> Result<Response<v1::RecordAccessResponse>, Status> {
        let (caller, request) = admit(request)?;
        Box::pin(logins::record(&self.0, &caller, request)).await?;
        Ok(Response::new(v1::RecordAccessResponse {}))
    }
}

/// Returns the leader's state, which includes every acknowledged change, and the cluster time.
async fn current_state(node: &Node) -> Result<(State, Timestamp), Status> {
    node.replica.ensure_leader().await?;
    Ok((node.replica.view.clone_state().1, node.replica.view.cluster_time()))
}

fn parse_user(name: &str) -> Result<Name, Status> {
    name.parse().map_err(|error| {
        Status::invalid_argument(format!("invalid user name: {error}; `dragnet user list` shows the names"))
    })
}

/// Returns the scope and time of the user's last removal from each scope, including removals that were undone.
fn removals<'a>(ledger: &'a Ledger, name: &str) -> Vec<(Option<&'a Tenant>, Timestamp)> {
    // Removals are the first facts of a ledger.
    let all = ledger.facts().take_while(|fact| fact.kind == FactKind::Removed);
    let is_last = |fact: &Fact| ledger.get(FactKind::Removed, fact.tenant.as_ref(), name) == Some(fact);
    all.filter(|fact| fact.is_about(name) && is_last(fact)).map(|fact| (fact.tenant.as_ref(), fact.at)).collect()
}
