//! Settings of the optional web server of an Orchestrator or Site.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use kube_derive::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{LocalRef, PodOverrides, Proxy, Resources, StorageLocation, schemas};

/// A server for the web UI and the HTTP API.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.uploadQuota) || has(self.uploads)", "web.uploadQuota requires web.uploads"))]
pub struct Web {
    /// Number of pods. Each keeps its own findings index.
    #[serde(default = "default_replicas")]
    #[x_kube(validation = ("self >= 1 && self <= 32", "web.replicas must be between 1 and 32"))]
    pub replicas: i32,
    /// URL at which users reach the server, without a path. Default: derived from `ingress` if that field is set, and
    /// otherwise `http://localhost:7680`, which works with `kubectl port-forward`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 300))]
    #[x_kube(validation = ("self.matches('^https?://[-a-zA-Z0-9.]+(:[0-9]{1,5})?/?$')", "web.publicUrl must be https://host or https://host:port, without a path"))]
    pub public_url: Option<String>,
    /// An Ingress for the web server. Setting this field also opens the server's port to all sources in the
    /// NetworkPolicy. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ingress: Option<WebIngress>,
    /// Annotations of the web server's Service, for example for a cloud load balancer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub service_annotations: BTreeMap<String, String>,
    /// IP addresses or CIDR ranges of the ingress controllers and load balancers in front of the server. The client's
    /// address is taken from `X-Forwarded-For` only in requests from these addresses. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 49)))]
    #[x_kube(validation = ("self.all(proxy, isIP(proxy) || isCIDR(proxy))", "each entry of web.trustedProxies must be an IP address or a CIDR range such as 10.0.0.0/24"))]
    pub trusted_proxies: Vec<String>,
    /// HTTP proxy for connections to the OpenID Connect provider. Default: the Orchestrator's `proxy`, or none in a
    /// Site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Proxy>,
    /// Login through an OpenID Connect provider. Default: only login links and API tokens.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub oidc: Option<Oidc>,
    /// Object storage for uploaded files. A tenant's files are stored under `url`/TENANT and form its corpus `uploads`.
    /// Workers must be able to read this location. Default: uploaded files can be scanned but not stored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub uploads: Option<StorageLocation>,
    /// Limits on the total size of each tenant's stored uploads. Default: no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upload_quota: Option<UploadQuota>,
    /// Compute resources of each pod. Default requests: 256Mi of memory and 50m CPU.
    #[serde(default)]
    pub resources: Resources,
    /// Additional settings for the pods.
    #[serde(default)]
    pub pods: PodOverrides,
}

fn default_replicas() -> i32 {
    1
}

/// Limits on the total size of each tenant's stored uploads.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UploadQuota {
    /// Quota of each tenant that is not listed in `tenants`, such as `10Gi`. `"0"` forbids uploads. Default: no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schemas::upload_quota")]
    pub per_tenant: Option<Quantity>,
    /// Quotas of individual tenants, by tenant name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "schemas::upload_quotas")]
    pub tenants: BTreeMap<String, Quantity>,
}

/// An Ingress that routes a whole host to the web server.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct WebIngress {
    /// Host name, such as `dragnet.example.com`.
    #[schemars(length(max = 253))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$')", "web.ingress.host must be a lowercase host name, without a scheme, port or wildcard"))]
    pub host: String,
    /// Name of the IngressClass. Default: the cluster's default class.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub class_name: Option<String>,
    /// Annotations of the Ingress, for example for cert-manager or the size limit of requests.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub annotations: BTreeMap<String, String>,
    /// Secret with the host's certificate. Default: none; if the Ingress controller serves HTTPS anyway, set `publicUrl`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_secret: Option<LocalRef>,
}

/// An OpenID Connect provider, and the roles of its users.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Oidc {
    /// The provider's issuer URL.
    #[schemars(length(max = 1024))]
    #[x_kube(validation = ("self.startsWith('https://')", "web.oidc.issuer must begin with https://"))]
    pub issuer: String,
    /// ID of the client that is registered with the provider. The client's redirect URL is the web server's public URL
    /// followed by `/api/v1/auth/oidc/callback`.
    #[schemars(length(min = 1, max = 512))]
    pub client_id: String,
    /// Audiences that an ID token may name in addition to `clientId`, such as the project ID in Zitadel. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 32), inner(length(min = 1, max = 512)))]
    pub trusted_audiences: Vec<String>,
    /// Secret whose key `client-secret` holds the client's secret. Default: the client is public.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_secret: Option<LocalRef>,
    /// Secret whose `ca.crt` key holds the provider's CA certificates in PEM format. Not needed for a publicly trusted
    /// CA.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ca_secret: Option<LocalRef>,
    /// The provider's name on the login page.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 63))]
    pub name: Option<String>,
    /// Scopes to request in addition to `openid`. Default: `profile` and `email`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 253)))]
    pub scopes: Option<Vec<String>>,
    /// Claim from which the user's name is derived. Default: `preferred_username`, or else `email`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub user_claim: Option<String>,
    /// Claim that lists the user's groups. Default: `groups`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 253))]
    pub groups_claim: Option<String>,
    /// Mapping from the provider's groups and users to Dragnet roles. A user who matches no grant cannot log in.
    #[schemars(length(min = 1, max = 500))]
    pub grants: Vec<GroupGrant>,
}

/// The role that the members of a group, or one user, have in a tenant.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[x_kube(validation = ("(has(self.group) ? 1 : 0) + (has(self.subject) ? 1 : 0) + (has(self.email) ? 1 : 0) == 1", "a grant must have exactly one of group, subject and email"))]
pub struct GroupGrant {
    /// Name of a group, as it appears in the claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub group: Option<String>,
    /// The `sub` claim of one user. It is case-sensitive.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 255))]
    pub subject: Option<String>,
    /// E-mail address of one user. It matches only if the provider has verified the address.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 3, max = 320))]
    #[x_kube(validation = ("self.matches('^[^@*[:space:]]+@[^@*[:space:]]+$')", "a grant's email must be one address such as ana@example.com, without wildcards"))]
    pub email: Option<String>,
    /// Role that is granted.
    pub role: UserRole,
    /// Name of the tenant, which is the namespace of its resources, or `*` for all tenants.
    #[schemars(length(max = 63))]
    #[x_kube(validation = ("self == '*' || self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')", "a grant's tenant must be the name of a namespace, or * for all tenants"))]
    pub tenant: String,
}

// This type has no doc comment, because in the CRD schema it would replace the description of every field of this type.
#[derive(JsonSchema, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum UserRole {
    Viewer,
    Analyst,
    Curator,
    Admin,
}
