//! Tests scaling, a restart and rolling updates under continuous load, ending with a switch to mandatory mTLS.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::hunt::{self, Size};
use super::volume::{MEMBERS, uids};
use crate::context::{TestContext, number, secs, text};
use crate::runner::{ClusterUse, Scenario};
use testcluster::fixtures::{CLUSTER, EDITED_RULES, RULES};
use testcluster::is_ready;

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "scaling_and_rolling_updates_under_load_lose_nothing",
    timeout: secs(780),
    cluster: ClusterUse::Exclusive,
    run,
};

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    let hunt = hunt::start(ctx, &Size { members: 3, workers: 2, files: 2000, kilobytes: 8 })?;
    hunt.wait_until_complete(ctx, 120)?;
    for members in [5, 3] {
        hunt::start_sweep(ctx, RULES)?;
        ctx.kubectl().patch("orchestrator", CLUSTER, &json!({ "spec": { "replicas": members } }))?;
        ctx.wait_for(&format!("{members} members vote"), 120, || {
            hunt::keep_sweeping(ctx, RULES)?;
            let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
            let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=orchestrator"))?;
            let is_scaled = number(&orchestrator, "/status/voters") == members && pods.len() as u64 == members;
            Ok((is_scaled && testcluster::has_condition(&orchestrator, "Ready", "True")).then_some(()))
        })?;
    }
    check_rollout_restart(ctx)?;
    hunt.wait_until_complete(ctx, 120)?;

    // A worker that is removed during a sweep returns its leases.
    hunt::start_sweep(ctx, RULES)?;
    ctx.kubectl().run(&["scale", "scanworker", CLUSTER, "--replicas=1"])?;
    ctx.wait_for("one worker is left", 60, || {
        let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=scan-worker"))?;
        Ok((pods.len() == 1).then_some(()))
    })?;
    hunt.wait_until_complete(ctx, 120)?;
    ctx.kubectl().run(&["scale", "scanworker", CLUSTER, "--replicas=2"])?;

    // Keep a sweep running through two rolling updates: one to accept client certificates, and one to require them.
    if text(&secured(ctx)?, "/status") == "True" {
        ctx.kubectl().patch("orchestrator", CLUSTER, &json!({ "spec": { "access": "open" } }))?;
        let is_open = || Ok((text(&secured(ctx)?, "/reason") == "AccessOpen").then_some(()));
        ctx.wait_for("members allow anonymous clients", 240, is_open)?;
    }
    let before = uids(ctx, MEMBERS)?;
    hunt::start_sweep(ctx, EDITED_RULES)?;
    ctx.kubectl().patch("orchestrator", CLUSTER, &json!({ "spec": { "access": "strict" } }))?;
    ctx.wait_for("members require a client certificate", 300, || {
        hunt::keep_sweeping(ctx, EDITED_RULES)?;
        Ok((text(&secured(ctx)?, "/status") == "True").then_some(()))
    })?;
    let now = uids(ctx, MEMBERS)?;
    ensure!(now.len() == before.len() && now.iter().all(|uid| !before.contains(uid)), "a member was not replaced");
    ctx.wait_until_ready("orchestrator", CLUSTER, 90)?;
    hunt.wait_until_complete(ctx, 120)?;
    check_certificate_required(ctx)?;
    let found = ctx.dragnet(&["findings", "--rule", "numbered"])?.len() as u64;
    ensure!(found == hunt.files, "{found} of {} files have the new rule's finding", hunt.files);
    Ok(())
}

/// Checks that `kubectl rollout restart` replaces all 3 members during a sweep, one at a time.
fn check_rollout_restart(ctx: &TestContext<'_>) -> Result<()> {
    let before = uids(ctx, MEMBERS)?;
    ctx.kubectl().run(&["rollout", "restart", &format!("statefulset/{CLUSTER}-orchestrator")])?;
    // Readiness is no measure, because the operator probes members directly and sees changes before the kubelet.
    let is_up = |pod: &&Value| pod["metadata"]["deletionTimestamp"].is_null() && pod["status"]["podIP"].is_string();
    let mut fewest_up = before.len();
    ctx.wait_for("every member is restarted", 120, || {
        let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=orchestrator"))?;
        fewest_up = fewest_up.min(pods.iter().filter(is_up).count());
        hunt::keep_sweeping(ctx, RULES)?;
        let is_new = |pod: &Value| before.iter().all(|uid| uid != text(pod, "/metadata/uid"));
        Ok((pods.len() == before.len() && pods.iter().all(|pod| is_new(pod) && is_ready(pod))).then_some(()))
    })?;
    ensure!(fewest_up >= 2, "only {fewest_up} of 3 members were up during the restart");
    ctx.wait_until_ready("orchestrator", CLUSTER, 60).map(drop)
}

/// Returns the `Secured` condition.
fn secured(ctx: &TestContext<'_>) -> Result<Value> {
    let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
    let conditions = orchestrator["status"]["conditions"].as_array().context("the status has no conditions")?;
    conditions.iter().find(|one| one["type"] == "Secured").cloned().context("the Secured condition is missing")
}

/// Checks that a client without a certificate is rejected. `dragnet` in a worker's pod presents none by default.
fn check_certificate_required(ctx: &TestContext<'_>) -> Result<()> {
    let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=scan-worker"))?;
    let pod = pods.iter().find(|pod| is_ready(pod)).context("no worker is ready")?;
    let members = format!("{CLUSTER}-orchestrator:7601");
    let anonymous = ["exec", text(pod, "/metadata/name"), "--", "/dragnet", "status", "--cluster", &members];
    let response = format!("{:?}", ctx.kubectl().run(&anonymous));
    ensure!(
        response.contains("requires a client certificate"),
        "unexpected response to a client without a certificate: {response}"
    );
    Ok(())
}
