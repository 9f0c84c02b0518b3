//! Calls that a router makes on behalf of its users.
//!
//! The router names the user in the request's metadata. The cell then checks the call as if that user had made it.

use std::{fmt, sync::Arc};

use auth::identity::{Identity, Role};
use protocol::CALLER_METADATA;
use tonic::{Status, metadata::AsciiMetadataValue};

use crate::{
    Caller,
    caller::{ACCOUNT_PREFIX, ANYONE},
};

/// Separates the user from the router in the audit log.
const VIA: &str = " via ";
/// Maximum length of a forwarded account name. Linux allows 32 bytes, and directory services add a domain.
const MAX_ACCOUNT_BYTES: usize = 128;

/// Whether a server accepts calls on behalf of others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Forwarding {
    /// From routers, and from callers that have full access themselves.
    Accepted,
    Refused,
}

/// A user, and the router that forwarded the user's call.
#[derive(Debug, PartialEq, Eq)]
pub struct ForwardedCaller {
    user: User,
    router: Caller,
}

#[derive(Debug, PartialEq, Eq)]
enum User {
    Anyone,
    Account(String),
    Certified(Identity),
}

impl ForwardedCaller {
    pub(crate) fn identity(&self) -> Option<&Identity> {
        match &self.user {
            User::Certified(identity) => Some(identity),
            User::Anyone | User::Account(_) => None,
        }
    }
}

impl fmt::Display for ForwardedCaller {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.user {
            User::Anyone => formatter.write_str(ANYONE),
            User::Account(name) => write!(formatter, "{ACCOUNT_PREFIX}{name}"),
            User::Certified(identity) => identity.fmt(formatter),
        }?;
        write!(formatter, "{VIA}{}", self.router)
    }
}

/// Returns the certificate identity of the user in an audit record's caller, whether or not the call was forwarded.
pub fn audited_identity(caller: &str) -> Option<Identity> {
    caller.split_once(VIA).map_or(caller, |(user, _)| user).parse().ok()
}

impl Caller {
    /// Returns the value of [`CALLER_METADATA`] with which a router forwards this caller's calls.
    pub fn to_metadata(&self) -> Result<AsciiMetadataValue, Status> {
        let name = match self {
            Self::Certified(caller) if caller.identity.role.is_program() => return Err(not_a_user(&caller.identity)),
            Self::Certified(_) | Self::Anonymous => self.to_string(),
            // Metadata is ASCII, and the name is used only in the audit log.
            Self::LocalUser(name) => {
                let name: String = name.chars().flat_map(char::escape_default).take(MAX_ACCOUNT_BYTES).collect();
                format!("{ACCOUNT_PREFIX}{name}")
            }
            Self::Forwarded(_) | Self::MissingCertificate(_) | Self::Rejected(_) => {
                return Err(Status::permission_denied("only calls of directly authenticated users can be forwarded"));
            }
        };
        name.parse().map_err(|_| Status::internal(format!("failed to encode the caller {name:?}")))
    }

    /// Returns the caller of a request in which this connection's caller has set [`CALLER_METADATA`] to `value`.
    pub(crate) fn on_behalf_of(&self, value: &[u8], allows_anonymous: bool) -> Result<Self, Status> {
        let is_router = self.identity().is_some_and(|own| own.role == Role::Router && own.tenant.is_none());
        if !is_router && !matches!(self, Self::Anonymous | Self::LocalUser(_)) {
            return Err(Status::permission_denied(format!(
                "{self} may not set {CALLER_METADATA}, which requires the role router for all tenants"
            )));
        }
        let user = parse_user(value)?;
        // A router with weaker authentication than the cell's must not open the cell to more callers.
        let is_authenticated = match &user {
            User::Certified(identity) if identity.role.is_program() => return Err(not_a_user(identity)),
            User::Certified(_) => true,
            User::Account(_) => allows_anonymous || matches!(self, Self::LocalUser(_)),
            User::Anyone => allows_anonymous,
        };
        if !is_authenticated {
            return Err(Status::permission_denied(
                "the cell requires stronger authentication than the router; start the router with the same kind",
            ));
        }
        Ok(Self::Forwarded(Arc::new(ForwardedCaller { user, router: self.clone() })))
    }
}

fn parse_user(value: &[u8]) -> Result<User, Status> {
    let invalid = || {
        Status::permission_denied(format!(
            "invalid {CALLER_METADATA}; expected a SPIFFE URI, `{ACCOUNT_PREFIX}NAME` or `{ANYONE}`"
        ))
    };
    let text = str::from_utf8(value).map_err(|_| invalid())?;
    match text.strip_prefix(ACCOUNT_PREFIX) {
        Some(name) if (1..=MAX_ACCOUNT_BYTES).contains(&name.len()) && !name.contains(VIA) => {
            Ok(User::Account(name.to_owned()))
        }
        None if text == ANYONE => Ok(User::Anyone),
        Some(_) | None => text.parse().map(User::Certified).map_err(|_| invalid()),
    }
}

fn not_a_user(identity: &Identity) -> Status {
    Status::permission_denied(format!("a router forwards only the calls of users; {identity} must connect to a cell"))
}

#[cfg(test)]
mod tests {
    use auth::certificate::CertificateInfo;
    use jiff::Timestamp;

    use super::*;

    fn certified(identity: &str) -> Caller {
        Caller::Certified(Arc::new(CertificateInfo { identity: identity.parse().unwrap(), expires_at: Timestamp::MAX }))
    }

    fn forward(router: &Caller, user: &Caller, allows_anonymous: bool) -> Option<String> {
        let forwarded = router.on_behalf_of(user.to_metadata().ok()?.as_bytes(), allows_anonymous);
        forwarded.ok().map(|caller| caller.to_string())
    }

    #[test]
    fn cell_accepts_no_weaker_authentication_than_its_own() {
        let (router, account) = (certified("spiffe://d/router/r"), Caller::LocalUser("zoë".into()));
        assert_eq!(forward(&router, &Caller::Anonymous, false), None);
        assert_eq!(forward(&router, &account, false), None);
        assert_eq!(forward(&account, &Caller::Anonymous, false), None);
        assert_eq!(forward(&router, &Caller::Anonymous, true).unwrap(), "anyone via spiffe://d/router/r");
        assert_eq!(forward(&account, &account, false).unwrap(), "account zo\\u{eb} via account zoë");
    }

    #[test]
    fn callers_that_failed_authentication_are_not_forwarded_and_do_not_forward() {
        for caller in [Caller::MissingCertificate("d".parse().unwrap()), Caller::Rejected("no".into())] {
            assert_eq!(forward(&Caller::Anonymous, &caller, true), None);
            assert_eq!(forward(&caller, &Caller::Anonymous, true), None);
        }
    }

    #[test]
    fn audit_record_yields_the_user_and_not_the_router() {
        let user = "spiffe://d/ns/red/analyst/ada";
        let forwarded = forward(&certified("spiffe://d/router/r"), &certified(user), false).unwrap();
        assert_eq!(audited_identity(&forwarded), user.parse().ok());
        assert_eq!(audited_identity(user), user.parse().ok());
        assert_eq!(audited_identity("anyone via spiffe://d/router/r"), None);
    }
}
