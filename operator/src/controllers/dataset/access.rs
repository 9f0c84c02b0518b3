//! Configures dataset authentication and TLS, on the servers and on the scan workers that use them.
//!
//! If the dataset has named users, scan workers get their own user with a generated password.

use crd::DatasetAccess;
use k8s_openapi::api::core::v1::{Container, Volume};

use super::names;
use crate::{
    pki,
    runtime::secret_files::{mount, project_all, project_keys},
};

/// Key of the password in its Secret, and the name of the mounted file.
const PASSWORD: &str = "password";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";
const CA_BUNDLE: &str = "ca.crt";
/// User name of the scan workers.
const WORKER_USER: &str = "dragnet";

/// Configures a server container for `access`. Returns the server's flags and the volumes that the server's pod needs.
pub(super) fn configure_server(
    container: &mut Container,
    dataset: &str,
    access: &DatasetAccess,
) -> (Vec<String>, Vec<Volume>) {
    let DatasetAccess { password_secret, users_secret, tls } = access;
    let (mut flags, mut volumes) = (Vec::new(), Vec::new());
    if let Some(secret) = password_secret {
        let dir = mount(container, &mut volumes, "password", vec![project_keys(&secret.name, &[(PASSWORD, PASSWORD)])]);
        flags.push(format!("--password-file={dir}/{PASSWORD}"));
    }
    if let Some(secret) = users_secret {
        let workers = project_keys(pki::SECRET, &[(&names::worker_password(dataset), WORKER_USER)]);
        let dir = mount(container, &mut volumes, "users", vec![project_all(secret), workers]);
        flags.push(format!("--users={dir}"));
    }
    if let Some(tls) = tls {
        let source = match &tls.certificate_secret {
            Some(secret) => project_keys(&secret.name, &[(CERTIFICATE, CERTIFICATE), (KEY, KEY)]),
            None => {
                let host = names::host_certificate(dataset);
                project_keys(pki::SECRET, &[(&format!("{host}.crt"), CERTIFICATE), (&format!("{host}.key"), KEY)])
            }
        };
        let dir = mount(container, &mut volumes, "tls", vec![source]);
        flags.push(format!("--tls={dir}"));
    }
    (flags, volumes)
}

/// Mounts a dataset's credentials into a scan worker's pod. Returns the value for the worker's `--kv` flag, which is
/// `source` followed by the credential options.
pub(crate) fn configure_worker(
    container: &mut Container,
    volumes: &mut Vec<Volume>,
    dataset: &str,
    source: &str,
    access: &DatasetAccess,
) -> String {
    let DatasetAccess { password_secret, users_secret, tls } = access;
    let (mut options, mut projections) = (Vec::new(), Vec::new());
    let dir = format!("/etc/dragnet/password-{dataset}");
    if let Some(secret) = password_secret {
        projections.push(project_keys(&secret.name, &[(PASSWORD, PASSWORD)]));
    } else if users_secret.is_some() {
        projections.push(project_keys(pki::SECRET, &[(&names::worker_password(dataset), PASSWORD)]));
        options.push(format!("user={WORKER_USER}"));
    }
    if !projections.is_empty() {
        options.push(format!("password_file={dir}/{PASSWORD}"));
    }
    if let Some(tls) = tls {
        let secret = tls.certificate_secret.as_ref().map_or(pki::SECRET, |secret| &secret.name);
        projections.push(project_keys(secret, &[(CA_BUNDLE, CA_BUNDLE)]));
        options.push(format!("ca_file={dir}/{CA_BUNDLE}"));
    }
    mount(container, volumes, &format!("password-{dataset}"), projections);
    let source = if tls.is_some() { source.replacen("=redis://", "=rediss://", 1) } else { source.to_owned() };
    let separator = if source.contains('?') { '&' } else { '?' };
    format!("{source}{separator}{}", options.join("&"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn access(access: serde_json::Value) -> DatasetAccess {
        serde_json::from_value(access).unwrap()
    }

    #[test]
    fn server_and_worker_settings_match() {
        let cases = [
            (
                json!({ "passwordSecret": { "name": "p" } }),
                "--password-file=/etc/dragnet/password/password",
                "known=redis://a:1?cluster=true&password_file=/etc/dragnet/password-known/password",
            ),
            (
                json!({ "usersSecret": { "name": "u" } }),
                "--users=/etc/dragnet/users",
                "known=redis://a:1?cluster=true&user=dragnet&password_file=/etc/dragnet/password-known/password",
            ),
            (
                json!({ "tls": {} }),
                "--tls=/etc/dragnet/tls",
                "known=rediss://a:1?cluster=true&ca_file=/etc/dragnet/password-known/ca.crt",
            ),
        ];
        for (spec, flags, source) in cases {
            let (mut server, mut worker, mut volumes) = (Container::default(), Container::default(), Vec::new());
            let spec = access(spec);
            assert_eq!(configure_server(&mut server, "known", &spec).0.join(" "), flags);
            let configured =
                configure_worker(&mut worker, &mut volumes, "known", "known=redis://a:1?cluster=true", &spec);
            assert_eq!(configured, source);
            assert_eq!((volumes.len(), worker.volume_mounts.unwrap().len()), (1, 1));
        }
    }

    #[test]
    fn user_certificate_secret_also_supplies_the_ca() {
        let spec = access(json!({ "tls": { "certificateSecret": { "name": "mine" } } }));
        let (mut container, mut volumes) = (Container::default(), Vec::new());
        configure_worker(&mut container, &mut volumes, "known", "known=redis://a:1", &spec);
        volumes.extend(configure_server(&mut container, "known", &spec).1);
        let volumes = json!(volumes);
        assert_eq!(volumes[0]["projected"]["sources"][0]["secret"]["name"], "mine");
        assert_eq!(volumes[1]["projected"]["sources"][0]["secret"]["name"], "mine");
    }
}
