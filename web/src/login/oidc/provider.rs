//! The requests to an OpenID Connect provider.

use std::{
    sync::{Mutex, PoisonError},
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use openidconnect::{
    AccessToken, AdditionalClaims, AuthType, AuthorizationCode, ClientId, ClientSecret, CsrfToken, EndpointMaybeSet,
    EndpointNotSet, EndpointSet, Nonce, OAuth2TokenResponse as _, PkceCodeChallenge, PkceCodeVerifier, RedirectUrl,
    Scope, SubjectIdentifier, TokenResponse as _, UserInfoClaims,
    core::{CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreGenderClaim, CoreProviderMetadata},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::time::Instant;
use url::Url;

use super::{
    Failure, FailureKind,
    config::{Config, ConfigError, read_text},
    transport::Transport,
};

/// How long the provider's metadata is cached. Starting a login needs no credentials, so without the cache anyone could
/// trigger a request to the provider at will.
const METADATA_TTL: Duration = Duration::from_secs(60);

type Client =
    CoreClient<EndpointSet, EndpointNotSet, EndpointNotSet, EndpointNotSet, EndpointMaybeSet, EndpointMaybeSet>;

/// The secrets that tie the provider's response to the browser that started the login.
#[derive(Serialize, Deserialize)]
pub(super) struct Challenge {
    pub(super) state: CsrfToken,
    nonce: Nonce,
    verifier: PkceCodeVerifier,
}

/// The verified claims about a user.
pub(super) struct Claims {
    pub(super) subject: String,
    pub(super) all: Value,
}

#[derive(Debug, Serialize, Deserialize)]
struct OtherClaims {
    #[serde(flatten)]
    claims: Map<String, Value>,
}

impl AdditionalClaims for OtherClaims {}

pub(super) struct Provider {
    pub(super) config: Config,
    secret: Option<ClientSecret>,
    redirect_url: RedirectUrl,
    transport: Transport,
    metadata: Mutex<Option<(Instant, CoreProviderMetadata)>>,
}

impl Provider {
    /// Creates the client without contacting the provider, so that the server can start while the provider is down.
    pub(super) fn new(config: Config, redirect_url: Url) -> Result<Self, ConfigError> {
        let secret = config.client_secret_file.as_deref().map(read_text).transpose()?;
        Ok(Self {
            secret: secret.map(|text| ClientSecret::new(text.trim().to_owned())),
            redirect_url: RedirectUrl::from_url(redirect_url),
            transport: Transport::new(config.issuer.url(), config.ca_file.as_deref())?,
            metadata: Mutex::default(),
            config,
        })
    }

    /// Returns the URL of the provider's login page.
    pub(super) async fn authorize(&self) -> Result<(Url, Challenge), Failure> {
        let (challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        let client = self.client(METADATA_TTL).await?;
        let (url, state, nonce) = client
            .authorize_url(CoreAuthenticationFlow::AuthorizationCode, CsrfToken::new_random, Nonce::new_random)
            .add_scopes(self.config.scopes.iter().filter(|scope| *scope != "openid").cloned().map(Scope::new))
            .set_pkce_challenge(challenge)
            .url();
        Ok((url, Challenge { state, nonce, verifier }))
    }

    /// Exchanges an authorization code for an ID token, and verifies the token.
    pub(super) async fn redeem(&self, code: String, challenge: Challenge) -> Result<Claims, Failure> {
        let client = self.client(METADATA_TTL).await?;
        let request = client.exchange_code(AuthorizationCode::new(code)).map_err(failed("find the token endpoint"))?;
        let tokens = request.set_pkce_verifier(challenge.verifier).request_async(&self.transport).await;
        let tokens = tokens.map_err(failed("exchange the authorization code"))?;
        let id_token = tokens.id_token().ok_or_else(|| FailureKind::Failed.because("the provider sent no ID token"))?;

        // Fetch the provider's signing keys for every login, so that new and withdrawn keys take effect immediately.
        let client = self.client(Duration::ZERO).await?;
        let verified = id_token.claims(&client.id_token_verifier(), &challenge.nonce);
        let subject = verified.map_err(failed("verify the ID token"))?.subject().clone();
        let all = payload(&id_token.to_string());
        let mut all = all.ok_or_else(|| FailureKind::Failed.because("the ID token's payload is not a JSON object"))?;
        // Some providers put only the subject in the ID token.
        if self.config.groups(&Value::Object(all.clone())).is_none() && client.user_info_url().is_some() {
            let mut user_info = self.user_info(&client, tokens.access_token().clone(), subject.clone()).await?;
            user_info.append(&mut all);
            all = user_info;
        }
        Ok(Claims { subject: subject.to_string(), all: Value::Object(all) })
    }

    async fn user_info(
        &self,
        client: &Client,
        token: AccessToken,
        subject: SubjectIdentifier,
    ) -> Result<Map<String, Value>, Failure> {
        let request = client.user_info(token, Some(subject)).map_err(failed("find the UserInfo endpoint"))?;
        let claims: UserInfoClaims<OtherClaims, CoreGenderClaim> =
            request.request_async(&self.transport).await.map_err(failed("get the user's claims"))?;
        serde_json::to_value(claims).and_then(serde_json::from_value).map_err(failed("read the user's claims"))
    }

    /// Returns an OpenID Connect client. Fetches the provider's metadata and signing keys again if the cached copy is
    /// older than `max_age`.
    async fn client(&self, max_age: Duration) -> Result<Client, Failure> {
        let cache = || self.metadata.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = cache().clone().filter(|(fetched_at, _)| fetched_at.elapsed() < max_age);
        let metadata = match cached {
            Some((_, metadata)) => metadata,
            None => {
                let metadata = CoreProviderMetadata::discover_async(self.config.issuer.clone(), &self.transport).await;
                let metadata = metadata.map_err(|error| {
                    FailureKind::Unavailable.because(format!("discovery failed: {}", telemetry::chain(&error)))
                })?;
                *cache() = Some((Instant::now(), metadata.clone()));
                metadata
            }
        };
        let methods = metadata.token_endpoint_auth_methods_supported();
        let has_basic = methods.is_none_or(|methods| methods.contains(&CoreClientAuthMethod::ClientSecretBasic));
        let id = ClientId::new(self.config.client_id.clone());
        Ok(CoreClient::from_provider_metadata(metadata, id, self.secret.clone())
            .set_auth_type(if has_basic { AuthType::BasicAuth } else { AuthType::RequestBody })
            .set_redirect_uri(self.redirect_url.clone()))
    }
}

fn failed<E: std::error::Error>(operation: &'static str) -> impl FnOnce(E) -> Failure {
    move |error| FailureKind::Failed.because(format!("failed to {operation}: {}", telemetry::chain(&error)))
}

/// Decodes all claims of an already verified JWT. This is needed because the `openidconnect` crate's claims type keeps
/// only the standard claims.
fn payload(jwt: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(jwt.split('.').nth(1)?).ok()?).ok()
}
