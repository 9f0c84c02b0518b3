//! Maps Kubernetes RBAC permissions in a namespace to Dragnet roles.

use auth::identity::{Identity, Role};
use crd::Site;
use kube::ResourceExt as _;
use types::{Name, Tenant};

use crate::{
    pki::{self, SecretEntry, Subject},
    runtime::{Error, pods::digest_of},
};

/// Maps each role to the Kubernetes verb and resource that grant it. Roles are ordered from most to least privileged.
/// Each role includes the rights of the later roles.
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

/// Returns the identity of a Site's administrator, who administers all tenants.
pub(super) fn site_admin(site: &Site, name: Name) -> Result<Identity, Error> {
    let domain = pki::site::trust_domain(&site.namespace().unwrap_or_default(), &site.name_any())?;
    Ok(Identity { domain, tenant: None, role: Role::Admin, name })
}

/// Returns a user's identity in a Site, or `None` if the Site does not list the user's `namespace`. Every role,
/// including admin, is limited to that namespace's tenant.
pub(super) fn site_member(site: &Site, namespace: &str, role: Role, name: Name) -> Result<Option<Identity>, Error> {
    if site.spec.tenant(namespace).is_none() {
        return Ok(None);
    }
    let tenant = Some(Tenant(pki::parse_name(namespace)?));
    Ok(Some(Identity { tenant, role, ..site_admin(site, name)? }))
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

/// Returns each user role's Secret name and certificate. A namespace-scoped operator provides these Secrets because it
/// cannot sign CertificateSigningRequests.
pub(crate) fn secrets(orchestrator: &crd::Orchestrator) -> Result<Vec<(&'static str, SecretEntry)>, Error> {
    let (orchestrator_name, namespace) = (orchestrator.name_any(), orchestrator.namespace().unwrap_or_default());
    let entry = |role: Role| {
        let identity = identity(&namespace, &orchestrator_name, role, name("shared"))?;
        Ok((secret_of(role), SecretEntry { key: orchestrator_name.clone(), subject: Subject::Identity(identity) }))
    };
    PERMISSIONS.iter().map(|(role, ..)| entry(*role)).collect()
}

/// Like [`secrets`], for a Site's users in `namespace`.
pub(crate) fn site_secrets(site: &Site, namespace: &str) -> Result<Vec<(&'static str, SecretEntry)>, Error> {
    let home = site.namespace().unwrap_or_default();
    let key = format!("{}.{home}.site", site.name_any());
    let mut entries = Vec::new();
    for (role, ..) in PERMISSIONS {
        let identity = match role == Role::Admin && namespace == home {
            true => Some(site_admin(site, name("shared"))?),
            false => site_member(site, namespace, role, name("shared"))?,
        };
        let entry = |identity| SecretEntry { key: key.clone(), subject: Subject::Identity(identity) };
        entries.extend(identity.map(|identity| (secret_of(role), entry(identity))));
    }
    Ok(entries)
}

fn secret_of(role: Role) -> &'static str {
    match role {
        Role::Admin => "dragnet-admin",
        Role::Curator => "dragnet-curator",
        Role::Analyst => "dragnet-analyst",
        Role::Rules | Role::Viewer | Role::Worker | Role::Member | Role::Router => "dragnet-viewer",
    }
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

    #[test]
    fn admin_of_a_member_namespace_administers_only_its_tenant() {
        let site = crate::testing::site::with_tenant_red();
        let admin_of = |namespace| site_member(&site, namespace, Role::Admin, name("ada")).unwrap();
        let red = admin_of("red").unwrap();
        assert_eq!(red.to_string(), "spiffe://main.shared.site/ns/red/admin/ada");
        assert!(auth::rbac::check(&red, "Site/MoveTenant").is_err());
        assert!(auth::rbac::check(&site_admin(&site, name("ada")).unwrap(), "Site/MoveTenant").is_ok());
        assert_eq!((admin_of("blue"), admin_of("shared")), (None, None), "the Site lists neither");
    }

    #[test]
    fn only_the_sites_namespace_stores_a_certificate_for_all_tenants() {
        let site = crate::testing::site::with_tenant_red();
        let tenants = |namespace| -> Vec<_> {
            let tenant = |(_, entry): (_, SecretEntry)| match entry.subject {
                Subject::Identity(identity) => identity.tenant.map(|tenant| tenant.to_string()),
                other => panic!("{other:?} is not an identity"),
            };
            site_secrets(&site, namespace).unwrap().into_iter().map(tenant).collect()
        };
        assert_eq!(tenants("red"), vec![Some("red".to_owned()); 4]);
        assert_eq!((tenants("shared"), tenants("blue")), (vec![None], vec![]));
    }
}
