//! Creates and deletes the Jobs of a dataset's builds.

use crd::{BatchDataset, BatchDatasetStatus, BuildStatus};
use jiff::Timestamp;
use k8s_openapi::api::batch::v1::Job;
use kube::{Api, ResourceExt as _, api::DeleteParams};

use super::{FAILED, NextJob, Observed, SUCCEEDED, is_running, plan, trigger::current_build};
use crate::{
    controllers::dataset::{names, objects},
    runtime::{
        Context, Error,
        apply::apply,
        labels::{Component, selector},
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
    let (status, missing) = plan(&Observed {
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
                    delete_job(ctx, namespace, &old.name_any()).await?;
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
    // Delete the Job of a failed build, which would otherwise run until its deadline. The failure is already recorded.
    if current.phase == FAILED && job.as_deref().is_some_and(is_running) {
        delete_job(ctx, namespace, &build_name).await?;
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

/// Deletes a Job and its pods. By default, the API would orphan the pods.
async fn delete_job(ctx: &Context, namespace: &str, name: &str) -> Result<(), Error> {
    let jobs: Api<Job> = Api::namespaced(ctx.client.clone(), namespace);
    ctx.metrics.request("delete");
    match jobs.delete(name, &DeleteParams::background()).await {
        Ok(_) => Ok(()),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(()),
        Err(error) => Err(Error::api(format!("delete Job {name}"))(error)),
    }
}
