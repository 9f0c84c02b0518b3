//! Tests that healthy resources can be deleted in any order without getting stuck.

use std::fs;

use anyhow::{Result, ensure};
use testcluster::fixtures::{
    CLUSTER, RULES, credentials, orchestrator, restricted_namespace, ruleset, storage, workers,
};

use crate::context::{TestContext, secs};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario =
    Scenario { name: "resources_can_be_deleted_in_any_order", timeout: secs(360), cluster: ClusterUse::Shared, run };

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
    let corpus = format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {{name: files}}
spec: {{url: 's3://dragnet/{files_namespace}/files', datasets: [facts]}}
"
    );
    let pool = format!("{}  datasets: [facts]\n", workers(1));
    [orchestrator(namespace, 1, ""), pool, dataset, corpus, ruleset("marks", RULES)].join("---\n")
}
