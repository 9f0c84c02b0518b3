//! Tests that mistakes in manifests are reported, and that correcting them in place takes effect.

use std::fs;
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::{Value, json};
use testcluster::fixtures::{CLUSTER, orchestrator, ruleset, storage, workers};
use testcluster::{SYSTEM_NAMESPACE, has_condition};

use super::volume;
use crate::context::{TestContext, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "mistakes_are_reported_and_corrected_in_place",
    timeout: secs(480),
    cluster: ClusterUse::Shared,
    run,
};

const RULE: &str = "rule unknown { condition: not known_good }";

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    upload(ctx)?;
    correct_urls(ctx)?;
    add_missing_dataset(ctx)?;
    correct_role(ctx)?;
    change_user(ctx)?;
    report_undeclared_corpus(ctx)
}

/// Uploads two files, and a dataset in which one of them is known to be good.
fn upload(ctx: &TestContext<'_>) -> Result<()> {
    let files = tempfile::tempdir()?;
    fs::write(files.path().join("good.txt"), "a known file")?;
    fs::write(files.path().join("other.txt"), "another file")?;
    ctx.upload(files.path())?;
    let mut hash = Command::new("sha256sum");
    hash.arg(files.path().join("good.txt"));
    let sha256: String = testcluster::run(hash, None)?.chars().take(64).collect();
    let source = tempfile::tempdir()?;
    fs::write(source.path().join("known.jsonl"), json!({ "sha256": sha256, "known_good": true }).to_string())?;
    ctx.installation().upload(source.path(), &format!("{}/source", ctx.namespace()))
}

/// Misspells the bucket in the Orchestrator, the dataset and the Corpus, and corrects one after another.
fn correct_urls(ctx: &TestContext<'_>) -> Result<()> {
    let misspell = |manifest: &str| manifest.replace("s3://dragnet/", "s3://dragnte/");
    let members = orchestrator(ctx.namespace(), 1, "");
    ctx.apply(&misspell(&members))?;
    wait_for_message(ctx, "orchestrator", CLUSTER, "spec.storage")?;
    let manifests = [
        members,
        workers(1),
        misspell(&dataset(ctx.namespace(), 2)),
        misspell(&corpus(ctx.namespace())),
        ruleset("unknown", RULE),
    ];
    ctx.apply(&manifests.join("---\n"))?;
    ctx.wait_until_ready("orchestrator", CLUSTER, 120)?;
    wait_for_message(ctx, "corpus", "files", "spec.url")?;
    ctx.apply(&[dataset(ctx.namespace(), 1), corpus(ctx.namespace())].join("---\n"))?;
    ctx.wait_until_ready("batchdataset", "known", 150)?;
    let servers = volume::uids(ctx, "kv-server")?;
    ensure!(servers.len() == 1, "one shard has {} servers", servers.len());
    Ok(())
}

/// Checks that the false finding of a ScanWorker without the dataset ends long before the hourly retry.
fn add_missing_dataset(ctx: &TestContext<'_>) -> Result<()> {
    wait_for_findings(ctx, 2)?;
    let corpus = wait_for_message(ctx, "corpus", "files", "datasets: [known]")?;
    ensure!(has_condition(&corpus, "Degraded", "True"), "the Corpus is not degraded: {}", corpus["status"]);
    ctx.kubectl().patch("scanworker", CLUSTER, &json!({ "spec": { "datasets": ["known"] } }))?;
    wait_for_findings(ctx, 1)?;
    ctx.wait_for_condition("corpus", "files", "Degraded", "False", 60).map(drop)
}

/// Corrects a Credential's role before the operator may write its Secret, and then grants that as the guide says.
fn correct_role(ctx: &TestContext<'_>) -> Result<()> {
    let credential = |role: &str| {
        format!(
            "apiVersion: dragnet.dev/v1alpha1\nkind: Credential\nmetadata: {{name: mail}}\nspec: {{role: {role}}}\n"
        )
    };
    ctx.apply(&credential("ingest"))?;
    wait_for_message(ctx, "credential", "mail", "create role")?;
    ctx.apply(&credential("verdict"))?;
    let name = "dragnet-credential-mail";
    let verbs = "--verb=get,create,patch,delete";
    ctx.kubectl().run(&["create", "role", name, verbs, "--resource=secrets", "--resource-name", name])?;
    let account = format!("{SYSTEM_NAMESPACE}:dragnet-operator");
    ctx.kubectl().run(&["create", "rolebinding", name, "--role", name, "--serviceaccount", &account])?;
    ctx.wait_until_ready("credential", "mail", 60)?;
    let tokens = ctx.dragnet(&["token", "list"])?;
    ensure!(tokens.len() == 1 && tokens[0]["verdict_only"] == true, "the tokens are {tokens:?}");
    let error = ctx.kubectl().apply_invalid(&credential("ingest"))?;
    ensure!(error.contains("role"), "changing the role of an issued token gives: {error}");
    Ok(())
}

/// Checks that workers still scan after their user has changed.
fn change_user(ctx: &TestContext<'_>) -> Result<()> {
    let pods = json!({ "securityContext": { "runAsUser": 10001, "runAsGroup": 10001, "fsGroup": 10001 } });
    ctx.kubectl().patch("scanworker", CLUSTER, &json!({ "spec": { "pods": pods } }))?;
    ctx.wait_for("only workers of the new user run", 90, || {
        let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=scan-worker"))?;
        let is_new = |pod: &Value| pod["spec"]["securityContext"]["runAsUser"] == 10001 && testcluster::is_ready(pod);
        Ok((!pods.is_empty() && pods.iter().all(is_new)).then_some(()))
    })?;
    ctx.apply(&ruleset("unknown", "rule every { condition: filesize > 0 }"))?;
    wait_for_findings(ctx, 2)
}

/// Deletes the Corpus while its Orchestrator is gone, so that only the kept volume remembers it.
fn report_undeclared_corpus(ctx: &TestContext<'_>) -> Result<()> {
    volume::delete_orchestrator(ctx)?;
    ctx.kubectl().run(&["delete", "corpus", "files", "--wait", "--timeout=120s"])?;
    ctx.apply(&orchestrator(ctx.namespace(), 1, ""))?;
    let undeclared = || anyhow::Ok(ctx.kubectl().get("orchestrator", CLUSTER)?["status"]["undeclared"].to_string());
    ctx.wait_for("the corpus is reported", 150, || Ok(undeclared()?.contains("files").then_some(())))?;
    ctx.apply(&corpus(ctx.namespace()))?;
    ctx.wait_for("the corpus is no longer reported", 90, || Ok((!undeclared()?.contains("files")).then_some(())))?;
    wait_for_findings(ctx, 2)
}

/// Waits until the message of a condition contains `expected`, and returns the resource.
fn wait_for_message(ctx: &TestContext<'_>, kind: &str, name: &str, expected: &str) -> Result<Value> {
    ctx.wait_for(&format!("{kind} {name} mentions {expected}"), 90, || {
        let object = ctx.kubectl().get(kind, name)?;
        let conditions = &object["status"]["conditions"];
        let mut messages = conditions.as_array().into_iter().flatten().map(|condition| text(condition, "/message"));
        ensure!(messages.any(|message| message.contains(expected)), "its conditions are {conditions}");
        Ok(Some(object))
    })
}

fn wait_for_findings(ctx: &TestContext<'_>, count: usize) -> Result<()> {
    ctx.wait_for(&format!("{count} files have findings"), 90, || {
        let findings = ctx.dragnet(&["findings", "--ruleset", "unknown"])?;
        ensure!(findings.len() == count, "the findings are {findings:?}");
        Ok(Some(()))
    })
}

fn corpus(namespace: &str) -> String {
    format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {{name: files}}
spec: {{url: 's3://dragnet/{namespace}/files', listingInterval: 5s, datasets: [known]}}
"
    )
}

fn dataset(namespace: &str, shards: u32) -> String {
    let versions = storage(namespace, "versions");
    let source = storage(namespace, "source/known.jsonl");
    format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: BatchDataset
metadata: {{name: known}}
spec:
  versions: {versions}
  source: {{storage: {source}, format: jsonl, key: sha256}}
  shards: {shards}
  replicas: 1
  resources: {{requests: {{cpu: 20m, memory: 64Mi}}}}
  volume: {{size: 1Gi}}
"
    )
}
