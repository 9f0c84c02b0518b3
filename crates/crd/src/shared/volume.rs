//! Persistent volume settings.

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube_derive::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schemas;

/// Persistent volume of each pod.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Volume {
    /// Size of the volume. It can be increased if the storage class allows expansion. Volumes never shrink, but an
    /// increase that has not taken effect can be reverted.
    #[serde(default = "default_size")]
    #[schemars(schema_with = "schemas::quantity")]
    #[x_kube(validation = ("isQuantity(self) && quantity(self).isGreaterThan(quantity('0'))", "size must be a quantity above zero, such as 10Gi"))]
    pub size: Quantity,
    /// Storage class of the volume. It can be corrected until a volume is bound. Default: the cluster's default class.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub storage_class_name: Option<String>,
    /// Retention policy for volumes that are no longer needed.
    #[serde(default)]
    pub policy: VolumePolicy,
}

/// Retention policy for volumes that are no longer needed.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct VolumePolicy {
    /// Whether to retain or delete the volume of a pod that is removed when `replicas` is reduced. Any remaining pods
    /// have their own copies of its data.
    #[serde(default = "delete")]
    pub when_scaled: RetainPolicy,
    /// Policy for the volumes when this resource is deleted.
    #[serde(default = "retain")]
    pub when_deleted: RetainPolicy,
}

#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RetainPolicy {
    Retain,
    Delete,
}

impl RetainPolicy {
    /// Returns the value for a StatefulSet's PVC retention policy.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Retain => "Retain",
            Self::Delete => "Delete",
        }
    }
}

impl Default for Volume {
    fn default() -> Self {
        Self { size: default_size(), storage_class_name: None, policy: VolumePolicy::default() }
    }
}

impl Default for VolumePolicy {
    fn default() -> Self {
        Self { when_scaled: delete(), when_deleted: retain() }
    }
}

fn default_size() -> Quantity {
    Quantity("10Gi".to_owned())
}

fn delete() -> RetainPolicy {
    RetainPolicy::Delete
}

fn retain() -> RetainPolicy {
    RetainPolicy::Retain
}
