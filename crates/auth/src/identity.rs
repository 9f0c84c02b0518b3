//! Identities, as SPIFFE URIs in certificates: `spiffe://DOMAIN/ns/TENANT/ROLE/NAME`, or `spiffe://DOMAIN/ROLE/NAME`
//! for all tenants.

use std::{fmt, str::FromStr};

use types::{Name, Tenant};

/// A set of permissions. See [`crate::rbac`] for the table.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Role {
    /// Reads one tenant's rules and policy. The identity's name must be the ID of a valid [managed](crate::managed)
    /// token.
    Rules,
    /// Views hunt progress and receipts.
    Viewer,
    /// Pushes rules, reads findings, and adds corpora in locations that a curator approved.
    Analyst,
    /// Approves the directories and buckets that may be scanned.
    Curator,
    /// Administers the cluster.
    Admin,
    /// A scan worker.
    Worker,
    /// An orchestrator.
    Member,
    /// A router, which forwards each user's calls to one of several clusters (cells).
    Router,
}

impl Role {
    pub const ALL: [Self; 8] = [
        Self::Rules,
        Self::Viewer,
        Self::Analyst,
        Self::Curator,
        Self::Admin,
        Self::Worker,
        Self::Member,
        Self::Router,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Rules => "rules",
            Self::Viewer => "viewer",
            Self::Analyst => "analyst",
            Self::Curator => "curator",
            Self::Admin => "admin",
            Self::Worker => "worker",
            Self::Member => "member",
            Self::Router => "router",
        }
    }

    /// Returns whether users, their logins and their API tokens can have this role.
    pub fn is_person(self) -> bool {
        matches!(self, Self::Viewer | Self::Analyst | Self::Curator | Self::Admin)
    }

    /// Returns whether this is the role of one of the cluster's own programs, whose calls a router does not forward.
    pub fn is_program(self) -> bool {
        matches!(self, Self::Worker | Self::Member | Self::Router)
    }
}

impl fmt::Display for Role {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.pad(self.as_str())
    }
}

impl FromStr for Role {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        Self::ALL.into_iter().find(|role| role.as_str() == text).ok_or_else(|| Error::Role { role: text.to_owned() })
    }
}

#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub struct Identity {
    /// The trust domain, which distinguishes clusters that share a CA.
    pub domain: Name,
    /// The tenant to which the identity is limited. `None` means all tenants.
    pub tenant: Option<Tenant>,
    pub role: Role,
    pub name: Name,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Error {
    #[error("unknown role {role:?}; expected viewer, analyst, curator, admin, worker, member or router")]
    Role { role: String },
    #[error("invalid identity {uri:?}; expected spiffe://DOMAIN/ns/TENANT/ROLE/NAME or spiffe://DOMAIN/ROLE/NAME")]
    Malformed { uri: String },
}

impl fmt::Display for Identity {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { domain, tenant, role, name } = self;
        write!(formatter, "spiffe://{domain}")?;
        if let Some(Tenant(tenant)) = tenant {
            write!(formatter, "/ns/{tenant}")?;
        }
        write!(formatter, "/{role}/{name}")
    }
}

impl FromStr for Identity {
    type Err = Error;

    fn from_str(uri: &str) -> Result<Self, Error> {
        let malformed = || Error::Malformed { uri: uri.chars().take(200).collect() };
        let name = |text: &str| Name::new(text).map_err(|_| malformed());
        let parts: Vec<_> = uri.strip_prefix("spiffe://").ok_or_else(malformed)?.split('/').collect();
        let (domain, tenant, role, subject) = match parts[..] {
            [domain, "ns", tenant, role, subject] => (domain, Some(Tenant(name(tenant)?)), role, subject),
            [domain, role, subject] => (domain, None, role, subject),
            _ => return Err(malformed()),
        };
        Ok(Self { domain: name(domain)?, tenant, role: role.parse()?, name: name(subject)? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn identity_round_trips() {
        for uri in ["spiffe://dragnet.local/ns/red/worker/main", "spiffe://dragnet.local/admin/ada"] {
            assert_eq!(uri.parse::<Identity>().unwrap().to_string(), uri);
        }
        let ada: Identity = "spiffe://dragnet.local/ns/red/analyst/ada".parse().unwrap();
        assert_eq!((ada.role, ada.tenant.unwrap().0.as_str(), ada.name.as_str()), (Role::Analyst, "red", "ada"));
    }

    #[test]
    fn rejects_malformed_identities() {
        for uri in [
            "https://dragnet.local/admin/ada",
            "spiffe://dragnet.local",
            "spiffe://dragnet.local/ada",
            "spiffe://dragnet.local/root/ada",
            "spiffe://dragnet.local/ns/red/admin/ada/more",
            "spiffe://dragnet.local/ns//admin/ada",
            "spiffe://dragnet.local/ns/Red/admin/ada",
            "spiffe://dragnet.local/sa/red/admin/ada",
            "spiffe:///admin/ada",
        ] {
            assert!(uri.parse::<Identity>().is_err(), "{uri}");
        }
    }
}
