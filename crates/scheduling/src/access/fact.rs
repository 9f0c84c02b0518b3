//! The facts in the access ledger, and the rule that merges two of them.

use std::{cmp::Reverse, str::FromStr};

use serde::{Deserialize, Serialize};
use types::{Tenant, Timestamp};

use super::{exact_name, user_key};

/// Maximum length of a fact's subject and of its detail. The longest subject is a URL of about 2,048 bytes.
const MAX_FIELD_BYTES: usize = 4_096;
/// The roles of users, lowest first. Any other text, such as `none`, ranks below them.
const ROLES: [&str; 4] = ["viewer", "analyst", "curator", "admin"];

/// Identifies a fact by its kind, tenant and subject.
pub(crate) type FactKey = (FactKind, Option<Tenant>, String);

/// The meaning of a [`Fact`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FactKind {
    /// A user was removed.
    Removed,
    /// A user's removal was undone.
    Restored,
    /// A user had the role in `detail`, which may be `none`.
    Role,
    /// An API token was revoked. The subject is its ID.
    Token,
    /// The approval of a location was revoked. The subject is its normalized URL.
    Location,
    /// A login link was used, or a session has ended. The subject is its ID.
    Login,
}

/// The latest event of one kind for one subject.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fact {
    pub kind: FactKind,
    /// The tenant that the fact applies to, or `None` for all tenants.
    pub tenant: Option<Tenant>,
    /// The ledger stores a user's name as its [`user_key`] or its [`exact_subject`](super::exact_subject).
    pub subject: String,
    pub at: Timestamp,
    /// The time from which the fact may be dropped, or `None` to keep it forever.
    pub expires_at: Option<Timestamp>,
    pub detail: String,
}

impl FactKind {
    pub const ALL: [Self; 6] = [Self::Removed, Self::Restored, Self::Role, Self::Token, Self::Location, Self::Login];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Removed => "removed",
            Self::Restored => "restored",
            Self::Role => "role",
            Self::Token => "token",
            Self::Location => "location",
            Self::Login => "login",
        }
    }

    /// Returns the key under which the ledger stores a fact of this kind.
    pub(crate) fn key(self, tenant: Option<&Tenant>, subject: &str) -> FactKey {
        let subject = match self {
            Self::Removed | Self::Restored | Self::Role => user_key(subject),
            Self::Token | Self::Location | Self::Login => subject,
        };
        (self, tenant.cloned(), subject.to_owned())
    }
}

impl FromStr for FactKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|kind| kind.as_str() == text);
        found.ok_or_else(|| "unknown kind of fact; use removed, restored, role, token, location or login".to_owned())
    }
}

impl Fact {
    /// Checks the sizes of the fact's fields.
    pub fn check(&self) -> Result<(), String> {
        if self.subject.len().max(self.detail.len()) > MAX_FIELD_BYTES {
            return Err(format!("a fact's subject and detail have at most {MAX_FIELD_BYTES} bytes each"));
        }
        Ok(())
    }

    pub fn is_expired(&self, now: Timestamp) -> bool {
        self.expires_at.is_some_and(|expires_at| expires_at <= now)
    }

    /// Returns whether a fact about a user applies to the user with this name.
    pub fn is_about(&self, name: &str) -> bool {
        self.subject == user_key(name) || exact_name(&self.subject) == Some(name)
    }

    /// Returns the [`user_key`] of a fact about a user, also if its subject is exact.
    pub fn user_key(&self) -> &str {
        user_key(exact_name(&self.subject).unwrap_or(&self.subject))
    }

    pub(crate) fn key(&self) -> FactKey {
        self.kind.key(self.tenant.as_ref(), &self.subject)
    }

    /// Merges a fact with the same key. The newer event and the later expiry win.
    pub(super) fn merged(&self, other: &Self) -> Self {
        let newer = if other.precedence() > self.precedence() { other } else { self };
        let expires_at = self.expires_at.zip(other.expires_at).map(|(first, second)| first.max(second));
        Self { at: newer.at, expires_at, detail: newer.detail.clone(), ..self.clone() }
    }

    /// Orders the facts of one key. Of two roles at the same time, the lower one wins.
    pub(super) fn precedence(&self) -> (Timestamp, Reverse<Option<usize>>, &str) {
        let role = ROLES.iter().position(|role| self.kind == FactKind::Role && *role == self.detail);
        (self.at, Reverse(role), &self.detail)
    }
}
