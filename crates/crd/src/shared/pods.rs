//! Pod settings and compute resources that users can override.

use std::collections::BTreeMap;

use k8s_openapi::{
    api::core::v1::{
        Affinity, EnvVar, LocalObjectReference, PodSecurityContext, ResourceRequirements, SecurityContext, Toleration,
        TopologySpreadConstraint, Volume, VolumeMount,
    },
    apimachinery::pkg::api::resource::Quantity,
};
use kube_derive::KubeSchema;
use serde::{Deserialize, Serialize};

use super::LocalRef;
use crate::schemas;

/// Additional settings for the pods.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PodOverrides {
    /// Annotations to add to each pod. They cannot override Dragnet's own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Labels to add to each pod. They cannot override Dragnet's own.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// Node selector of the pods.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub node_selector: BTreeMap<String, String>,
    /// Affinity, as in a pod spec.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schemas::passthrough")]
    pub affinity: Option<Affinity>,
    /// Tolerations, as in a pod spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schemas::tolerations")]
    pub tolerations: Vec<Toleration>,
    /// Topology spread constraints, as in a pod spec. A missing `labelSelector` is filled in. Default: prefer different
    /// nodes and zones.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schemas::topology_spread")]
    pub topology_spread_constraints: Vec<TopologySpreadConstraint>,
    /// Priority class of the pods.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub priority_class_name: Option<String>,
    /// Runtime class of the pods, for a sandboxed runtime such as gVisor or Kata Containers.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub runtime_class_name: Option<String>,
    /// Security context of the pods, as in a pod spec. Each field replaces Dragnet's default for it: user, group and
    /// `fsGroup` 65532, `runAsNonRoot`, and the seccomp profile `RuntimeDefault`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schemas::passthrough")]
    pub security_context: Option<PodSecurityContext>,
    /// Security context of each container, as in a pod spec. Each field replaces Dragnet's default for it: no
    /// capabilities, no privilege escalation, and a read-only root file system.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schemas::passthrough")]
    pub container_security_context: Option<SecurityContext>,
    /// Secrets for pulling the image.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub image_pull_secrets: Vec<LocalRef>,
    /// Existing ServiceAccount for the pods to run as, for example to use a cloud IAM role. Default: the operator
    /// creates a ServiceAccount.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub service_account_name: Option<String>,
    /// Environment variables to add to each container, such as `HTTPS_PROXY`. They cannot override Dragnet's own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schemas::named")]
    pub env: Vec<EnvVar>,
    /// Additional volumes, as in a pod spec. They cannot override Dragnet's own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schemas::named")]
    pub volumes: Vec<Volume>,
    /// Additional volume mounts for each container, as in a pod spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(schema_with = "schemas::mounts")]
    pub volume_mounts: Vec<VolumeMount>,
}

/// Resource requests and limits of each pod.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Resources {
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schemas::quantities")]
    pub requests: BTreeMap<String, Quantity>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schemas::quantities")]
    pub limits: BTreeMap<String, Quantity>,
}

impl Resources {
    /// Converts to the form that a container spec uses.
    pub fn requirements(&self) -> ResourceRequirements {
        let some = |quantities: &BTreeMap<String, Quantity>| (!quantities.is_empty()).then(|| quantities.clone());
        ResourceRequirements { requests: some(&self.requests), limits: some(&self.limits), claims: None }
    }

    /// Returns a copy with default requests for resources that have neither a request nor a limit.
    ///
    /// The defaults matter because pods without requests are evicted first. A resource with a limit needs no default,
    /// because Kubernetes then uses the limit as the request.
    #[must_use]
    pub fn with_defaults(&self, defaults: &[(&str, String)]) -> Self {
        let mut all = self.clone();
        for (name, quantity) in defaults {
            if !all.limits.contains_key(*name) {
                all.requests.entry((*name).to_owned()).or_insert_with(|| Quantity(quantity.clone()));
            }
        }
        all
    }
}

impl From<&LocalRef> for LocalObjectReference {
    fn from(reference: &LocalRef) -> Self {
        Self { name: reference.name.clone() }
    }
}
