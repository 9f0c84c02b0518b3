//! Calls that list the tenants of an Orchestrator, and list and revoke the managed tokens of any of them.

use std::{collections::BTreeSet, time::Duration};

use auth::managed::is_managed;
use protocol::v1::{self, TenancyPhase};
use tonic::Code;

use super::{Error, TenantClient};

/// Timeout for listing tenants. The leader first queries the other members, which is slow if one is down.
const LIST_TIMEOUT: Duration = Duration::from_secs(15);

impl TenantClient {
    /// Returns the tenants whose writes the Orchestrator accepts. A Site's router refuses this call.
    pub(crate) async fn writable_tenants(&self) -> Result<BTreeSet<String>, Error> {
        let response = self.send(LIST_TIMEOUT, v1::ListTenanciesRequest::default()).await?;
        let mut tenants: BTreeSet<_> = response.tenancies.into_iter().filter(is_writable).map(|it| it.tenant).collect();
        let request = v1::StatusRequest { brief: true, tenant: String::new(), without_digests: true };
        for held in self.send(self.timeout(), request).await?.held_tenants {
            tenants.remove(&held);
        }
        self.policy_cache.retain(&tenants);
        Ok(tenants)
    }

    /// Returns the unexpired tokens that the operator created for `tenant`.
    pub(crate) async fn managed_tokens_of(&self, tenant: &str) -> Result<Vec<v1::ApiToken>, Error> {
        let request = v1::ListTokensRequest { tenant: tenant.to_owned() };
        let mut tokens = match self.send(self.timeout(), request).await {
            // The cluster is too old to have tokens, or the Site does not know the tenant yet.
            Err(error) if error.has_code(Code::Unimplemented) || error.has_code(Code::NotFound) => Vec::new(),
            other => other?.tokens,
        };
        tokens.retain(|token| is_managed(&token.owner, &token.name));
        Ok(tokens)
    }

    /// Revokes a token of `tenant`. A missing token is not an error.
    pub(crate) async fn revoke_token_of(&self, tenant: &str, id: &str) -> Result<(), Error> {
        let request = v1::RevokeTokenRequest { tenant: tenant.to_owned(), id: id.to_owned() };
        match self.send(self.timeout(), request).await {
            Err(error) if error.has_code(Code::NotFound) => Ok(()),
            other => other.map(drop),
        }
    }
}

fn is_writable(tenancy: &v1::Tenancy) -> bool {
    !tenancy.suspended
        && matches!(tenancy.phase(), TenancyPhase::Serving | TenancyPhase::Exporting | TenancyPhase::Draining)
}
