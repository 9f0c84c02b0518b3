//! The `Orchestrator` resource: the Raft cluster that holds all state and schedules scans.

use k8s_openapi::apimachinery::pkg::{
    api::resource::Quantity,
    apis::meta::v1::{Condition, Time},
};
use kube_derive::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{ObjectCredentials, PodOverrides, Proxy, Resources, Span, StorageLocation, Volume, Web, schemas};

/// A Raft cluster of 1, 3 or 5 orchestrators, each with its own volume.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dragnet.dev",
    version = "v1alpha1",
    kind = "Orchestrator",
    plural = "orchestrators",
    shortname = "orch",
    category = "dragnet",
    namespaced,
    status = "OrchestratorStatus",
    derive = "PartialEq",
    doc = "A Raft cluster of 1, 3 or 5 orchestrators, each with its own volume.",
    scale(spec_replicas_path = ".spec.replicas", status_replicas_path = ".status.replicas", label_selector_path = ".status.selector"),
    cel,
    validation = Rule::new("self.spec.storage.url == oldSelf.spec.storage.url || !has(oldSelf.status) || (has(oldSelf.status.storageUnused) && oldSelf.status.storageUnused) || !((has(oldSelf.status.founded) && oldSelf.status.founded) || has(oldSelf.status.recovery))").message("spec.storage.url cannot change once the cluster has used it: the cluster would lose access to its stored data"),
    validation = Rule::new(schemas::KEEPS_STORAGE_CLASS).message(schemas::STORAGE_CLASS_IS_FIXED),
    validation = Rule::new("self.metadata.name.size() <= 39").message("metadata.name must have at most 39 characters: pod and volume names are derived from it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')").message("metadata.name must begin with a letter and have only a-z, 0-9 and dashes: Service names are derived from it"),
    validation = Rule::new("!isQuantity(self.spec.volume.size) || !isQuantity(oldSelf.spec.volume.size) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.spec.volume.size)) >= 0 || !has(oldSelf.status) || !has(oldSelf.status.volumeCapacity) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.status.volumeCapacity)) >= 0").message("spec.volume.size: a volume cannot shrink below status.volumeCapacity; for smaller volumes, create a new \
         resource and migrate to it")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.bootstrap) || !has(self.bootstrap.policy) || self.bootstrap.policy != 'RestoreOrEmpty' || has(self.backup)", "bootstrap.policy RestoreOrEmpty needs spec.backup, where it looks for the newest backup"))]
pub struct OrchestratorSpec {
    /// Number of members: 1, 3 or 5. Use 1 only for evaluation, because replacing the member causes downtime.
    #[serde(default = "default_replicas")]
    #[x_kube(validation = ("self in [1, 3, 5]", "replicas must be 1, 3 or 5: an even number adds no fault tolerance"))]
    pub replicas: i32,
    /// Container image of the members and the web server. Default: the operator's image.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// Object storage for rulesets, manifests and findings. Its `url` can be corrected until the cluster has used it.
    pub storage: StorageLocation,
    /// Persistent volume on which each member stores its identity, log and snapshots.
    #[serde(default)]
    pub volume: Volume,
    /// Compute resources of each member. Default requests: 512Mi of memory and 100m CPU.
    #[serde(default)]
    pub resources: Resources,
    /// Schedule of the Raft snapshots that members write to their volumes.
    #[serde(default)]
    pub snapshots: Snapshots,
    /// Scheduled backups to object storage. Default: no backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<Backup>,
    /// Initial state of the cluster if it has no volumes. It has no effect once the cluster exists, and can be changed
    /// or removed at any time. Default: start empty, unless a previous cluster of this Orchestrator has left data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bootstrap: Option<Bootstrap>,
    /// Tenants that may run although they were restored from another namespace. Until it is listed here, such a tenant
    /// is read-only, and sends and scans nothing. Removing a name does not stop the tenant again. Leave this empty in a
    /// restore drill.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 256), inner(length(min = 1, max = 63)))]
    pub confirmed_tenants: Vec<String>,
    /// Time without a heartbeat after which a worker's session expires and its jobs are reassigned. Default: 10s.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Span::range(Some("2s"), Some("10m"), "sessionTtl must be between 2s and 10m"))]
    pub session_ttl: Option<Span>,
    /// Retention period for obsolete data: superseded ruleset versions, the hunts and findings of retired rulesets, and
    /// the records and findings of deleted files. Backups younger than this period can be restored in full. Default:
    /// keep everything.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Span::range(Some("1h"), Some("87600h"), "forgetAfter must be between 1h and 87600h, which is ten years"))]
    pub forget_after: Option<Span>,
    /// Client authentication mode. `strict` requires a client certificate (mTLS). `open` gives every client full access
    /// without TLS. `both` accepts certificates, but also gives full access to clients without a certificate. A change
    /// is applied as a rolling update. Default: the Helm chart's `access` value (`strict`) for a new cluster, and
    /// `open` for a cluster created before this field existed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<Access>,
    /// A server for this cluster's web UI and HTTP API. `{}` enables it with the defaults. Default: none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub web: Option<Web>,
    /// URL prefixes of trusted rule feeds, such as `https://github.com/acme`. A YaraRuleset's feed is approved
    /// automatically if the feed's URL is at or below one of these prefixes. Other feeds need `dragnet feeds approve`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    #[x_kube(validation = (schemas::ARE_PLAIN_URLS, "allowedFeeds must be URLs such as https://github.com/acme, without credentials or a query"))]
    pub allowed_feeds: Vec<String>,
    /// URL prefixes of the SQS queues that a Corpus may use for change events. Workers read and delete the messages in
    /// these queues. Removing a prefix does not affect the corpora that already use it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), inner(length(min = 1, max = 1024)))]
    #[x_kube(validation = (schemas::ARE_PLAIN_URLS, "allowedQueues must be URLs such as https://sqs.REGION.amazonaws.com/ACCOUNT, without credentials or a query"))]
    pub allowed_queues: Vec<String>,
    /// HTTP proxy for alerts and feeds, and the default for `web.proxy`. Default: direct connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proxy: Option<Proxy>,
    /// Whether another autoscaler, such as KEDA, starts workers when the metric `dragnet_orchestrator_worker_demand` is
    /// above 0. Requests then wait for a worker instead of failing. Not needed for a ScanWorker's `autoscaling`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub external_autoscaler: Option<bool>,
    /// Time for which requests wait for a worker when the pool is scaled to zero. Default: 10m.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Span::range(Some("1s"), Some("30m"), "workerStartTimeout must be between 1s and 30m"))]
    pub worker_start_timeout: Option<Span>,
    /// Additional settings for the pods.
    #[serde(default)]
    pub pods: PodOverrides,
    /// Labels and annotations for every object that the operator creates for this resource. Pods get them too, so a
    /// change causes a rolling update.
    #[serde(default, skip_serializing_if = "crate::CommonMetadata::is_empty")]
    pub common_metadata: crate::CommonMetadata,
    /// Suspends reconciliation. Pods keep running, and backups continue.
    #[serde(default)]
    pub paused: bool,
}

// The variants are ordered from least to most restrictive. This type has no doc comment, because in the CRD schema it
// would replace the description of every field of this type.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Access {
    /// No authentication and no TLS.
    #[default]
    Open,
    /// Clients with a certificate are limited to their role. Clients without a certificate have full access.
    Both,
    /// Clients must present a certificate.
    Strict,
}

impl Access {
    /// Returns the value for the `--access` flag.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Both => "both",
            Self::Strict => "strict",
        }
    }
}

impl std::fmt::Display for Access {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.pad(self.as_str())
    }
}

impl std::str::FromStr for Access {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let all = [Self::Open, Self::Both, Self::Strict];
        all.into_iter()
            .find(|access| access.as_str() == text)
            .ok_or_else(|| format!("{text:?} is not open, both or strict"))
    }
}

/// Schedule of the Raft snapshots that members write to their volumes.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshots {
    /// Log growth since the last snapshot, in MiB, that triggers a snapshot.
    #[serde(default = "default_snapshot_log_mib")]
    #[x_kube(validation = ("self >= 1 && self <= 65536", "snapshots.logMib must be between 1 and 65536"))]
    pub log_mib: i64,
    /// Maximum time between snapshots while the log grows.
    #[serde(default = "default_snapshot_interval")]
    #[x_kube(validation = Span::range(Some("10s"), Some("168h"), "snapshots.interval must be between 10s and 168h"))]
    pub interval: Span,
}

/// Scheduled backups to object storage. Each is a snapshot from which a new cluster can be restored.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Backup {
    /// Directory for the backups, in the same form as `storage.url`.
    #[schemars(length(max = 1024))]
    #[x_kube(validation = (schemas::IS_BUCKET, "backup.url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work"))]
    pub url: String,
    /// Separate credentials for the backup location, so that the backups survive the loss or compromise of the main
    /// storage. Default: the credentials of `storage`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<ObjectCredentials>,
    /// Time between backups.
    #[serde(default = "default_backup_interval")]
    #[x_kube(validation = Span::range(Some("10s"), Some("720h"), "backup.interval must be between 10s and 720h"))]
    pub interval: Span,
    /// Log growth since the last backup, in MiB, that triggers an early backup.
    #[serde(default = "default_backup_log_mib")]
    #[x_kube(validation = ("self >= 1 && self <= 65536", "backup.logMib must be between 1 and 65536"))]
    pub log_mib: i64,
    /// Number of this cluster's backups to keep. Older ones are deleted after a new one is written.
    #[serde(default = "default_backup_keep")]
    #[x_kube(validation = ("self >= 1 && self <= 1000", "backup.keep must be between 1 and 1000"))]
    pub keep: i32,
}

/// Initial state of the cluster.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.recovery) || !has(self.policy) || self.policy != 'Empty'", "bootstrap.policy Empty contradicts bootstrap.recovery; remove one of them"))]
pub struct Bootstrap {
    /// Action if a previous cluster with this namespace and name has left data at `storage.url` or `backup.url`. `Wait`
    /// reports that data and does not start. `RestoreOrEmpty` restores the newest backup once that cluster has stopped,
    /// and starts empty if it never took one. `Empty` starts empty without looking. Default: `Wait`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub policy: Option<BootstrapPolicy>,
    /// Restores a chosen backup instead of following `policy`, even if its cluster is still running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Recovery>,
}

// Like `Access`, this type has no doc comment.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum BootstrapPolicy {
    /// Start empty only if there is no data of a previous cluster.
    #[default]
    Wait,
    /// Restore the newest backup of a previous cluster, or start empty if there never was one.
    RestoreOrEmpty,
    /// Always start empty.
    Empty,
}

/// Restores a backup as a new cluster.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// URL of a backup, or of a directory whose newest backup is used. The backup is read with `backup.credentials` if
    /// that field is set, and otherwise with the credentials of `storage`.
    #[schemars(length(max = 1024))]
    #[x_kube(validation = (schemas::IS_BUCKET, "bootstrap.recovery.url must be s3://bucket/prefix, gs://bucket/prefix or az://container@account.blob.core.windows.net/prefix; pods share no files, so file:// cannot work"))]
    pub url: String,
    /// ID of the cluster whose backup to restore, from its `status.clusterId`. Required if the directory has backups of
    /// several clusters.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = 63))]
    #[x_kube(validation = ("self.matches('^[a-z0-9-]{1,63}$')", "bootstrap.recovery.clusterId must be a cluster ID (a-z, 0-9 and dashes), as shown in status.clusterId and in backup names"))]
    pub cluster_id: Option<String>,
}

/// Observed state of an Orchestrator.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct OrchestratorStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// ID of the Raft cluster. The operator records the ID before bootstrapping, so that a retry cannot create a second
    /// cluster. The cluster exists once `founded` is true.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_id: Option<String>,
    /// Whether the cluster has been bootstrapped. After that, only an explicit recovery creates another cluster.
    #[serde(default)]
    pub founded: bool,
    /// Whether the operator found an existing cluster on retained volumes and reused it. If so, `bootstrap` was
    /// ignored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub adopted: bool,
    /// Recovery in progress. Removing the `dragnet.dev/recover-from` annotation cancels the recovery only if nothing
    /// has been deleted yet. Changing the annotation selects another backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovery: Option<RecoveryStatus>,
    /// Last completed recovery request. The operator records the request so as not to run the same recovery twice. This
    /// field is cleared when the `dragnet.dev/recover-from` annotation is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recovered_from: Option<String>,
    /// The backup from which the cluster was restored, or is being restored.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restore: Option<RestoreStatus>,
    /// Name of the leader's pod.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// Raft term.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub term: Option<i64>,
    /// Number of voting members.
    #[serde(default)]
    pub voters: i32,
    /// Number of pods.
    #[serde(default)]
    pub replicas: i32,
    /// Label selector of the pods, for the scale subresource.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Number of ready pods.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Members and joining pods, sorted by name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub members: Vec<MemberStatus>,
    /// Approximate number of segments waiting for a worker, in all priority classes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog_segments: Option<i64>,
    /// Number of waiting segments per priority class.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16))]
    pub backlog: Vec<ClassBacklog>,
    /// Client authentication mode.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessStatus>,
    /// Last value of the `dragnet.dev/restart` annotation for which the pods were restarted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted: Option<String>,
    /// Time of the last `kubectl rollout restart` of the StatefulSet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted_at: Option<String>,
    /// CPU architecture of the nodes that pods run on by default. It is copied from the operator when this resource is
    /// created. Ignored if the Helm chart or the spec selects an architecture, or if the spec sets an image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub architecture: Option<String>,
    /// Default base URL for the web UI links in alerts. It comes from `web.publicUrl` or `web.ingress` of this resource
    /// or its Site.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub web_url: Option<String>,
    /// Rolling update that is in progress or queued.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub roll: Option<RollStatus>,
    /// Capacity of the largest volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schemas::quantity")]
    pub volume_capacity: Option<Quantity>,
    /// Storage class of the bound volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_class: Option<String>,
    /// Whether no member has been able to access `spec.storage` yet. While this is true, `spec.storage.url` can change.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub storage_unused: bool,
    /// Objects in the cluster that the operator created and that no resource declares. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undeclared: Option<crate::Undeclared>,
    /// State of the scheduled backups.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupStatus>,
    /// Settings and annotations that are ignored, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    #[serde(default)]
    #[schemars(schema_with = "schemas::conditions")]
    pub conditions: Vec<Condition>,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct AccessStatus {
    /// Target authentication mode: the last value of `spec.access`, or the default chosen at creation. It stays in
    /// effect if `spec.access` is removed.
    pub wanted: Access,
    /// Client authentication mode that members currently start with. A change between `open` and `strict` passes
    /// through `both`.
    pub members: Access,
    /// Signer name that users put in a CertificateSigningRequest to obtain a client certificate. If this field is
    /// absent, users instead read a certificate from the Secret `dragnet-viewer`, `dragnet-analyst`, `dragnet-curator`
    /// or `dragnet-admin`. RBAC controls who may read each Secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub signer: Option<String>,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RecoveryStatus {
    /// Value of the `dragnet.dev/recover-from` annotation that started the recovery.
    pub from: String,
    /// Backup that was selected.
    pub backup: String,
    /// ID of the cluster that was lost.
    pub lost_cluster_id: String,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RestoreStatus {
    /// URL of the backup.
    pub backup: String,
    /// Number of newer backups that the restore passed over.
    #[serde(default)]
    pub newer_backups: i32,
    /// URL of the newest of those.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub newest_backup: Option<String>,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberStatus {
    /// Name of the pod.
    pub name: String,
    /// Raft node ID. Absent until one is assigned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_id: Option<i64>,
    pub role: MemberRole,
    /// Approximate number of log entries by which the member lags. Absent if the leader does not know.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub lag: Option<i64>,
    /// Whether the member responds and has caught up.
    #[serde(default)]
    pub ready: bool,
    /// Dragnet version that the member runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
}

#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberRole {
    Leader,
    Voter,
    Learner,
    /// Not a member: the pod is starting or was removed.
    #[default]
    None,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClassBacklog {
    /// Priority class: `urgent`, `fresh`, `sweep` or `background`, or `other` for a class that this operator does not
    /// know.
    pub class: String,
    pub segments: i64,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RollStatus {
    /// Digest of the target pod template.
    pub template: String,
    /// Number of pods that have been updated.
    pub updated: i32,
    /// Whether this rolling update is queued behind the updates of other clusters. Only updates caused by an operator
    /// upgrade are queued.
    #[serde(default)]
    pub staged: bool,
    /// Whether this rolling update is exempt from `upgradesAtATime`, the limit on concurrent updates. An update is
    /// exempt if a change to this resource's spec caused it, or if members were already missing.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub aside: bool,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackupStatus {
    /// URL of the newest backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_url: Option<String>,
    /// Latest time at which the newest backup was known to match the cluster's state. The backup itself may be older,
    /// because no new backup is written while the state is unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schemas::time")]
    pub last_time: Option<Time>,
    /// Last log index in the newest backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_index: Option<i64>,
    /// Number of stored backups of this cluster.
    #[serde(default)]
    pub kept: i32,
    /// Error of the last backup attempt, if that attempt failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Last value of the `dragnet.dev/backup` annotation for which a backup was written.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub asked: Option<String>,
}

impl Default for Snapshots {
    fn default() -> Self {
        Self { log_mib: default_snapshot_log_mib(), interval: default_snapshot_interval() }
    }
}

fn default_replicas() -> i32 {
    3
}

fn default_backup_keep() -> i32 {
    7
}

fn default_snapshot_log_mib() -> i64 {
    64
}

fn default_backup_log_mib() -> i64 {
    256
}

fn default_snapshot_interval() -> Span {
    Span("10m".to_owned())
}

fn default_backup_interval() -> Span {
    Span("6h".to_owned())
}
