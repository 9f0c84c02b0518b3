//! Tests quorum loss after the members lose their volumes. The operator must report it, and restore from a backup only
//! when told to.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::hunt::{self, Size};
use super::volume;
use crate::context::{TestContext, secs, text};
use crate::runner::{ClusterUse, Scenario};
use testcluster::fixtures::{CLUSTER, orchestrator, s3_connection, secret};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "lost_quorum_is_reported_and_restored_from_a_backup",
    timeout: secs(600),
    cluster: ClusterUse::Exclusive,
    run,
};

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let hunt = hunt::start(ctx, &Size { members: 3, workers: 1, files: 200, kilobytes: 4 })?;
    hunt.wait_until_complete(ctx, 60)?;
    ctx.apply(&secret("backups"))?;
    let url = format!("s3://dragnet/{}/backups", ctx.namespace());
    let backup =
        format!("  backup: {{url: '{url}', credentials: {{{}}}, interval: 10s, keep: 3}}\n", s3_connection("backups"));
    ctx.apply(&orchestrator(ctx.namespace(), 3, &backup))?;
    // Backups use separate credentials, which members receive in a rolling update. Wait for a second backup, which is
    // certain to include the completed hunt.
    let first = ctx.wait_for("a backup exists", 180, || last_backup_url(ctx))?;
    let url = ctx.wait_for("a newer backup exists", 60, || Ok(last_backup_url(ctx)?.filter(|url| *url != first)))?;

    volume::delete_all_volumes(ctx, 3)?;
    // Wait for the reason `QuorumLost`. While the last member is still terminating, the condition reports lagging
    // members instead.
    let message = ctx.wait_for("the loss of quorum is reported", 90, || {
        let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
        let condition = condition(&orchestrator, "QuorumHealthy")?;
        let is_reported = condition["status"] == "False" && condition["reason"] == "QuorumLost";
        Ok(is_reported.then(|| text(condition, "/message").to_owned()))
    })?;
    // All volumes came back empty, so the loss is reported immediately rather than after a timeout.
    ensure!(message.contains("0 of 3 voters respond"), "the condition does not say what is lost: {message}");
    ensure!(message.contains("dragnet.dev/recover-from"), "the condition does not say what to do: {message}");

    let recover_from = |url: &str| json!({ "metadata": { "annotations": { "dragnet.dev/recover-from": url } } });
    ctx.kubectl().patch("orchestrator", CLUSTER, &recover_from(&format!("{url}-mistyped")))?;
    // The operator looks for the backup only after quorum has been lost for 1 minute.
    let rejected = ctx.wait_for("recovery from a missing backup is rejected", 120, || {
        let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
        let rejected = text(condition(&orchestrator, "Degraded")?, "/message").contains("nothing was deleted");
        Ok(rejected.then_some(orchestrator))
    })?;
    ensure!(rejected["status"]["recovery"].is_null(), "recovery should not have started: {rejected}");

    ctx.kubectl().patch("orchestrator", CLUSTER, &recover_from(&url))?;
    ctx.wait_for_condition("orchestrator", CLUSTER, "QuorumHealthy", "True", 120)?;
    ctx.wait_until_ready("orchestrator", CLUSTER, 120)?;
    hunt.wait_until_complete(ctx, 120)?;

    // A new Orchestrator can also bootstrap from a backup named in its spec.
    volume::delete_orchestrator(ctx)?;
    ctx.kubectl().run(&["delete", "persistentvolumeclaims", "--all", "--wait", "--timeout=300s"])?;
    let recovery = format!("{backup}  bootstrap: {{recovery: {{url: '{url}'}}}}\n");
    ctx.apply(&orchestrator(ctx.namespace(), 1, &recovery))?;
    ctx.wait_until_ready("orchestrator", CLUSTER, 120)?;
    hunt.wait_until_complete(ctx, 120)
}

fn last_backup_url(ctx: &TestContext<'_>) -> Result<Option<String>> {
    let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
    let url = text(&orchestrator, "/status/backup/lastUrl");
    Ok((!url.is_empty()).then(|| url.to_owned()))
}

fn condition<'a>(object: &'a Value, name: &str) -> Result<&'a Value> {
    let conditions = object["status"]["conditions"].as_array().context("the status has no conditions")?;
    conditions.iter().find(|condition| condition["type"] == name).context("the condition is missing")
}
