//! Tests node crashes and network partitions during a sweep, on the leader's node and on another.

use std::collections::BTreeSet;

use anyhow::Result;
use serde_json::Value;
use testcluster::is_ready;

use super::faults::leader;
use super::hunt::{self, Hunt, Size};
use crate::context::{TestContext, secs, text};
use crate::runner::{ClusterUse, Scenario};
use testcluster::fixtures::{CLUSTER, RULES};

pub(crate) const CRASHED: Scenario = Scenario {
    name: "node_crash_during_a_sweep_loses_nothing",
    timeout: secs(600),
    cluster: ClusterUse::ExclusiveLocal,
    run: crash,
};
pub(crate) const PARTITIONED: Scenario = Scenario {
    name: "node_partition_during_a_sweep_loses_nothing",
    timeout: secs(600),
    cluster: ClusterUse::ExclusiveLocal,
    run: partition,
};

const MEMBERS: &str = "app.kubernetes.io/component=orchestrator";
const SWEEP: Size = Size { members: 3, workers: 3, files: 3000, kilobytes: 16 };

/// Completes one hunt, then starts a slow sweep over the same files.
fn start(ctx: &TestContext<'_>) -> Result<Hunt> {
    wait_until_schedulable(ctx)?;
    let hunt = hunt::start(ctx, &SWEEP)?;
    hunt.wait_until_complete(ctx, 120)?;
    spread_members(ctx)?;
    hunt::start_sweep(ctx, RULES)?;
    Ok(hunt)
}

fn crash(ctx: &mut TestContext<'_>) -> Result<()> {
    let hunt = start(ctx)?;
    let before = leader(ctx)?;
    let node = node_of(ctx, &before)?;
    ctx.crash(&node)?;
    wait_until_unready(ctx, &node)?;
    wait_for_new_leader(ctx, &before)?;
    hunt.wait_until_complete(ctx, 180)?;
    ctx.boot(&node)?;
    spread_members(ctx)?;
    ctx.wait_until_ready("orchestrator", CLUSTER, 120)?;

    let node = worker_node(ctx)?;
    hunt::start_sweep(ctx, RULES)?;
    ctx.crash(&node)?;
    wait_until_unready(ctx, &node)?;
    hunt.wait_until_complete(ctx, 180)
}

fn partition(ctx: &mut TestContext<'_>) -> Result<()> {
    let hunt = start(ctx)?;
    let before = leader(ctx)?;
    let node = node_of(ctx, &before)?;
    ctx.partition(&node)?;
    wait_until_unready(ctx, &node)?;
    wait_for_new_leader(ctx, &before)?;
    hunt.wait_until_complete(ctx, 180)?;
    ctx.heal(&node)?;
    spread_members(ctx)?;
    // The partitioned member must discard uncommitted state, so the totals are still correct after it rejoins.
    ctx.wait_until_ready("orchestrator", CLUSTER, 120)?;
    hunt.wait_until_complete(ctx, 60)?;

    let node = worker_node(ctx)?;
    hunt::start_sweep(ctx, RULES)?;
    ctx.partition(&node)?;
    wait_until_unready(ctx, &node)?;
    hunt.wait_until_complete(ctx, 180)?;
    ctx.heal(&node)?;
    ctx.wait_until_ready("orchestrator", CLUSTER, 120)?;
    hunt.wait_until_complete(ctx, 60)
}

/// Waits until all nodes are schedulable. A node keeps its taints for a while after it recovers.
fn wait_until_schedulable(ctx: &TestContext<'_>) -> Result<()> {
    ctx.wait_for("all nodes are schedulable", 60, || {
        let nodes = ctx.installation().kubectl().list("nodes", None)?;
        let is_schedulable =
            |node: &Value| is_ready(node) && node["spec"]["taints"].as_array().is_none_or(Vec::is_empty);
        Ok(nodes.iter().all(is_schedulable).then_some(()))
    })
}

/// Waits until each node runs a ready member, and moves members if necessary. This ensures that the quorum survives the
/// loss of any one node.
///
/// A ready Orchestrator may have two members on one node. In local clusters every node can mount every volume, so a pod
/// that is recreated while its node is tainted starts on another member's node.
fn spread_members(ctx: &TestContext<'_>) -> Result<()> {
    wait_until_schedulable(ctx)?;
    ctx.wait_for("each node has a member that is ready", 120, || {
        let members = ctx.kubectl().list("pods", Some(MEMBERS))?;
        if members.len() != SWEEP.members as usize || !members.iter().all(is_ready) {
            return Ok(None);
        }
        let mut nodes = BTreeSet::new();
        let Some(second) = members.iter().find(|pod| !nodes.insert(text(pod, "/spec/nodeName"))) else {
            return Ok(Some(()));
        };
        ctx.kubectl().run(&["delete", "pod", text(second, "/metadata/name"), "--wait=false"])?;
        Ok(None)
    })
}

/// Waits until Kubernetes marks the members on a lost node as not ready. Until then, `kubectl exec` may pick one and
/// hang.
fn wait_until_unready(ctx: &TestContext<'_>, node: &str) -> Result<()> {
    ctx.wait_for(&format!("no member on {node} is ready"), 60, || {
        let members = ctx.kubectl().list("pods", Some(MEMBERS))?;
        Ok((!members.iter().any(|pod| is_ready(pod) && text(pod, "/spec/nodeName") == node)).then_some(()))
    })
}

/// Returns a node that runs a ready worker but not the leader.
fn worker_node(ctx: &TestContext<'_>) -> Result<String> {
    ctx.wait_for("a worker is ready on a node without the leader", 60, || {
        let leader_node = node_of(ctx, &leader(ctx)?)?;
        let workers = ctx.kubectl().list("pods", Some("app.kubernetes.io/component=scan-worker"))?;
        let mut nodes = workers.iter().filter(|pod| is_ready(pod)).map(|pod| text(pod, "/spec/nodeName").to_owned());
        Ok(nodes.find(|node| *node != leader_node))
    })
}

fn wait_for_new_leader(ctx: &TestContext<'_>, before: &str) -> Result<()> {
    ctx.wait_for("another member is the leader", 60, || Ok((leader(ctx)? != before).then_some(())))
}

fn node_of(ctx: &TestContext<'_>, pod: &str) -> Result<String> {
    Ok(text(&ctx.kubectl().get("pod", pod)?, "/spec/nodeName").to_owned())
}
