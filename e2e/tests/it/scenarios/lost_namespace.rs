//! Tests that unchanged manifests bring a cluster back each time that its namespace is lost.

use std::fs;

use anyhow::{Context, Result, bail, ensure};
use serde_json::{Value, json};
use testcluster::fixtures::{CLUSTER, RULES, credentials, orchestrator, restricted_namespace, ruleset, workers};

use super::plugin::integrations::{start_server, wait_for_status};
use super::plugin::user::{Session, User};
use crate::context::{Skip, TestContext, number, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "lost_namespace_returns_from_its_manifests",
    timeout: secs(360),
    cluster: ClusterUse::Shared,
    run,
};

const LOSSES: u64 = 2;

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    if !ctx.installation().cluster().is_local() {
        bail!(Skip("the pods of an external cluster cannot reach the receiver of alerts"));
    }
    let user = User::new(ctx)?;
    let (receiver, origin) = start_server(ctx, &user)?;
    let manifests = manifests(ctx.namespace(), &origin);
    upload(ctx, "clean.txt", "nothing to find")?;
    ctx.apply(&manifests)?;
    ctx.wait_until_ready("orchestrator", CLUSTER, 90)?;
    ctx.wait_for_condition("corpus", "files", "Listed", "True", 60)?;
    ctx.wait_for_condition("yararuleset", "marks", "Complete", "True", 60)?;
    ctx.wait_until_ready("alertdestination", "siem", 30)?;

    for round in 0..LOSSES {
        raise_alert(ctx, &receiver, round)?;
        make_decisions(ctx, round)?;
        let backup = back_up(ctx, round)?;

        ctx.delete_namespaces(&[ctx.namespace()])?;
        ctx.installation().kubectl().apply(&restricted_namespace(ctx.namespace()))?;
        ctx.apply(&manifests)?;

        let status = ctx.wait_until_ready("orchestrator", CLUSTER, 90)?["status"].take();
        ensure!(status["restore"] == json!({ "backup": backup, "newerBackups": 0 }), "{backup} is newest: {status}");
        check_decisions(ctx, round)?;
    }

    // The last cluster has listed, scanned and delivered once it alerts about a new file.
    raise_alert(ctx, &receiver, LOSSES)?;
    let received = receiver.output()?;
    for round in 0..=LOSSES {
        let alerts = received.lines().filter(|line| line.contains(&file_name(round))).count();
        ensure!(alerts == 1, "{} was reported {alerts} times:\n{received}", file_name(round));
    }
    Ok(())
}

/// Returns everything that a team keeps in Git and in its secret store.
fn manifests(namespace: &str, origin: &str) -> String {
    let recovery =
        format!("  backup: {{url: 's3://dragnet/{namespace}/backups'}}\n  bootstrap: {{policy: RestoreOrEmpty}}\n");
    // With this heartbeat, a recovery waits for 8 s instead of 4 minutes.
    let heartbeat = "pods: {env: [{name: DRAGNET_STORAGE_HEARTBEAT_S, value: '1'}], ";
    let members = orchestrator(namespace, 1, &recovery).replace("pods: {", heartbeat);
    let others = format!(
        "apiVersion: v1
kind: Secret
metadata: {{name: dragnet-keyring}}
stringData: {{current.key: MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=}}
---
apiVersion: v1
kind: Secret
metadata: {{name: dragnet-alerts}}
stringData: {{secret: whsec_MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY=}}
---
apiVersion: dragnet.dev/v1alpha1
kind: AlertDestination
metadata: {{name: siem}}
spec: {{format: json, url: '{origin}/siem', secretFrom: {{key: secret}}}}
---
apiVersion: dragnet.dev/v1alpha1
kind: Corpus
metadata: {{name: files}}
spec: {{url: 's3://dragnet/{namespace}/files', listingInterval: 2s}}
"
    );
    [credentials(), others, members, workers(1), ruleset("marks", RULES)].join("---\n")
}

fn file_name(round: u64) -> String {
    format!("marked-{round}.txt")
}

fn upload(ctx: &TestContext<'_>, name: &str, content: &str) -> Result<()> {
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join(name), content)?;
    ctx.upload(dir.path())
}

/// Uploads a file that matches, and waits until the cluster has recorded the delivery of its alert.
fn raise_alert(ctx: &TestContext<'_>, receiver: &Session<'_>, round: u64) -> Result<()> {
    upload(ctx, &file_name(round), &format!("dragnet-e2e-mark {round}"))?;
    receiver.wait_for_output(&file_name(round))?;
    wait_for_status(ctx, "alertdestination", "siem", |status| number(status, "/receipt/delivered") > round).map(drop)
}

/// Creates a triage decision, a suppression and a token, which only a backup can bring back.
fn make_decisions(ctx: &TestContext<'_>, round: u64) -> Result<()> {
    let label = format!("round-{round}");
    let findings = ctx.dragnet(&["findings", "--ruleset", "marks"])?;
    let finding = findings.iter().find(|finding| text(finding, "/path").ends_with(&file_name(round)));
    let id = text(finding.with_context(|| format!("a finding is missing: {findings:?}"))?, "/rules/0/id");
    ctx.dragnet(&["triage", "set", "resolved", id, "--note", &label])?;
    ctx.dragnet(&["suppression", "add", "--sha256", &format!("{:064x}", round + 1), "--reason", &label])?;
    ctx.dragnet(&["token", "create", &label, "--role", "viewer"]).map(drop)
}

fn check_decisions(ctx: &TestContext<'_>, last_round: u64) -> Result<()> {
    for kind in ["triage", "suppression", "token"] {
        let listed = Value::from(ctx.dragnet(&[kind, "list"])?).to_string();
        for round in 0..=last_round {
            ensure!(listed.contains(&format!("round-{round}")), "the {kind} of round {round} is lost: {listed}");
        }
    }
    Ok(())
}

/// Takes a backup, and returns its URL.
pub(super) fn back_up(ctx: &TestContext<'_>, round: u64) -> Result<String> {
    let request = round.to_string();
    let annotation = json!({ "metadata": { "annotations": { "dragnet.dev/backup": request } } });
    ctx.kubectl().patch("orchestrator", CLUSTER, &annotation)?;
    ctx.wait_for("the backup is written", 30, || {
        let backup = ctx.kubectl().get("orchestrator", CLUSTER)?["status"]["backup"].take();
        Ok((text(&backup, "/asked") == request).then(|| text(&backup, "/lastUrl").to_owned()))
    })
}
