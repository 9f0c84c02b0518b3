//! The `AlertDestination` resource: a webhook, Splunk HEC endpoint or Slack channel that receives findings.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube_derive::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{OrchestratorRef, SiteRef, schemas};

/// A receiver of alerts for new findings.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dragnet.dev",
    version = "v1alpha1",
    kind = "AlertDestination",
    plural = "alertdestinations",
    shortname = "dest",
    category = "dragnet",
    namespaced,
    status = "AlertDestinationStatus",
    derive = "PartialEq",
    doc = "A webhook, Splunk HEC endpoint or Slack channel that receives an alert for each new finding. Deleting the \
         resource discards its pending alerts.",
    cel,
    validation = Rule::new("self.metadata.name.size() <= 63").message("metadata.name must have at most 63 characters"),
    validation = Rule::new(schemas::KEEPS_ORCHESTRATOR).message("orchestratorRef cannot change to a value other than status.orchestrator, which manages this destination: create \
         another AlertDestination for another Orchestrator"),
    validation = Rule::new(schemas::KEEPS_SITE).message("siteRef cannot change once a Site or an Orchestrator manages this destination: create another AlertDestination")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.orchestratorRef) || !has(self.siteRef)", "set either orchestratorRef or siteRef, not both"))]
#[x_kube(validation = ("has(self.url) != has(self.urlFrom)", "set either url or urlFrom"))]
#[x_kube(validation = ("self.format == 'slack' || has(self.secretFrom) || has(self.roleArn)", "secretFrom is required: it holds a webhook's signing secret, the token for splunk-hec, or ACCESS_KEY_ID:SECRET_ACCESS_KEY for s3-tags without roleArn"))]
#[x_kube(validation = ("!has(self.roleArn) || (self.format == 's3-tags' && !has(self.secretFrom))", "roleArn is only for the format s3-tags, and replaces secretFrom"))]
#[x_kube(validation = ("self.format != 'slack' || (!has(self.url) && !has(self.secretFrom))", "the format slack takes only urlFrom, because the URL of a Slack webhook is its secret"))]
pub struct AlertDestinationSpec {
    /// Orchestrator that sends the alerts. Default: the only Orchestrator in the namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator_ref: Option<OrchestratorRef>,
    /// Site that sends the alerts, instead of an Orchestrator. The Site's `spec.tenants` must list this namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site_ref: Option<SiteRef>,
    /// Format of the alerts. `json`, `ocsf` and `ecs` are sent as webhooks, and are signed according to the Standard
    /// Webhooks specification.
    pub format: AlertFormat,
    /// URL of the receiver. If the URL contains a secret, use `urlFrom` instead: this field is visible to everyone who
    /// can view the resource.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 2048))]
    #[x_kube(validation = (schemas::IS_PLAIN_URL, "url must be http://host/path or https://host/path; use urlFrom for a URL with a query"))]
    pub url: Option<String>,
    /// Key of a Secret that holds the URL of the receiver.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub url_from: Option<SecretKey>,
    /// Key of a Secret that holds a webhook's signing secret (`whsec_` followed by base64) or the Splunk HEC token.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_from: Option<SecretKey>,
    /// IAM role that the orchestrator assumes to write tags, instead of `secretFrom`. The external ID is
    /// `dragnet-TENANT`. An administrator must approve the role with `dragnet alerts approve`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 2048))]
    pub role_arn: Option<String>,
    /// Additional HTTP headers with secret values, such as an API key. Changing their names withdraws the
    /// destination's approval.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 8), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub headers: Vec<SecretHeader>,
    /// CA certificates of the receiver in PEM format. Not needed for a publicly trusted CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 65536))]
    pub ca_bundle: Option<String>,
    /// Findings that cause an alert. A finding must match every field that is set. Default: all findings.
    #[serde(default)]
    pub filter: AlertFilter,
    /// Also sends an alert for each file that could not be scanned.
    #[serde(default)]
    pub unscanned: bool,
    /// Also sends an event for each change to the state, note or assignee of a selected finding.
    #[serde(default)]
    pub triage: bool,
    /// Also sends the first verdict of each file, and every change. Of the filter, only `corpora` applies to them.
    /// Requires the format `json` or `splunk-hec`. The format `s3-tags` always writes verdicts, as tags.
    #[serde(default)]
    pub verdicts: bool,
    /// Includes the matched bytes in alerts.
    #[serde(default)]
    pub include_matches: bool,
    /// Maximum number of alerts that each rule may send per hour, or 0 for no limit. Alerts over the limit are not
    /// sent, and a later notice reports how many were suppressed. Default: 10 for Slack, and otherwise 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = ("self >= 0", "maxPerRulePerHour must not be negative; 0 means no limit"))]
    pub max_per_rule_per_hour: Option<i32>,
    /// Maximum number of alerts in one request. The default depends on the format.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = ("self >= 1 && self <= 1000", "batchSize must be between 1 and 1000"))]
    pub batch_size: Option<i32>,
    /// Base URL of the web UI, for the links in alerts. Default: the URL of the web server in `spec.web` of the
    /// Orchestrator or Site.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 300))]
    #[x_kube(validation = ("self.matches('^https?://[-a-zA-Z0-9.]+(:[0-9]{1,5})?/?$')", "webUrl must be https://host or https://host:port, without a path"))]
    pub web_url: Option<String>,
    /// Pauses delivery. Alerts stay pending until it resumes.
    #[serde(default)]
    pub paused: bool,
}

// This type has no doc comment, because in the CRD schema it would replace the description of every field of this type.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum AlertFormat {
    Json,
    Ocsf,
    Ecs,
    SplunkHec,
    Slack,
    S3Tags,
}

// This type has no doc comment, because in the CRD schema it would replace the description of every field of this type.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    Informational,
    Low,
    Medium,
    High,
    Critical,
}

impl From<Severity> for types::Severity {
    fn from(severity: Severity) -> Self {
        match severity {
            Severity::Informational => Self::Informational,
            Severity::Low => Self::Low,
            Severity::Medium => Self::Medium,
            Severity::High => Self::High,
            Severity::Critical => Self::Critical,
        }
    }
}

/// An HTTP header whose value is stored in a Secret.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SecretHeader {
    /// Name of the header, such as `X-Api-Key`.
    #[schemars(length(max = 64))]
    #[x_kube(validation = ("self.matches('^[-A-Za-z0-9!#$%&*+.^_|~]+$')", "a header's name must be an HTTP header name such as X-Api-Key, without a colon or spaces"))]
    pub name: String,
    /// Key of a Secret that holds the header's value.
    pub value_from: SecretKey,
}

/// A key of a Secret in this namespace.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretKey {
    /// Name of the Secret. The operator needs permission to read the Secret; see the Helm chart's value
    /// `rbac.userSecrets`.
    #[serde(default = "default_secret")]
    #[schemars(length(min = 1, max = 253))]
    pub name: String,
    /// Key in the Secret.
    #[schemars(length(min = 1, max = 253))]
    pub key: String,
}

/// Findings that cause an alert.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AlertFilter {
    /// Names of rulesets. A finding must come from one of these rulesets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 63)), extend("x-kubernetes-list-type" = "set"))]
    pub rulesets: Vec<String>,
    /// Names of corpora. A finding must come from one of these corpora.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 63)), extend("x-kubernetes-list-type" = "set"))]
    pub corpora: Vec<String>,
    /// Glob patterns of rule names, such as `ransom_*`. A finding's rule must match one of the patterns.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)), extend("x-kubernetes-list-type" = "set"))]
    pub rules: Vec<String>,
    /// Rule tags. A finding's rule must have at least one of these tags.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 128)), extend("x-kubernetes-list-type" = "set"))]
    pub tags: Vec<String>,
    /// Minimum severity that causes an alert. A finding's severity comes from its rule's metadata.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_severity: Option<Severity>,
}

/// Observed state of an AlertDestination.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AlertDestinationStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Orchestrator that manages this destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator: Option<String>,
    /// Site that manages this destination, as `NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// ID of the Orchestrator's cluster that last had this destination.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Scheme, host and port of the receiver. The rest of its URL is never shown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
    /// Corpus whose objects an `s3-tags` destination is approved to tag.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approved_corpus: Option<String>,
    /// URL of that corpus at the time of the approval. Another URL needs `dragnet alerts approve`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub approved_location: Option<String>,
    /// Numbers of alerts: `due = delivered + pending + heldBack + failed`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub receipt: Option<AlertReceipt>,
    /// Result of the last test alert. Set the annotation `dragnet.dev/test` to send a test alert.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub test: Option<AlertTest>,
    /// Last value of the `dragnet.dev/replay` annotation that the operator acted on. A replay queues alerts for all
    /// current findings.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replayed: Option<String>,
    /// Settings and annotations that are ignored, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    #[serde(default)]
    #[schemars(schema_with = "schemas::conditions")]
    pub conditions: Vec<Condition>,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AlertReceipt {
    /// Number of alerts that passed the filter.
    pub due: i64,
    /// Number of alerts that the receiver accepted.
    pub delivered: i64,
    /// Number of alerts waiting for delivery.
    pub pending: i64,
    /// Number of alerts that were not sent because they are false positives, exceed `maxPerRulePerHour` or were
    /// summarized.
    pub held_back: i64,
    /// Number of alerts that were rejected permanently or lost.
    pub failed: i64,
    /// Number of scan results that the orchestrator leader has not checked for alerts yet. Alerts from these results
    /// are not included in `due` and `pending`.
    #[serde(default)]
    pub uncounted_results: i64,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AlertTest {
    /// Value of the `dragnet.dev/test` annotation that requested the test.
    pub request: String,
    /// Whether the receiver accepted the test alert.
    pub delivered: bool,
    /// The receiver's response, or the error.
    pub message: String,
}

fn default_secret() -> String {
    "dragnet-alerts".to_owned()
}
