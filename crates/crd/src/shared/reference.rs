//! References to other objects.

use kube_derive::KubeSchema;
use serde::{Deserialize, Serialize};

/// Reference to an object in the same namespace.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalRef {
    /// Name of the object.
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
}

/// Reference to an Orchestrator in the same namespace.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OrchestratorRef {
    /// Name of the Orchestrator.
    #[schemars(length(min = 1, max = 39))]
    pub name: String,
}

/// Reference to a Site, which may be in another namespace.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteRef {
    /// Name of the Site.
    #[schemars(length(min = 1, max = 39))]
    pub name: String,
    /// Namespace of the Site. Default: the namespace of this resource.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub namespace: Option<String>,
}
