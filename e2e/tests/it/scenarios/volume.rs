//! Tests volume expansion during a hunt, and the permanent loss of a volume.

use anyhow::{Result, ensure};
use serde_json::json;
use testcluster::fixtures::{CLUSTER, orchestrator};
use testcluster::has_condition;

use super::hunt::{self, Size};
use crate::context::{TestContext, number, secs, text};
use crate::runner::{ClusterUse, Scenario};

pub(crate) const SCENARIO: Scenario = Scenario {
    name: "volumes_expand_and_a_member_with_a_lost_volume_is_replaced",
    timeout: secs(300),
    cluster: ClusterUse::Exclusive,
    run,
};

/// The component label of orchestrator pods.
pub(super) const MEMBERS: &str = "orchestrator";

fn run(ctx: &mut TestContext<'_>) -> Result<()> {
    ctx.require_volume_expansion()?;
    let hunt = hunt::start(ctx, &Size { members: 3, workers: 1, files: 200, kilobytes: 4 })?;
    expand(ctx, "orchestrator", CLUSTER, MEMBERS)?;
    let smaller = ctx.kubectl().apply_invalid(&orchestrator(ctx.namespace(), 3, ""))?;
    ensure!(smaller.contains("a volume cannot shrink"), "a smaller volume was refused with: {smaller}");
    hunt.wait_until_complete(ctx, 60)?;
    let leader = super::faults::leader(ctx)?;
    let victim = (0..3).map(|ordinal| format!("{CLUSTER}-orchestrator-{ordinal}")).find(|pod| *pod != leader);
    let victim = victim.unwrap_or_default();
    let before = node_id(ctx, &victim)?;

    delete_volume(ctx, &victim)?;
    ctx.wait_for("the member has rejoined with a new ID", 120, || {
        let now = node_id(ctx, &victim)?;
        let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
        Ok((now != 0 && now != before && number(&orchestrator, "/status/voters") == 3).then_some(()))
    })?;
    ctx.wait_until_ready("orchestrator", CLUSTER, 60)?;
    let members = ctx.dragnet(&["status"])?;
    ensure!(!members.is_empty(), "dragnet status printed nothing");
    hunt.wait_until_complete(ctx, 60)
}

/// Expands a component's volumes from 1 GiB to 2 GiB and checks that its pods are not restarted.
pub(super) fn expand(ctx: &TestContext<'_>, kind: &str, name: &str, component: &str) -> Result<()> {
    let before = uids(ctx, component)?;
    let claims = pvc_sizes(ctx, component)?;
    ensure!(
        !claims.is_empty() && claims.iter().all(|size| size == "1Gi"),
        "unexpected initial volume sizes: {claims:?}"
    );
    ctx.kubectl().patch(kind, name, &json!({ "spec": { "volume": { "size": "2Gi" } } }))?;
    let selector = format!("app.kubernetes.io/component={component}");
    ctx.wait_for("the volumes and their template are expanded", 90, || {
        let sets = ctx.kubectl().list("statefulsets", Some(&selector))?;
        let path = "/spec/volumeClaimTemplates/0/spec/resources/requests/storage";
        let is_new = sets.iter().any(|set| text(set, path) == "2Gi" && number(set, "/status/readyReplicas") > 0);
        let is_larger = pvc_sizes(ctx, component)? == vec!["2Gi"; claims.len()];
        let object = ctx.kubectl().get(kind, name)?;
        let is_done = has_condition(&object, "Progressing", "False") && has_condition(&object, "Ready", "True");
        Ok((is_new && is_larger && is_done).then_some(()))
    })?;
    ensure!(!before.is_empty() && uids(ctx, component)? == before, "volume expansion restarted the pods");
    Ok(())
}

/// Returns the UIDs of a component's pods.
pub(super) fn uids(ctx: &TestContext<'_>, component: &str) -> Result<Vec<String>> {
    let pods = ctx.kubectl().list("pods", Some(&format!("app.kubernetes.io/component={component}")))?;
    Ok(pods.iter().map(|pod| text(pod, "/metadata/uid").to_owned()).collect())
}

/// Deletes a member's PVC, and also its pod, which would block that deletion.
pub(super) fn delete_volume(ctx: &TestContext<'_>, pod: &str) -> Result<()> {
    ctx.kubectl().run(&["delete", "persistentvolumeclaim", &format!("data-{pod}"), "--wait=false"])?;
    ctx.kubectl().run(&["delete", "pod", pod, "--grace-period=0", "--force"]).map(drop)
}

/// Deletes the PVCs of all members at once.
pub(super) fn delete_all_volumes(ctx: &TestContext<'_>, members: u32) -> Result<()> {
    let claims: Vec<_> = (0..members).map(|ordinal| format!("data-{CLUSTER}-orchestrator-{ordinal}")).collect();
    let claims: Vec<_> = claims.iter().map(String::as_str).collect();
    ctx.kubectl().run(&[&["delete", "persistentvolumeclaims", "--wait=false"], &claims[..]].concat())?;
    let pods = "app.kubernetes.io/component=orchestrator";
    ctx.kubectl().run(&["delete", "pods", "--selector", pods, "--grace-period=0", "--force"]).map(drop)
}

/// Deletes the Orchestrator, and waits until its pods are gone.
pub(super) fn delete_orchestrator(ctx: &TestContext<'_>) -> Result<()> {
    ctx.kubectl().run(&["delete", "orchestrator", CLUSTER, "--wait", "--timeout=300s"])?;
    ctx.wait_for("its pods are gone", 60, || {
        let pods = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=orchestrator"))?;
        Ok(pods.is_empty().then_some(()))
    })
}

/// Returns the capacity in the status of each of a component's PVCs.
pub(super) fn pvc_sizes(ctx: &TestContext<'_>, component: &str) -> Result<Vec<String>> {
    let selector = format!("app.kubernetes.io/component={component}");
    let claims = ctx.kubectl().list("persistentvolumeclaims", Some(&selector))?;
    Ok(claims.iter().map(|claim| text(claim, "/status/capacity/storage").to_owned()).collect())
}

/// Returns a pod's Raft node ID, or 0 if it is not a member.
pub(super) fn node_id(ctx: &TestContext<'_>, pod: &str) -> Result<u64> {
    let orchestrator = ctx.kubectl().get("orchestrator", CLUSTER)?;
    let members = orchestrator["status"]["members"].as_array().into_iter().flatten();
    let member = members.into_iter().find(|member| text(member, "/name") == pod);
    Ok(member.map_or(0, |member| number(member, "/nodeId")))
}
