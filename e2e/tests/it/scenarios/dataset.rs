//! Tests dataset version changes and the automatic rollback of a bad version.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::json;
use testcluster::fixtures::storage;

use super::volume;
use crate::context::{TestContext, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "dataset_version_switch_rollback_and_volume_expansion",
    timeout: secs(360),
    cluster: ClusterUse::Shared,
    run,
};

const NAME: &str = "facts";
const KEYS: u32 = 2_000;

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.require_volume_expansion()?;
    upload(ctx, "one", KEYS)?;
    ctx.apply(&dataset(ctx.namespace(), "one"))?;
    let ready = ctx.wait_until_ready("batchdataset", NAME, 150)?;
    let first = text(&ready, "/status/servingVersion").to_owned();
    ensure!(!first.is_empty(), "the dataset is ready but serves no version");
    ensure!(get_value(ctx, "key-7")? == "one-7", "key-7 has the value {:?}", get_value(ctx, "key-7")?);

    upload(ctx, "two", KEYS)?;
    ctx.apply(&dataset(ctx.namespace(), "two"))?;
    let second = ctx.wait_for("the second version is served", 150, || {
        let object = ctx.kubectl().get("batchdataset", NAME)?;
        let version = text(&object, "/status/servingVersion");
        Ok((version != first && testcluster::has_condition(&object, "Ready", "True")).then(|| version.to_owned()))
    })?;
    ensure!(get_value(ctx, "key-7")? == "two-7", "the second version is in the status but not served");

    // This version lacks 99% of the keys, so it must be rejected.
    upload(ctx, "three", KEYS / 100)?;
    ctx.apply(&dataset(ctx.namespace(), "three"))?;
    ctx.wait_for_condition("batchdataset", NAME, "Degraded", "True", 150)?;
    let object = ctx.kubectl().get("batchdataset", NAME)?;
    ensure!(text(&object, "/status/servingVersion") == second, "the bad version is served");
    ensure!(get_value(ctx, "key-7")? == "two-7", "a value came from the bad version");

    // Roll back manually by pinning the version in the spec.
    ctx.kubectl().patch("batchdataset", NAME, &json!({ "spec": { "version": first } }))?;
    ctx.wait_for("the first version is served again", 90, || Ok((get_value(ctx, "key-7")? == "one-7").then_some(())))?;
    volume::expand(ctx, "batchdataset", NAME, "kv-server")?;
    ensure!(get_value(ctx, "key-7")? == "one-7", "the value changed after volume expansion");
    Ok(())
}

fn upload(ctx: &TestContext<'_>, revision: &str, keys: u32) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let rows: String = (0..keys).map(|key| format!("key-{key},{revision}-{key}\n")).collect();
    fs::write(dir.path().join("facts.csv"), format!("key,value\n{rows}"))?;
    ctx.installation().upload(dir.path(), &format!("{}/source-{revision}", ctx.namespace()))
}

fn dataset(namespace: &str, revision: &str) -> String {
    let versions = storage(namespace, "versions");
    let source = storage(namespace, &format!("source-{revision}/facts.csv"));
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

/// Reads a key with `redis-cli`.
fn get_value(ctx: &TestContext<'_>, key: &str) -> Result<String> {
    for pod in ctx.kubectl().list("pods", Some("app.kubernetes.io/component=kv-server"))? {
        let endpoint = ctx.installation().pod_endpoint(ctx.namespace(), &pod, 6379)?;
        let mut command = ctx.installation().cluster().command("redis-cli".as_ref());
        command.args(["-h", &endpoint.host, "-p", &endpoint.port.to_string(), "--raw", "GET", key]);
        let reply = testcluster::run(command, None)?;
        if !reply.starts_with("MOVED") && !reply.trim().is_empty() {
            return Ok(reply.trim().to_owned());
        }
    }
    Ok(String::new())
}
