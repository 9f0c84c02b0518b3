//! Passes object storage settings and credentials to a container, in the form that `crates/store` reads.
//!
//! Access keys are passed as files, so that a running pod sees changes to the Secret. They are also passed as
//! environment variables, both for older images and so that a pod whose Secret is missing waits with a visible reason.

use crd::{LocalRef, ObjectCredentials};
use k8s_openapi::api::core::v1::{
    Container, EnvVar, EnvVarSource, KeyToPath, ProjectedVolumeSource, SecretKeySelector, SecretProjection, Volume,
    VolumeProjection,
};

use super::pods::{mount, variable};

const KEYS: [(&str, bool); 3] =
    [("AWS_ACCESS_KEY_ID", false), ("AWS_SECRET_ACCESS_KEY", false), ("AWS_SESSION_TOKEN", true)];
/// Key of the CA bundle in its Secret, and the name of the mounted file.
const CERTIFICATES: &str = "ca.crt";

/// Configures the container for object storage. Returns a volume called `name` if the pod needs one.
///
/// `prefix` is prepended to the names of the environment variables, so that a program can have several sets of
/// credentials.
pub(crate) fn configure(
    container: &mut Container,
    credentials: &ObjectCredentials,
    name: &str,
    prefix: &str,
) -> Option<Volume> {
    let ObjectCredentials { endpoint, region, allow_http, credentials_secret, ca_secret } = credentials;
    let dir = format!("/etc/dragnet/{name}");
    let mut env = Vec::new();
    if let Some(endpoint) = endpoint {
        env.push(variable("AWS_ENDPOINT", endpoint));
    }
    if let Some(region) = region {
        env.push(variable("AWS_REGION", region));
    }
    if *allow_http == Some(true) {
        env.push(variable("AWS_ALLOW_HTTP", "true"));
    }
    if let Some(secret) = credentials_secret {
        env.extend(KEYS.iter().map(|(key, optional)| from_secret(key, secret, *optional)));
        env.push(variable("AWS_CREDENTIALS_FOLDER", &dir));
    }
    if ca_secret.is_some() {
        env.push(variable("AWS_CA_BUNDLE", &format!("{dir}/{CERTIFICATES}")));
    }
    let named = env.into_iter().map(|variable| EnvVar { name: format!("{prefix}{}", variable.name), ..variable });
    container.env.get_or_insert_default().extend(named);

    let keys = credentials_secret.iter().map(|secret| files(secret, &KEYS.map(|(key, _)| key)));
    let certificates = ca_secret.iter().map(|secret| files(secret, &[CERTIFICATES]));
    let sources: Vec<_> = keys.chain(certificates).collect();
    if sources.is_empty() {
        return None;
    }
    container.volume_mounts.get_or_insert_default().push(mount(name, &dir));
    let projected = Some(ProjectedVolumeSource { sources: Some(sources), default_mode: None });
    Some(Volume { name: name.to_owned(), projected, ..Volume::default() })
}

/// Projects keys of a Secret to files. The projection is marked `optional`, so the volume mounts even if the Secret is
/// missing. The program then fails and reports the missing file. Without `optional`, the pod would wait for the volume
/// and give no useful error.
fn files(secret: &LocalRef, keys: &[&str]) -> VolumeProjection {
    let items = keys.iter().map(|key| KeyToPath { key: (*key).to_owned(), path: (*key).to_owned(), mode: None });
    let secret = SecretProjection { name: secret.name.clone(), items: Some(items.collect()), optional: Some(true) };
    VolumeProjection { secret: Some(secret), ..VolumeProjection::default() }
}

fn from_secret(key: &str, secret: &LocalRef, optional: bool) -> EnvVar {
    let selector =
        SecretKeySelector { key: key.to_owned(), name: secret.name.clone(), optional: optional.then_some(true) };
    let source = EnvVarSource { secret_key_ref: Some(selector), ..EnvVarSource::default() };
    EnvVar { name: key.to_owned(), value: None, value_from: Some(source) }
}
