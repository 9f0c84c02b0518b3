//! The `ScanWorker` resource: a pool of pods that read files and scan them.

use k8s_openapi::{
    api::core::v1::ResourceRequirements, apimachinery::pkg::api::resource::Quantity,
    apimachinery::pkg::apis::meta::v1::Condition,
};
use kube_derive::{CustomResource, KubeSchema};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::{
    LocalRef, ObjectCredentials, OrchestratorRef, PodOverrides, Resources, Span, bytes_of, schemas,
    shared::millicores_of,
};

/// Default of `scannerMemory`, in bytes.
const DEFAULT_SCANNER_MEMORY: u128 = 2 << 30;
/// Memory of the worker process itself, in bytes.
const WORKER_MEMORY: u128 = 512 << 20;

/// A pool of identical scan workers.
#[derive(CustomResource, KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "dragnet.dev",
    version = "v1alpha1",
    kind = "ScanWorker",
    plural = "scanworkers",
    shortname = "sw",
    category = "dragnet",
    namespaced,
    status = "ScanWorkerStatus",
    derive = "PartialEq",
    doc = "A pool of identical scan workers that take jobs from an Orchestrator. Its size is fixed, set by kubectl \
         scale or an autoscaler, or follows the backlog.",
    scale(spec_replicas_path = ".spec.replicas", status_replicas_path = ".status.replicas", label_selector_path = ".status.selector"),
    cel,
    validation = Rule::new("self.metadata.name.size() <= 39").message("metadata.name must have at most 39 characters: pod names are derived from it"),
    validation = Rule::new("self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')").message("metadata.name must begin with a letter and have only a-z, 0-9 and dashes"),
    validation = Rule::new(schemas::KEEPS_ORCHESTRATOR).message("orchestratorRef cannot change to a value other than status.orchestrator, which this pool takes jobs from: create another \
         ScanWorker for another Orchestrator")
)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("!has(self.darkReads) || self.darkReads.all(entry, has(self.datasets) && entry.dataset in self.datasets)", "each dataset in darkReads must also be listed in datasets"))]
pub struct ScanWorkerSpec {
    /// Orchestrator to take jobs from. Default: the only Orchestrator in the namespace.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator_ref: Option<OrchestratorRef>,
    /// Container image of the workers. Default: the operator's image.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512))]
    pub image: Option<String>,
    /// Number of pods. With `autoscaling`, this is the initial number, and the operator updates it.
    #[serde(default = "one")]
    #[x_kube(validation = ("self >= 0 && self <= 10000", "replicas must be between 0 and 10000"))]
    pub replicas: i32,
    /// Scales the pool with the backlog.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub autoscaling: Option<Autoscaling>,
    /// Number of scanner processes, and of CPUs, per pod.
    #[serde(default = "one")]
    #[x_kube(validation = ("self >= 1 && self <= 256", "cores must be between 1 and 256"))]
    pub cores: i32,
    /// Has no effect. Workers run each ruleset with the engine in its YaraRuleset.
    #[serde(default)]
    pub engine: Engine,
    /// Timeout for scanning one file. Default: 60s.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = Span::range(Some("1s"), Some("1h"), "fileTimeout must be between 1s and 1h"))]
    pub file_timeout: Option<Span>,
    /// Address space limit of each scanner process, covering rules, the mapped file and working memory. Default: 2Gi.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schemas::quantity")]
    #[x_kube(validation = ("isQuantity(self) && quantity(self).compareTo(quantity('64Mi')) >= 0", "scannerMemory must be a quantity of at least 64Mi"))]
    pub scanner_memory: Option<Quantity>,
    /// Credentials for reading the files of corpora. Default: those of the Orchestrator's `storage`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage: Option<ObjectCredentials>,
    /// Storage profiles, which give bucket prefixes their own region, endpoint and credentials, and name the tenants
    /// that may read them. Use the same profiles for all ScanWorkers of an Orchestrator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub storage_profiles: Option<StorageProfiles>,
    /// Secret with a `passwords` key that lists passwords for encrypted archives, one per line. The password `infected`
    /// is always tried. Running pods pick up changes. Use the same Secret for all ScanWorkers of an Orchestrator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub archive_passwords_secret: Option<LocalRef>,
    /// BatchDatasets in this namespace in which files can be looked up.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), inner(length(min = 1, max = 63)), extend("x-kubernetes-list-type" = "set"))]
    pub datasets: Vec<String>,
    /// Dark reads. Each tests a replacement for one of the `datasets` by sending the replacement a percentage of real
    /// lookups. A changed percentage takes effect in about a minute, without restarting pods.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 16), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["dataset"]))]
    pub dark_reads: Vec<DarkRead>,
    /// Time that a terminating pod has to finish its scans. Unfinished jobs are reassigned.
    #[serde(default = "default_drain_timeout")]
    #[x_kube(validation = Span::range(Some("1s"), Some("1h"), "drainTimeout must be between 1s and 1h"))]
    pub drain_timeout: Span,
    /// Compute resources of each pod. Default: `cores` CPUs, and a memory request of 512Mi plus 512Mi per core. A
    /// memory limit must be at least `cores` times `scannerMemory`, plus 512Mi. A lower limit makes the pool Degraded.
    #[serde(default)]
    pub resources: Resources,
    /// Additional settings for the pods.
    #[serde(default)]
    pub pods: PodOverrides,
    /// Labels and annotations for every object that the operator creates for this resource. Pods get them too, so a
    /// change causes a rolling update.
    #[serde(default, skip_serializing_if = "crate::CommonMetadata::is_empty")]
    pub common_metadata: crate::CommonMetadata,
    /// Suspends reconciliation. Pods keep running.
    #[serde(default)]
    pub paused: bool,
}

/// The Secrets that hold storage profiles and their credentials. Running pods pick up changes to their content.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct StorageProfiles {
    /// Secret whose `profiles.yaml` key holds the profiles.
    pub secret: LocalRef,
    /// Secrets that the profiles refer to. Each is mounted at `/etc/dragnet/storage-credentials/NAME`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = 64), extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["name"]))]
    pub credentials_secrets: Vec<LocalRef>,
}

/// A possible replacement for a dataset, and the percentage of lookups that are sent to the replacement.
#[derive(KubeSchema, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self.candidate != self.dataset", "a candidate in darkReads must differ from its dataset"))]
pub struct DarkRead {
    /// Name of the BatchDataset that `candidate` may replace. It must be listed in `datasets`. Corpora refer to this
    /// name even for lookups that go to `candidate`.
    #[schemars(length(min = 1, max = 63))]
    pub dataset: String,
    /// Name of the BatchDataset to test as a replacement for `dataset`. It must be in this namespace.
    #[schemars(length(min = 1, max = 63))]
    pub candidate: String,
    /// Percentage of looked-up keys that are read from both `dataset` and `candidate`. The two values are compared in
    /// the background.
    #[serde(default)]
    #[schemars(range(min = 0, max = 100))]
    pub compare: f64,
    /// Percentage of keys that are served by `candidate` instead of `dataset`. For these keys, rules and findings use
    /// the values from `candidate`.
    #[serde(default)]
    #[schemars(range(min = 0, max = 100))]
    pub live: f64,
}

/// Scales the pool with the backlog.
#[derive(KubeSchema, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[x_kube(validation = ("self.minReplicas <= self.maxReplicas", "autoscaling.minReplicas must not be above autoscaling.maxReplicas"))]
pub struct Autoscaling {
    /// Minimum number of pods. With 0, the pool scales to zero when no work is pending. A pod starts again whenever a
    /// corpus is due to be listed. To let the pool stay at zero, set each corpus's `listingInterval` well above
    /// `stabilization`. On-demand scans, searches, rule tests, feed updates and webhook events also start a pod. A
    /// corpus with SQS events keeps one running.
    #[serde(default)]
    #[x_kube(validation = ("self >= 0 && self <= 10000", "autoscaling.minReplicas must be between 0 and 10000"))]
    pub min_replicas: i32,
    /// Maximum number of pods.
    #[x_kube(validation = ("self >= 1 && self <= 10000", "autoscaling.maxReplicas must be between 1 and 10000"))]
    pub max_replicas: i32,
    /// Number of pending segments per core that autoscaling aims for, so the pool grows with the backlog. If an
    /// Orchestrator has several pools, each is sized for a share of the backlog that is proportional to its maximum
    /// number of cores.
    #[serde(default = "default_target_backlog")]
    #[x_kube(validation = ("self >= 1 && self <= 1000000", "autoscaling.targetBacklog must be between 1 and 1000000"))]
    pub target_backlog: i32,
    /// How long the pool must have had more pods than it needs before it scales down. A manually set size is also kept
    /// for this long.
    #[serde(default = "default_stabilization")]
    #[x_kube(validation = Span::range(None, Some("24h"), "autoscaling.stabilization must be at most 24h"))]
    pub stabilization: Span,
    /// Maximum number of pods added in one scaling step. Default: the current number of pods or 4, whichever is larger.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = ("self >= 1 && self <= 10000", "autoscaling.maxStepUp must be between 1 and 10000"))]
    pub max_step_up: Option<i32>,
    /// Maximum number of pods removed in one step. Default: half of the current number, and at least 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[x_kube(validation = ("self >= 1 && self <= 10000", "autoscaling.maxStepDown must be between 1 and 10000"))]
    pub max_step_down: Option<i32>,
}

/// Scan engine.
#[derive(JsonSchema, Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Engine {
    #[default]
    Libyara,
}

#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ScanWorkerStatus {
    /// Generation of the spec that this status describes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Number of pods.
    #[serde(default)]
    pub replicas: i32,
    /// Number of ready pods.
    #[serde(default)]
    pub ready_replicas: i32,
    /// Orchestrator from which the pods take jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub orchestrator: Option<String>,
    /// Label selector of the pods, for autoscalers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<String>,
    /// Last value of the `dragnet.dev/restart` annotation for which the pods were restarted.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted: Option<String>,
    /// CPU architecture of the nodes that pods run on by default. It is copied from the operator when this resource is
    /// created. Ignored if the Helm chart or the spec selects an architecture, or if the spec sets an image.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub architecture: Option<String>,
    /// Number of sessions that the pods have with the Orchestrator.
    #[serde(default)]
    pub sessions: i32,
    /// Approximate number of files scanned per second by all pods.
    #[serde(default)]
    pub files_per_second: i64,
    /// Approximate number of segments waiting for a worker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backlog_segments: Option<i64>,
    /// Number of pods needed for the backlog, limited by `minReplicas` and `maxReplicas`. Absent without `autoscaling`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recommended_replicas: Option<i32>,
    /// Settings and annotations that are ignored, each with its remedy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    #[serde(default)]
    #[schemars(schema_with = "schemas::conditions")]
    pub conditions: Vec<Condition>,
}

impl ScanWorkerSpec {
    /// Returns the container's resource requirements. The CPU request and the CPU limit both default to `cores`.
    ///
    /// If the spec sets only one of the two, the other is adjusted so that the request does not exceed the limit.
    /// Otherwise the API server would reject the Deployment with a confusing error.
    pub fn requirements(&self) -> ResourceRequirements {
        let mut resources = self.resources.clone();
        let cores = u128::try_from(self.cores).unwrap_or(0) * 1000;
        let default_within = |specified: Option<&Quantity>, fits: fn(u128, u128) -> bool| match specified {
            Some(specified) if millicores_of(specified).is_none_or(|specified| !fits(cores, specified)) => {
                specified.clone()
            }
            _free => Quantity(self.cores.to_string()),
        };
        let request = default_within(resources.limits.get("cpu"), |cores, limit| cores <= limit);
        let limit = default_within(resources.requests.get("cpu"), |cores, request| cores >= request);
        resources.requests.entry("cpu".to_owned()).or_insert(request);
        resources.limits.entry("cpu".to_owned()).or_insert(limit);
        // 512 MiB for the worker process and for each scanner.
        let memory = format!("{}Mi", 512 * (i64::from(self.cores) + 1));
        resources.with_defaults(&[("memory", memory)]).requirements()
    }

    /// Returns the lowest memory limit, in bytes, at which all scanners can use their `scannerMemory` at once.
    pub fn required_memory(&self) -> u128 {
        let per_scanner = self.scanner_memory.as_ref().and_then(bytes_of).unwrap_or(DEFAULT_SCANNER_MEMORY);
        per_scanner.saturating_mul(u128::try_from(self.cores).unwrap_or(0)).saturating_add(WORKER_MEMORY)
    }
}

fn one() -> i32 {
    1
}

fn default_target_backlog() -> i32 {
    4
}

fn default_drain_timeout() -> Span {
    Span("60s".to_owned())
}

fn default_stabilization() -> Span {
    Span("5m".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn required_memory_covers_every_scanner_and_the_worker() {
        let mebibytes = |spec| serde_json::from_value::<ScanWorkerSpec>(spec).unwrap().required_memory() >> 20;
        assert_eq!(mebibytes(serde_json::json!({})), 2560);
        assert_eq!(mebibytes(serde_json::json!({ "cores": 4, "scannerMemory": "256Mi" })), 1536);
    }

    #[test]
    fn cpu_defaults_to_cores_within_the_specified_bounds() {
        let cpus = |cores: i32, resources: serde_json::Value| {
            let spec = serde_json::json!({ "cores": cores, "resources": resources });
            let built = serde_json::from_value::<ScanWorkerSpec>(spec).unwrap().requirements();
            (built.requests.unwrap()["cpu"].0.clone(), built.limits.unwrap()["cpu"].0.clone())
        };
        let pair = |request: &str, limit: &str| (request.to_owned(), limit.to_owned());
        assert_eq!(cpus(2, serde_json::json!({})), pair("2", "2"));
        assert_eq!(cpus(1, serde_json::json!({ "limits": { "cpu": "500m" } })), pair("500m", "500m"));
        assert_eq!(cpus(1, serde_json::json!({ "limits": { "cpu": "1.5" } })), pair("1", "1.5"));
        assert_eq!(cpus(1, serde_json::json!({ "requests": { "cpu": "1.5" } })), pair("1.5", "1.5"));
        assert_eq!(cpus(1, serde_json::json!({ "requests": { "cpu": "20m" } })), pair("20m", "1"));
        assert_eq!(cpus(1, serde_json::json!({ "limits": { "cpu": "1e3" } })), pair("1", "1e3"));
        // A limit that cannot be parsed is also used as the request.
        assert_eq!(cpus(1, serde_json::json!({ "limits": { "cpu": "1e99" } })), pair("1e99", "1e99"));
    }
}
