//! Tests that healthy resources can be deleted in any order without getting stuck, and that a Corpus that returns has
//! its results.

use std::fs;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testcluster::fixtures::{
    CLUSTER, RULES, credentials, orchestrator, restricted_namespace, ruleset, storage, workers,
};

use crate::context::{TestContext, secs};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario =
    Scenario { name: "resources_can_be_deleted_in_any_order", timeout: secs(420), cluster: ClusterUse::Shared, run };

const WORKER: &str = "scanworker/main";
const DATASET: &str = "batchdataset/facts";
const ORCHESTRATOR: &str = "orchestrator/main";
const CORPUS: &str = "corpus/files";
const RULESET: &str = "yararuleset/marks";
const ALL: [&str; 5] = [ORCHESTRATOR, WORKER, DATASET, CORPUS, RULESET];

/// Deletion orders. Each group is gone before the next is deleted. The last order deletes everything at once.
const ORDERS: [&[&[&str]]; 3] = [
    &[&[WORKER], &[DATASET], &[ORCHESTRATOR], &[CORPUS], &[RULESET]],
    &[&[CORPUS], &[RULESET], &[ORCHESTRATOR], &[DATASET], &[WORKER]],
    &[&ALL],
];

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("facts.csv"), "key,value\na,1\n")?;
    fs::write(dir.path().join("marked"), "dragnet-e2e-mark")?;
    ctx.upload(dir.path())?;
    // Create one set of resources per order, and one more to delete with its namespace.
    let namespaces: Vec<_> = (0..=ORDERS.len()).map(|number| format!("{}-{number}", ctx.namespace())).collect();
    for namespace in &namespaces {
        ctx.delete_on_close(namespace);
        ctx.installation().kubectl().apply(&restricted_namespace(namespace))?;
        let other = ctx.in_namespace(namespace);
        other.apply(&credentials())?;
        other.apply(&resources(ctx.namespace(), namespace))?;
    }
    for namespace in &namespaces {
        for resource in ALL {
            let (kind, name) = resource.split_once('/').unwrap_or((resource, CLUSTER));
            ctx.in_namespace(namespace).wait_until_ready(kind, name, 150)?;
        }
    }
    delete_and_apply_corpus(&ctx.in_namespace(&namespaces[0]), ctx.namespace())?;
    for (order, namespace) in ORDERS.iter().zip(&namespaces) {
        let other = ctx.in_namespace(namespace);
        for group in *order {
            other.kubectl().run(&[&["delete", "--wait", "--timeout=300s"], *group].concat())?;
        }
        ensure!(
            other.all_resources()?.is_empty(),
            "after deleting in the order {order:?}, {:?} remain",
            other.all_resources()?
        );
        other.wait_for("all pods are gone", 60, || Ok(other.kubectl().list("pods", None)?.is_empty().then_some(())))?;
    }
    // Delete this namespace while its resources are still running.
    let last = namespaces.last().map_or("", String::as_str);
    ctx.installation().kubectl().run(&["delete", "namespace", last, "--wait", "--timeout=300s"]).map(drop)
}

/// Checks that the Corpus gets its results back, unless its spec says that they are not kept.
fn delete_and_apply_corpus(ctx: &TestContext<'_>, files_namespace: &str) -> Result<()> {
    let delete = || ctx.kubectl().run(&["delete", CORPUS, "--wait", "--timeout=120s"]);
    let found_at = wait_for_finding(ctx)?;
    delete()?;
    ensure!(ctx.dragnet(&["corpus", "list"])?.is_empty(), "the deleted corpus is still listed");
    ctx.apply(&corpus(files_namespace))?;
    ensure!(wait_for_finding(ctx)? == found_at, "the finding was not kept");

    ctx.kubectl().patch("corpus", "files", &json!({ "spec": { "keepResultsFor": "0s" } }))?;
    delete()?;
    ctx.apply(&corpus(files_namespace))?;
    ensure!(wait_for_finding(ctx)? != found_at, "the finding was kept");
    Ok(())
}

/// Waits for the only finding, and returns the time at which it was first found.
fn wait_for_finding(ctx: &TestContext<'_>) -> Result<Value> {
    ctx.wait_for("the file has a finding", 90, || {
        let files = ctx.dragnet(&["findings"])?;
        let found_at = files.first().map(|file| file["rules"][0]["first_found_ms"].clone());
        Ok(found_at.filter(|time| !time.is_null()))
    })
}

/// Returns one resource of each kind, using the test's files.
fn resources(files_namespace: &str, namespace: &str) -> String {
    let dataset = format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: BatchDataset
metadata: {{name: facts}}
spec:
  versions: {}
  source: {{storage: {}, format: csv, key: key, value: value}}
  replicas: 1
  rollout: {{wait: 1s}}
  resources: {{requests: {{cpu: 20m, memory: 64Mi}}}}
  volume: {{size: 1Gi}}
",
        storage(namespace, "versions"),
        storage(files_namespace, "files/facts.csv"),
    );
    let pool = format!("{}  datasets: [facts]\n", workers(1));
    [orchestrator(namespace, 1, ""), pool, dataset, corpus(files_namespace), ruleset("marks", RULES)].join("---\n")
}

fn corpus(files_namespace: &str) -> String {
    format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {{name: files}}
spec: {{url: 's3://dragnet/{files_namespace}/files', datasets: [facts]}}
"
    )
}
