//! The Orchestrator or Site that receives a tenant's calls.

use std::fmt;

use crd::SiteRef;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Target {
    /// The Orchestrator of this name in the tenant's namespace.
    Orchestrator(String),
    /// A Site, whose router finds the tenant's cell.
    Site(SiteKey),
}

/// Identifies a Site. It is displayed as `NAMESPACE/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SiteKey {
    pub(crate) namespace: String,
    pub(crate) name: String,
}

impl Target {
    /// Returns the value of `status.orchestrator` for a resource that this target manages.
    pub(crate) fn orchestrator(&self) -> Option<String> {
        match self {
            Self::Orchestrator(name) => Some(name.clone()),
            Self::Site(_) => None,
        }
    }

    /// Returns the value of `status.site` for a resource that this target manages.
    pub(crate) fn site(&self) -> Option<String> {
        match self {
            Self::Orchestrator(_) => None,
            Self::Site(site) => Some(site.to_string()),
        }
    }
}

impl SiteKey {
    /// Returns the Site that a resource in `namespace` refers to.
    pub(crate) fn new(reference: &SiteRef, namespace: &str) -> Self {
        let namespace = reference.namespace.as_deref().unwrap_or(namespace).to_owned();
        Self { namespace, name: reference.name.clone() }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Orchestrator(name) => write!(f, "Orchestrator {name}"),
            Self::Site(site) => write!(f, "Site {site}"),
        }
    }
}

impl fmt::Display for SiteKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}
