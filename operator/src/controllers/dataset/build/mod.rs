//! Computes the status of a dataset build, and the next Job to create, from the existing Jobs.
//!
//! ```text
//! trigger ──► build Job, one pod per shard ──► finish Job, which publishes the version ──► servers
//! ```

mod cron_field;
mod outdated;
mod schedule;
mod sidecars;
mod sync;
mod trigger;

use std::{collections::BTreeMap, sync::Arc};

use crd::BuildStatus;
use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use kube::ResourceExt as _;
use serde::Deserialize;

use super::names;
use crate::runtime::sidecars::own_containers;

pub(crate) use schedule::{Schedule, ScheduleError};
pub(crate) use sync::sync_build;
pub(crate) use trigger::{next_build_time, schedule_of};

/// Labels that Kubernetes sets on the pods of a Job.
const JOB_NAME: &str = "batch.kubernetes.io/job-name";
const INDEX: &str = "batch.kubernetes.io/job-completion-index";
pub(crate) const RUNNING: &str = "Running";
pub(crate) const SUCCEEDED: &str = "Succeeded";
pub(crate) const FAILED: &str = "Failed";
/// Progress of a build whose shards are all built.
const FINISHING: &str = "finishing";

/// Observed state of a build.
pub(crate) struct Observed<'a> {
    /// Last recorded status of the build, or its initial status.
    pub(crate) before: &'a BuildStatus,
    pub(crate) shards: i32,
    /// Number of retries for each shard's pod.
    pub(crate) retries: i32,
    pub(crate) build: Option<&'a Job>,
    pub(crate) finish: Option<&'a Job>,
    pub(crate) pods: &'a [Arc<Pod>],
}

/// The Job to create next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NextJob {
    Build,
    Finish,
}

/// The output of `dragnet dataset build --report`.
#[derive(Debug, Deserialize)]
struct Report {
    version: String,
    bytes: Option<i64>,
    #[serde(default)]
    unchanged: bool,
    rolled_back: Option<String>,
}

/// Returns the status of the build, and the Job to create, if any.
pub(crate) fn plan(observed: &Observed<'_>) -> (BuildStatus, Option<NextJob>) {
    if observed.before.phase != RUNNING {
        // A finished build keeps its result after its Jobs are deleted.
        return (observed.before.clone(), None);
    }
    let built_shards = sidecars::built_shards(observed);
    let built = i32::try_from(built_shards.len()).unwrap_or(i32::MAX);
    let progress = format!("0/{}", observed.shards);
    let status = BuildStatus { shards_done: 0, built_shards, progress, ..observed.before.clone() };
    if built >= observed.shards {
        return after_shards(observed, BuildStatus { shards_done: built, ..status });
    }
    let Some(build) = observed.build else {
        // The build Job may be gone while the finish Job runs. Its output remains in storage.
        return match observed.finish {
            Some(finish) => (finishing(observed, finish, status), None),
            None => (BuildStatus { built_shards: Vec::new(), ..status }, Some(NextJob::Build)),
        };
    };
    let done = build.status.as_ref().and_then(|status| status.succeeded).unwrap_or(0).max(built);
    let status = BuildStatus { shards_done: done, progress: format!("{done}/{}", observed.shards), ..status };
    if job_result(build).is_none()
        && let Some(cause) = disk_eviction_error(observed, build)
    {
        return (
            BuildStatus { phase: FAILED.to_owned(), progress: "failed".to_owned(), error: Some(cause), ..status },
            None,
        );
    }
    match job_result(build) {
        Some(JobResult::Failed(cause)) => (failed(observed, build, status, cause), None),
        Some(JobResult::Complete) => after_shards(observed, status),
        None => (status, None),
    }
}

/// Plans a build whose shards are all built.
fn after_shards(observed: &Observed<'_>, status: BuildStatus) -> (BuildStatus, Option<NextJob>) {
    match observed.finish {
        Some(finish) => (finishing(observed, finish, status), None),
        None => (BuildStatus { progress: FINISHING.to_owned(), ..status }, Some(NextJob::Finish)),
    }
}

fn finishing(observed: &Observed<'_>, finish: &Job, status: BuildStatus) -> BuildStatus {
    let has_succeeded = sidecars::has_succeeded(finish, observed.pods);
    let result = if has_succeeded { Some(JobResult::Complete) } else { job_result(finish) };
    match result {
        None => BuildStatus { progress: FINISHING.to_owned(), ..status },
        Some(JobResult::Failed(cause)) => failed(observed, finish, status, cause),
        Some(JobResult::Complete) => {
            let messages = termination_messages(observed.pods, finish);
            let report = messages.iter().find_map(|(_, text)| serde_json::from_str::<Report>(text).ok());
            let unchanged = report.as_ref().is_some_and(|report| report.unchanged);
            BuildStatus {
                phase: SUCCEEDED.to_owned(),
                progress: if unchanged { "unchanged" } else { "done" }.to_owned(),
                shards_done: observed.shards,
                unchanged,
                rolled_back: report.as_ref().and_then(|report| report.rolled_back.clone()),
                bytes: report.as_ref().and_then(|report| report.bytes),
                version: report.map(|report| report.version),
                ..status
            }
        }
    }
}

fn failed(observed: &Observed<'_>, job: &Job, status: BuildStatus, cause: String) -> BuildStatus {
    let messages = termination_messages(observed.pods, job);
    let output =
        messages.into_iter().find(|(exit, text)| *exit != 0 && !text.is_empty()).map(|(_, text)| last_lines(&text));
    let mut error = output.map_or(cause.clone(), |output| format!("{output} ({cause})"));
    if let Some(hint) = sidecars::fetch_hint(job, observed.pods) {
        error = format!("{error}. {hint}");
    }
    BuildStatus { phase: FAILED.to_owned(), progress: "failed".to_owned(), error: Some(error), ..status }
}

/// Returns an error if one shard's pod was repeatedly evicted for lack of disk space. A Job does not count evictions as
/// failures, so without this check the Job would retry indefinitely.
fn disk_eviction_error(observed: &Observed<'_>, job: &Job) -> Option<String> {
    let mut evicted: BTreeMap<&str, i32> = BTreeMap::new();
    for pod in pods_of(job, observed.pods) {
        let status = pod.status.as_ref();
        let eviction_message =
            status.filter(|status| status.reason.as_deref() == Some("Evicted")).and_then(|it| it.message.as_deref());
        if eviction_message.is_some_and(|message| message.contains("ephemeral-storage")) {
            *evicted.entry(pod.labels().get(INDEX).map_or("", String::as_str)).or_default() += 1;
        }
    }
    let (shard, times) = evicted.into_iter().max_by_key(|(_, times)| *times)?;
    (times > observed.retries).then(|| {
        format!(
            "nodes have too little disk for shard {shard}: its pod was evicted {times} times; set spec.build.scratch \
             to give each build pod a volume"
        )
    })
}

/// Returns whether the Job is still running.
pub(crate) fn is_running(job: &Job) -> bool {
    job_result(job).is_none() && job.metadata.deletion_timestamp.is_none()
}

enum JobResult {
    Complete,
    Failed(String),
}

fn job_result(job: &Job) -> Option<JobResult> {
    let conditions = job.status.as_ref()?.conditions.as_ref()?;
    let find_true = |type_: &str| conditions.iter().find(|it| it.type_ == type_ && it.status == "True");
    if find_true("Complete").is_some() {
        return Some(JobResult::Complete);
    }
    let failed = find_true("Failed")?;
    let text = |text: &Option<String>| text.clone().unwrap_or_default();
    Some(JobResult::Failed(format!("{}: {}", text(&failed.reason), text(&failed.message))))
}

/// Returns the name of the Job that a running build waits for, if that Job should have a pod now but has none. After a
/// failed pod, Kubernetes delays the next one on purpose.
pub(crate) fn job_without_pods(dataset: &str, build: &BuildStatus, pods: &[Arc<Pod>]) -> Option<String> {
    let job = match build.progress == FINISHING {
        true => names::finish_job(dataset, names::build_id(build)),
        false => build.job.clone(),
    };
    let has_succeeded = |pod: &Pod| pod.status.as_ref().and_then(|status| status.phase.as_deref()) == Some("Succeeded");
    let has_none = pods.iter().filter(|pod| pod.labels().get(JOB_NAME) == Some(&job)).all(|pod| has_succeeded(pod));
    (build.phase == RUNNING && has_none).then_some(job)
}

/// Returns the pods of a Job, without those of a deleted Job with the same name.
fn pods_of<'a>(job: &Job, pods: &'a [Arc<Pod>]) -> Vec<&'a Pod> {
    let is_own = |pod: &&Pod| {
        pod.labels().get(JOB_NAME) == job.metadata.name.as_ref()
            && pod.owner_references().iter().all(|owner| Some(&owner.uid) == job.metadata.uid.as_ref())
    };
    pods.iter().map(Arc::as_ref).filter(is_own).collect()
}

/// Returns the exit codes and termination messages of a Job's own containers.
fn termination_messages(pods: &[Arc<Pod>], job: &Job) -> Vec<(i32, String)> {
    pods_of(job, pods)
        .into_iter()
        .flat_map(own_containers)
        .filter_map(|container| container.state.as_ref()?.terminated.as_ref())
        .map(|ended| (ended.exit_code, ended.message.clone().unwrap_or_default()))
        .collect()
}

/// Returns the end of a log, which holds the error.
fn last_lines(text: &str) -> String {
    const MAX_CHARS: usize = 600;
    let text = text.trim();
    let from = text.char_indices().rev().nth(MAX_CHARS).map_or(0, |(at, _)| at);
    text[from..].lines().map(str::trim).filter(|line| !line.is_empty()).collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::{
        batch::v1::{JobCondition, JobStatus},
        core::v1::{ContainerState, ContainerStateTerminated, ContainerStatus, PodStatus},
    };
    use kube::api::ObjectMeta;

    use super::*;

    fn job(name: &str, succeeded: i32, result: Option<&str>) -> Job {
        let condition = |type_: &str| JobCondition {
            type_: type_.into(),
            status: "True".into(),
            reason: Some("BackoffLimitExceeded".into()),
            message: Some("too often".into()),
            ..JobCondition::default()
        };
        let conditions = result.map(|type_| vec![condition(type_)]);
        let status = JobStatus { succeeded: Some(succeeded), conditions, ..JobStatus::default() };
        let metadata = ObjectMeta { name: Some(name.into()), ..ObjectMeta::default() };
        Job { metadata, status: Some(status), ..Job::default() }
    }

    fn pod(job: &str, exit_code: i32, message: &str) -> Arc<Pod> {
        let ended = ContainerStateTerminated {
            exit_code,
            message: Some(message.into()),
            ..ContainerStateTerminated::default()
        };
        let state = ContainerState { terminated: Some(ended), ..ContainerState::default() };
        let container = ContainerStatus { state: Some(state), ..ContainerStatus::default() };
        let status = PodStatus { container_statuses: Some(vec![container]), ..PodStatus::default() };
        let labels = [(JOB_NAME.to_owned(), job.to_owned())].into();
        let metadata = ObjectMeta { labels: Some(labels), ..ObjectMeta::default() };
        Arc::new(Pod { metadata, status: Some(status), ..Pod::default() })
    }

    fn plan_for(
        build: Option<&Job>,
        finish: Option<&Job>,
        pods: &[Arc<Pod>],
        before: Option<&BuildStatus>,
    ) -> (BuildStatus, Option<NextJob>) {
        let new = BuildStatus { job: "b".into(), phase: RUNNING.into(), ..BuildStatus::default() };
        plan(&Observed { before: before.unwrap_or(&new), shards: 3, retries: 1, build, finish, pods })
    }

    #[test]
    fn skipped_build_reports_the_existing_version() {
        let report = pod("f", 0, r#"{"version":"000001-aaaaaaaa","bytes":12,"unchanged":true}"#);
        let (status, _) = plan_for(None, Some(&job("f", 1, Some("Complete"))), &[report], None);
        assert_eq!((status.phase.as_str(), status.progress.as_str(), status.unchanged), (SUCCEEDED, "unchanged", true));
        assert_eq!(status.version.as_deref(), Some("000001-aaaaaaaa"));
    }

    #[test]
    fn skipped_build_reports_a_rolled_back_version() {
        let report = pod("f", 0, r#"{"version":"000001-aaaaaaaa","unchanged":true,"rolled_back":"000002-bbbbbbbb"}"#);
        let (status, _) = plan_for(None, Some(&job("f", 1, Some("Complete"))), &[report], None);
        assert_eq!(status.rolled_back.as_deref(), Some("000002-bbbbbbbb"));
    }

    #[test]
    fn repeated_disk_evictions_fail_the_build() {
        let evicted = |index: &str, cause: &str| {
            let mut evicted = Pod::clone(&pod("b", 137, ""));
            evicted.labels_mut().insert(INDEX.to_owned(), index.to_owned());
            let status = evicted.status.get_or_insert_default();
            status.reason = Some("Evicted".to_owned());
            status.message =
                Some(format!("The node was low on resource: {cause}. Threshold quantity: 1, available: 0."));
            Arc::new(evicted)
        };
        let running = job("b", 0, None);
        let status_with = |pods: &[Arc<Pod>]| plan_for(Some(&running), None, pods, None).0;
        let disk = |index: &str| evicted(index, "ephemeral-storage");
        assert_eq!(status_with(&[disk("0"), disk("1")]).phase, RUNNING, "each shard has a retry left");
        assert_eq!(status_with(&[disk("1"), evicted("1", "memory")]).phase, RUNNING, "memory evictions do not count");
        let status = status_with(&[disk("0"), disk("1"), disk("1")]);
        assert_eq!(status.phase, FAILED);
        let eviction_message = status.error.unwrap();
        assert!(
            eviction_message.contains("shard 1") && eviction_message.contains("spec.build.scratch"),
            "{eviction_message}"
        );
    }

    #[test]
    fn build_runs_shards_then_publishes_a_version() {
        let (status, next_job) = plan_for(None, None, &[], None);
        assert_eq!((status.phase.as_str(), next_job), (RUNNING, Some(NextJob::Build)));
        let (status, next_job) = plan_for(Some(&job("b", 2, None)), None, &[], Some(&status));
        assert_eq!((status.progress.as_str(), next_job), ("2/3", None));
        let built = job("b", 3, Some("Complete"));
        let (status, next_job) = plan_for(Some(&built), None, &[], Some(&status));
        assert_eq!((status.progress.as_str(), next_job), ("finishing", Some(NextJob::Finish)));
        let report = pod("f", 0, r#"{"version":"000001-aaaaaaaa","bytes":12,"keys":3}"#);
        let finish = job("f", 1, Some("Complete"));
        let (status, next_job) = plan_for(Some(&built), Some(&finish), &[report], Some(&status));
        assert_eq!((status.version.as_deref(), status.bytes, next_job), (Some("000001-aaaaaaaa"), Some(12), None));
        assert_eq!(
            plan_for(None, None, &[], Some(&status)),
            (status.clone(), None),
            "a finished build is not repeated"
        );
    }

    #[test]
    fn failure_includes_the_builders_output() {
        let error = "error: rows.csv has no column \"sha\"; it has sha256, package\n";
        let (status, next_job) = plan_for(Some(&job("b", 0, Some("Failed"))), None, &[pod("b", 1, error)], None);
        assert_eq!((status.phase.as_str(), next_job), (FAILED, None));
        let eviction_message = status.error.clone().unwrap();
        assert!(
            eviction_message.contains("it has sha256, package")
                && eviction_message.ends_with("(BackoffLimitExceeded: too often)"),
            "{eviction_message}"
        );
        assert_eq!(plan_for(None, None, &[], Some(&status)), (status.clone(), None), "a failed build is not retried");
    }

    #[test]
    fn finished_shards_do_not_hide_a_job_without_pods() {
        let blocked = |progress: &str, phase: &str| {
            let build = BuildStatus {
                id: "1".into(),
                job: "b".into(),
                phase: RUNNING.into(),
                progress: progress.into(),
                ..BuildStatus::default()
            };
            let mut shard = Pod::clone(&pod("b", 0, ""));
            shard.status.get_or_insert_default().phase = Some(phase.to_owned());
            job_without_pods("known", &build, &[Arc::new(shard)])
        };
        assert_eq!(blocked("1/3", "Succeeded").as_deref(), Some("b"));
        assert_eq!(blocked(FINISHING, "Succeeded").as_deref(), Some("known-finish-1"));
        assert_eq!([blocked("0/3", "Running"), blocked("0/3", "Failed")], [None, None]);
    }
}
