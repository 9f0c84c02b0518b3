//! Tests dataset builds whose pods have a sidecar that never exits by itself.
//!
//! The cluster has no injector. The dataset's pods therefore select no node, and the test replaces each Job with one
//! that has the sidecar and can be scheduled.

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};
use testcluster::fixtures::storage;

use super::{KIND, NAME, upload};
use crate::context::{TestContext, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario =
    Scenario { name: "dataset_build_ends_despite_sidecars", timeout: secs(360), cluster: ClusterUse::Shared, run };

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    upload(ctx, "one", 10)?;
    ctx.apply(&dataset(ctx.namespace(), "missing"))?;
    inject(ctx, "build")?;
    let failed = ended_build(ctx)?;
    ensure!(text(&failed, "/error").contains("missing"), "the builder's error is not reported: {failed}");

    ctx.apply(&dataset(ctx.namespace(), "key"))?;
    inject(ctx, "build")?;
    inject(ctx, "finish")?;
    let built = ended_build(ctx)?;
    ensure!(built["phase"] == "Succeeded" && built["version"].is_string(), "no version was built: {built}");
    ctx.wait_for("no pod is running", 90, || {
        let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=dataset-build"))?;
        Ok(pods.iter().all(|pod| pod["status"]["phase"] != "Running").then_some(()))
    })
}

/// Returns a dataset whose second shard is built only after the first one's pod has ended.
fn dataset(namespace: &str, key: &str) -> String {
    let versions = storage(namespace, "versions");
    let source = storage(namespace, "source");
    format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: BatchDataset
metadata: {{name: {NAME}}}
spec:
  versions: {versions}
  source: {{storage: {source}, format: csv, key: {key}, value: value}}
  shards: 2
  replicas: 0
  build: {{parallelism: 1, retries: 0, resources: {{requests: {{cpu: 20m, memory: 64Mi}}}}}}
  pods: {{nodeSelector: {{example.com/node: none}}}}
"
    )
}

/// Waits for the operator to create the Job of this step, and replaces it with one whose first container is a sidecar.
fn inject(ctx: &TestContext<'_>, step: &str) -> Result<()> {
    let kubectl = ctx.kubectl();
    let mut job = ctx.wait_for(&format!("there is a new {step} Job"), 150, || {
        let is_new = |job: &Value| {
            text(job, "/metadata/name").starts_with(&format!("{NAME}-{step}-"))
                && job["spec"]["template"]["spec"]["nodeSelector"].is_object()
        };
        Ok(kubectl.list("jobs", None)?.into_iter().find(is_new))
    })?;
    kubectl.patch(KIND, NAME, &json!({ "spec": { "paused": true } }))?;
    ctx.wait_for_condition(KIND, NAME, "Paused", "True", 60)?;
    kubectl.run(&["delete", "job", text(&job, "/metadata/name")])?;

    // Drop the fields that belong to the deleted Job.
    let keep = |object: &mut Value, is_kept: fn(&str) -> bool| {
        object.as_object_mut().context("the Job lacks a field").map(|fields| fields.retain(|key, _| is_kept(key)))
    };
    keep(&mut job, |key| key != "status")?;
    keep(&mut job["metadata"], |key| ["name", "labels", "annotations", "ownerReferences"].contains(&key))?;
    keep(&mut job["spec"], |key| key != "selector")?;
    keep(&mut job["spec"]["template"]["metadata"]["labels"], |key| !key.ends_with("controller-uid"))?;
    let pod = &mut job["spec"]["template"]["spec"];
    keep(pod, |key| key != "nodeSelector")?;
    let containers = pod["containers"].as_array_mut().context("the Job has no containers")?;
    let mut sidecar = containers[0].clone();
    sidecar["name"] = "proxy".into();
    sidecar["command"] = json!(["/kv-server"]);
    sidecar["args"] = json!(["--dataset=file:///tmp,name=idle", "--data-dir=/tmp/idle"]);
    containers.insert(0, sidecar);
    ctx.apply(&job.to_string())?;
    kubectl.patch(KIND, NAME, &json!({ "spec": { "paused": false } }))?;
    ctx.wait_for_condition(KIND, NAME, "Paused", "False", 60).map(drop)
}

fn ended_build(ctx: &TestContext<'_>) -> Result<Value> {
    ctx.wait_for("the build ends", 150, || {
        let build = ctx.kubectl().get(KIND, NAME)?["status"]["build"].take();
        Ok((build["phase"] != "Running").then_some(build))
    })
}
