//! Builds the desired Kubernetes objects of a web server.

use crd::{Oidc, Web, WebIngress};
use k8s_openapi::{
    api::{
        apps::v1::Deployment,
        core::v1::{ConfigMap, ConfigMapProjection, Container, PodSpec, Probe, Service, Volume, VolumeProjection},
        networking::v1::{
            HTTPIngressPath, HTTPIngressRuleValue, IPBlock, Ingress, IngressBackend, IngressRule,
            IngressServiceBackend, IngressSpec, IngressTLS, NetworkPolicyPeer, ServiceBackendPort,
        },
    },
    apimachinery::pkg::{apis::meta::v1::LabelSelector, util::intstr::IntOrString},
};
use kube::ResourceExt as _;
use serde_json::json;

use super::Server;
use crate::{
    config::Settings,
    pki,
    runtime::{
        affinity,
        metadata::{Owner, annotate},
        pods, proxy, secret_files, service_ports, stateless, storage,
    },
};

/// Port for browsers and API clients.
const WEB_PORT: i32 = 7680;
/// Port for metrics and health checks.
const HTTP_PORT: i32 = 7693;
/// The server's state directory. An `emptyDir` volume is enough, because the findings index can be rebuilt.
const STATE_DIR: &str = "/tmp/web";
const IDENTITY_DIR: &str = "/etc/dragnet/identity";
const KEY_DIR: &str = "/etc/dragnet/session";
const OIDC_FILE: &str = "oidc.yaml";
const CLIENT_SECRET: &str = "client-secret";
const CA_BUNDLE: &str = "ca.crt";
/// Pod annotation with a digest of the OpenID Connect configuration. The server reads that file only at startup, so the
/// annotation restarts the pods when the file changes.
const OIDC_DIGEST: &str = "dragnet.dev/oidc";

/// Returns the URL at which users reach the server.
pub(crate) fn public_url(web: &Web) -> String {
    match (&web.public_url, &web.ingress) {
        (Some(url), _) => url.clone(),
        (None, Some(WebIngress { host, tls_secret: Some(_), .. })) => format!("https://{host}"),
        (None, Some(WebIngress { host, .. })) => format!("http://{host}"),
        (None, None) => format!("http://localhost:{WEB_PORT}"),
    }
}

/// Returns extra peers for the NetworkPolicy, in addition to the clients configured in the Helm chart.
///
/// If there is an Ingress, all sources are allowed, because the Ingress controller can be in any namespace or outside
/// the cluster.
pub(super) fn more_clients(web: &Web) -> Vec<NetworkPolicyPeer> {
    let pods = NetworkPolicyPeer { namespace_selector: Some(LabelSelector::default()), ..NetworkPolicyPeer::default() };
    let block = |cidr: &str| NetworkPolicyPeer {
        ip_block: Some(IPBlock { cidr: cidr.to_owned(), except: None }),
        ..NetworkPolicyPeer::default()
    };
    if web.ingress.is_some() { vec![pods, block("0.0.0.0/0"), block("::/0")] } else { Vec::new() }
}

/// Returns the contents of the web server's `--oidc-config` file as JSON, which is also valid YAML. Paths in the file
/// are relative to its location.
fn oidc_file(oidc: &Oidc) -> String {
    let mut file = json!({
        "issuer": oidc.issuer,
        "client_id": oidc.client_id,
        "client_secret_file": oidc.client_secret.as_ref().map(|_| CLIENT_SECRET),
        "ca_file": oidc.ca_secret.as_ref().map(|_| CA_BUNDLE),
        "name": oidc.name,
        "scopes": oidc.scopes,
        "user_claim": oidc.user_claim,
        "groups_claim": oidc.groups_claim,
        "trusted_audiences": (!oidc.trusted_audiences.is_empty()).then_some(&oidc.trusted_audiences),
        "grants": oidc.grants,
    });
    if let Some(fields) = file.as_object_mut() {
        fields.retain(|_, value| !value.is_null());
    }
    file.sort_all_objects();
    format!("{file:#}\n")
}

/// Returns the `--upload-quota` flags, or a message that names an invalid field.
pub(super) fn quota_flags(web: &Web) -> Result<Vec<String>, String> {
    let Some(quota) = &web.upload_quota else { return Ok(Vec::new()) };
    let default = quota.per_tenant.iter().map(|size| ("perTenant".to_owned(), String::new(), size));
    let named = quota.tenants.iter().map(|(tenant, size)| (format!("tenants.{tenant}"), format!("{tenant}="), size));
    let flags = default.chain(named).map(|(field, prefix, size)| {
        let bytes = crd::bytes_of(size).and_then(|bytes| u64::try_from(bytes).ok());
        bytes.map(|bytes| format!("--upload-quota={prefix}{bytes}")).ok_or_else(|| {
            format!("spec.web.uploadQuota.{field}: {:?} is not a valid size; use a value such as 10Gi", size.0)
        })
    });
    flags.collect()
}

/// Returns a readiness probe of the serving port, which load balancers such as GKE's adopt as their health check.
///
/// The probe avoids `/readyz`, because an older image rejects it on that port.
fn readiness_probe() -> Probe {
    let mut probe = pods::probe("/healthz", 3, 2);
    probe.http_get.get_or_insert_default().port = IntOrString::String("web".to_owned());
    probe
}

impl<K: Owner> Server<'_, K> {
    pub(super) fn name(&self) -> String {
        stateless::name(self.owner, self.component)
    }

    /// Returns the ConfigMap with the OpenID Connect configuration. If no provider is configured, the ConfigMap is
    /// empty but still exists. Old pods may still mount it during a rolling update, and could not restart without it.
    pub(super) fn config_map(&self, web: &Web) -> ConfigMap {
        let data = web.oidc.as_ref().map(|oidc| [(OIDC_FILE.to_owned(), oidc_file(oidc))].into());
        ConfigMap { metadata: stateless::meta(self.owner, self.component), data, ..ConfigMap::default() }
    }

    pub(super) fn service(&self, web: &Web) -> Service {
        let mut service = stateless::service(self.owner, self.component, service_ports::plaintext("web", WEB_PORT));
        annotate(&mut service.metadata, web.service_annotations.clone());
        service
    }

    pub(super) fn ingress(&self, ingress: &WebIngress) -> Ingress {
        let WebIngress { host, class_name, annotations, tls_secret } = ingress.clone();
        let port = Some(ServiceBackendPort { name: Some("web".to_owned()), number: None });
        let backend =
            IngressBackend { service: Some(IngressServiceBackend { name: self.name(), port }), resource: None };
        let path = HTTPIngressPath { path: Some("/".to_owned()), path_type: "Prefix".to_owned(), backend };
        let tls =
            |secret: crd::LocalRef| IngressTLS { hosts: Some(vec![host.clone()]), secret_name: Some(secret.name) };
        let spec = IngressSpec {
            ingress_class_name: class_name,
            tls: tls_secret.map(|secret| vec![tls(secret)]),
            rules: Some(vec![IngressRule { host: Some(host), http: Some(HTTPIngressRuleValue { paths: vec![path] }) }]),
            default_backend: None,
        };
        let mut metadata = stateless::meta(self.owner, self.component);
        annotate(&mut metadata, annotations);
        Ingress { metadata, spec: Some(spec), status: None }
    }

    pub(super) fn deployment(&self, settings: &Settings, web: &Web) -> Deployment {
        let (mut container, mut volumes) = (self.container(settings, web), Vec::new());
        self.mount_keys(&mut container, &mut volumes);
        if let Some(oidc) = &web.oidc {
            self.mount_oidc(oidc, &mut container, &mut volumes);
        }
        if let Some(uploads) = &web.uploads {
            container.args.get_or_insert_default().push(format!("--uploads={}", uploads.url));
            volumes.extend(storage::configure(&mut container, &uploads.credentials(), "storage", ""));
        }
        if let Some(own) = web.proxy.as_ref().or(self.default_proxy) {
            volumes.extend(proxy::configure(&mut container, own));
        }
        volumes.extend(pki::secure_metrics(settings, &mut container, self.owner));
        // Set this last, because the serving port uses plain HTTP even if the metrics port uses TLS.
        container.readiness_probe = Some(readiness_probe());
        let pod = PodSpec {
            containers: vec![container],
            service_account_name: Some(self.name()),
            volumes: Some(volumes),
            ..PodSpec::default()
        };
        let mut overrides = pods::with_restart(&web.pods, self.restarted);
        let digest = web.oidc.as_ref().map(|oidc| pods::digest_of(&oidc_file(oidc)));
        overrides.annotations.extend(digest.map(|digest| (OIDC_DIGEST.to_owned(), digest)));
        let settings = affinity::settings_for(settings, &overrides, self.architecture);
        let template = pods::template(&settings, &overrides, self.component, &self.owner.name_any(), pod);
        stateless::deployment(self.owner, self.component, web.replicas, template)
    }

    fn container(&self, settings: &Settings, web: &Web) -> Container {
        let (any, name, namespace) = (settings.wildcard_address(), self.name(), self.owner.namespace());
        let service = format!("{name}.{}.svc", namespace.unwrap_or_default());
        let hosts = [name, format!("{service}.cluster.local"), service].into_iter();
        let hosts = hosts.chain(web.ingress.iter().map(|ingress| ingress.host.clone()));
        let mut arguments = vec![
            format!("--cluster={}", self.addresses.join(",")),
            format!("--listen={any}:{WEB_PORT}"),
            format!("--http-listen={any}:{HTTP_PORT}"),
        ];
        arguments.extend(hosts.map(|host| format!("--allowed-host={host}")));
        arguments.extend(web.trusted_proxies.iter().map(|range| format!("--trusted-proxy={range}")));
        // A spec with an invalid quota is never applied.
        arguments.extend(quota_flags(web).unwrap_or_default());
        // `dragnet web login` reads these variables too, when a user runs it with `kubectl exec`.
        let env = [
            pods::variable("DRAGNET_WEB_PUBLIC_URL", &public_url(web)),
            pods::variable("DRAGNET_WEB_KEY_FILE", &format!("{KEY_DIR}/key")),
            pods::variable("DRAGNET_WEB_STATE_DIR", STATE_DIR),
            pods::variable("DRAGNET_LOG_FORMAT", "json"),
        ];
        let defaults = [("cpu", "50m".to_owned()), ("memory", "256Mi".to_owned())];
        Container {
            args: Some(arguments),
            env: Some(env.into_iter().chain(pods::tracing_env(settings)).collect()),
            ports: Some(vec![pods::port("web", WEB_PORT), pods::port("http", HTTP_PORT)]),
            resources: Some(web.resources.with_defaults(&defaults).requirements()),
            liveness_probe: Some(pods::probe("/healthz", 10, 6)),
            ..pods::container(settings, self.image, "web", &["/dragnet", "web"])
        }
    }

    fn mount_keys(&self, container: &mut Container, volumes: &mut Vec<Volume>) {
        let mounts = container.volume_mounts.get_or_insert_default();
        mounts.push(pods::mount("session", KEY_DIR));
        volumes.push(pki::files("session", [(pki::web::session_key(self.owner), "key".to_owned())]));
        if self.uses_certificate {
            mounts.push(pods::mount("identity", IDENTITY_DIR));
            volumes.push(pki::volume("identity", &[(&pki::web::certificate_key(self.owner), "")]));
            container.args.get_or_insert_default().push(format!("--identity={IDENTITY_DIR}"));
        }
    }

    fn mount_oidc(&self, oidc: &Oidc, container: &mut Container, volumes: &mut Vec<Volume>) {
        let file = Some(ConfigMapProjection { name: self.name(), ..ConfigMapProjection::default() });
        let mut sources = vec![VolumeProjection { config_map: file, ..VolumeProjection::default() }];
        for (secret, key) in [(&oidc.client_secret, CLIENT_SECRET), (&oidc.ca_secret, CA_BUNDLE)] {
            sources.extend(secret.iter().map(|secret| secret_files::project_keys(&secret.name, &[(key, key)])));
        }
        let dir = secret_files::mount(container, volumes, "oidc", sources);
        container.args.get_or_insert_default().push(format!("--oidc-config={dir}/{OIDC_FILE}"));
    }
}
