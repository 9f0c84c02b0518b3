//! Calls that list, create and revoke a tenant's managed tokens, which are those that belong to Credentials.

use auth::credentials::Credentials;
use protocol::{dialer::Dialer, v1};

use super::{Error, TenantClient};

impl TenantClient {
    /// Returns the managed tokens that are neither expired nor revoked.
    pub(crate) async fn managed_tokens(&self) -> Result<Vec<v1::ApiToken>, Error> {
        self.managed_tokens_of(&self.key().namespace).await
    }

    /// Registers a token in this client's tenant, whichever tenant `request` names.
    pub(crate) async fn create_token(&self, request: v1::CreateTokenRequest) -> Result<v1::ApiToken, Error> {
        let request = v1::CreateTokenRequest { tenant: self.key().namespace.clone(), ..request };
        Ok(self.send(self.timeout(), request).await?.token.unwrap_or_default())
    }

    /// Revokes a token. A missing token is not an error.
    pub(crate) async fn revoke_token(&self, id: &str) -> Result<(), Error> {
        self.revoke_token_of(&self.key().namespace, id).await
    }

    /// Returns the time of the clock that dates tokens, in milliseconds since the Unix epoch.
    pub(crate) async fn cluster_time_ms(&self) -> Result<u64, Error> {
        // Selecting a suppression that does not exist leaves only the time in the response.
        let (tenant, only_suppression) = (self.key().namespace.clone(), "0".repeat(16));
        let request = v1::GetPolicyRequest { tenant, only_suppression, ..Default::default() };
        Ok(self.send(self.timeout(), request).await?.now_ms)
    }

    /// Checks on a new connection that `credentials` can read the tenant's policy.
    pub(crate) async fn probe(&self, credentials: Credentials) -> Result<(), Error> {
        self.with_dialer(Dialer::mtls(credentials)).cluster_time_ms().await.map(drop)
    }
}
