//! The part of an Orchestrator's status that lists the objects that the operator created and no resource declares.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube_derive::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Undeclared {
    /// Time since which the cluster has had undeclared objects.
    #[schemars(schema_with = "crate::schemas::time")]
    pub since: Time,
    /// Number of undeclared objects.
    pub count: i64,
    /// The first 64 of them, sorted by tenant, kind and name.
    #[schemars(length(max = 64))]
    pub objects: Vec<UndeclaredObject>,
}

impl Undeclared {
    /// Maximum length of `objects`.
    pub const MAX_OBJECTS: usize = 64;
}

#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UndeclaredObject {
    /// Tenant of the object, which is the namespace of its missing resource.
    pub tenant: String,
    /// Kind of the object.
    pub kind: UndeclaredKind,
    /// Name of the missing resource.
    pub name: String,
}

#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum UndeclaredKind {
    Destination,
    Feed,
    Corpus,
    Ruleset,
    Overrides,
    Suppressions,
}
