//! Creates and deletes the Jobs of a dataset's builds.

use std::sync::Arc;

use crd::{BatchDataset, BatchDatasetStatus, BuildStatus};
use jiff::Timestamp;
use k8s_openapi::api::{batch::v1::Job, core::v1::Pod};
use kube::{
    ResourceExt as _,
    api::{DeleteParams, Preconditions},
};

use super::{
    NextJob, Observed, RUNNING, SUCCEEDED, is_running,
    outdated::{is_blocked, settings_of},
    plan,
    sidecars::{Stop, pods_to_stop},
    trigger::current_build,
};
use crate::{
    controllers::dataset::{names, objects},
    runtime::{
        Context, Error,
        apply::{apply, delete_if},
        labels::{Component, selector},
        sidecars::fail_pod,
    },
};

/// Creates the next Job of the build, if any, and returns the build's status.
pub(crate) async fn sync_build(
    dataset: &BatchDataset,
    (namespace, name): &(String, String),
    before: &BatchDatasetStatus,
    ctx: &Context,
) -> Result<Option<BuildStatus>, Error> {
    let Some(source) = &dataset.spec.source else { return Ok(None) };
    if dataset.spec.paused {
        return Ok(before.build.clone());
    }
    let current = current_build(dataset, source, Timestamp::now());
    let (build_name, finish_name) = (current.job.clone(), names::finish_job(name, names::build_id(&current)));
    let (job, finish) = (ctx.children.jobs.get(namespace, &build_name), ctx.children.jobs.get(namespace, &finish_name));
    let pods = ctx.children.pods.with_labels(namespace, &selector(Component::DatasetBuild, name));
    let (mut status, missing) = plan(&Observed {
        before: &current,
        shards: dataset.spec.shards,
        retries: dataset.spec.build.as_ref().map_or(crd::Build::default().retries, |build| build.retries),
        build: job.as_deref(),
        finish: finish.as_deref(),
        pods: &pods,
    });
    match missing {
        Some(NextJob::Build) => {
            // Delete the Jobs of outdated builds.
            for old in ctx.children.jobs.with_labels(namespace, &selector(Component::DatasetBuild, name)) {
                if ![&build_name, &finish_name].contains(&&old.name_any()) {
                    delete_job(ctx, &old).await?;
                }
            }
            if apply(ctx, &objects::build_job(&ctx.settings, dataset, source, &current)).await? {
                ctx.event(dataset, "BuildStarted", format!("started Job {build_name} to build from spec.source")).await;
            }
        }
        Some(NextJob::Finish) => {
            apply(ctx, &objects::finish_job(&ctx.settings, dataset, source, &current)).await?;
        }
        None => {}
    }
    let settings = names::build_settings(dataset);
    let active = finish.as_deref().or(job.as_deref()).filter(|_| current.phase == RUNNING);
    if missing.is_some() {
        status.settings.clone_from(&settings);
    } else if current.phase != SUCCEEDED {
        status.settings = settings_of(active, &current.settings, &settings).to_owned();
    }
    // A later reconcile recreates the Job under the same name, so replacing the finish Job keeps the built shards.
    if status.phase == RUNNING
        && status.settings != settings
        && let Some(active) = active
        && is_blocked(active, &pods, Timestamp::now())
        && delete_job(ctx, active).await?
    {
        let name = active.name_any();
        let note = format!("deleted Job {name}, which was not running, to recreate it with the current settings");
        ctx.event(dataset, "BuildJobReplaced", note).await;
    }
    // A Job whose result is recorded would otherwise run until its deadline, after a failure or because of a sidecar.
    let has_ended = current.phase != RUNNING;
    let has_all_shards = current.shards_done >= dataset.spec.shards && finish.is_some();
    for (job, is_recorded) in [(&job, has_ended || has_all_shards), (&finish, has_ended)] {
        let Some(job) = job.as_deref().filter(|job| is_running(job)) else { continue };
        if is_recorded {
            delete_job(ctx, job).await?;
        } else {
            stop_idle_pods(ctx, job, &pods, &current.built_shards).await?;
        }
    }
    if current.phase != SUCCEEDED && status.phase == SUCCEEDED {
        let version = status.version.as_deref().unwrap_or("unknown");
        let (reason, note) = match status.unchanged {
            true if let Some(bad) = &status.rolled_back => {
                ("BuildSkipped", format!("the source is unchanged since version {bad}, which was rolled back"))
            }
            true => ("BuildSkipped", format!("the source has not changed since version {version} was built")),
            false => ("Built", format!("version {version} was built and announced")),
        };
        ctx.event(dataset, reason, note).await;
    }
    Ok(Some(status))
}

/// Stops the pods of `job` that only a sidecar keeps running.
async fn stop_idle_pods(ctx: &Context, job: &Job, pods: &[Arc<Pod>], built_shards: &[i32]) -> Result<(), Error> {
    for (pod, stop) in pods_to_stop(job, pods, built_shards) {
        match stop {
            Stop::Fail => fail_pod(ctx, pod).await?,
            Stop::Delete => {
                let preconditions = Some(Preconditions { uid: pod.uid(), resource_version: None });
                delete_if(ctx, pod, DeleteParams { preconditions, ..DeleteParams::default() }).await?;
            }
        }
    }
    Ok(())
}

/// Deletes a Job and its pods, which the API would orphan by default. Returns `false` if the Job is already gone.
async fn delete_job(ctx: &Context, job: &Job) -> Result<bool, Error> {
    let preconditions = Some(Preconditions { uid: job.uid(), resource_version: None });
    delete_if(ctx, job, DeleteParams { preconditions, ..DeleteParams::background() }).await
}
