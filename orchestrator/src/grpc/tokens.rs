//! The service that creates, lists, revokes and looks up API tokens.

use std::{cmp::Reverse, sync::Arc};

use admission::Caller;
use auth::identity::Role;
use protocol::v1::{self, tokens_server};
use scheduling::{AuditAction, Command, State, Token, TokenCommand};
use tonic::{Request, Response, Status};
use types::{Digest, Name, Tenant, Timestamp};

use super::{approvals::parse_tenant, gate};
use crate::{auth::admit, node::Node, storage::revocations::Access};

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl tokens_server::Tokens for Service {
    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let (caller, v1::CreateTokenRequest { tenant, sha256, name, role, lifetime_ms }) = admit(request)?;
        let role = grantable_role(&caller, &role)?;
        let (tenant, digest, owner) = (parse_tenant(&tenant)?, parse_digest(&sha256)?, caller.user_name());
        let command = TokenCommand::Create { tenant: tenant.clone(), digest, name, owner, role, lifetime_ms };
        command.check().map_err(Status::invalid_argument)?;
        gate::ensure_writable(&self.0, &tenant).await?;
        // The token limit is per tenant. Reject unknown tenants, or a viewer with access to all tenants could grow the
        // state without bound by inventing tenant names.
        let is_known = || tenant == Tenant::default() || self.0.replica.view.read(|it| it.tenants().contains(&tenant));
        if caller.role() == Some(Role::Viewer) && caller.tenant().is_none() && !is_known() {
            return Err(Status::not_found(format!("there is no tenant {tenant}; check its name")));
        }
        let action = about_token(caller.audit_action("Tokens/CreateToken"), &tenant, &Token::id(&digest));
        self.0.proposer.propose(Command::Tokens(command), Some(action)).await?;
        let token = self.0.replica.view.read(|state| Some(to_wire(&tenant, &digest, state.token(&tenant, &digest)?)));
        let token =
            token.ok_or_else(|| Status::unavailable("the token was removed just after its creation; try again"))?;
        Ok(Response::new(v1::CreateTokenResponse { token: Some(token) }))
    }

    async fn list_tokens(
        &self,
        request: Request<v1::ListTokensRequest>,
    ) -> Result<Response<v1::ListTokensResponse>, Status> {
        let (caller, v1::ListTokensRequest { tenant }) = admit(request)?;
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        let tenant = parse_tenant(&tenant)?;
        let tokens =
            managed_by(&caller, &state, &tenant, self.now()).map(|(digest, token)| to_wire(&tenant, digest, token));
        let mut tokens: Vec<_> = tokens.collect();
        tokens.sort_by_key(|token| Reverse(token.created_at_ms));
        Ok(Response::new(v1::ListTokensResponse { tokens }))
    }

    async fn revoke_token(
        &self,
        request: Request<v1::RevokeTokenRequest>,
    ) -> Result<Response<v1::RevokeTokenResponse>, Status> {
        let (caller, v1::RevokeTokenRequest { tenant, id }) = admit(request)?;
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        let tenant = parse_tenant(&tenant)?;
        gate::check_write(&state, &tenant)?;
        let digest =
            managed_by(&caller, &state, &tenant, self.now()).map(|(digest, _)| *digest).find(|it| Token::id(it) == id);
        let action = about_token(caller.audit_action("Tokens/RevokeToken"), &tenant, &id);
        let exists = state.tokens(&tenant).any(|(digest, _)| Token::id(digest) == id);
        if let Some(digest) = digest {
            let command = Command::Tokens(TokenCommand::Revoke { tenant, digest });
            self.0.proposer.propose(command, Some(action.clone())).await?;
            self.0.storage.record_revocation(&action, Access::Token(id)).await?;
        } else if exists || !self.0.storage.finish_revocation(&action, Access::Token(id)).await? {
            // Omit the ID from the error, because the caller may have passed the secret token by mistake.
            return Err(Status::not_found("you have no valid token with this ID; `dragnet token list` shows the IDs"));
        }
        Ok(Response::new(v1::RevokeTokenResponse {}))
    }

    async fn look_up_token(
        &self,
        request: Request<v1::LookUpTokenRequest>,
    ) -> Result<Response<v1::LookUpTokenResponse>, Status> {
        let (_, v1::LookUpTokenRequest { tenant, sha256 }) = admit(request)?;
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        let (tenant, digest) = (parse_tenant(&tenant)?, parse_digest(&sha256)?);
        let token = state.token(&tenant, &digest).filter(|token| !token.is_expired(self.now()));
        let expired = state.token(&tenant, &digest).filter(|_| token.is_none());
        Ok(Response::new(v1::LookUpTokenResponse {
            token: token.map(|token| to_wire(&tenant, &digest, token)),
            expired_role: expired.map(|token| token.role.to_string()).unwrap_or_default(),
        }))
    }
}

impl Service {
    fn now(&self) -> Timestamp {
        self.0.replica.view.cluster_time()
    }
}

/// Parses the role requested for a new token. Fails if the caller may not grant that role.
fn grantable_role(caller: &Caller, requested: &str) -> Result<Name, Status> {
    if caller.token_id().is_some() {
        return Err(Status::permission_denied("a token cannot create tokens; log in, or use `dragnet token create`"));
    }
    let own = caller.role().unwrap_or(Role::Admin);
    let role = if requested.is_empty() { Some(own) } else { requested.parse().ok() };
    let role = role.filter(|role| !role.is_program());
    let role =
        role.ok_or_else(|| Status::invalid_argument("a token's role must be viewer, analyst, curator or admin"))?;
    if role > own {
        return Err(Status::permission_denied(format!(
            "your role is {own}, so you cannot create a token with the role {role}"
        )));
    }
    Name::new(role.as_str()).map_err(|error| Status::internal(error.to_string()))
}

/// Returns the unexpired tokens that the caller may list and revoke: all of them for an admin, and otherwise the
/// caller's own.
///
/// A matching name does not prove ownership, because users with different roles can share a name. Tokens with a higher
/// role than the caller's are therefore excluded.
fn managed_by<'a>(
    caller: &'a Caller,
    state: &'a State,
    tenant: &'a Tenant,
    now: Timestamp,
) -> impl Iterator<Item = (&'a Digest, &'a Token)> {
    let (is_admin, user) = (caller.role().is_none_or(|role| role == Role::Admin), caller.user_name());
    state.tokens(tenant).filter(move |(digest, token)| {
        let is_own = token.owner == user && caller.token_id().is_none_or(|id| id == Token::id(digest));
        let is_outranked = token.role.as_str().parse::<Role>().ok() > caller.role();
        !token.is_expired(now) && (is_admin || (is_own && !is_outranked))
    })
}

fn about_token(action: AuditAction, tenant: &Tenant, id: &str) -> AuditAction {
    AuditAction { tenant: Some(tenant.clone()), ..action.about_cluster(id) }
}

fn parse_digest(bytes: &[u8]) -> Result<Digest, Status> {
    Digest::try_from(bytes).map_err(|_| Status::invalid_argument("a token's SHA-256 must be 32 bytes long"))
}

fn to_wire(tenant: &Tenant, digest: &Digest, token: &Token) -> v1::ApiToken {
    v1::ApiToken {
        tenant: tenant.to_string(),
        id: Token::id(digest),
        name: token.name.clone(),
        owner: token.owner.clone(),
        role: token.role.to_string(),
        created_at_ms: token.created_at.0,
        expires_at_ms: token.expires_at.0,
    }
}
