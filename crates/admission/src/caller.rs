//! The caller of a request, and the tenants that it may access.

use std::{fmt, sync::Arc};

use auth::{
    certificate::CertificateInfo,
    identity::{Identity, Role},
};
use jiff::Timestamp;
use scheduling::AuditAction;
use tonic::{Extensions, Status};
use types::{Name, Tenant};

use crate::{ForwardedCaller, RequestContext};

/// The name of a caller that is not authenticated.
pub(crate) const ANYONE: &str = "anyone";
/// The prefix added to a local user's account name to form the caller name.
pub(crate) const ACCOUNT_PREFIX: &str = "account ";

/// The caller of a request, as determined by authentication. `Display` formats it as it appears in the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caller {
    /// An unauthenticated caller. It has full access, because the server does not require authentication.
    Anonymous,
    /// A local user who is allowed to connect. Holds the account name.
    LocalUser(Arc<str>),
    /// A caller with a valid client certificate.
    Certified(Arc<CertificateInfo>),
    /// A user that a router or a web server has authenticated.
    Forwarded(Arc<ForwardedCaller>),
    /// A caller that presented no certificate although the cluster requires one. Holds the cluster's trust domain.
    MissingCertificate(Name),
    /// A caller that was identified but rejected. Holds the error message.
    Rejected(Arc<str>),
}

/// Returns the caller of the request that has these extensions.
pub fn caller(extensions: &Extensions) -> Result<Caller, Status> {
    Ok(RequestContext::of(extensions)?.caller.clone())
}

impl Caller {
    /// Returns the identity in the caller's certificate, if it has one.
    pub fn identity(&self) -> Option<&Identity> {
        match self {
            Self::Certified(caller) => Some(&caller.identity),
            Self::Forwarded(caller) => caller.identity(),
            Self::Anonymous | Self::LocalUser(_) | Self::MissingCertificate(_) | Self::Rejected(_) => None,
        }
    }

    /// Returns the tenant to which the caller is restricted, or `None` if it may access all tenants.
    pub fn tenant(&self) -> Option<&Tenant> {
        self.identity().filter(|identity| identity.role != Role::Member)?.tenant.as_ref()
    }

    /// Returns the caller's role, or `None` if it has full access.
    pub fn role(&self) -> Option<Role> {
        self.identity().map(|identity| identity.role)
    }

    /// Creates an audit record of `call` by this caller.
    pub fn audit_action(&self, call: &str) -> AuditAction {
        AuditAction::new(self.to_string(), call)
    }

    /// Checks that the caller may access `tenant`.
    pub fn check_tenant(&self, tenant: &str) -> Result<(), Status> {
        match self.tenant() {
            Some(own) if own.0.as_str() != tenant => Err(Status::permission_denied(format!(
                "your certificate is for tenant {}, so it cannot access tenant {tenant}",
                own.0
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Returns the expiry time of the connection's certificate, if any.
    pub(crate) fn expires_at(&self) -> Option<Timestamp> {
        match self {
            Self::Certified(caller) => Some(caller.expires_at),
            Self::Anonymous
            | Self::LocalUser(_)
            | Self::Forwarded(_)
            | Self::MissingCertificate(_)
            | Self::Rejected(_) => None,
        }
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certified(caller) => caller.identity.fmt(formatter),
            Self::Forwarded(caller) => caller.fmt(formatter),
            Self::LocalUser(name) => write!(formatter, "{ACCOUNT_PREFIX}{name}"),
            Self::Anonymous | Self::MissingCertificate(_) | Self::Rejected(_) => formatter.write_str(ANYONE),
        }
    }
}
