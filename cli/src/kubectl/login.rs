//! Obtains a client certificate for a cluster or site on Kubernetes. The API server authenticates the user, and the
//! operator assigns the role.
//!
//! ```text
//! local private key ──► CertificateSigningRequest ──kubectl──► operator signs ──► cache directory (valid for hours)
//! ```
//!
//! If the operator is not allowed to sign requests, a certificate for each role is stored in a Secret instead. This
//! module then uses the most privileged Secret that kubectl can read.

#![expect(clippy::disallowed_types, reason = "kubectl runs in real time, which tests cannot pause")]

use std::{
    ffi::OsString,
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    thread::sleep,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail};
use auth::{
    authority::{self, IssuedCertificate},
    certificate::CertificateInfo,
    credentials::Credentials,
};
use crd::ByteString;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use types::Digest;

use super::{
    Kubectl,
    target::{Site, Target},
};
use crate::dirs;

/// Minimum remaining validity of a cached certificate. A certificate that expires sooner is renewed.
const MIN_VALIDITY: SignedDuration = SignedDuration::from_mins(10);
/// Timeout for the operator to sign a certificate. Signing normally takes under 1 s, but longer while the operator
/// restarts.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Request timeout for kubectl when searching for the Orchestrator or Site behind an address. It is short because that
/// cluster may not run on Kubernetes at all.
const KUBECTL_TIMEOUT_ARG: &str = "--request-timeout=5s";
/// The signer name to use when requesting a certificate for a Site. The name is hard-coded because the user may lack
/// permission to read the Site resource. For an Orchestrator, the name is read from the resource's status instead.
const SIGNER: &str = "dragnet.dev/people";
/// The Secrets that hold role certificates, most privileged first.
const SECRETS: [&str; 4] = ["dragnet-admin", "dragnet-curator", "dragnet-analyst", "dragnet-viewer"];

/// A certificate's identity and directory.
#[derive(Debug)]
pub struct ClientCertificate {
    pub dir: PathBuf,
    pub info: CertificateInfo,
}

/// Returns a client certificate for the Orchestrator or Site `target`. Reuses the cached certificate unless it expires
/// soon. Returns `None` if `target` does not authenticate clients.
pub fn certificate(kubectl: &Kubectl, target: &Target) -> Result<Option<ClientCertificate>> {
    if is_open(target) {
        return Ok(None);
    }
    let dir = cache_dir(kubectl, target)?;
    if let Ok(info) = read(&dir)
        && is_fresh(&info)
    {
        return Ok(Some(ClientCertificate { dir, info }));
    }
    renew_certificate(kubectl, target)
}

/// Like `certificate`, but always gets a new certificate, because permissions or the CA may have changed.
pub fn renew_certificate(kubectl: &Kubectl, target: &Target) -> Result<Option<ClientCertificate>> {
    if is_open(target) {
        return Ok(None);
    }
    let dir = cache_dir(kubectl, target)?;
    let issued = match target {
        Target::Orchestrator(orchestrator) => {
            for_orchestrator(kubectl, orchestrator).context("failed to get a certificate for this cluster")?
        }
        Target::Site(site) => {
            for_site(kubectl, site).with_context(|| format!("failed to get a certificate for Site {site}"))?
        }
    };
    issued.write(&dir)?;
    fs::set_permissions(&dir, fs::Permissions::from_mode(0o700))?;
    let info = read(&dir)?;
    Ok(Some(ClientCertificate { dir, info }))
}

/// Gets a client certificate when the user has specified an address but no credentials. This is typical with
/// `kubectl port-forward`.
///
/// Uses the cluster's trust domain to find the Orchestrator or Site resource. Returns `None` if the cluster requires no
/// certificate or if kubectl cannot find the resource.
pub async fn credentials_if_required(addresses: &[String]) -> Result<Option<Credentials>> {
    let Some(domain) = client::required_trust_domain(addresses).await else { return Ok(None) };
    let Some((kubectl, target)) = target_of(&domain) else { return Ok(None) };
    let client_certificate = certificate(&kubectl, &target)?;
    Ok(client_certificate.map(|client_certificate| Credentials::read(&client_certificate.dir)).transpose()?)
}

/// Finds the Orchestrator or Site that a trust domain belongs to. The domain is `NAME.NAMESPACE` for an Orchestrator,
/// and `NAME.NAMESPACE.site` for a Site.
fn target_of(domain: &str) -> Option<(Kubectl, Target)> {
    let (name, namespace) = domain.split_once('.')?;
    let mut options = vec![OsString::from(KUBECTL_TIMEOUT_ARG)];
    if namespace.strip_suffix(".site").is_some() {
        // The user's tenant is kubectl's current namespace, not the Site's.
        let kubectl = Kubectl { options };
        return Site::known_as(&kubectl, name).map(|site| (kubectl, Target::Site(site)));
    }
    // A dot means that the namespace was too long for the domain. Rely on kubectl's current namespace then.
    options.extend((!namespace.contains('.')).then(|| format!("--namespace={namespace}").into()));
    let kubectl = Kubectl { options };
    let found = kubectl.run_json_with_input(&["get", "orchestrators.dragnet.dev", name, "--output=json"], "");
    Some((kubectl, Target::Orchestrator(found.ok()?)))
}

fn is_fresh(info: &CertificateInfo) -> bool {
    info.expires_at > Timestamp::now() + MIN_VALIDITY
}

fn is_open(target: &Target) -> bool {
    let Target::Orchestrator(orchestrator) = target else { return false };
    !matches!(orchestrator["status"]["access"]["members"].as_str(), Some("both" | "strict"))
}

fn read(dir: &Path) -> Result<CertificateInfo> {
    Ok(Credentials::read(dir)?.certificate())
}

/// Returns the certificate cache directory for this Orchestrator or Site and this kubectl context.
fn cache_dir(kubectl: &Kubectl, target: &Target) -> Result<PathBuf> {
    // In a pod, kubectl has no configuration and this command fails.
    let user = kubectl.run_json_with_input(&["config", "view", "--minify", "--output=json"], "").unwrap_or_default();
    let cache_key = match target {
        Target::Orchestrator(orchestrator) => format!("{} {}", orchestrator["metadata"]["uid"], user["contexts"]),
        Target::Site(site) => {
            format!("{site} {} {} {} {}", site.tenant, site.origin, user["clusters"], user["contexts"])
        }
    };
    Ok(dirs::cache_dir()?.join("identities").join(&Digest::of(cache_key.as_bytes()).to_string()[..20]))
}

fn for_orchestrator(kubectl: &Kubectl, orchestrator: &Value) -> Result<IssuedCertificate> {
    let metadata = |field: &str| orchestrator["metadata"][field].as_str().unwrap_or_default();
    let target = format!("{}/{}", metadata("namespace"), metadata("name"));
    match orchestrator["status"]["access"]["signer"].as_str() {
        Some(signer) => request_certificate(kubectl, signer, &json!({ "dragnet.dev/orchestrator": target })),
        None => from_secret(kubectl, metadata("name")),
    }
}

/// Gets a certificate for a Site, from a Secret or else through a signing request.
///
/// The Secret comes first, because the operator provides one only when it cannot sign requests.
fn for_site(kubectl: &Kubectl, site: &Site) -> Result<IssuedCertificate> {
    if let Ok(stored) = from_secret(kubectl, &format!("{}.{}.site", site.name, site.namespace))
        && CertificateInfo::from_pem(stored.certificate.as_bytes()).is_ok_and(|info| is_fresh(&info))
    {
        return Ok(stored);
    }
    request_certificate(
        kubectl,
        SIGNER,
        &json!({ "dragnet.dev/site": site.to_string(), "dragnet.dev/tenant": site.tenant }),
    )
}

fn request_certificate(kubectl: &Kubectl, signer: &str, annotations: &Value) -> Result<IssuedCertificate> {
    let (key, request) = authority::generate_csr()?;
    let csr = json!({
        "apiVersion": "certificates.k8s.io/v1", "kind": "CertificateSigningRequest",
        "metadata": { "generateName": "dragnet-", "annotations": annotations },
        "spec": {
            "request": ByteString(request.into_bytes()),
            "signerName": signer,
            "usages": ["digital signature", "client auth"],
        },
    });
    let created = kubectl.run_json_with_input(&["create", "--filename=-", "--output=json"], &csr.to_string());
    let created = created.map_err(|error| match error.to_string().contains("(Forbidden)") {
        true => error.context(
            "you may not request a certificate; ask a cluster administrator to add one of your groups to the chart's \
             rbac.loginSubjects",
        ),
        false => error,
    })?;
    let name = created["metadata"]["name"].as_str().unwrap_or_default();
    let requested_at = Instant::now();
    while requested_at.elapsed() < SIGNING_TIMEOUT {
        let response = kubectl.run_json(&["get", "certificatesigningrequests", name, "--output=json"])?;
        if let Some(response) = parse_csr_status(&response)? {
            let (certificate, ca_bundle) = response;
            return Ok(IssuedCertificate { ca_bundle, certificate, key });
        }
        sleep(POLL_INTERVAL);
    }
    bail!(
        "CertificateSigningRequest {name} was not signed in time; check that the operator is running, and see \
         `kubectl describe certificatesigningrequest {name}`"
    )
}

/// Returns the issued certificate and the CA certificates that follow it, or `None` if the request is still pending.
fn parse_csr_status(request: &Value) -> Result<Option<(String, String)>> {
    let mut conditions = request["status"]["conditions"].as_array().into_iter().flatten();
    if let Some(failure) = conditions.find(|condition| condition["type"] == "Denied" || condition["type"] == "Failed") {
        bail!("{}", failure["message"].as_str().unwrap_or("the request was denied"));
    }
    let encoded = &request["status"]["certificate"];
    if encoded.is_null() {
        return Ok(None);
    }
    let all = decode(encoded)?;
    let end = "-----END CERTIFICATE-----\n";
    let length = all.find(end).context("the operator returned an invalid certificate")? + end.len();
    let (certificate, authorities) = all.split_at(length);
    Ok(Some((certificate.to_owned(), authorities.to_owned())))
}

/// Decodes a base64 field of a Kubernetes object.
fn decode(encoded: &Value) -> Result<String> {
    let ByteString(bytes) = serde_json::from_value(encoded.clone())?;
    Ok(String::from_utf8(bytes)?)
}

/// Reads the certificate called `name` from a Secret. There is one Secret per role, and the most privileged role is
/// tried first.
fn from_secret(kubectl: &Kubectl, name: &str) -> Result<IssuedCertificate> {
    let mut failure = anyhow!("no Secret holds a certificate");
    for secret in SECRETS {
        let found = match kubectl.run_json_with_input(&["get", "secret", secret, "--output=json"], "") {
            Ok(found) => found,
            Err(error) => {
                failure = error;
                continue;
            }
        };
        if found["data"][format!("{name}.crt")].is_null() {
            failure = anyhow!("Secret {secret} has no certificate for {name}");
            continue;
        }
        let part = |key: &str| decode(&found["data"][key]).with_context(|| format!("{key} of Secret {secret}"));
        return Ok(IssuedCertificate {
            ca_bundle: part("ca.crt")?,
            certificate: part(&format!("{name}.crt"))?,
            key: part(&format!("{name}.key"))?,
        });
    }
    Err(failure.context(format!("kubectl cannot read a certificate from any of the Secrets {}", SECRETS.join(", "))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn issued_chain_splits_into_certificate_and_cas() {
        let pem = |text: &str| format!("-----BEGIN CERTIFICATE-----\n{text}\n-----END CERTIFICATE-----\n");
        let issued = ByteString(format!("{}{}{}", pem("own"), pem("one"), pem("two")).into_bytes());
        let response = parse_csr_status(&json!({ "status": { "certificate": issued } })).unwrap().unwrap();
        assert_eq!(response, (pem("own"), pem("one") + &pem("two")));
        assert_eq!(parse_csr_status(&json!({ "status": {} })).unwrap(), None);
        let denied = json!({ "status": { "conditions": [{ "type": "Denied", "message": "you may not" }] } });
        assert_eq!(parse_csr_status(&denied).unwrap_err().to_string(), "you may not");
    }

    #[test]
    fn open_cluster_needs_no_certificate() {
        let orchestrator = json!({ "status": { "access": { "wanted": "open", "members": "open" } } });
        assert!(certificate(&Kubectl::default(), &Target::Orchestrator(orchestrator)).unwrap().is_none());
        assert!(
            certificate(&Kubectl::default(), &Target::Orchestrator(json!({}))).unwrap().is_none(),
            "older operators report no access mode"
        );
    }
}
