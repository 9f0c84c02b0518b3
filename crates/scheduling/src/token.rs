//! API tokens, which authenticate programs to the HTTP API. The state holds only the SHA-256 digest of each token.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use types::{Digest, Name, Tenant, Timestamp};

use crate::triage::check_user;

/// The log format that introduced ingest-only tokens.
pub const INGEST_FORMAT: u32 = 12;

/// Maximum number of tokens per tenant. This crate's tests use a small value, so that random command sequences reach
/// the limit.
pub(crate) const MAX_TOKENS: usize = if cfg!(test) { 3 } else { 1_000 };
/// Maximum number of tokens that one user may have in one tenant. This crate's tests use a small value.
pub(crate) const MAX_TOKENS_PER_OWNER: usize = if cfg!(test) { 2 } else { 100 };
const MAX_NAME_CHARS: usize = 100;
const MAX_LIFETIME_DAYS: u64 = 366;

/// A tenant's tokens, keyed by digest.
pub(crate) type Tokens = BTreeMap<Digest, Token>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Token {
    pub name: String,
    pub owner: String,
    /// The name of the token's role. The service checks that it does not exceed the owner's role.
    pub role: Name,
    pub created_at: Timestamp,
    pub expires_at: Timestamp,
    /// Whether the token can only send events and upload files. The web server enforces this. Added in log format 12.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ingest_only: bool,
    /// Whether the token can only get verdicts. The web server enforces this. Added in log format 13.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub verdict_only: bool,
}

/// A change to a tenant's API tokens. Every command also drops the tenant's expired tokens.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TokenCommand {
    /// Adds a token. Has no effect if the same token exists.
    Create {
        tenant: Tenant,
        digest: Digest,
        name: String,
        owner: String,
        role: Name,
        lifetime_ms: u64,
        /// Added in log format 12.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        ingest_only: bool,
        /// Added in log format 13.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        verdict_only: bool,
    },
    Revoke {
        tenant: Tenant,
        digest: Digest,
    },
}

impl Token {
    /// Returns the public ID of the token with this digest: its first 16 hex digits.
    pub fn id(digest: &Digest) -> String {
        digest.as_bytes()[..8].iter().map(|byte| format!("{byte:02x}")).collect()
    }

    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires_at <= now
    }
}

impl TokenCommand {
    pub fn tenant(&self) -> &Tenant {
        let (Self::Create { tenant, .. } | Self::Revoke { tenant, .. }) = self;
        tenant
    }

    /// Checks the sizes of the command's fields.
    pub fn check(&self) -> Result<(), String> {
        let Self::Create { name, owner, lifetime_ms, .. } = self else { return Ok(()) };
        if name.trim().is_empty() || name.chars().nth(MAX_NAME_CHARS).is_some() {
            return Err(format!("a token's name must have 1 to {MAX_NAME_CHARS} characters and must not be blank"));
        }
        if !(1..=MAX_LIFETIME_DAYS * 24 * 3_600_000).contains(lifetime_ms) {
            return Err(format!("a token's lifetime must be positive and at most {MAX_LIFETIME_DAYS} days"));
        }
        check_user(owner)
    }
}
