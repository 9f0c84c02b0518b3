//! Rotates the webhook's certificate and keeps the API server's CA bundle up to date.
//!
//! Each renewal creates a new CA. The bundle is first updated to hold both the old and the new CA, and only then is the
//! new certificate served. Other replicas switch to the new certificate at their next periodic check. The API server
//! therefore trusts every certificate that is being served.

use std::{collections::BTreeMap, fs, path::Path, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::{ByteString, api::admissionregistration::v1::ValidatingWebhookConfiguration, api::core::v1::Secret};
use kube::{
    Api, Client,
    api::{ObjectMeta, Patch, PatchParams, PostParams},
};
use serde_json::json;
use tokio::time::sleep;
use tokio_rustls::rustls::ServerConfig;
use tracing::{info, warn};

use super::{
    Error, Mode, TlsConfigSender,
    certificate::{self, RENEW_BEFORE_EXPIRY, issue},
};
use crate::runtime::metadata::Additions;

/// Interval for checking the webhook's certificate and CA bundle. Each check makes two API requests per replica.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
/// Retry delay after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(5);
/// Time for the API servers to pick up a new CA bundle.
const BUNDLE_PROPAGATION_DELAY: Duration = Duration::from_secs(10);
/// Interval for rereading a mounted certificate. Checking more often would gain little, because cert-manager's renewals
/// take about a minute to reach the mounted files.
const FILE_CHECK_INTERVAL: Duration = Duration::from_secs(60);

const MANAGER: &str = "dragnet-operator-webhook";
/// Annotation with the certificate's expiry time, so that the certificate need not be parsed.
const EXPIRES_AT: &str = "dragnet.dev/certificate-ends";
const CA_BUNDLE: &str = "ca.crt";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";

/// Maintains the certificate until the process exits. Failures are logged and retried.
pub async fn maintain_certificate(client: Client, mode: Mode, tls_config: TlsConfigSender) {
    loop {
        let result = match &mode {
            Mode::Own { namespace, secret, configuration, service, metadata } => {
                let names = Names { namespace, secret, configuration, service };
                refresh(&client, &names, &Additions::new(metadata), &tls_config).await
            }
            Mode::Mounted { dir } => reload_files(dir, &tls_config).map(|()| FILE_CHECK_INTERVAL),
        };
        let pause = result.unwrap_or_else(|error| {
            let cause = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
            warn!(%error, cause, "failed to refresh the webhook certificate");
            RETRY_DELAY
        });
        sleep(pause).await;
    }
}

struct Names<'a> {
    namespace: &'a str,
    secret: &'a str,
    configuration: &'a str,
    service: &'a str,
}

/// Renews and publishes the certificate if needed. Returns the delay until the next check.
async fn refresh(
    client: &Client,
    names: &Names<'_>,
    additions: &Additions,
    tls_config: &TlsConfigSender,
) -> Result<Duration, Error> {
    let secrets: Api<Secret> = Api::namespaced(client.clone(), names.namespace);
    let read = || format!("read Secret {}", names.secret);
    let found = secrets.get_opt(names.secret).await.map_err(api(read))?;
    let current = match found.as_ref().filter(|secret| !is_due(secret, Timestamp::now())) {
        Some(secret) => secret.clone(),
        None => renew(&secrets, names, additions, found.as_ref()).await?,
    };
    additions.update_or_warn(&secrets, &current).await;
    let part = |key: &str| {
        current.data.as_ref().and_then(|data| data.get(key)).map(|bytes| bytes.0.as_slice()).unwrap_or_default()
    };
    let location = format!("Secret {}/{}", names.namespace, names.secret);
    let config = certificate::server_config(part(CERTIFICATE), part(KEY), &location)?;
    let update = update_ca_bundle(client, names, part(CA_BUNDLE)).await?;
    let already_serving = tls_config.borrow().is_some();
    if update == BundleUpdate::Changed && already_serving {
        sleep(BUNDLE_PROPAGATION_DELAY).await;
    }
    activate(tls_config, config);
    Ok(if update == BundleUpdate::NoConfiguration { RETRY_DELAY } else { CHECK_INTERVAL })
}

/// Returns whether the certificate is missing or due for renewal.
fn is_due(secret: &Secret, now: Timestamp) -> bool {
    let expires_at = secret
        .metadata
        .annotations
        .as_ref()
        .and_then(|all| all.get(EXPIRES_AT))
        .and_then(|text| text.parse::<Timestamp>().ok());
    let complete = [CA_BUNDLE, CERTIFICATE, KEY]
        .iter()
        .all(|key| secret.data.as_ref().is_some_and(|data| data.contains_key(*key)));
    !complete || expires_at.is_none_or(|expires_at| expires_at - RENEW_BEFORE_EXPIRY <= now)
}

/// Issues and stores a new certificate. If several replicas renew at once, all of them use the certificate that was
/// stored first.
async fn renew(
    secrets: &Api<Secret>,
    names: &Names<'_>,
    additions: &Additions,
    before: Option<&Secret>,
) -> Result<Secret, Error> {
    let Names { namespace, secret, service, .. } = names;
    let hosts = [format!("{service}.{namespace}.svc"), format!("{service}.{namespace}.svc.cluster.local")];
    let issued = issue(&hosts, Timestamp::now())?;
    let before_authority = before.and_then(|it| it.data.as_ref()?.get(CA_BUNDLE)).map(|bytes| bytes.0.clone());
    let data = BTreeMap::from([
        (CA_BUNDLE.to_owned(), ByteString(bundle(&issued.authority, before_authority.as_deref()))),
        (CERTIFICATE.to_owned(), ByteString(issued.certificate.into_bytes())),
        (KEY.to_owned(), ByteString(issued.key.into_bytes())),
    ]);
    let labels = [
        ("app.kubernetes.io/name", "dragnet"),
        ("app.kubernetes.io/part-of", "dragnet"),
        ("app.kubernetes.io/component", "operator"),
        ("app.kubernetes.io/managed-by", "dragnet-operator"),
    ];
    let metadata = ObjectMeta {
        name: Some((*secret).to_owned()),
        labels: Some(labels.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()),
        annotations: Some(BTreeMap::from([(EXPIRES_AT.to_owned(), issued.expires_at.to_string())])),
        resource_version: before.and_then(|it| it.metadata.resource_version.clone()),
        ..ObjectMeta::default()
    };
    let type_ = before.map_or(Some("kubernetes.io/tls".to_owned()), |it| it.type_.clone());
    let wanted = Secret { metadata: additions.add_to(metadata), data: Some(data), type_, ..Secret::default() };
    let params = PostParams { field_manager: Some(MANAGER.to_owned()), ..PostParams::default() };
    let written = match before {
        None => secrets.create(&params, &wanted).await,
        Some(_) => secrets.replace(secret, &params, &wanted).await,
    };
    match written {
        Ok(secret) => {
            info!(secret = names.secret, expires_at = %issued.expires_at, "renewed the webhook certificate");
            Ok(secret)
        }
        Err(kube::Error::Api(status)) if status.code == 409 => {
            secrets.get(secret).await.map_err(api(|| format!("read Secret {secret}")))
        }
        Err(error) => Err(error).map_err(api(|| format!("write Secret {secret}"))),
    }
}

/// Returns a CA bundle with the new CA followed by the previous one. The previous CA is needed because replicas still
/// serve a certificate that it signed.
fn bundle(new: &str, before: Option<&[u8]>) -> Vec<u8> {
    const END: &str = "-----END CERTIFICATE-----";
    let before = String::from_utf8_lossy(before.unwrap_or_default());
    let newest = before.find(END).map_or("", |at| before[..at + END.len()].trim_start());
    let mut bundle = new.trim_end().to_owned();
    bundle.push('\n');
    if !newest.is_empty() {
        bundle.push_str(newest);
        bundle.push('\n');
    }
    bundle.into_bytes()
}

#[derive(PartialEq)]
enum BundleUpdate {
    Changed,
    Unchanged,
    /// The webhook configuration does not exist yet. Helm creates it after the operator's Deployment.
    NoConfiguration,
}

/// Writes the CA bundle into the webhook configuration.
async fn update_ca_bundle(client: &Client, names: &Names<'_>, authorities: &[u8]) -> Result<BundleUpdate, Error> {
    let configurations: Api<ValidatingWebhookConfiguration> = Api::all(client.clone());
    let name = names.configuration;
    let found =
        configurations.get_opt(name).await.map_err(api(|| format!("read ValidatingWebhookConfiguration {name}")))?;
    let Some(found) = found else {
        info!(configuration = name, "waiting for the webhook configuration to be created");
        return Ok(BundleUpdate::NoConfiguration);
    };
    let bundle = ByteString(authorities.to_vec());
    let webhooks = found.webhooks.unwrap_or_default();
    if webhooks.iter().all(|webhook| webhook.client_config.ca_bundle.as_ref() == Some(&bundle)) {
        return Ok(BundleUpdate::Unchanged);
    }
    let patches: Vec<_> = webhooks
        .iter()
        .map(|webhook| json!({ "name": webhook.name, "clientConfig": { "caBundle": bundle } }))
        .collect();
    // A strategic merge patch matches webhooks by name and leaves the chart's other fields alone.
    let patch = json!({ "webhooks": patches });
    let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    let patched = configurations.patch(name, &params, &Patch::Strategic(patch)).await;
    patched.map_err(api(|| format!("update the CA bundle of ValidatingWebhookConfiguration {name}")))?;
    info!(configuration = name, "updated the webhook's CA bundle");
    Ok(BundleUpdate::Changed)
}

fn reload_files(dir: &Path, tls_config: &TlsConfigSender) -> Result<(), Error> {
    let read = |name: &str| {
        let path = dir.join(name);
        fs::read(&path).map(|pem| types::text::to_utf8(&pem)).map_err(|source| Error::Read { path, source })
    };
    let (certificate, key) = (read(CERTIFICATE)?, read(KEY)?);
    let config = certificate::server_config(&certificate, &key, &dir.display().to_string())?;
    activate(tls_config, config);
    Ok(())
}

fn activate(tls_config: &TlsConfigSender, config: Arc<ServerConfig>) {
    // Open connections keep their certificate.
    tls_config.send_replace(Some(config));
}

fn api(what: impl Fn() -> String) -> impl Fn(kube::Error) -> Error {
    move |source| Error::Api { what: what(), source: Box::new(source) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secret(expires_at: Option<&str>, keys: &[&str]) -> Secret {
        let annotations = expires_at.map(|expires_at| BTreeMap::from([(EXPIRES_AT.to_owned(), expires_at.to_owned())]));
        let data = keys.iter().map(|key| ((*key).to_owned(), ByteString(Vec::new()))).collect();
        let metadata = ObjectMeta { annotations, ..ObjectMeta::default() };
        Secret { metadata, data: Some(data), ..Secret::default() }
    }

    #[test]
    fn certificate_is_renewed_a_month_before_expiry() {
        let now: Timestamp = "2027-01-01T00:00:00Z".parse().unwrap();
        let all = [CA_BUNDLE, CERTIFICATE, KEY];
        assert!(!is_due(&secret(Some("2027-02-15T00:00:00Z"), &all), now));
        assert!(is_due(&secret(Some("2027-01-30T00:00:00Z"), &all), now));
        assert!(is_due(&secret(Some("soon"), &all), now));
        assert!(is_due(&secret(None, &all), now));
        assert!(is_due(&secret(Some("2027-02-15T00:00:00Z"), &all[..2]), now), "a key is missing");
    }

    #[test]
    fn bundle_keeps_only_the_previous_ca() {
        let pem = |name: &str| format!("-----BEGIN CERTIFICATE-----\n{name}\n-----END CERTIFICATE-----\n");
        let first = bundle(&pem("one"), None);
        assert_eq!(String::from_utf8(first.clone()).unwrap(), pem("one"));
        let second = bundle(&pem("two"), Some(&first));
        assert_eq!(String::from_utf8(second.clone()).unwrap(), pem("two") + &pem("one"));
        let third = bundle(&pem("three"), Some(&second));
        assert_eq!(String::from_utf8(third).unwrap(), pem("three") + &pem("two"));
    }

    #[tokio::test]
    async fn mounted_files_are_reloaded() {
        let dir = std::env::temp_dir().join(format!("dragnet-webhook-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let tls_config = TlsConfigSender::new(None);
        assert!(reload_files(&dir, &tls_config).is_err() && tls_config.borrow().is_none());
        let issued = issue(&["x".to_owned()], Timestamp::now()).unwrap();
        fs::write(dir.join(CERTIFICATE), &issued.certificate).unwrap();
        fs::write(dir.join(KEY), &issued.key).unwrap();
        reload_files(&dir, &tls_config).unwrap();
        assert!(tls_config.borrow().is_some());
        fs::remove_dir_all(&dir).unwrap();
    }
}
