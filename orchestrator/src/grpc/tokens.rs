//! The service that creates, lists, revokes and looks up API tokens, and audits the web server's refusals.

use std::{cmp::Reverse, sync::Arc};

use admission::Caller;
use auth::identity::Role;
use protocol::{
    INGEST_ROLE, VERDICT_ROLE,
    v1::{self, tokens_server},
};
use scheduling::{AuditAction, Command, State, Token, TokenCommand};
use tonic::{Request, Response, Status};
use types::{Digest, Name, Tenant, Timestamp};

use super::{approvals::parse_tenant, gate, refusals};
use crate::{
    auth::admit,
    maintenance::access::roles,
    node::Node,
    proposer::rejection_status,
    storage::revocations::{Access, REVOKE_TOKEN},
};

pub(crate) struct Service(pub(crate) Arc<Node>);

#[tonic::async_trait]
impl tokens_server::Tokens for Service {
    async fn create_token(
        &self,
        request: Request<v1::CreateTokenRequest>,
    ) -> Result<Response<v1::CreateTokenResponse>, Status> {
        let (caller, v1::CreateTokenRequest { tenant, sha256, name, role, lifetime_ms }) = admit(request)?;
        let (ingest_only, verdict_only) = (role == INGEST_ROLE, role == VERDICT_ROLE);
        let granted =
            grantable_role(&caller, if ingest_only || verdict_only { Role::Analyst.as_str() } else { role.as_str() })?;
        let role = Name::new(granted.as_str()).map_err(|error| Status::internal(error.to_string()))?;
        let (tenant, digest, owner) = (parse_tenant(&tenant)?, parse_digest(&sha256)?, caller.user_name());
        let command = TokenCommand::Create {
            tenant: tenant.clone(),
            digest,
            name,
            owner,
            role,
            lifetime_ms,
            ingest_only,
            verdict_only,
        };
        command.check().map_err(Status::invalid_argument)?;
        gate::ensure_writable(&self.0, &tenant).await?;
        // The token limit is per tenant. Reject unknown tenants, or a viewer with access to all tenants could grow the
        // state without bound by inventing tenant names.
        let is_known = || tenant == Tenant::default() || self.0.replica.view.read(|it| it.tenants().contains(&tenant));
        if caller.role() == Some(Role::Viewer) && caller.tenant().is_none() && !is_known() {
            return Err(Status::not_found(format!("there is no tenant {tenant}; check its name")));
        }
        Box::pin(self.check_owner(&caller, &tenant, granted)).await?;
        let action = about_token(caller.audit_action("Tokens/CreateToken"), &tenant, &Token::id(&digest));
        self.0.proposer.propose(Command::Tokens(command), Some(action)).await?;
        let token = self.0.replica.view.read(|state| {
            let token = state.token(&tenant, &digest).filter(|token| !state.is_token_dead(&tenant, &digest, token))?;
            Some(to_wire(state, &tenant, &digest, token))
        });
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
        let tokens = managed_by(&caller, &state, &tenant, self.now())
            .map(|(digest, token)| to_wire(&state, &tenant, digest, token));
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
        state.check_token_revocation(&tenant).map_err(|rejection| rejection_status(&rejection))?;
        let digest =
            managed_by(&caller, &state, &tenant, self.now()).map(|(digest, _)| *digest).find(|it| Token::id(it) == id);
        let action = about_token(caller.audit_action(REVOKE_TOKEN), &tenant, &id);
        let exists = state.tokens(&tenant).any(|(digest, _)| Token::id(digest) == id);
        let access = Access::Token(id);
        if let Some(digest) = digest {
            let command = Command::Tokens(TokenCommand::Revoke { tenant, digest });
            self.0.proposer.propose(command, Some(action.clone())).await?;
        }
        self.0.ledger.share_revocation(&action, &access).await?;
        if digest.is_some() {
            self.0.storage.record_revocation(&action, access).await?;
        } else if exists || !self.0.storage.finish_revocation(&action, access).await? {
            // Omit the ID from the error, because the caller may have passed the secret token by mistake.
            return Err(Status::not_found("you have no valid token with this ID; `dragnet token list` shows the IDs"));
        }
        Ok(Response::new(v1::RevokeTokenResponse {}))
    }

    async fn look_up_token(
        &self,
        request: Request<v1::LookUpTokenRequest>,
    ) -> Result<Response<v1::LookUpTokenResponse>, Status> {
        let (_, v1::LookUpTokenRequest { tenant, sha256, enforces_ingest_only, enforces_verdict_only }) =
            admit(request)?;
        let (_, state) = gate::read_snapshot(&self.0, &tenant).await?;
        let (tenant, digest) = (parse_tenant(&tenant)?, parse_digest(&sha256)?);
        // A web server that does not know a token's limit would give it all rights of an analyst.
        let token = state.token(&tenant, &digest).filter(|token| enforces_ingest_only || !token.ingest_only);
        let token = token.filter(|token| enforces_verdict_only || !token.verdict_only);
        let token = token.filter(|token| !state.is_token_dead(&tenant, &digest, token));
        let mut response = v1::LookUpTokenResponse::default();
        if let Some(token) = token
            && let Some(role) = roles::of_token(state.access(), &tenant, token)
        {
            if token.is_expired(self.now()) {
                response.expired_role = role.to_string();
            } else {
                response.token =
                    Some(v1::ApiToken { role: role.to_string(), ..to_wire(&state, &tenant, &digest, token) });
            }
        }
        Ok(Response::new(response))
    }

    async fn record_refusals(
        &self,
        request: Request<v1::RecordRefusalsRequest>,
    ) -> Result<Response<v1::RecordRefusalsResponse>, Status> {
        let (caller, request) = admit(request)?;
        for (action, count) in refusals::parse(&caller, &request)? {
            self.0.audit.record_denials(action, count);
        }
        Ok(Response::new(v1::RecordRefusalsResponse {}))
    }
}

impl Service {
    fn now(&self) -> Timestamp {
        self.0.replica.view.cluster_time()
    }

    /// Checks that the access ledger would let a new token of `caller` act with `role`. First records the caller's
    /// current role, if the call itself proves it.
    async fn check_owner(&self, caller: &Caller, tenant: &Tenant, role: Role) -> Result<(), Status> {
        self.0.replica.ensure_leader().await?;
        let (now, owner, (_, state)) = (self.now(), caller.user_name(), self.0.replica.view.clone_state());
        if [None, Some(tenant)].into_iter().any(|scope| state.access().is_removed(scope, &owner)) {
            return Err(admission::removed_status(&owner));
        }
        if roles::limit(state.access(), tenant, &owner) == Some(Role::Admin) {
            return Ok(());
        }
        let proof = if let Caller::Certified(certificate) = caller {
            Some(roles::of_certificate(certificate, now))
        } else {
            // A caller without a role has full access.
            let at = roles::next_time(state.access(), &owner, now);
            let subject = scheduling::exact_subject(&owner);
            caller.role().is_none().then(|| roles::fact(Some(tenant.clone()), &subject, Some(Role::Admin), at, now))
        };
        let mut facts = Vec::from_iter(proof);
        self.0.ledger.adapt_subjects(&mut facts).await?;
        self.0.ledger.merge(facts).await?;
        let limit = self.0.replica.view.read(|state| roles::limit(state.access(), tenant, &owner));
        if limit < Some(role) {
            return Err(Status::permission_denied(format!(
                "your latest login or certificate has the role {} in tenant {tenant}, so you cannot create a token \
                 with the role {role}; log in again",
                roles::name_of(limit)
            )));
        }
        Ok(())
    }
}

/// Parses the role requested for a new token. Fails if the caller may not grant that role.
fn grantable_role(caller: &Caller, requested: &str) -> Result<Role, Status> {
    if caller.token_id().is_some() {
        return Err(Status::permission_denied("a token cannot create tokens; log in, or use `dragnet token create`"));
    }
    let own = caller.role().unwrap_or(Role::Admin);
    let role = if requested.is_empty() { Some(own) } else { requested.parse().ok() };
    let role = role.filter(|role| role.is_person());
    let role = role
        .ok_or_else(|| Status::invalid_argument("a token's role must be ingest, viewer, analyst, curator or admin"))?;
    if role > own {
        return Err(Status::permission_denied(format!(
            "your role is {own}, so you cannot create a token with the role {role}"
        )));
    }
    Ok(role)
}

/// Returns the valid and suspended tokens that the caller may list and revoke: all of them for an admin, and otherwise
/// the caller's own.
///
/// A matching name does not prove ownership, because users with different roles can share a name. Tokens that act with
/// a higher role than the caller's are therefore excluded.
fn managed_by<'a>(
    caller: &'a Caller,
    state: &'a State,
    tenant: &'a Tenant,
    now: Timestamp,
) -> impl Iterator<Item = (&'a Digest, &'a Token)> {
    let (is_admin, user) = (caller.role().is_none_or(|role| role == Role::Admin), caller.user_name());
    state.tokens(tenant).filter(move |(digest, token)| {
        let is_own = token.owner == user && caller.token_id().is_none_or(|id| id == Token::id(digest));
        let is_outranked = roles::of_token(state.access(), tenant, token) > caller.role();
        let has_ended = token.is_expired(now) || state.is_token_dead(tenant, digest, token);
        !has_ended && (is_admin || (is_own && !is_outranked))
    })
}

fn about_token(action: AuditAction, tenant: &Tenant, id: &str) -> AuditAction {
    AuditAction { tenant: Some(tenant.clone()), ..action.about_cluster(id) }
}

fn parse_digest(bytes: &[u8]) -> Result<Digest, Status> {
    Digest::try_from(bytes).map_err(|_| Status::invalid_argument("a token's SHA-256 must be 32 bytes long"))
}

fn to_wire(state: &State, tenant: &Tenant, digest: &Digest, token: &Token) -> v1::ApiToken {
    v1::ApiToken {
        tenant: tenant.to_string(),
        id: Token::id(digest),
        name: token.name.clone(),
        owner: token.owner.clone(),
        role: token.role.to_string(),
        created_at_ms: token.created_at.0,
        expires_at_ms: token.expires_at.0,
        ingest_only: token.ingest_only,
        verdict_only: token.verdict_only,
        effective_role: roles::name_of(roles::of_token(state.access(), tenant, token)).to_owned(),
    }
}
