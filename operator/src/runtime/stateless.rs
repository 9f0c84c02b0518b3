//! Builds the Kubernetes objects for a stateless program that runs in a Deployment, and reports the state of its pods.

use k8s_openapi::{
    api::{
        apps::v1::{Deployment, DeploymentSpec, DeploymentStrategy, RollingUpdateDeployment},
        core::v1::{PodTemplateSpec, Service, ServiceAccount, ServicePort, ServiceSpec},
        policy::v1::{PodDisruptionBudget, PodDisruptionBudgetSpec},
    },
    apimachinery::pkg::{
        apis::meta::v1::{LabelSelector, ObjectMeta},
        util::intstr::IntOrString,
    },
};
use kube::{Resource, ResourceExt as _};

use super::{
    apply,
    labels::{self, Component},
    metadata::{Owner, annotate},
    pods,
    upgrade_limit::{TEMPLATE, is_same_template},
};

/// Returns the name shared by the component's Kubernetes objects, such as its Deployment.
pub(crate) fn name<K: Resource>(owner: &K, component: Component) -> String {
    format!("{}-{}", owner.name_any(), component.as_str())
}

pub(crate) fn meta<K: Owner>(owner: &K, component: Component) -> ObjectMeta {
    apply::meta(owner, name(owner, component), labels::labels(component, &owner.name_any()))
}

pub(crate) fn selector<K: Resource>(owner: &K, component: Component) -> LabelSelector {
    LabelSelector { match_labels: Some(labels::selector(component, &owner.name_any())), ..LabelSelector::default() }
}

/// Returns a Service with a single port.
pub(crate) fn service<K: Owner>(owner: &K, component: Component, port: ServicePort) -> Service {
    let selector = selector(owner, component).match_labels;
    Service {
        metadata: meta(owner, component),
        spec: Some(ServiceSpec { ports: Some(vec![port]), selector, ..ServiceSpec::default() }),
        ..Service::default()
    }
}

pub(crate) fn account<K: Owner>(owner: &K, component: Component) -> ServiceAccount {
    let metadata = meta(owner, component);
    ServiceAccount { metadata, automount_service_account_token: Some(false), ..ServiceAccount::default() }
}

pub(crate) fn budget<K: Owner>(owner: &K, component: Component) -> PodDisruptionBudget {
    let spec = PodDisruptionBudgetSpec {
        max_unavailable: Some(IntOrString::Int(1)),
        selector: Some(selector(owner, component)),
        unhealthy_pod_eviction_policy: Some("AlwaysAllow".to_owned()),
        ..PodDisruptionBudgetSpec::default()
    };
    PodDisruptionBudget { metadata: meta(owner, component), spec: Some(spec), status: None }
}

pub(crate) fn deployment<K: Owner>(
    owner: &K,
    component: Component,
    replicas: i32,
    template: PodTemplateSpec,
) -> Deployment {
    let mut metadata = meta(owner, component);
    annotate(&mut metadata, [(TEMPLATE.to_owned(), pods::digest(&template))].into());
    // An old pod stops only after its replacement is ready, so a faulty update causes no outage.
    let rolling_update =
        RollingUpdateDeployment { max_surge: Some(IntOrString::Int(1)), max_unavailable: Some(IntOrString::Int(0)) };
    let spec = DeploymentSpec {
        replicas: Some(replicas),
        selector: selector(owner, component),
        strategy: Some(DeploymentStrategy {
            type_: Some("RollingUpdate".to_owned()),
            rolling_update: Some(rolling_update),
        }),
        revision_history_limit: Some(2),
        template,
        ..DeploymentSpec::default()
    };
    Deployment { metadata, spec: Some(spec), status: None }
}

/// The state of a Deployment's pods.
#[derive(Clone, Debug, Default)]
pub(crate) struct Workload {
    pub(crate) ready: i32,
    /// Whether exactly the desired pods exist and are ready.
    pub(crate) is_settled: bool,
    /// Reason why a pod does not start, with a remedy.
    pub(crate) problem: Option<String>,
}

impl Workload {
    pub(crate) fn new(existing: Option<&Deployment>, desired: &Deployment) -> Self {
        let Some((existing, status)) = existing.and_then(|it| Some((it, it.status.as_ref()?))) else {
            return Self::default();
        };
        let replicas = desired.spec.as_ref().and_then(|spec| spec.replicas);
        let is_settled = is_same_template(existing.annotations(), desired.annotations())
            && status.observed_generation >= existing.metadata.generation
            && [status.replicas, status.updated_replicas, status.ready_replicas] == [replicas; 3];
        Self { ready: status.ready_replicas.unwrap_or(0), is_settled, problem: None }
    }
}
