//! Builds the desired Kubernetes objects of a Site.

use crd::{Site, SiteComponent};
use k8s_openapi::{
    api::{
        apps::v1::Deployment,
        core::v1::{ConfigMap, ConfigMapVolumeSource, Container, PodSpec, PodTemplateSpec, Service, Volume},
        networking::v1::NetworkPolicyPeer,
    },
    apimachinery::pkg::apis::meta::v1::{LabelSelector, LabelSelectorRequirement, ObjectMeta},
};
use kube::ResourceExt as _;

use crate::{
    config::Settings,
    pki::{
        self,
        site::{CELLS_DIR, IDENTITY_DIR},
    },
    runtime::{affinity, labels::Component, orchestrators::GRPC_PORT, pods, service_ports, stateless, storage},
};

/// Port for metrics and health checks.
const HTTP_PORT: i32 = 7692;
const FILE_DIR: &str = "/etc/dragnet/site";
const FILE_NAME: &str = "site.yaml";
const CERTIFICATES_DIR: &str = "/etc/dragnet/certificates";
/// Pod annotation that lists the cells whose certificates the pod mounts.
const CELLS: &str = "dragnet.dev/cells";
/// Pod annotation with a digest of `spec.storage.url`, which pods read only when they start.
const STORAGE: &str = "dragnet.dev/storage";

/// A program that runs in a Deployment of a Site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Program {
    Router,
    Controller,
}

impl Program {
    pub(super) const ALL: [Self; 2] = [Self::Router, Self::Controller];

    pub(super) fn component(self) -> Component {
        match self {
            Self::Router => Component::Router,
            Self::Controller => Component::SiteController,
        }
    }

    /// Returns the name shared by this program's Kubernetes objects, such as its Deployment.
    pub(super) fn name(self, site: &Site) -> String {
        stateless::name(site, self.component())
    }

    /// Returns the name of the spec field with the program's settings.
    pub(super) fn field(self) -> &'static str {
        match self {
            Self::Router => "router",
            Self::Controller => "controller",
        }
    }

    /// Rewrites the field paths in an error hint for this program. For example, `spec.pods` becomes `spec.router.pods`.
    pub(super) fn qualify_fields(self, hint: &str) -> String {
        let qualify =
            |hint: &str, name| hint.replace(&format!("spec.{name}"), &format!("spec.{}.{name}", self.field()));
        qualify(&qualify(hint, "pods"), "resources")
    }

    fn settings(self, site: &Site) -> &SiteComponent {
        match self {
            Self::Router => &site.spec.router,
            Self::Controller => &site.spec.controller,
        }
    }
}

/// Returns the names of the cells. The names are sorted, so that reordering `spec.cells` does not restart pods.
pub(super) fn cell_names(site: &Site) -> Vec<String> {
    let mut names: Vec<_> = site.spec.cells.iter().map(|cell| cell.name.clone()).collect();
    names.sort();
    names
}

/// Returns the names of the cells whose certificates are mounted in a pod or pod template.
pub(super) fn mounted_cells(pod: &ObjectMeta) -> Vec<String> {
    let list = pod.annotations.as_ref().and_then(|annotations| annotations.get(CELLS));
    list.into_iter().flat_map(|list| list.split(',')).map(str::to_owned).collect()
}

fn config_map_name(site: &Site) -> String {
    format!("{}-site", site.name_any())
}

/// Returns the ConfigMap with the site file. Running pods reload the file, so changing the tenants restarts no pod.
pub(super) fn config_map(site: &Site, file: &str) -> ConfigMap {
    ConfigMap {
        metadata: ObjectMeta { name: Some(config_map_name(site)), ..stateless::meta(site, Component::Router) },
        data: Some([(FILE_NAME.to_owned(), file.to_owned())].into()),
        ..ConfigMap::default()
    }
}

pub(super) fn service(site: &Site) -> Service {
    stateless::service(site, Component::Router, service_ports::opaque("grpc", GRPC_PORT))
}

/// Returns a NetworkPolicy peer for the site's web server, or `None` if it has none.
pub(super) fn web_server(site: &Site) -> Option<NetworkPolicyPeer> {
    let pod_selector = Some(stateless::selector(site, Component::SiteWeb));
    site.spec.web.is_some().then(|| NetworkPolicyPeer { pod_selector, ..NetworkPolicyPeer::default() })
}

/// Returns a NetworkPolicy peer for the pods in the tenants' namespaces, or `None` if there are no tenants.
pub(super) fn tenant_namespaces(site: &Site) -> Option<NetworkPolicyPeer> {
    let names: Vec<_> = site.spec.tenants.iter().map(|tenant| tenant.namespace.clone()).collect();
    let requirement = LabelSelectorRequirement {
        key: "kubernetes.io/metadata.name".to_owned(),
        operator: "In".to_owned(),
        values: Some(Some(names).filter(|names| !names.is_empty())?),
    };
    let selector = LabelSelector { match_expressions: Some(vec![requirement]), match_labels: None };
    Some(NetworkPolicyPeer { namespace_selector: Some(selector), ..NetworkPolicyPeer::default() })
}

pub(super) fn deployment(settings: &Settings, site: &Site, program: Program) -> Deployment {
    stateless::deployment(site, program.component(), program.settings(site).replicas, template(settings, site, program))
}

fn template(settings: &Settings, site: &Site, program: Program) -> PodTemplateSpec {
    let (instance, cells) = (site.name_any(), cell_names(site));
    let mut container = container(settings, site, program);
    let file = ConfigMapVolumeSource { name: config_map_name(site), ..ConfigMapVolumeSource::default() };
    let mut volumes = vec![Volume { name: "site".to_owned(), config_map: Some(file), ..Volume::default() }];
    volumes.extend(match program {
        Program::Router => Some(pki::site::router_volume("certificates", &instance, &cells)),
        Program::Controller => pki::site::controller_volume("certificates", &instance, &cells),
    });
    volumes.extend(storage::configure(&mut container, &site.spec.storage.credentials(), "storage", ""));
    volumes.extend(pki::secure_metrics(settings, &mut container, site));
    let pod = PodSpec {
        containers: vec![container],
        service_account_name: Some(program.name(site)),
        volumes: Some(volumes),
        ..PodSpec::default()
    };
    let status = site.status.as_ref();
    let overrides = pods::with_restart(&program.settings(site).pods, status.and_then(|it| it.restarted.as_ref()));
    let settings = affinity::settings_for(settings, &overrides, status.and_then(|it| it.architecture.as_ref()));
    let template = pods::template(&settings, &overrides, program.component(), &instance, pod);
    let template = pods::with_annotation(template, STORAGE, &pods::digest_of(&site.spec.storage.url));
    pods::with_annotation(template, CELLS, &cells.join(","))
}

fn container(settings: &Settings, site: &Site, program: Program) -> Container {
    let any = settings.wildcard_address();
    let mut arguments =
        vec![format!("--site={FILE_DIR}/{FILE_NAME}"), format!("--cell-identities={CERTIFICATES_DIR}/{CELLS_DIR}")];
    let mut ports = vec![pods::port("http", HTTP_PORT)];
    let command: &[&str] = match program {
        Program::Router => {
            let address = pki::site::router_address(&site.namespace().unwrap_or_default(), &site.name_any());
            arguments.extend([
                format!("--listen={any}:{GRPC_PORT}"),
                format!("--advertise={address}"),
                format!("--http-listen={any}:{HTTP_PORT}"),
                "--access=strict".to_owned(),
                format!("--identity={CERTIFICATES_DIR}/{IDENTITY_DIR}"),
            ]);
            ports.push(pods::port("grpc", GRPC_PORT));
            &["/dragnet", "router"]
        }
        Program::Controller => {
            arguments.push(format!("--metrics-listen={any}:{HTTP_PORT}"));
            &["/dragnet", "site", "control"]
        }
    };
    let mut container = pods::container(settings, site.spec.image.as_ref(), program.field(), command);
    let mounts = [pods::mount("site", FILE_DIR), pods::mount("certificates", CERTIFICATES_DIR)];
    container.volume_mounts.get_or_insert_default().extend(mounts);
    let env = [pods::variable("DRAGNET_LOG_FORMAT", "json")].into_iter().chain(pods::tracing_env(settings));
    let defaults = [("cpu", "50m".to_owned()), ("memory", "128Mi".to_owned())];
    Container {
        args: Some(arguments),
        env: Some(env.collect()),
        ports: Some(ports),
        resources: Some(program.settings(site).resources.with_defaults(&defaults).requirements()),
        liveness_probe: Some(pods::probe("/healthz", 10, 6)),
        readiness_probe: Some(pods::probe("/readyz", 3, 2)),
        ..container
    }
}
