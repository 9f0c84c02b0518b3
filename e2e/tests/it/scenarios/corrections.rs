//! Tests that mistakes in manifests are reported, and that correcting them in place takes effect. That includes
//! a mistake in a dataset, whose next version must correct the findings.

use std::fs;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};
use testcluster::SYSTEM_NAMESPACE;
use testcluster::fixtures::{CLUSTER, orchestrator, ruleset, storage, workers};

use super::volume;
use crate::context::{TestContext, number, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "mistakes_are_reported_and_corrected_in_place",
    timeout: secs(540),
    cluster: ClusterUse::Shared,
    run,
};

const RULE: &str = "rule unknown { condition: not known_good }";
const FIRST_FILE: &str = "first";
const SECOND_FILE: &str = "second";

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    upload(ctx)?;
    correct_urls(ctx)?;
    add_missing_dataset(ctx)?;
    publish_version(ctx)?;
    correct_role(ctx)?;
    change_user(ctx)?;
    report_undeclared_corpus(ctx)
}

/// Uploads two files, and for each of them a source of the dataset that lists only that file.
fn upload(ctx: &TestContext<'_>) -> Result<()> {
    let files = tempfile::tempdir()?;
    let sources = tempfile::tempdir()?;
    for name in [FIRST_FILE, SECOND_FILE] {
        fs::write(files.path().join(name), format!("the content of {name}"))?;
        let mut hash = Command::new("sha256sum");
        hash.arg(files.path().join(name));
        let sha256: String = testcluster::run(hash, None)?.chars().take(64).collect();
        fs::write(sources.path().join(format!("{name}.jsonl")), json!({ "sha256": sha256, "name": name }).to_string())?;
    }
    ctx.upload(files.path())?;
    ctx.installation().upload(sources.path(), &format!("{}/source", ctx.namespace()))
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
        misspell(&dataset(ctx.namespace(), 2, FIRST_FILE)),
        misspell(&corpus(ctx.namespace())),
        ruleset("unknown", RULE),
    ];
    ctx.apply(&manifests.join("---\n"))?;
    ctx.wait_until_ready("orchestrator", CLUSTER, 120)?;
    wait_for_message(ctx, "corpus", "files", "spec.url")?;
    ctx.apply(&[dataset(ctx.namespace(), 1, FIRST_FILE), corpus(ctx.namespace())].join("---\n"))?;
    ctx.wait_until_ready("batchdataset", "known", 150)?;
    let servers = volume::uids(ctx, "kv-server")?;
    ensure!(servers.len() == 1, "one shard has {} servers", servers.len());
    Ok(())
}

/// Checks that the false finding of a ScanWorker without the dataset ends long before the hourly retry.
fn add_missing_dataset(ctx: &TestContext<'_>) -> Result<()> {
    wait_for_findings(ctx, &[FIRST_FILE, SECOND_FILE])?;
    wait_for_message(ctx, "corpus", "files", "datasets: [known]")?;
    ctx.wait_for_condition("corpus", "files", "Degraded", "True", 60)?;
    ctx.kubectl().patch("scanworker", CLUSTER, &json!({ "spec": { "datasets": ["known"] } }))?;
    wait_for_findings(ctx, &[SECOND_FILE])?;
    ctx.wait_for_condition("corpus", "files", "Degraded", "False", 60).map(drop)
}

/// Builds a version of the good set that lists the other file, and checks that one finding starts and another ends.
fn publish_version(ctx: &TestContext<'_>) -> Result<()> {
    let served = || anyhow::Ok(text(&ctx.kubectl().get("batchdataset", "known")?, "/status/servingVersion").to_owned());
    let first = served()?;
    ctx.apply(&dataset(ctx.namespace(), 1, SECOND_FILE))?;
    ctx.wait_for("the second version is served", 150, || Ok((served()? != first).then_some(())))?;
    wait_for_findings(ctx, &[FIRST_FILE])?;
    ctx.wait_for_condition("yararuleset", "unknown", "Complete", "True", 60)?;

    let corpus = ctx.dragnet(&["corpus", "show", "files"])?.pop().context("the corpus is not shown")?;
    let state = &corpus["dataset_status"];
    ensure!(text(state, "/datasets/0/version") == served()?, "hunts use another version: {state}");
    let counts = ["changed_files", "started_findings", "ended_findings"]
        .map(|name| number(&state["last_change"], &format!("/{name}")));
    ensure!(counts == [2, 1, 1], "the version has other effects: {state}");
    Ok(())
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
    wait_for_findings(ctx, &[FIRST_FILE, SECOND_FILE])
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
    wait_for_findings(ctx, &[FIRST_FILE, SECOND_FILE])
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

/// Waits until exactly these files have findings. `expected` is sorted.
fn wait_for_findings(ctx: &TestContext<'_>, expected: &[&str]) -> Result<()> {
    ctx.wait_for(&format!("the files {expected:?} have findings"), 90, || {
        let findings = ctx.dragnet(&["findings", "--ruleset", "unknown"])?;
        let mut names: Vec<_> = findings.iter().filter_map(|file| text(file, "/path").rsplit('/').next()).collect();
        names.sort_unstable();
        ensure!(names == expected, "the findings are {findings:?}");
        Ok(Some(()))
    })
}

fn corpus(namespace: &str) -> String {
    format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {{name: files}}
spec: {{url: 's3://dragnet/{namespace}/files', listingInterval: 5s, datasets: ['known:good']}}
"
    )
}

/// Returns a BatchDataset that lists only the file `listed`.
fn dataset(namespace: &str, shards: u32, listed: &str) -> String {
    let versions = storage(namespace, "versions");
    let source = storage(namespace, &format!("source/{listed}.jsonl"));
    format!(
        "apiVersion: dragnet.dev/v1alpha1
kind: BatchDataset
metadata: {{name: known}}
spec:
  versions: {versions}
  source: {{storage: {source}, format: jsonl, key: sha256}}
  shards: {shards}
  replicas: 1
  rollout: {{wait: 1s}}
  resources: {{requests: {{cpu: 20m, memory: 64Mi}}}}
  volume: {{size: 1Gi}}
"
    )
}
