//! Tests dataset builds, version changes, and the automatic rollback of a bad version.

mod dark_reads;
pub(super) mod sidecars;

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testcluster::fixtures::storage;
use testcluster::has_condition;

use super::volume;
use crate::context::{TestContext, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "dataset_version_switch_rollback_and_volume_expansion",
    timeout: secs(420),
    cluster: ClusterUse::Shared,
    run,
};

const KIND: &str = "batchdataset";
const NAME: &str = "facts";
/// The server of the last shard, which is the canary.
const CANARY: &str = "facts-kv-1";
/// A hash tag for each of the 2 shards. Their hash slots are 3300 and 15495.
const TAGS: [&str; 2] = ["{b}", "{a}"];
const KEYS_PER_SHARD: u32 = 1_000;
/// A schedule that is not due during the test.
const LEAP_DAYS: &str = "0 0 29 2 *";

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.require_volume_expansion()?;
    upload(ctx, "one", KEYS_PER_SHARD)?;
    ctx.apply(&dataset(ctx.namespace()))?;
    dark_reads::start(ctx)?;
    let ready = ctx.wait_until_ready(KIND, NAME, 150)?;
    let first = text(&ready, "/status/servingVersion").to_owned();
    ensure!(!first.is_empty(), "the dataset is ready but serves no version");
    ensure!(canary_value(ctx)? == "one", "the canary returns {:?}", canary_value(ctx)?);
    let workers = dark_reads::change_percentage(ctx)?;

    upload(ctx, "two", KEYS_PER_SHARD)?;
    let source = json!({ "source": { "partitioned": true }, "build": { "schedule": LEAP_DAYS } });
    ctx.kubectl().patch(KIND, NAME, &json!({ "spec": source }))?;
    let second = ctx.wait_for("the second version is served", 150, || {
        let object = ctx.kubectl().get(KIND, NAME)?;
        let version = text(&object, "/status/servingVersion");
        let is_healthy = has_condition(&object, "Ready", "True") && has_condition(&object, "Fresh", "True");
        Ok((version != first && is_healthy).then(|| version.to_owned()))
    })?;
    ensure!(canary_value(ctx)? == "two", "the second version is in the status but not served");

    unchanged_source_is_skipped_and_goes_stale(ctx, &second)?;
    rejected_version_is_not_served(ctx, &second)?;

    // Roll back manually by pinning the version in the spec.
    ctx.kubectl().patch(KIND, NAME, &json!({ "spec": { "version": first } }))?;
    ctx.wait_for("the first version is served again", 90, || Ok((canary_value(ctx)? == "one").then_some(())))?;
    volume::expand(ctx, KIND, NAME, "kv-server")?;
    ensure!(canary_value(ctx)? == "one", "the value changed after volume expansion");
    dark_reads::wait_for_percentage(ctx, &workers)
}

fn unchanged_source_is_skipped_and_goes_stale(ctx: &TestContext<'_>, served: &str) -> Result<()> {
    let build = run_scheduled_build(ctx)?;
    ensure!(build["unchanged"] == true && build["version"] == served, "the build was not skipped: {build}");
    ctx.kubectl().patch(KIND, NAME, &json!({ "spec": { "maxAge": "10s" } }))?;
    let stale = ctx.wait_for_condition(KIND, NAME, "Fresh", "False", 40)?;
    let conditions = stale["status"]["conditions"].to_string();
    ensure!(conditions.contains("the source has not changed"), "no condition names the cause: {conditions}");
    Ok(())
}

fn rejected_version_is_not_served(ctx: &TestContext<'_>, served: &str) -> Result<()> {
    // This version lacks 99% of the keys, so it must be rejected.
    upload(ctx, "three", KEYS_PER_SHARD / 100)?;
    let build = run_scheduled_build(ctx)?;
    let object = ctx.wait_for("the rollback is reported", 150, || {
        let object = ctx.kubectl().get(KIND, NAME)?;
        let mut conditions = object["status"]["conditions"].as_array().into_iter().flatten();
        let is_reported = conditions.any(|it| it["type"] == "Degraded" && it["reason"] == "RolledBack");
        Ok(is_reported.then_some(object))
    })?;
    ensure!(object["status"]["badVersions"][0]["version"] == build["version"], "{build} was not rejected");
    ensure!(text(&object, "/status/servingVersion") == served, "the bad version is served");
    ensure!(canary_value(ctx)? == "two", "a value came from the bad version");

    // Check that a new server does not load the rejected version, which is still announced in storage. Pause the
    // dataset first, so that the operator cannot hide a wrong choice by correcting it.
    ctx.kubectl().patch(KIND, NAME, &json!({ "spec": { "paused": true } }))?;
    ctx.wait_for_condition(KIND, NAME, "Paused", "True", 30)?;
    let old = ctx.kubectl().get("pod", CANARY)?;
    volume::delete_volume(ctx, CANARY)?;
    ctx.wait_for("a new pod with an empty volume is ready", 90, || {
        let pod = ctx.kubectl().get("pod", CANARY)?;
        Ok((pod["metadata"]["uid"] != old["metadata"]["uid"] && testcluster::is_ready(&pod)).then_some(()))
    })?;
    ensure!(canary_value(ctx)? == "two", "the new pod returns {:?}", canary_value(ctx)?);
    ctx.kubectl().patch(KIND, NAME, &json!({ "spec": { "paused": false } }))
}

/// Triggers a scheduled build by temporarily setting the schedule to every 10 s. Waits for the build to succeed, and
/// returns its status.
fn run_scheduled_build(ctx: &TestContext<'_>) -> Result<Value> {
    let build = || anyhow::Ok(ctx.kubectl().get(KIND, NAME)?["status"]["build"].take());
    let schedule =
        |schedule| ctx.kubectl().patch(KIND, NAME, &json!({ "spec": { "build": { "schedule": schedule } } }));
    let before = build()?;
    schedule("@every 10s")?;
    ctx.wait_for("a scheduled build starts", 40, || Ok((build()?["id"] != before["id"]).then_some(())))?;
    schedule(LEAP_DAYS)?;
    let ended = ctx.wait_for("the build ends", 150, || Ok(Some(build()?).filter(|it| it["phase"] != "Running")))?;
    ensure!(ended["phase"] == "Succeeded", "the scheduled build failed: {ended}");
    Ok(ended)
}

/// Replaces the source with one that is partitioned by shard and has the same value for every key.
fn upload(ctx: &TestContext<'_>, value: &str, keys_per_shard: u32) -> Result<()> {
    let dir = tempfile::tempdir()?;
    for (shard, tag) in TAGS.iter().enumerate() {
        let partition = dir.path().join(format!("dragnet_shard={shard}"));
        let rows: String = (0..keys_per_shard).map(|key| format!("{tag}{key},{value}\n")).collect();
        fs::create_dir(&partition)?;
        fs::write(partition.join("facts.csv"), format!("key,value\n{rows}"))?;
    }
    fs::write(dir.path().join("_SUCCESS"), "")?;
    ctx.installation().upload(dir.path(), &format!("{}/source", ctx.namespace()))
}

fn dataset(namespace: &str) -> String {
    let (versions, source) = (storage(namespace, "versions"), storage(namespace, "source"));
    format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: BatchDataset
metadata: {{name: {NAME}}}
spec:
  versions: {versions}
  source: {{storage: {source}, format: csv, key: key, value: value}}
  shards: 2
  replicas: 1
  rollout: {{canaryPercent: 50, wait: 5s}}
  resources: {{requests: {{cpu: 20m, memory: 64Mi}}}}
  volume: {{size: 1Gi}}
"
    )
}

/// Reads a key from the canary with `redis-cli`.
fn canary_value(ctx: &TestContext<'_>) -> Result<String> {
    let endpoint = ctx.installation().pod_endpoint(ctx.namespace(), &ctx.kubectl().get("pod", CANARY)?, 6379)?;
    let mut command = ctx.installation().cluster().command("redis-cli".as_ref());
    command.args(["-h", &endpoint.host, "-p", &endpoint.port.to_string(), "--raw", "GET", &format!("{}7", TAGS[1])]);
    Ok(testcluster::run(command, None)?.trim().to_owned())
}
