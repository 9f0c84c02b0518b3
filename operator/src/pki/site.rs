//! Issues the certificates of a Site's routers and controllers.
//!
//! ```text
//! users, operator ──site's domain──► router ──cell's domain, role router──► cell
//!                                controller ──cell's domain, role admin───► cell
//! ```
//!
//! A site has its own trust domain, so a user's certificate for the site is not valid at any of its cells.

use auth::identity::Role;
use crd::Site;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Volume;
use kube::ResourceExt as _;
use protocol::dialer::Dialer;
use tracing::warn;
use types::{Name, Tenant};

use super::{EntryGroup, Identity, Pki, SecretEntry, Subject, parse_name, user_certs, volume};
use crate::{
    config::Settings,
    runtime::{Error, orchestrators::GRPC_PORT, pods::digest_of},
};

/// Directory in the router's volume that holds the router's server certificate.
pub(crate) const IDENTITY_DIR: &str = "identity";
/// Directory of the certificates for connecting to cells, with one subdirectory per cell. Both the router's and the
/// site controller's volumes have this directory.
pub(crate) const CELLS_DIR: &str = "cells";

impl Pki {
    /// Ensures that a Site's certificates exist and are not due for renewal. `cells` names the cells that accept mTLS.
    pub(crate) async fn ensure_site(&self, settings: &Settings, site: &Site, cells: &[String]) -> Result<(), Error> {
        let (namespace, name) = (site.namespace().unwrap_or_default(), site.name_any());
        self.ensure_metrics(settings, site).await?;
        self.ensure(site, &certificates(&namespace, &name, cells)?).await?;
        if settings.signs_user_certs() {
            return Ok(());
        }
        for member in &settings.namespaces {
            for (secret, entry) in user_certs::site_secrets(site, member)? {
                // One namespace's quota or admission policy must not stop the site.
                if let Err(error) = self.ensure_in_namespace(member, secret, EntryGroup::Own, site, &[entry]).await {
                    warn!(namespace = member, secret, error = error.message(), "failed to store a user certificate");
                }
            }
        }
        Ok(())
    }

    /// Returns a dialer that connects to a Site's router as an admin of `tenant`. If `tenant` is `None`, connects as an
    /// admin of all tenants.
    pub(crate) async fn site_dialer(&self, namespace: &str, site: &str, tenant: Option<&str>) -> Result<Dialer, Error> {
        let tenant = tenant.map(parse_name).transpose()?.map(Tenant);
        let authority = self.authority().await?;
        self.own_credentials(&authority, trust_domain(namespace, site)?, tenant, Timestamp::now()).map(Dialer::mtls)
    }
}

/// Returns the address of a Site's routers.
pub(crate) fn router_address(namespace: &str, site: &str) -> String {
    format!("{site}-router.{namespace}.svc:{GRPC_PORT}")
}

/// Returns the trust domain of a Site, normally `SITE.NAMESPACE.site`. The suffix keeps it distinct from every
/// Orchestrator's domain.
pub(crate) fn trust_domain(namespace: &str, site: &str) -> Result<Name, Error> {
    parse_name(&format!("{site}.{namespace}.site"))
        .or_else(|_| parse_name(&format!("{site}.{}.ns.site", digest_of(namespace))))
}

/// Returns the volume with a router's certificates.
pub(crate) fn router_volume(name: &str, site: &str, cells: &[String]) -> Volume {
    let mut dirs = vec![(serving_key(site), IDENTITY_DIR.to_owned())];
    dirs.extend(cell_dirs(site, cells, Role::Router));
    volume_of(name, &dirs)
}

/// Returns the volume with a controller's certificates. Returns `None` if there are no cells, because a volume with an
/// empty item list would expose the whole Secret.
pub(crate) fn controller_volume(name: &str, site: &str, cells: &[String]) -> Option<Volume> {
    (!cells.is_empty()).then(|| volume_of(name, &cell_dirs(site, cells, Role::Admin)))
}

fn cell_dirs(site: &str, cells: &[String], role: Role) -> Vec<(String, String)> {
    cells.iter().map(|cell| (cell_key(site, cell, role), format!("{CELLS_DIR}/{cell}"))).collect()
}

fn volume_of(name: &str, dirs: &[(String, String)]) -> Volume {
    volume(name, &dirs.iter().map(|(key, dir)| (key.as_str(), dir.as_str())).collect::<Vec<_>>())
}

fn serving_key(site: &str) -> String {
    format!("{site}.site.router")
}

fn cell_key(site: &str, cell: &str, role: Role) -> String {
    format!("{site}.site.{cell}.{role}")
}

fn certificates(namespace: &str, site: &str, cells: &[String]) -> Result<Vec<SecretEntry>, Error> {
    let name = parse_name(&format!("site-{site}"))?;
    let entry = |key, domain, role| {
        let subject = Subject::Identity(Identity { domain, tenant: None, role, name: name.clone() });
        SecretEntry { key, subject }
    };
    let mut entries = vec![entry(serving_key(site), trust_domain(namespace, site)?, Role::Router)];
    for cell in cells {
        parse_name(cell)?;
        for role in [Role::Router, Role::Admin] {
            entries.push(entry(cell_key(site, cell, role), super::trust_domain(namespace, cell), role));
        }
    }
    Ok(entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the directory and identity of each private key in a volume.
    fn mounted(volume: Volume, entries: &[SecretEntry]) -> Vec<String> {
        let keys = volume.secret.unwrap().items.unwrap().into_iter().filter_map(|item| {
            let dir = item.path.strip_suffix("/tls.key")?;
            let entry = entries.iter().find(|entry| format!("{}.key", entry.key) == item.key).unwrap();
            let Subject::Identity(identity) = &entry.subject else { panic!("{entry:?} has no identity") };
            Some(format!("{dir} {identity}"))
        });
        keys.collect()
    }

    #[test]
    fn each_program_mounts_only_its_own_keys() {
        let cells = ["a".to_owned(), "b".to_owned()];
        let entries = certificates("shared", "main", &cells).unwrap();
        let router = [
            "identity spiffe://main.shared.site/router/site-main",
            "cells/a spiffe://a.shared/router/site-main",
            "cells/b spiffe://b.shared/router/site-main",
        ];
        assert_eq!(mounted(router_volume("v", "main", &cells), &entries), router);
        let controller = ["cells/a spiffe://a.shared/admin/site-main", "cells/b spiffe://b.shared/admin/site-main"];
        assert_eq!(mounted(controller_volume("v", "main", &cells).unwrap(), &entries), controller);
        assert_eq!(controller_volume("v", "main", &[]), None);
    }

    #[test]
    fn each_site_has_its_own_trust_domain() {
        let (name, longest, other) = ("x".repeat(39), "n".repeat(63), "m".repeat(63));
        assert_ne!(trust_domain(&longest, &name).unwrap(), trust_domain(&other, &name).unwrap());
        for namespace in ["site", &longest] {
            assert_ne!(trust_domain(namespace, &name).unwrap(), crate::pki::trust_domain(namespace, &name));
        }
    }
}
