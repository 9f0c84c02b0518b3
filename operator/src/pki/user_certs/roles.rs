//! Maps Kubernetes RBAC permissions in a namespace to Dragnet roles.

use auth::identity::{Identity, Role};
use kube::ResourceExt as _;
use types::{Name, Tenant};

use crate::{
    pki::{self, SecretEntry, Subject},
    runtime::{Error, pods::digest_of},
};

/// The permission that grants each role, most powerful first. Each role includes the rights of the roles listed after
/// it.
pub(super) const PERMISSIONS: [(Role, &str, &str); 4] = [
    (Role::Admin, "update", "orchestrators"),
    (Role::Curator, "create", "corpora"),
    (Role::Analyst, "create", "yararulesets"),
    (Role::Viewer, "get", "yararulesets"),
];

/// Returns a user's identity in an Orchestrator's cluster. Admins are not limited to one tenant, because they
/// administer the whole cluster.
pub(super) fn identity(namespace: &str, orchestrator: &str, role: Role, name: Name) -> Result<Identity, Error> {
    let tenant = Name::new(namespace).map_err(|error| Error::Other(error.to_string()))?;
    let tenant = (role != Role::Admin).then_some(Tenant(tenant));
    Ok(Identity { domain: pki::trust_domain(namespace, orchestrator), tenant, role, name })
}

/// Converts a Kubernetes user name to a valid certificate name. A name that had to be changed gets a digest suffix to
/// keep it unique.
pub(super) fn name(username: &str) -> Name {
    const MAX_LEN: usize = 50;
    if let Ok(name) = Name::new(username) {
        return name;
    }
    let plain = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let readable: String = username.chars().take(MAX_LEN).map(plain).collect();
    let readable = readable.trim_matches('-');
    let prefix = if readable.is_empty() { "somebody" } else { readable };
    Name::new(format!("{prefix}-{}", digest_of(username))).expect("the name has only letters, digits and dashes")
}

/// Returns each role's Secret name and certificate, for a namespace-scoped operator.
pub(crate) fn secrets(orchestrator: &crd::Orchestrator) -> Result<Vec<(&'static str, SecretEntry)>, Error> {
    let (orchestrator_name, namespace) = (orchestrator.name_any(), orchestrator.namespace().unwrap_or_default());
    let entry = |role: Role| {
        let secret = match role {
            Role::Admin => "dragnet-admin",
            Role::Curator => "dragnet-curator",
            Role::Analyst => "dragnet-analyst",
            Role::Viewer | Role::Worker | Role::Member | Role::Router => "dragnet-viewer",
        };
        let identity = identity(&namespace, &orchestrator_name, role, name("shared"))?;
        Ok((secret, SecretEntry { key: orchestrator_name.clone(), subject: Subject::Identity(identity) }))
    };
    PERMISSIONS.iter().map(|(role, ..)| entry(*role)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_readable_and_unique() {
        assert_eq!(name("ada").as_str(), "ada");
        let [ada, other] = ["Ada@example.com", "ada@example.com"].map(name);
        assert!(ada.as_str().starts_with("ada-example-com-"), "{ada}");
        assert_ne!(ada, other);
        assert!(name("система").as_str().starts_with("somebody-"));
        name(&"x".repeat(300));
        name("system:serviceaccount:red:ci");
    }

    #[test]
    fn only_admins_span_all_tenants() {
        let identity_for = |role| identity("red", "main", role, name("ada")).unwrap().to_string();
        assert_eq!(identity_for(Role::Analyst), "spiffe://main.red/ns/red/analyst/ada");
        assert_eq!(identity_for(Role::Admin), "spiffe://main.red/admin/ada");
    }
}
