//! The requests to an OpenID Connect provider.

use std::{sync::Mutex, time::Duration};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use openidconnect::{
    AccessToken, AdditionalClaims, Audience, AuthType, AuthorizationCode, ClaimsVerificationError, ClientId,
    ClientSecret, CsrfToken, EndpointMaybeSet, EndpointNotSet, EndpointSet, Nonce, OAuth2TokenResponse as _,
    PkceCodeChallenge, PkceCodeVerifier, RedirectUrl, Scope, SubjectIdentifier, TokenResponse as _, UserInfoClaims,
    core::{CoreAuthenticationFlow, CoreClient, CoreClientAuthMethod, CoreGenderClaim, CoreProviderMetadata},
};
use outbound::Proxy;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::time::Instant;
use types::{Lock as _, Name};
use url::Url;

use super::{
    Failure, FailureKind,
    config::{Config, ConfigError, read_text},
    identity::{Identity, verification_flag},
    transport::Transport,
};

/// How long the provider's metadata is cached. Starting a login needs no credentials, so without the cache anyone could
/// trigger a request to the provider at will.
const METADATA_TTL: Duration = Duration::from_secs(60);
const SIGNING_KEY_ADVICE: &str = "at the provider, select an RS256 or ES256 signing key for this client";

type Client =
    CoreClient<EndpointSet, EndpointNotSet, EndpointNotSet, EndpointNotSet, EndpointMaybeSet, EndpointMaybeSet>;

/// The secrets that tie the provider's response to the browser that started the login.
#[derive(Serialize, Deserialize)]
pub(super) struct Challenge {
    pub(super) state: CsrfToken,
    nonce: Nonce,
    verifier: PkceCodeVerifier,
}

/// A user authenticated by the provider.
pub(super) struct User {
    pub(super) name: Name,
    pub(super) identity: Identity,
    /// Whether the provider has told everything that the user's roles depend on.
    pub(super) is_complete: bool,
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
    pub(super) fn new(config: Config, redirect_url: Url, proxy: Proxy) -> Result<Self, ConfigError> {
        let secret = config.client_secret_file.as_deref().map(read_text).transpose()?;
        Ok(Self {
            secret: secret.map(|text| ClientSecret::new(text.trim().to_owned())),
            redirect_url: RedirectUrl::from_url(redirect_url),
            transport: Transport::new(config.issuer.url(), config.ca_file.as_deref(), proxy)?,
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
    pub(super) async fn redeem(&self, code: String, challenge: Challenge) -> Result<User, Failure> {
        let client = self.client(METADATA_TTL).await?;
        let request = client.exchange_code(AuthorizationCode::new(code)).map_err(failed("find the token endpoint"))?;
        let tokens = request.set_pkce_verifier(challenge.verifier).request_async(&self.transport).await;
        let tokens = tokens.map_err(failed("exchange the authorization code"))?;
        let id_token = tokens.id_token().ok_or_else(|| FailureKind::Failed.because("the provider sent no ID token"))?;

        // Fetch the provider's signing keys for every login, so that new and withdrawn keys take effect immediately.
        let client = self.client(Duration::ZERO).await?;
        let is_trusted = |audience: &Audience| self.config.trusted_audiences.iter().any(|it| it == audience.as_str());
        let verified =
            id_token.claims(&client.id_token_verifier().set_other_audience_verifier_fn(is_trusted), &challenge.nonce);
        let subject = verified.map_err(invalid_token)?.subject().clone();
        let claims = payload(&id_token.to_string()).map(Value::Object);
        let claims =
            claims.ok_or_else(|| FailureKind::Failed.because("the ID token's payload is not a JSON object"))?;
        check_authorized_party(&claims, &self.config.client_id)?;
        Box::pin(self.identify(&client, tokens.access_token().clone(), subject, claims)).await
    }

    /// Completes the ID token's claims with those of the UserInfo endpoint, if the grants need them.
    async fn identify(
        &self,
        client: &Client,
        token: AccessToken,
        subject: SubjectIdentifier,
        id_token: Value,
    ) -> Result<User, Failure> {
        let config = &self.config;
        let identity = Identity::new(config, &subject, &id_token, None);
        let mut user = User { name: config.user_name(&subject, &id_token), identity, is_complete: true };
        // Some providers put only the subject in the ID token.
        let needs_groups = user.identity.groups.is_none() && config.has_group_grants();
        let needs_email = config.needs_verified_email(&user.identity) && verification_flag(&id_token).is_none();
        if (needs_groups || needs_email) && client.user_info_url().is_some() {
            match self.user_info(client, token, subject.clone()).await {
                Ok(mut claims) => {
                    user.identity = Identity::new(config, &subject, &id_token, Some(&Value::Object(claims.clone())));
                    // Tokens belong to a name, so granting by address must not change it.
                    if needs_groups {
                        claims.extend(id_token.as_object().cloned().unwrap_or_default());
                        user.name = config.user_name(&subject, &Value::Object(claims));
                    }
                }
                Err(failure) if needs_groups => return Err(failure),
                Err(Failure { reason, .. }) => {
                    tracing::warn!(user = %user.name, ?reason, "UserInfo request failed; using only the ID token");
                    user.is_complete = false;
                }
            }
        }
        user.is_complete &= !(user.identity.has_group_overage && config.has_group_grants());
        Ok(user)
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
        let cache = || self.metadata.locked();
        let cached = cache().clone().filter(|(fetched_at, _)| fetched_at.elapsed() < max_age);
        let metadata = match cached {
            Some((_, metadata)) => metadata,
            None => {
                let metadata = CoreProviderMetadata::discover_async(self.config.issuer.clone(), &self.transport).await;
                let metadata = metadata.map_err(|error| discovery_failed(&error))?;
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

fn discovery_failed(error: &impl std::error::Error) -> Failure {
    let mut reason = format!("discovery failed: {}", telemetry::chain(error));
    // Without a signing key, Authentik serves `{}` as its key set.
    if reason.contains("missing field `keys`") {
        reason = format!("{reason}; the key set is empty; {SIGNING_KEY_ADVICE}");
    }
    FailureKind::Unavailable.because(reason)
}

fn invalid_token(error: ClaimsVerificationError) -> Failure {
    let advice = match error {
        ClaimsVerificationError::InvalidAudience(_) => {
            Some("if that audience is your own project, add it to `trusted_audiences`")
        }
        ClaimsVerificationError::SignatureVerification(_) => Some(SIGNING_KEY_ADVICE),
        _ => None,
    };
    let mut failure = failed("verify the ID token")(error);
    if let Some(advice) = advice {
        failure.reason = format!("{}; {advice}", failure.reason);
    }
    failure
}

/// Checks that an ID token with several audiences was issued to this client. `openidconnect` omits this check.
fn check_authorized_party(id_token: &Value, client_id: &str) -> Result<(), Failure> {
    let has_several = id_token["aud"].as_array().is_some_and(|audiences| audiences.len() > 1);
    if has_several && id_token["azp"].as_str() != Some(client_id) {
        return Err(FailureKind::Failed.because("the ID token has several audiences, but its `azp` is not `client_id`"));
    }
    Ok(())
}

/// Decodes all claims of an already verified JWT. This is needed because the `openidconnect` crate's claims type keeps
/// only the standard claims.
fn payload(jwt: &str) -> Option<Map<String, Value>> {
    serde_json::from_slice(&URL_SAFE_NO_PAD.decode(jwt.split('.').nth(1)?).ok()?).ok()
}

#[cfg(test)]
mod tests {
    use openidconnect::{SignatureVerificationError, core::CoreJsonWebKeySet};
    use serde_json::json;

    use super::*;

    #[test]
    fn unusable_signing_key_gets_advice() {
        let reason =
            |keys: &str| discovery_failed(&serde_json::from_str::<CoreJsonWebKeySet>(keys).unwrap_err()).reason;
        assert!(reason("{}").ends_with(SIGNING_KEY_ADVICE), "{}", reason("{}"));
        assert!(!reason("<html>").contains(SIGNING_KEY_ADVICE));
        let unsupported = SignatureVerificationError::UnsupportedAlg("P521".to_owned());
        let failure = invalid_token(ClaimsVerificationError::SignatureVerification(unsupported));
        assert!(failure.reason.ends_with(SIGNING_KEY_ADVICE), "{}", failure.reason);
    }

    #[test]
    fn token_with_several_audiences_must_be_issued_to_this_client() {
        for (id_token, is_accepted) in [
            (json!({"aud": "dragnet"}), true),
            (json!({"aud": ["dragnet"]}), true),
            (json!({"aud": ["dragnet", "project"], "azp": "dragnet"}), true),
            (json!({"aud": ["dragnet", "project"], "azp": "project"}), false),
            (json!({"aud": ["dragnet", "project"]}), false),
        ] {
            assert_eq!(check_authorized_party(&id_token, "dragnet").is_ok(), is_accepted, "{id_token}");
        }
    }
}
