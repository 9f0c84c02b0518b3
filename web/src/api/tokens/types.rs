//! Requests and responses for API tokens.

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::{Time, UserRole};

/// An API token, without its secret.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct Token {
    /// The ID by which the audit log names the token. It is not secret.
    #[schema(pattern = "^[0-9a-f]{16}$")]
    pub(super) id: String,
    pub(super) name: String,
    /// The user who created the token.
    pub(super) owner: String,
    pub(super) role: UserRole,
    /// The role with which the token acts: the lower of `role` and the role that its owner last had. Null if the token
    /// is suspended, because its owner has lost the role that it needs.
    #[schema(required)]
    pub(super) effective_role: Option<UserRole>,
    /// Whether the token can only send events and upload files.
    pub(super) ingest_only: bool,
    /// Whether the token can only get verdicts.
    pub(super) verdict_only: bool,
    pub(super) created_at: Time,
    pub(super) expires_at: Time,
}

#[derive(Debug, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct CreateToken {
    /// A description of the token's purpose.
    #[schema(min_length = 1, max_length = 100, pattern = r"\S")]
    pub(super) name: String,
    /// The token's role, which cannot be higher than the user's. Default: the user's role.
    pub(super) role: Option<UserRole>,
    /// Limit the token to sending events and uploading files. Its role is then `analyst`. Default: false.
    pub(super) ingest_only: Option<bool>,
    /// Create a token that can only get verdicts. Its owner must be at least an analyst.
    pub(super) verdict_only: Option<bool>,
    /// The token's lifetime in days. Default: 90.
    #[schema(minimum = 1, maximum = 366)]
    pub(super) expires_in_days: Option<u32>,
}

#[derive(Serialize, ToSchema)]
pub(super) struct CreatedToken {
    pub(super) token: Token,
    /// The value for `Authorization: Bearer`. It cannot be retrieved again.
    pub(super) secret: String,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub(super) struct TokenPath {
    /// The token's ID.
    pub(super) id: String,
}

impl From<client::tokens::Token> for Token {
    fn from(token: client::tokens::Token) -> Self {
        Self {
            id: token.id,
            name: token.name,
            owner: token.owner,
            // The fallback is never used, because the `client` crate rejects tokens whose role is not a user role.
            role: UserRole::from_role(token.role).unwrap_or(UserRole::Viewer),
            effective_role: token.effective_role.and_then(UserRole::from_role),
            ingest_only: token.ingest_only,
            verdict_only: token.verdict_only,
            created_at: Time::from_ms(token.created_at.0),
            expires_at: Time::from_ms(token.expires_at.0),
        }
    }
}
