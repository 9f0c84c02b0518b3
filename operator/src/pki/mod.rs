//! Issues the mTLS certificates of a cluster's programs, from a CA whose key stays in the operator's namespace.
//!
//! ```text
//! Secret dragnet-operator-authority ──► Authority ──► Secret dragnet-identities of each namespace ──► files in pods
//!                                          └────────► the operator's own certificates, in memory
//! ```
//!
//! One Secret serves all pods of a namespace. Its name is the same everywhere, so that RBAC can limit the operator to
//! that Secret. Certificates are renewed long before they expire, and programs reload them without a restart.

mod ca;
pub(crate) mod keyring;
pub(crate) mod metrics_tls;
mod secret_metadata;
pub(crate) mod site;
pub(crate) mod user_certs;
pub(crate) mod web;
mod workload_certs;

use std::{
    collections::BTreeMap,
    fmt::Write as _,
    sync::{Arc, Mutex},
};

use auth::{authority::Authority, credentials::Credentials, identity::Role};
use crd::Access;
use jiff::{SignedDuration, Timestamp};
use kube::Client;
use protocol::dialer::Dialer;
use tokio_rustls::rustls::crypto::aws_lc_rs;
use types::{Lock as _, Name, Tenant};

use crate::{
    metrics::Metrics,
    runtime::{Error, pods::digest_of},
};

pub(crate) use auth::identity::Identity;
pub use ca::CaLocation;
pub use workload_certs::METRICS_NAME;
pub(crate) use workload_certs::{EntryGroup, SECRET, SecretEntry, Subject, files, secure_metrics, volume};

/// Lifetime of a certificate.
///
/// Certificates are renewed at the age [`RENEW_AFTER`]. If the operator goes down, a cluster therefore keeps working
/// for at least `LIFETIME - RENEW_AFTER`.
const LIFETIME: SignedDuration = SignedDuration::from_hours(14 * 24);
/// Age at which a certificate is renewed.
const RENEW_AFTER: SignedDuration = SignedDuration::from_hours(2 * 24);

/// Issues certificates, and caches the certificates that the operator itself uses.
pub struct Pki {
    client: Client,
    metrics: Metrics,
    /// Location of the CA.
    location: CaLocation,
    authority: tokio::sync::Mutex<Option<ca::CachedCa>>,
    /// The operator's certificates, by identity.
    own: Mutex<BTreeMap<String, OwnCredentials>>,
    verified: workload_certs::VerifiedEntries,
    keyring_checks: keyring::LastChecks,
    metadata_checks: secret_metadata::LastChecks,
}

struct OwnCredentials {
    credentials: Credentials,
    /// CA bundle with which the certificate was issued.
    ca_bundle: String,
    renew_at: Timestamp,
}

impl Pki {
    pub fn new(client: Client, metrics: Metrics, location: CaLocation) -> Self {
        let (authority, own, verified, keyring_checks, metadata_checks) = Default::default();
        Self { client, metrics, location, authority, own, verified, keyring_checks, metadata_checks }
    }

    /// Returns a dialer that connects to an Orchestrator's members. `access` is the Orchestrator's authentication mode.
    pub(crate) async fn dialer(&self, namespace: &str, orchestrator: &str, access: Access) -> Result<Dialer, Error> {
        if access == Access::Open {
            return Ok(Dialer::default());
        }
        let authority = self.authority().await?;
        let domain = trust_domain(namespace, orchestrator);
        let credentials = self.own_credentials(&authority, domain, None, Timestamp::now())?;
        let dialer = Dialer::mtls(credentials);
        // During a mode change, some members may have no certificate.
        Ok(if access == Access::Both { dialer.with_plaintext_fallback() } else { dialer })
    }

    /// Returns the operator's mTLS credentials for a cluster or site. Callers can keep the returned value, because
    /// renewals update it in place.
    fn own_credentials(
        &self,
        authority: &Authority,
        domain: Name,
        tenant: Option<Tenant>,
        now: Timestamp,
    ) -> Result<Credentials, Error> {
        let name = Name::new("operator").expect("the constant is a valid name");
        let identity = Identity { domain, tenant, role: Role::Admin, name };
        let key = identity.to_string();
        let mut all = self.own.locked();
        let existing = all.get_mut(&key);
        if let Some(own) = &existing
            && now < own.renew_at
            && own.ca_bundle == authority.certificates()
        {
            return Ok(own.credentials.clone());
        }
        let failed = |error: &dyn std::error::Error| Error::Other(format!("failed to issue a certificate: {error}"));
        let issued = authority.issue(&identity, now, LIFETIME).map_err(|error| failed(&error))?;
        let credentials = match existing {
            Some(own) => {
                own.credentials.rotate(&issued).map_err(|error| failed(&error))?;
                own.credentials.clone()
            }
            None => Credentials::in_memory(&issued).map_err(|error| failed(&error))?,
        };
        // Drop the certificates of clusters that no longer exist.
        all.retain(|_, own| now < own.renew_at + LIFETIME);
        let renew_at = now + RENEW_AFTER;
        let own = OwnCredentials { credentials: credentials.clone(), ca_bundle: issued.ca_bundle, renew_at };
        all.insert(key, own);
        Ok(credentials)
    }

    /// Returns the CA, creating it if needed.
    pub(crate) async fn authority(&self) -> Result<Arc<Authority>, Error> {
        let mut cache = self.authority.lock().await;
        ca::get_cached(&self.client, &self.location, &mut cache).await
    }
}

/// Returns the trust domain of an Orchestrator, normally `NAME.NAMESPACE`. This is unambiguous because neither part
/// contains a dot.
///
/// One CA signs the certificates of all clusters. Giving each cluster its own domain keeps its certificates from being
/// accepted by other clusters.
pub(crate) fn trust_domain(namespace: &str, orchestrator: &str) -> Name {
    let readable = Name::new(format!("{orchestrator}.{namespace}"));
    let short = || Name::new(format!("{orchestrator}.{}.ns", digest_of(namespace)));
    readable.or_else(|_| short()).expect("an Orchestrator's name must have at most 39 characters")
}

/// Returns the certificate identity of a program in an Orchestrator's cluster.
///
/// Workers get access to all tenants, because administrators may add more, such as `default`. Other programs get access
/// only to the namespace's own tenant.
pub(crate) fn program_identity(namespace: &str, orchestrator: &str, role: Role, name: &str) -> Result<Identity, Error> {
    let tenant = Tenant(parse_name(namespace)?);
    let tenant = (role != Role::Worker).then_some(tenant);
    Ok(Identity { domain: trust_domain(namespace, orchestrator), tenant, role, name: parse_name(name)? })
}

/// Returns 256 random bits in hex.
pub(crate) fn random_token() -> Result<String, Error> {
    let mut bytes = [0; 32];
    let filled = aws_lc_rs::default_provider().secure_random.fill(&mut bytes);
    filled.map_err(|_| Error::Other("failed to generate random bytes".to_owned()))?;
    Ok(bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    }))
}

pub(crate) fn parse_name(name: &str) -> Result<Name, Error> {
    Name::new(name).map_err(|error| Error::Other(error.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cluster_has_its_own_trust_domain() {
        assert_eq!(trust_domain("red", "main").as_str(), "main.red");
        let (longest, other) = ("n".repeat(63), "m".repeat(63));
        let name = "x".repeat(39);
        assert!(trust_domain(&longest, &name).as_str().ends_with(".ns"));
        assert_ne!(trust_domain(&longest, &name), trust_domain(&other, &name));
        let worker = program_identity("red", "main", Role::Worker, "pool").unwrap();
        assert_eq!(worker.to_string(), "spiffe://main.red/worker/pool");
    }
}
