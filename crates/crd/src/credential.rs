//! The `Credential` resource: a token or certificate that the operator issues and rotates.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube_derive::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{OrchestratorRef, SiteRef, Span, schemas};

/// A token or client certificate for the namespace's tenant.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dragnet.dev",
    version = "v1alpha1",
    kind = "Credential",
    plural = "credentials",
    shortname = "cred",
    category = "dragnet",
    namespaced,
    status = "CredentialStatus",
    derive = "PartialEq",
    doc = "A token or client certificate for the namespace's tenant. The operator writes it to the Secret \
         `dragnet-credential-NAME`, rotates it, and revokes it after this resource is deleted.",
    cel,
    validation = Rule::new("self.spec.role == oldSelf.spec.role || !has(oldSelf.status) || !has(oldSelf.status.tokenId)").message("spec.role cannot change once a token or certificate is issued: create another Credential"),
    validation = Rule::new("self.metadata.name.size() <= 40").message("metadata.name must have at most 40 characters"),
    validation = Rule::new(schemas::KEEPS_ORCHESTRATOR).message("orchestratorRef cannot change to a value other than status.orchestrator, which manages this credential: create another \
         Credential for another Orchestrator"),
    validation = Rule::new(schemas::KEEPS_SITE).message("siteRef cannot change once a Site or an Orchestrator manages this credential: create another Credential")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.orchestratorRef) || !has(self.siteRef)", "set either orchestratorRef or siteRef, not both"))]
#[x_kube(validation = Span::at_most_half("overlap", "lifetime", "overlap must be at most half of lifetime"))]
pub struct CredentialSpec {
    /// Orchestrator that manages this credential. Default: the only Orchestrator in the namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator_ref: Option<OrchestratorRef>,
    /// Site that manages this credential, instead of an Orchestrator. The Site's `spec.tenants` must list this namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site_ref: Option<SiteRef>,
    /// Permissions of the credential. `ingest` is a token that sends change events, `verdict` is a token that requests
    /// verdicts, and `rules` is a client certificate that reads rules and policy.
    pub role: CredentialRole,
    /// Time for which each token or certificate is valid.
    #[serde(default = "default_lifetime")]
    #[x_kube(validation = Span::range(Some("1h"), Some("8784h"), "lifetime must be between 1h and 8784h"))]
    pub lifetime: Span,
    /// Time for which the previous token or certificate stays valid after a rotation. Rotation starts this long before
    /// the expiry. Default: a third of `lifetime`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Span::range(Some("1s"), None, "overlap must be at least 1s"))]
    pub overlap: Option<Span>,
    /// Labels and annotations for the Secret.
    #[serde(default, skip_serializing_if = "crate::CommonMetadata::is_empty")]
    pub common_metadata: crate::CommonMetadata,
}

// This type has no doc comment, because in the CRD schema it would replace the description of every field of this type.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CredentialRole {
    Ingest,
    Verdict,
    Rules,
}

impl CredentialRole {
    /// Returns the name that manifests use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Ingest => "ingest",
            Self::Verdict => "verdict",
            Self::Rules => "rules",
        }
    }
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CredentialStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Orchestrator that manages this credential.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator: Option<String>,
    /// Site that manages this credential, as `NAMESPACE/NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub site: Option<String>,
    /// Name of the Secret that holds the token or certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub secret_name: Option<String>,
    /// ID of the current token, as `dragnet token list` shows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token_id: Option<String>,
    /// ID of the previous token, while it is still valid.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_token_id: Option<String>,
    /// Time at which the current token expires, in RFC 3339 format.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
    /// Settings and annotations that are ignored, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    #[serde(default)]
    #[schemars(schema_with = "schemas::conditions")]
    pub conditions: Vec<Condition>,
}

fn default_lifetime() -> Span {
    Span("2160h".to_owned())
}
