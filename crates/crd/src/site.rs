//! The `Site` resource: several Orchestrators behind one address, shared by the tenants of other namespaces.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube_derive::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::{PodOverrides, Resources, Span, StorageLocation, Web, schemas};

/// Orchestrators (cells) behind a router. Each tenant lives in one cell, and can move to another without downtime.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dragnet.dev",
    version = "v1alpha1",
    kind = "Site",
    plural = "sites",
    category = "dragnet",
    namespaced,
    status = "SiteStatus",
    derive = "PartialEq",
    doc = "Orchestrators (cells) behind a router. Each tenant lives in one cell, and can move to another without downtime.",
    cel,
    validation = Rule::new("self.spec.storage.url == oldSelf.spec.storage.url || !has(oldSelf.status) || !((has(oldSelf.status.placedTenants) && oldSelf.status.placedTenants > 0) || (has(oldSelf.status.cells) && oldSelf.status.cells.exists(cell, has(cell.kind))))").message("spec.storage.url cannot change once a cell has joined: the site would lose the placement of its tenants"),
    validation = Rule::new("self.metadata.name.size() <= 39").message("metadata.name must have at most 39 characters: pod and volume names are derived from it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')").message("metadata.name must begin with a letter and have only a-z, 0-9 and dashes: Service names are derived from it")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.tenants) || self.tenants.all(t, !has(t.pin) || self.cells.exists(c, c.name == t.pin))", "a tenant's pin must be the name of one of spec.cells"))]
pub struct SiteSpec {
    /// Object storage in which the site records each tenant's cell and the progress of moves between cells. This
    /// location must be outside the storage of every cell.
    pub storage: StorageLocation,
    /// The cells: Orchestrators in this namespace with `access: strict`, each with its own storage URL and
    /// ScanWorkers. An Orchestrator cannot leave a site that it has joined.
    #[schemars(length(max = 64), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    #[x_kube(validation = ("self.exists(c, !has(c.spare) || !c.spare)", "cells must list at least one cell that is not a spare"))]
    pub cells: Vec<SiteCell>,
    /// Namespaces whose Corpora, YaraRulesets and AlertDestinations may name this Site in `siteRef`. Each namespace is
    /// one tenant.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 500), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["namespace"]))]
    pub tenants: Vec<SiteTenant>,
    /// Number of files above which a tenant moves to an empty spare cell. Default: 100000000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = ("self >= 1", "isolateAboveFiles must be at least 1"))]
    pub isolate_above_files: Option<i64>,
    /// Time for which a tenant must stay above `isolateAboveFiles` before it moves. Default: 10m.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub isolate_after: Option<Span>,
    /// Container image of the router, the controller and the web server. Default: the operator's image.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// The router, which sends each call to the cell of its tenant.
    #[serde(default)]
    pub router: SiteComponent,
    /// The site controller, which adds cells to the site and moves tenants between cells.
    #[serde(default)]
    pub controller: SiteComponent,
    /// A server for this site's web UI and HTTP API. `{}` enables it with the defaults. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub web: Option<Web>,
    /// URL prefixes of trusted rule feeds, such as `https://github.com/acme`. Any tenant's feed is approved
    /// automatically if the feed's URL is at or below one of these prefixes. Other feeds need `dragnet feeds approve`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    #[x_kube(validation = (schemas::ARE_PLAIN_URLS, "allowedFeeds must be URLs such as https://github.com/acme, without credentials or a query"))]
    pub allowed_feeds: Vec<String>,
    /// URL prefixes of the SQS queues that any tenant's Corpus may use for change events. For a tenant with
    /// `allowedPrefixes`, an administrator must also set the queue once with `dragnet corpus set`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    #[x_kube(validation = (schemas::ARE_PLAIN_URLS, "allowedQueues must be URLs such as https://sqs.REGION.amazonaws.com/ACCOUNT, without credentials or a query"))]
    pub allowed_queues: Vec<String>,
    /// Labels and annotations for every object that the operator creates for this resource. Pods get them too, so a
    /// change causes a rolling update.
    #[serde(default, skip_serializing_if = "crate::CommonMetadata::is_empty")]
    pub common_metadata: crate::CommonMetadata,
    /// Suspends reconciliation. Pods keep running, and tenant moves between cells continue.
    #[serde(default)]
    pub paused: bool,
}

impl SiteSpec {
    /// Returns the entry of `namespace`, if it is a tenant of this site.
    pub fn tenant(&self, namespace: &str) -> Option<&SiteTenant> {
        self.tenants.iter().find(|tenant| tenant.namespace == namespace)
    }
}

/// A cell of a site.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteCell {
    /// Name of the Orchestrator, which is also the name of the cell.
    #[schemars(length(max = 39))]
    #[x_kube(validation = ("self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')", "a cell's name must be the name of an Orchestrator: a-z, 0-9 and dashes, beginning with a letter"))]
    pub name: String,
    /// Reserves the cell for a single tenant. The cell stays empty until a tenant is pinned to it or exceeds
    /// `isolateAboveFiles`.
    #[serde(default)]
    pub spare: bool,
}

/// A tenant of a site.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteTenant {
    /// Name of the namespace, which is also the name of the tenant.
    #[schemars(length(max = 63))]
    #[x_kube(validation = ("self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')", "namespace must be the name of a namespace: a-z, 0-9 and dashes"))]
    pub namespace: String,
    /// URL prefixes that the tenant's corpora may use, such as `s3://samples/red`. This field is required. A cell's
    /// workers can read the files of every tenant in the cell, so an unrestricted tenant could scan another tenant's
    /// files.
    #[schemars(length(min = 1, max = 16), inner(length(min = 1, max = 1024)))]
    pub allowed_prefixes: Vec<String>,
    /// Cell to pin the tenant to. The tenant moves there if necessary, and stays there. Default: the site chooses a
    /// cell, and `kubectl dragnet tenant move` can move the tenant.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 39))]
    pub pin: Option<String>,
}

/// Settings of the router's or the controller's Deployment.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SiteComponent {
    /// Number of pods. They keep no state, and a second pod takes over when the first fails.
    #[serde(default = "default_replicas")]
    #[x_kube(validation = ("self >= 1 && self <= 32", "replicas must be between 1 and 32"))]
    pub replicas: i32,
    /// Compute resources of each pod. Default requests: 128Mi of memory and 50m CPU.
    #[serde(default)]
    pub resources: Resources,
    /// Additional settings for the pods.
    #[serde(default)]
    pub pods: PodOverrides,
}

impl Default for SiteComponent {
    fn default() -> Self {
        Self { replicas: default_replicas(), resources: Resources::default(), pods: PodOverrides::default() }
    }
}

fn default_replicas() -> i32 {
    2
}

/// Observed state of a Site.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Number of ready router pods.
    #[serde(default)]
    pub ready_routers: i32,
    /// Number of ready controller pods.
    #[serde(default)]
    pub ready_controllers: i32,
    /// Number of cells that respond, out of all cells: `2/3`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready_cells: Option<String>,
    /// The cells, in the order of the spec.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub cells: Vec<SiteCellStatus>,
    /// Number of tenants that are placed in a cell.
    #[serde(default)]
    pub placed_tenants: i32,
    /// Tenants that are placed in a cell, up to 1000. Tenants in `spec.tenants` are listed first. The last known list
    /// is kept while the router is unreachable.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tenants: Vec<SiteTenantStatus>,
    /// Number of tenant moves in progress.
    #[serde(default)]
    pub open_moves: i32,
    /// Signer name for users' CertificateSigningRequests.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signer: Option<String>,
    /// Last value of the `dragnet.dev/restart` annotation for which the pods were restarted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted: Option<String>,
    /// CPU architecture of the nodes that pods run on by default. It is copied from the operator when this resource is
    /// created. Ignored if the Helm chart or the spec selects an architecture, or if the spec sets an image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub architecture: Option<String>,
    /// Settings and annotations that are ignored, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    #[serde(default)]
    #[schemars(schema_with = "schemas::conditions")]
    pub conditions: Vec<Condition>,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SiteCellStatus {
    /// Name of the Orchestrator.
    pub name: String,
    /// Kind of cell: `shared`, `spare` or `dedicated`. Absent until the cell has joined the site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// Whether the cell responds to the router.
    #[serde(default)]
    pub ready: bool,
    /// Reason why the cell is not ready.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SiteTenantStatus {
    /// Name of the tenant.
    pub name: String,
    /// Cell that serves the tenant.
    pub cell: String,
    /// Cell to which the tenant is pinned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pinned_to: Option<String>,
    /// Whether `pinnedTo` comes from this tenant's `pin` in the spec. If so, removing `pin` from the spec unpins the
    /// tenant.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub pinned_by_spec: bool,
    /// The tenant's move to another cell, if one is in progress.
    #[serde(rename = "move", skip_serializing_if = "Option::is_none")]
    pub open_move: Option<MoveStatus>,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveStatus {
    /// Target cell.
    pub to: String,
    /// Stage of the move, such as `Copying` or `Held`. `kubectl dragnet tenant list` also shows the progress.
    pub stage: String,
    /// Reason why the move is blocked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
