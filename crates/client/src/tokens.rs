//! API tokens, which authenticate programs to the HTTP API.
//!
//! The client generates a token, and sends only its SHA-256 to the cluster.

use std::{fmt, str::FromStr, time::Duration};

use auth::{
    identity::Role,
    managed::{TOKEN_PREFIX, token_text},
};
use futures::future::BoxFuture;
use protocol::{ConvertError, INGEST_ROLE, VERDICT_ROLE, client::Error as CallError, v1};

use types::{Digest, Tenant, Timestamp};

use crate::{Cluster, Error, ErrorKind, Result, call::TIMEOUT};

/// The error message with which releases that lack ingest-only tokens reject [`INGEST_ROLE`].
const UNKNOWN_ROLE: &str = "a token's role must be viewer, analyst, curator or admin";
/// The effective role of a suspended token.
const NO_ROLE: &str = "none";

/// The text of a token: `dgnt_TENANT_` and 64 random hex digits.
#[derive(Clone)]
pub struct TokenSecret {
    tenant: Tenant,
    random: [u8; 32],
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid API token; expected {TOKEN_PREFIX}TENANT_ followed by 64 hex digits")]
pub struct InvalidToken;

/// The non-secret details of a token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    pub tenant: Tenant,
    /// The first 16 hex digits of the token's SHA-256.
    pub id: String,
    pub name: String,
    /// The name of the user who created the token.
    pub owner: String,
    pub role: Role,
    pub created_at: Timestamp,
    pub expires_at: Timestamp,
    /// Whether the token can only send events and upload files. Its role is then `analyst`.
    pub ingest_only: bool,
    /// Whether the token can only get verdicts.
    pub verdict_only: bool,
    /// The lower of `role` and the owner's last role. `None` if the token is suspended because its owner has no role.
    pub effective_role: Option<Role>,
}

/// The result of looking up a token.
#[derive(Clone, Debug)]
pub enum TokenStatus {
    Valid(Token),
    /// The token has expired. Holds the role that it had, which grants nothing.
    Expired(Role),
    /// The token never existed, is revoked or suspended, or expired long ago.
    Unknown,
}

impl Cluster {
    /// Creates a token that belongs to the caller. The token's role defaults to the caller's role, and cannot be
    /// higher.
    pub fn create_token<'a>(
        &'a self,
        name: &'a str,
        role: Option<Role>,
        lifetime: Duration,
    ) -> BoxFuture<'a, Result<(TokenSecret, Token)>> {
        Box::pin(async move { self.register_token(name, role.map_or("", Role::as_str), lifetime).await })
    }

    /// Creates a token that can only send events and upload files. The caller must be at least an analyst.
    pub fn create_ingest_token<'a>(
        &'a self,
        name: &'a str,
        lifetime: Duration,
    ) -> BoxFuture<'a, Result<(TokenSecret, Token)>> {
        Box::pin(async move { self.register_token(name, INGEST_ROLE, lifetime).await.map_err(explain_unknown_role) })
    }

    /// Creates a token that can only get verdicts. The caller must be at least an analyst.
    pub fn create_verdict_token<'a>(
        &'a self,
        name: &'a str,
        lifetime: Duration,
    ) -> BoxFuture<'a, Result<(TokenSecret, Token)>> {
        Box::pin(async move { self.register_token(name, VERDICT_ROLE, lifetime).await.map_err(explain_unknown_role) })
    }

    async fn register_token(&self, name: &str, role: &str, lifetime: Duration) -> Result<(TokenSecret, Token)> {
        let secret = TokenSecret::generate(self.tenant().clone());
        let request = v1::CreateTokenRequest {
            tenant: self.tenant().to_string(),
            sha256: secret.digest().as_bytes().to_vec(),
            name: name.to_owned(),
            role: role.to_owned(),
            lifetime_ms: u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX),
        };
        let token = self.call("create the token", TIMEOUT, request).await?.token;
        Ok((secret, parse_token(token.ok_or_else(ConvertError::missing("token"))?)?))
    }

    /// Lists the caller's valid tokens, newest first. For an admin, lists the valid tokens of the whole tenant.
    pub fn tokens(&self) -> BoxFuture<'_, Result<Vec<Token>>> {
        Box::pin(async move {
            let request = v1::ListTokensRequest { tenant: self.tenant().to_string() };
            self.call("list tokens", TIMEOUT, request).await?.tokens.into_iter().map(parse_token).collect()
        })
    }

    /// Revokes a token that [`Cluster::tokens`] lists.
    pub fn revoke_token<'a>(&'a self, id: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let request = v1::RevokeTokenRequest { tenant: self.tenant().to_string(), id: id.to_owned() };
            self.call("revoke the token", TIMEOUT, request).await.map(drop)
        })
    }

    /// Looks up a token in the tenant that `secret` names. The caller must enforce [`Token::ingest_only`] and
    /// [`Token::verdict_only`].
    ///
    /// The client must have the role `router`, and must not be calling on behalf of a user.
    pub fn token_status<'a>(&'a self, secret: &'a TokenSecret) -> BoxFuture<'a, Result<TokenStatus>> {
        Box::pin(async move {
            let sha256 = secret.digest().as_bytes().to_vec();
            let request = v1::LookUpTokenRequest {
                tenant: secret.tenant.to_string(),
                sha256,
                enforces_ingest_only: true,
                enforces_verdict_only: true,
            };
            match self.call("look up the token", TIMEOUT, request).await {
                Err(error) if error.kind() == ErrorKind::Unsupported => Ok(TokenStatus::Unknown),
                response => parse_status(response?),
            }
        })
    }

    /// Like [`Cluster::token_status`], but returns `None` for any token that is not valid.
    pub fn look_up_token<'a>(&'a self, secret: &'a TokenSecret) -> BoxFuture<'a, Result<Option<Token>>> {
        Box::pin(async move {
            Ok(match self.token_status(secret).await? {
                TokenStatus::Valid(token) => Some(token),
                TokenStatus::Expired(_) | TokenStatus::Unknown => None,
            })
        })
    }

    /// Adds the web server's refusals to the audit log of `tenant`, or to the cluster-wide records. Needs the same role
    /// as [`Cluster::token_status`]. The refusals may be counted twice if a connection breaks.
    pub fn record_refusals<'a>(
        &'a self,
        tenant: Option<&'a Tenant>,
        refusals: Vec<v1::WebRefusal>,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let tenant = tenant.map(ToString::to_string).unwrap_or_default();
            let request = v1::RecordRefusalsRequest { tenant, refusals };
            self.call("record the refused requests", TIMEOUT, request).await.map(drop)
        })
    }
}

/// Replaces the error of a release that lacks ingest-only or verdict-only tokens with one that says so.
fn explain_unknown_role(error: Error) -> Error {
    if matches!(&error, Error::Request { source: CallError::Rejected(status), .. } if status.message() == UNKNOWN_ROLE)
    {
        return Error::Unsupported { operation: "create a token with this role".to_owned() };
    }
    error
}

fn parse_status(response: v1::LookUpTokenResponse) -> Result<TokenStatus> {
    match response.token {
        Some(token) => parse_token(token).map(TokenStatus::Valid),
        None => Ok(user_role(&response.expired_role).map_or(TokenStatus::Unknown, TokenStatus::Expired)),
    }
}

fn parse_token(wire: v1::ApiToken) -> Result<Token> {
    let v1::ApiToken {
        tenant,
        id,
        name,
        owner,
        role,
        created_at_ms,
        expires_at_ms,
        ingest_only,
        verdict_only,
        effective_role,
    } = wire;
    let tenant = tenant.parse().ok().ok_or_else(ConvertError::missing("tenant"))?;
    let role = user_role(&role).ok_or_else(ConvertError::missing("role"))?;
    let effective_role = match effective_role.as_str() {
        "" => Some(role),
        NO_ROLE => None,
        text => Some(user_role(text).ok_or_else(ConvertError::missing("effective_role"))?),
    };
    let (created_at, expires_at) = (Timestamp(created_at_ms), Timestamp(expires_at_ms));
    Ok(Token { tenant, id, name, owner, role, created_at, expires_at, ingest_only, verdict_only, effective_role })
}

fn user_role(text: &str) -> Option<Role> {
    text.parse().ok().filter(|role: &Role| role.is_person())
}

impl TokenSecret {
    fn generate(tenant: Tenant) -> Self {
        let mut random = [0; 32];
        aws_lc_rs::rand::fill(&mut random).expect("the system provides random bytes");
        Self { tenant, random }
    }

    pub fn tenant(&self) -> &Tenant {
        &self.tenant
    }

    /// Returns the token's text, which must be kept secret.
    pub fn expose(&self) -> String {
        token_text(self.tenant.0.as_str(), &hex::encode(self.random))
    }

    /// Returns the SHA-256 of the token's text.
    pub fn digest(&self) -> Digest {
        Digest::of(self.expose().as_bytes())
    }

    /// Returns the token's public ID.
    pub fn id(&self) -> String {
        hex::encode(&self.digest().as_bytes()[..8])
    }
}

impl FromStr for TokenSecret {
    type Err = InvalidToken;

    fn from_str(text: &str) -> Result<Self, InvalidToken> {
        let (tenant, digits) =
            text.strip_prefix(TOKEN_PREFIX).and_then(|rest| rest.split_once('_')).ok_or(InvalidToken)?;
        let mut random = [0; 32];
        hex::decode_to_slice(digits, &mut random).map_err(|_| InvalidToken)?;
        let secret = Self { tenant: tenant.parse().map_err(|_| InvalidToken)?, random };
        if secret.expose() == text { Ok(secret) } else { Err(InvalidToken) }
    }
}

impl fmt::Debug for TokenSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TokenSecret({})", self.id())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wire(effective_role: &str) -> v1::ApiToken {
        let (tenant, role, effective_role) = ("red".to_owned(), "analyst".to_owned(), effective_role.to_owned());
        v1::ApiToken { tenant, role, effective_role, ingest_only: true, ..v1::ApiToken::default() }
    }

    #[test]
    fn effective_role_defaults_to_the_role() {
        let roles = ["", "viewer", "none"].map(|text| parse_token(wire(text)).unwrap().effective_role);
        assert_eq!(roles, [Some(Role::Analyst), Some(Role::Viewer), None]);
        assert!(parse_token(wire("router")).is_err());
    }

    #[test]
    fn look_up_distinguishes_valid_expired_and_unknown_tokens() {
        let status = |token: Option<v1::ApiToken>, expired_role: &str| {
            parse_status(v1::LookUpTokenResponse { token, expired_role: expired_role.to_owned() }).unwrap()
        };
        assert!(matches!(status(Some(wire("")), ""), TokenStatus::Valid(Token { ingest_only: true, .. })));
        assert!(matches!(status(None, "curator"), TokenStatus::Expired(Role::Curator)));
        assert!(matches!(status(None, ""), TokenStatus::Unknown));
    }

    #[test]
    fn older_release_rejects_an_ingest_token_as_unsupported() {
        let kind = |message: &str| {
            let rejected = CallError::Rejected(Box::new(tonic::Status::invalid_argument(message)));
            explain_unknown_role(Error::request("create the token")(rejected)).kind()
        };
        assert_eq!(kind(UNKNOWN_ROLE), ErrorKind::Unsupported);
        assert_eq!(kind("the name is too long"), ErrorKind::InvalidInput);
    }

    #[test]
    fn secret_round_trips_and_is_not_printed_by_accident() {
        let secret = TokenSecret::generate("red.team-1".parse().unwrap());
        let (text, other) = (secret.expose(), TokenSecret::generate(secret.tenant.clone()));
        assert_eq!(text.parse::<TokenSecret>().unwrap().digest(), Digest::of(text.as_bytes()));
        assert_ne!(text, other.expose());
        assert!(!format!("{secret:?}").contains(&text[text.len() - 16..]));
    }

    #[test]
    fn edited_text_is_invalid_or_another_token() {
        let text = format!("dgnt_red_{}", "0a".repeat(32));
        let digest = text.parse::<TokenSecret>().unwrap().digest();
        for at in 0..text.len() {
            assert!(text[..at].parse::<TokenSecret>().is_err());
            for inserted in ["", "A", "_", "é", " ", "f"] {
                let edited = [&text[..at], inserted, &text[at + 1..]].concat();
                let is_same = edited.parse::<TokenSecret>().is_ok_and(|secret| secret.digest() == digest);
                assert_eq!(is_same, edited == text, "{edited}");
            }
        }
    }
}
