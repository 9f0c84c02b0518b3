//! Calls that list, create and revoke a tenant's managed tokens, which are those that belong to Credentials.

use auth::credentials::Credentials;
use protocol::{
    Channel, MAX_MESSAGE_BYTES,
    dialer::Dialer,
    v1::{self, policy_client::PolicyClient, tokens_client::TokensClient},
};
use tonic::Request;

use super::{Error, TenantClient};

impl TenantClient {
    /// Returns the managed tokens that are neither expired nor revoked.
    pub(crate) async fn managed_tokens(&self) -> Result<Vec<v1::ApiToken>, Error> {
        self.managed_tokens_of(&self.key().namespace).await
    }

    /// Registers a token in this client's tenant, whichever tenant `request` names.
    pub(crate) async fn create_token(&self, request: v1::CreateTokenRequest) -> Result<v1::ApiToken, Error> {
        let request = v1::CreateTokenRequest { tenant: self.key().namespace.clone(), ..request };
        let call = async |channel: Channel, request: Request<v1::CreateTokenRequest>| {
            TokensClient::new(channel).create_token(request).await
        };
        Ok(self.send(self.timeout(), request, call).await?.token.unwrap_or_default())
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
        let call = async |channel: Channel, request: Request<v1::GetPolicyRequest>| {
            PolicyClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES).get_policy(request).await
        };
        Ok(self.send(self.timeout(), request, call).await?.now_ms)
    }

    /// Checks on a new connection that `credentials` can read the tenant's policy.
    pub(crate) async fn probe(&self, credentials: Credentials) -> Result<(), Error> {
        self.with_dialer(Dialer::mtls(credentials)).cluster_time_ms().await.map(drop)
    }
}
