//! API tokens, which authenticate programs to the HTTP API.
//!
//! The client generates a token, and sends only its SHA-256 to the cluster.

use std::{fmt, str::FromStr, time::Duration};

use auth::identity::Role;
use protocol::{
    Channel, ConvertError,
    v1::{self, tokens_client::TokensClient},
};

use types::{Digest, Tenant, Timestamp};

use crate::{Cluster, ErrorKind, Result};

/// The prefix of every token. It lets secret scanners recognize tokens.
const PREFIX: &str = "dgnt_";

/// The text of a token: `dgnt_TENANT_` and 64 random hex digits.
#[derive(Clone)]
pub struct TokenSecret {
    tenant: Tenant,
    random: [u8; 32],
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid API token; expected {PREFIX}TENANT_ followed by 64 hex digits")]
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
}

impl Cluster {
    /// Creates a token that belongs to the caller. The token's role defaults to the caller's role, and cannot be
    /// higher.
    pub async fn create_token(
        &self,
        name: &str,
        role: Option<Role>,
        lifetime: Duration,
    ) -> Result<(TokenSecret, Token)> {
        let secret = TokenSecret::generate(self.tenant().clone());
        let request = v1::CreateTokenRequest {
            tenant: self.tenant().to_string(),
            sha256: secret.digest().as_bytes().to_vec(),
            name: name.to_owned(),
            role: role.map(|role| role.to_string()).unwrap_or_default(),
            lifetime_ms: u64::try_from(lifetime.as_millis()).unwrap_or(u64::MAX),
        };
        let call = async |channel: Channel, request| TokensClient::new(channel).create_token(request).await;
        let token = self.call_new_service("create the token", request, call).await?.token;
        Ok((secret, parse_token(token.ok_or_else(ConvertError::missing("token"))?)?))
    }

    /// Lists the caller's valid tokens, newest first. For an admin, lists the valid tokens of the whole tenant.
    pub async fn tokens(&self) -> Result<Vec<Token>> {
        let request = v1::ListTokensRequest { tenant: self.tenant().to_string() };
        let call = async |channel: Channel, request| TokensClient::new(channel).list_tokens(request).await;
        self.call_new_service("list tokens", request, call).await?.tokens.into_iter().map(parse_token).collect()
    }

    /// Revokes a token that [`Cluster::tokens`] lists.
    pub async fn revoke_token(&self, id: &str) -> Result<()> {
        let request = v1::RevokeTokenRequest { tenant: self.tenant().to_string(), id: id.to_owned() };
        let call = async |channel: Channel, request| TokensClient::new(channel).revoke_token(request).await;
        self.call_new_service("revoke the token", request, call).await.map(drop)
    }

    /// Looks up a token in the tenant that `secret` names. Returns `None` if the token is unknown, revoked or expired.
    ///
    /// The client must have the role `router`, and must not be calling on behalf of a user.
    pub async fn look_up_token(&self, secret: &TokenSecret) -> Result<Option<Token>> {
        let sha256 = secret.digest().as_bytes().to_vec();
        let request = v1::LookUpTokenRequest { tenant: secret.tenant.to_string(), sha256 };
        let call = async |channel: Channel, request| TokensClient::new(channel).look_up_token(request).await;
        match self.call_new_service("look up the token", request, call).await {
            Err(error) if error.kind() == ErrorKind::Unsupported => Ok(None),
            response => response?.token.map(parse_token).transpose(),
        }
    }

    /// Returns the tenant and role that an expired token had. Returns `None` if the token is valid, or if the cluster
    /// has no record of it. Needs the same role as [`Cluster::look_up_token`].
    pub async fn look_up_expired_token(&self, secret: &TokenSecret) -> Result<Option<(Tenant, Role)>> {
        let sha256 = secret.digest().as_bytes().to_vec();
        let request = v1::LookUpTokenRequest { tenant: secret.tenant.to_string(), sha256 };
        let call = async |channel: Channel, request| TokensClient::new(channel).look_up_token(request).await;
        let role = self.call_new_service("look up the token", request, call).await?.expired_role;
        Ok(role.parse().ok().map(|role| (secret.tenant.clone(), role)))
    }
}

fn parse_token(wire: v1::ApiToken) -> Result<Token> {
    let v1::ApiToken { tenant, id, name, owner, role, created_at_ms, expires_at_ms } = wire;
    let tenant = tenant.parse().ok().ok_or_else(ConvertError::missing("tenant"))?;
    let role = role.parse().ok().filter(|role: &Role| !role.is_program());
    let role = role.ok_or_else(ConvertError::missing("role"))?;
    Ok(Token {
        tenant,
        id,
        name,
        owner,
        role,
        created_at: Timestamp(created_at_ms),
        expires_at: Timestamp(expires_at_ms),
    })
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
        format!("{PREFIX}{}_{}", self.tenant, hex::encode(self.random))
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
        let (tenant, digits) = text.strip_prefix(PREFIX).and_then(|rest| rest.split_once('_')).ok_or(InvalidToken)?;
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
