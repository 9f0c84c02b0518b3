//! The `SuppressionList` resource: suppressions that are declared in a manifest.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube_derive::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::{OrchestratorRef, SiteRef, schemas};

/// Suppressions for the namespace's tenant.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dragnet.dev",
    version = "v1alpha1",
    kind = "SuppressionList",
    plural = "suppressionlists",
    shortname = "supp",
    category = "dragnet",
    namespaced,
    status = "SuppressionListStatus",
    derive = "PartialEq",
    doc = "Suppressions for the namespace's tenant. The operator adds them beside those of analysts, and removes them \
         when no list declares them.",
    cel,
    validation = Rule::new("self.metadata.name.size() <= 40").message("metadata.name must have at most 40 characters"),
    validation = Rule::new(schemas::KEEPS_ORCHESTRATOR).message("orchestratorRef cannot change to a value other than status.orchestrator, which manages this list: create another \
         SuppressionList for another Orchestrator"),
    validation = Rule::new(schemas::KEEPS_SITE).message("siteRef cannot change once a Site or an Orchestrator manages this list: create another SuppressionList")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.orchestratorRef) || !has(self.siteRef)", "set either orchestratorRef or siteRef, not both"))]
pub struct SuppressionListSpec {
    /// Orchestrator that manages this list. Default: the only Orchestrator in the namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator_ref: Option<OrchestratorRef>,
    /// Site that manages this list, instead of an Orchestrator. The Site's `spec.tenants` must list this namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site_ref: Option<SiteRef>,
    /// The suppressions. If several have the same target, the one that lasts longest applies.
    #[serde(default)]
    #[schemars(length(max = 256))]
    pub entries: Vec<SuppressionEntry>,
}

/// Suppresses all findings of one file content, or those of one rule at certain paths.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.sha256) ? (!has(self.ruleset) && !has(self.rule) && !has(self.path)) : (has(self.rule) && has(self.path))", "an entry must set either sha256 alone, or rule and path with an optional ruleset"))]
pub struct SuppressionEntry {
    /// SHA-256 of the file content.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 128))]
    #[x_kube(validation = ("self.matches('^[0-9a-fA-F]{64}$')", "entries[].sha256 must be 64 hexadecimal digits"))]
    pub sha256: Option<String>,
    /// Ruleset that contains the rule. Default: all rulesets.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128))]
    pub ruleset: Option<String>,
    /// Pattern for the rule's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub rule: Option<String>,
    /// Pattern for the whole path, in full or from the root of a corpus. It ignores ASCII case.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 1024))]
    pub path: Option<String>,
    /// Time at which the suppression ends, in RFC 3339 format. Default: never.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 64))]
    #[x_kube(validation = ("self.matches('^[0-9]{4}-[0-9]{2}-[0-9]{2}T[0-9]{2}:[0-9]{2}:[0-9]{2}([.][0-9]+)?(Z|[-+][0-9]{2}:[0-9]{2})$')", "entries[].expiresAt must be a time such as 2030-01-31T00:00:00Z"))]
    pub expires_at: Option<String>,
    /// Reason for the suppression, which is shown to analysts.
    #[schemars(length(min = 1, max = 400))]
    #[x_kube(validation = ("self.matches('[^[:space:]]')", "entries[].reason must say why the suppression is needed"))]
    pub reason: String,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SuppressionListStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Orchestrator that manages this list.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator: Option<String>,
    /// Site that manages this list, as `NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Number of entries that are in effect.
    #[serde(default)]
    pub active: i32,
    /// Number of entries that have expired.
    #[serde(default)]
    pub expired: i32,
    /// Number of entries whose target has a user's suppression, which the operator leaves unchanged.
    #[serde(default)]
    pub held_by_users: i32,
    /// Settings and annotations that are ignored, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    #[serde(default)]
    #[schemars(schema_with = "schemas::conditions")]
    pub conditions: Vec<Condition>,
}
