//! The `BatchDataset` resource: key-value data that is built in batches and served read-only.

mod build;
mod status;

use kube_derive::{CustomResource, KubeSchema};
use serde::{Deserialize, Serialize};

use crate::{LocalRef, PodOverrides, Resources, Span, StorageLocation, Volume};

pub use build::{Build, DatasetSource, Format, OnDuplicate, Scratch};
pub use status::{BadVersion, Baseline, BatchDatasetStatus, BuildStatus, Phase, RolloutStatus, ServerStatus};

/// A dataset: immutable versions of key-value data in object storage, served over the Redis protocol.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dragnet.dev",
    version = "v1alpha1",
    kind = "BatchDataset",
    plural = "batchdatasets",
    shortname = "bds",
    category = "dragnet",
    namespaced,
    status = "BatchDatasetStatus",
    derive = "PartialEq",
    doc = "A dataset: immutable versions of key-value data in object storage, served over the Redis protocol.",
    scale(spec_replicas_path = ".spec.replicas", status_replicas_path = ".status.replicasPerShard", label_selector_path = ".status.selector"),
    cel,
    validation = Rule::new("!has(oldSelf.status) || !(has(oldSelf.status.servingVersion) || (has(oldSelf.status.build) && has(oldSelf.status.build.version))) || self.spec.versions.url == oldSelf.spec.versions.url").message("spec.versions.url cannot change once a version is built or served: create another BatchDataset for a different location"),
    validation = Rule::new("!has(oldSelf.status) || !(has(oldSelf.status.servingVersion) || (has(oldSelf.status.build) && has(oldSelf.status.build.version))) || !has(self.spec.shards) || self.spec.shards == oldSelf.spec.shards").message("spec.shards cannot change once a version is built or served: it has this number of shards; create another BatchDataset"),
    validation = Rule::new(crate::schemas::KEEPS_STORAGE_CLASS).message(crate::schemas::STORAGE_CLASS_IS_FIXED),
    validation = Rule::new("self.metadata.name.size() <= 39").message("metadata.name must have at most 39 characters: pod and Job names are derived from it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')").message("metadata.name must begin with a letter and have only a-z, 0-9 and dashes: Service names are derived from it"),
    validation = Rule::new("!isQuantity(self.spec.volume.size) || !isQuantity(oldSelf.spec.volume.size) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.spec.volume.size)) >= 0 || !has(oldSelf.status) || !has(oldSelf.status.volumeCapacity) || quantity(self.spec.volume.size).compareTo(quantity(oldSelf.status.volumeCapacity)) >= 0").message("spec.volume.size: a volume cannot shrink below status.volumeCapacity; for smaller volumes, create a new \
         resource and migrate to it"),
    // Workers with a new prefix would miss every key on servers that still have the old one. Adding or editing `source`
    // is exempt unless it replaces `spec.prefix`, for compatibility.
    validation = Rule::new("!has(oldSelf.status) || !has(oldSelf.status.servingVersion) || (has(self.spec.source) && !has(oldSelf.spec.prefix)) || (has(self.spec.source) ? (has(self.spec.source.prefix) ? self.spec.source.prefix : '') : (has(self.spec.prefix) ? self.spec.prefix : '')) == (has(oldSelf.spec.source) ? (has(oldSelf.spec.source.prefix) ? oldSelf.spec.source.prefix : '') : (has(oldSelf.spec.prefix) ? oldSelf.spec.prefix : ''))").message("spec.prefix: the prefix cannot change once a version is served; when you add or remove source, move the same prefix between prefix and source.prefix, and for a different prefix, create another BatchDataset")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.build) || has(self.source)", "build requires source"))]
#[x_kube(validation = ("!has(self.source) || !has(self.prefix) || self.prefix == ''", "prefix is for versions built elsewhere; with source, set source.prefix instead"))]
pub struct BatchDatasetSpec {
    /// Container image of the servers and build pods. Default: the operator's image.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// Object storage location of the dataset's versions. The operator builds versions from the input in `source`.
    /// Alternatively, build them yourself with `dragnet dataset build`.
    pub versions: StorageLocation,
    /// Orchestrator in this namespace whose `storage` provides the endpoint, region and credentials of `versions` and
    /// `source.storage`. It applies to each of the two that sets only `url`, with the same scheme as the Orchestrator's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_from: Option<LocalRef>,
    /// Input files to build versions from. Omit it if versions are built elsewhere.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<DatasetSource>,
    /// Prefix that clients add to a key in lookups, for versions built elsewhere. It must equal the `--prefix` of their
    /// build, and cannot change once a version is served. With `source`, set `source.prefix` instead.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    #[schemars(length(max = 256))]
    pub prefix: String,
    /// Settings of the build Job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build: Option<Build>,
    /// Age at which the served version becomes stale, which sets the `Fresh` condition to false. By default, it becomes
    /// stale once 2 scheduled builds in a row have not replaced it, or never if there is no `build.schedule`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Span::range(Some("10s"), None, "maxAge must be at least 10s"))]
    pub max_age: Option<Span>,
    /// Number of shards. Versions built elsewhere must have the same number of shards. `replicas` sets the number of
    /// pods that serve each shard.
    #[serde(default = "one")]
    #[x_kube(validation = ("self >= 1 && self <= 64", "shards must be between 1 and 64"))]
    pub shards: i32,
    /// Number of pods per shard.
    #[serde(default = "two")]
    #[x_kube(validation = ("self >= 0 && self <= 16", "replicas must be between 0 and 16"))]
    pub replicas: i32,
    /// Dataset version to serve: `latest` or a version name. A name pins the servers to that version, even if a
    /// different version is pinned in object storage.
    #[serde(default = "latest")]
    #[schemars(length(min = 1, max = 128))]
    #[x_kube(validation = ("self == 'latest' || self.matches('^[0-9]{6,10}-[0-9a-f]{8}$')", "version must be latest, or the name of a version such as 000007-1f0c22ab, as shown in the status and by dragnet dataset list"))]
    pub version: String,
    /// Number of versions that each server keeps on its volume, including the served one. `build.keep` controls
    /// retention in object storage.
    #[serde(default = "two")]
    #[x_kube(validation = ("self >= 2 && self <= 100", "keep must be between 2 and 100: the previous version is needed for a rollback"))]
    pub keep: i32,
    /// Rollout strategy for new versions.
    #[serde(default)]
    pub rollout: Rollout,
    /// Client authentication and TLS. Default: any client that can connect may read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub access: Option<DatasetAccess>,
    /// Persistent volume on which each server stores its versions.
    #[serde(default)]
    pub volume: Volume,
    /// Compute resources of each server. Default requests: 256Mi of memory and 100m CPU.
    #[serde(default)]
    pub resources: Resources,
    /// Additional settings for the server pods.
    #[serde(default)]
    pub pods: PodOverrides,
    /// Labels and annotations for every object that the operator creates for this resource. Pods get them too, so a
    /// change causes a rolling update.
    #[serde(default, skip_serializing_if = "crate::CommonMetadata::is_empty")]
    pub common_metadata: crate::CommonMetadata,
    /// Suspends reconciliation. The servers keep running.
    #[serde(default)]
    pub paused: bool,
}

impl BatchDatasetSpec {
    /// The largest valid value of `replicas`.
    pub const MAX_REPLICAS: i32 = 16;

    /// The value of `version` that selects the newest good version.
    pub const LATEST: &str = "latest";

    /// Returns the pinned version, or `None` for `latest`.
    pub fn pin(&self) -> Option<&str> {
        Some(self.version.as_str()).filter(|version| *version != Self::LATEST)
    }

    /// Returns the prefix that clients add to keys: `source.prefix` if there is a source, and `prefix` otherwise.
    pub fn key_prefix(&self) -> &str {
        self.source.as_ref().map_or(self.prefix.as_str(), |source| source.prefix.as_str())
    }
}

/// Client authentication and TLS settings of a dataset.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("has(self.passwordSecret) || has(self.usersSecret) || has(self.tls)", "access needs passwordSecret, usersSecret or tls; omit it to allow unauthenticated clients"))]
pub struct DatasetAccess {
    /// Secret with a `password` key. Clients must send the password with AUTH. Scan workers that use the dataset send
    /// it automatically.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub password_secret: Option<LocalRef>,
    /// Secret with the credentials for `AUTH user password`. Each key is a user name, and its value lists that user's
    /// passwords, one per line. Unless `passwordSecret` is also set, clients must send a user name. Scan workers use
    /// their own user, `dragnet`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub users_secret: Option<LocalRef>,
    /// Requires TLS on all client connections.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls: Option<DatasetTls>,
}

/// TLS settings of the dataset servers.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DatasetTls {
    /// Secret with `tls.crt`, `tls.key` and `ca.crt`, as cert-manager writes it. The certificate must cover the names
    /// of both Services. Default: the operator issues a certificate.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub certificate_secret: Option<LocalRef>,
}

/// Canary rollout of a new version: some servers switch first, then all.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Rollout {
    /// Percentage of servers that switch to a new version first, as canaries, rounded up. With 2 or more `replicas`, it
    /// applies per shard, so every shard is tested. With 1, it applies across all shards, so some may not be tested.
    /// The value 100 switches all servers at once.
    #[serde(default = "default_canary_percent")]
    #[x_kube(validation = ("self >= 1 && self <= 100", "rollout.canaryPercent must be between 1 and 100"))]
    pub canary_percent: i32,
    /// How long the canary servers serve the new version before the other servers switch.
    #[serde(default = "default_rollout_wait")]
    #[x_kube(validation = Span::range(None, Some("168h"), "rollout.wait must be at most 168h"))]
    pub wait: Span,
    /// Time limit for the servers to download and open the new version. The rollout fails if the limit is exceeded. The
    /// limit is suspended while a server does not respond or its pod is terminating.
    #[serde(default = "default_rollout_deadline")]
    #[x_kube(validation = Span::range(Some("5s"), Some("168h"), "rollout.deadline must be between 5s and 168h"))]
    pub deadline: Span,
    /// Maximum error rate of the canaries, in failed requests per 1,000 requests. A higher rate fails the rollout.
    #[serde(default = "one")]
    #[x_kube(validation = ("self >= 0 && self <= 1000", "rollout.maxErrorsPerMille must be between 0 and 1000"))]
    pub max_errors_per_mille: i32,
    /// Maximum decrease in the number of keys from the previous version to the new one, in percent. A larger decrease
    /// fails the rollout.
    #[serde(default = "default_max_key_loss_percent")]
    #[x_kube(validation = ("self >= 0 && self <= 100", "rollout.maxKeyLossPercent must be between 0 and 100"))]
    pub max_key_loss_percent: i32,
    /// Rolls a failed rollout back automatically. If false, a failed rollout stops and waits for manual action.
    #[serde(default = "default_automatic_rollback")]
    pub automatic_rollback: bool,
}

impl Default for Rollout {
    fn default() -> Self {
        Self {
            canary_percent: default_canary_percent(),
            wait: default_rollout_wait(),
            deadline: default_rollout_deadline(),
            max_errors_per_mille: one(),
            max_key_loss_percent: default_max_key_loss_percent(),
            automatic_rollback: default_automatic_rollback(),
        }
    }
}

fn one() -> i32 {
    1
}

fn two() -> i32 {
    2
}

fn default_canary_percent() -> i32 {
    25
}

fn default_max_key_loss_percent() -> i32 {
    50
}

fn default_automatic_rollback() -> bool {
    true
}

fn latest() -> String {
    "latest".to_owned()
}

fn default_rollout_wait() -> Span {
    Span("1m".to_owned())
}

fn default_rollout_deadline() -> Span {
    Span("30m".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dataset() -> BatchDataset {
        let source = serde_json::json!({"storage": {"url": "s3://facts/in/a.csv"}, "format": "csv", "key": "sha256"});
        let spec = serde_json::json!({"versions": {"url": "s3://facts/packages"}, "source": source});
        BatchDataset::new("packages", serde_json::from_value(spec).unwrap())
    }

    fn rejection(change: impl FnOnce(&mut BatchDatasetSpec)) -> String {
        let mut dataset = dataset();
        change(&mut dataset.spec);
        dataset.validate_cel().unwrap_err().to_string()
    }

    #[test]
    fn omitted_fields_have_defaults() {
        let dataset = dataset();
        dataset.validate_cel().unwrap();
        let spec = &dataset.spec;
        assert_eq!((spec.shards, spec.replicas, spec.keep, spec.pin()), (1, 2, 2, None));
        assert_eq!((spec.rollout.canary_percent, spec.rollout.wait.0.as_str()), (25, "1m"));
    }

    #[test]
    fn schema_allows_at_most_max_replicas() {
        let mut dataset = dataset();
        dataset.spec.replicas = BatchDatasetSpec::MAX_REPLICAS;
        dataset.validate_cel().unwrap();
        assert!(rejection(|spec| spec.replicas = BatchDatasetSpec::MAX_REPLICAS + 1).contains("replicas must be"));
    }

    #[test]
    fn partitioned_source_cannot_choose_among_duplicates() {
        let mut dataset = dataset();
        dataset.spec.source.as_mut().unwrap().partitioned = true;
        dataset.validate_cel().unwrap();
        dataset.spec.source.as_mut().unwrap().on_duplicate = OnDuplicate::Last;
        assert!(dataset.validate_cel().unwrap_err().to_string().contains("no row order"));
    }

    #[test]
    fn schedule_must_have_a_known_form() {
        let is_accepted = |schedule: &&str| {
            let mut dataset = dataset();
            dataset.spec.build = Some(Build { schedule: Some((*schedule).to_owned()), ..Build::default() });
            dataset.validate_cel().is_ok()
        };
        let valid = ["30 2 * * *", "*/15  0-6,22 1 JAN mon-fri", "@daily", "@every 1h30m", "@every 1d"];
        assert!(valid.iter().all(is_accepted));
        let invalid = ["", "daily", "24h", "0 3 * *", "0 0 3 * * *", "TZ=UTC 0 3 * * *", "@every day"];
        assert_eq!(invalid.into_iter().find(is_accepted), None);
    }

    #[test]
    fn validation_messages_give_a_remedy() {
        assert!(rejection(|spec| spec.version = "newest".into()).contains("000007-1f0c22ab"));
        assert!(rejection(|spec| spec.rollout.wait = Span("169h".into())).contains("rollout.wait"));
        assert!(rejection(|spec| spec.shards = 65).contains("between 1 and 64"));
        assert!(rejection(|spec| spec.max_age = Some(Span("1s".into()))).contains("at least 10s"));
        assert!(rejection(|spec| spec.keep = 1).contains("needed for a rollback"));
        assert!(
            rejection(|spec| (spec.source, spec.build) = (None, Some(Build::default())))
                .contains("build requires source")
        );
    }
}
