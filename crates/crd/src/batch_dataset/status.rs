//! The status of a `BatchDataset`.

use std::collections::BTreeMap;

use k8s_openapi::apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Condition};
use kube_derive::KubeSchema;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::schemas;

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BatchDatasetStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Digest of that spec without `replicas`. Scaling does not retry a failed rollout, but other changes may.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub spec_digest: Option<String>,
    /// Version that all servers should serve. During a rollout, this is the old version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub serving_version: Option<String>,
    /// Previously served version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_version: Option<String>,
    /// Version that is being rolled out. When no rollout is in progress, this is normally the served version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target_version: Option<String>,
    /// Versions whose rollout was stopped or rolled back, newest first. The operator never selects them again
    /// automatically.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 100))]
    pub bad_versions: Vec<BadVersion>,
    /// Rollout that is in progress or stopped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rollout: Option<RolloutStatus>,
    /// Most recent build.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub build: Option<BuildStatus>,
    /// Time at which the next scheduled build is due.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_build_time: Option<String>,
    /// Time at which the served version was built.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub built_time: Option<String>,
    /// Time at which the served version becomes stale. See `spec.maxAge`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stale_time: Option<String>,
    /// Number of keys in the served version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keys: Option<i64>,
    /// Size of the served version, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// Number of servers that serve the expected version, out of all servers: `4/4`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub servers: Option<String>,
    /// State of each server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024))]
    pub replicas: Vec<ServerStatus>,
    /// Number of pods of the first shard.
    #[serde(default)]
    pub replicas_per_shard: i32,
    /// Label selector of the first shard's pods, for autoscalers. It omits the other shards because `spec.replicas`
    /// counts the pods of one shard.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Incremented whenever the assignment of hash slots to servers changes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topology_epoch: Option<i64>,
    /// Last value of the `dragnet.dev/restart` annotation for which the pods were restarted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted: Option<String>,
    /// CPU architecture of the nodes that pods run on by default. It is copied from the operator when this resource is
    /// created. Ignored if the Helm chart or the spec selects an architecture, or if the spec sets an image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub architecture: Option<String>,
    /// Capacity of the largest volume.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schemas::quantity")]
    pub volume_capacity: Option<Quantity>,
    /// Storage class of the bound volumes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub volume_class: Option<String>,
    /// Address for clients: `redis://HOST:PORT`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// Settings and annotations that are ignored, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    #[serde(default)]
    #[schemars(schema_with = "schemas::conditions")]
    pub conditions: Vec<Condition>,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ServerStatus {
    /// Name of the pod.
    pub name: String,
    pub shard: i32,
    /// Version that the server serves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Version that the server has downloaded and verified, and can switch to.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub prepared: Option<String>,
    #[serde(default)]
    pub ready: bool,
    /// Current activity, as the server reports it.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub state: String,
    /// Number of keys in this server's shard of the served version.
    #[serde(default)]
    pub keys: i64,
    /// Last error in preparing or serving a version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// A dataset version whose rollout failed. The operator does not select it again automatically.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BadVersion {
    pub version: String,
    /// Machine-readable reason.
    pub reason: String,
    /// Human-readable explanation.
    #[serde(default)]
    pub message: String,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RolloutStatus {
    pub version: String,
    /// Previous version, to which a rollback returns.
    pub from: String,
    pub phase: Phase,
    /// Start time of the current phase.
    pub since: String,
    /// State of each server before the rollout, by pod name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub before: BTreeMap<String, Baseline>,
    /// Servers that have the new version but are not ready. Maps each pod name to the time at which the server became
    /// unready. The rollout fails if a server stays unready for too long.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub unready: BTreeMap<String, String>,
    /// Servers that do not respond or whose pods are terminating. The rollout waits for these servers.
    /// `rollout.deadline` starts again when they return.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 1024))]
    pub absent: Vec<String>,
}

/// State of a server before a rollout.
#[derive(KubeSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Baseline {
    /// Whether the server was ready before the rollout. If it was not, its failures are not blamed on the new version.
    #[serde(default)]
    pub ready: bool,
    #[serde(default)]
    pub keys: i64,
    #[serde(default)]
    pub restarts: i32,
    /// Number of requests since the server started.
    #[serde(default)]
    pub requests: i64,
    /// Number of failed reads since the server started.
    #[serde(default)]
    pub errors: i64,
}

/// Phase of a rollout.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// Servers download and verify the new version while they serve the previous one.
    #[default]
    Preparing,
    /// The canaries switch to the new version.
    Canary,
    /// The canaries serve the new version while the other servers wait.
    Waiting,
    /// The remaining servers switch.
    Everywhere,
    /// The rollout failed, and the servers return to the previous version.
    RollingBack,
    /// The rollout failed and waits for manual action.
    Stopped,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BuildStatus {
    /// Name of the Job.
    pub job: String,
    /// Digest of the build's input: the source and the number of shards.
    pub input: String,
    /// Value of `spec.versions.url` when the build started.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub location: String,
    /// Digest of the settings of the build's latest Job.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub settings: String,
    /// Unique ID of this build, which distinguishes builds with the same input.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub id: String,
    /// `Running`, `Succeeded` or `Failed`.
    pub phase: String,
    /// Time at which the build started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub start_time: Option<String>,
    /// Whether this is a scheduled build that does nothing if the source's files have not changed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub if_changed: bool,
    /// Whether the build was skipped because the source's files had not changed. `version` is then the existing
    /// version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unchanged: bool,
    /// Name of an earlier version that was built from the same source files and then rolled back. If this field is set,
    /// the build was skipped to avoid publishing the same bad data again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rolled_back: Option<String>,
    /// Version that the build produced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Number of completed shards.
    #[serde(default)]
    pub shards_done: i32,
    /// Completed shards, if the pods have injected sidecars. The Job cannot count those.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64))]
    pub built_shards: Vec<i32>,
    /// Human-readable progress: `3/4`, `finishing`, `done`, `unchanged` or `failed`.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub progress: String,
    /// Total size of the keys and values in the version, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<i64>,
    /// Reason for the failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
