//! The entries of `spec.overrides` in a `YaraRuleset`.

use kube_derive::KubeSchema;
use serde::{Deserialize, Serialize};

use crate::Severity;

/// Disables one rule, replaces its severity, or both.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("(has(self.disabled) && self.disabled) || has(self.severity)", "an override must set disabled: true, a severity, or both"))]
pub struct RuleOverride {
    /// Name of the rule.
    #[schemars(length(min = 1, max = 128))]
    #[x_kube(validation = ("self.matches('^[A-Za-z_][A-Za-z0-9_]*$')", "overrides[].rule must be the name of one rule, without wildcards; put its file in overrides[].namespace"))]
    pub rule: String,
    /// YARA namespace of the rule, as its findings show it. This is not a Kubernetes namespace. Default: the rules of
    /// this name in all files.
    // This is not an `Option`, because the key of a list entry must be required or have a default.
    #[serde(default)]
    #[schemars(length(max = 1024))]
    pub namespace: String,
    /// Suppresses the rule's findings, and runs it only if an enabled rule depends on it.
    #[serde(default)]
    pub disabled: bool,
    /// Severity that replaces the rule's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub severity: Option<Severity>,
    /// Reason for the override, which is shown to analysts.
    #[schemars(length(min = 1, max = 500))]
    #[x_kube(validation = ("self.matches('[^[:space:]]')", "overrides[].reason must say why the override is needed"))]
    pub reason: String,
}
