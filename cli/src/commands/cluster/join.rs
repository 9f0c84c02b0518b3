//! Commands for nodes started with `--await-bootstrap`: bootstrap a cluster, restore one, or join one.

use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use client::member_status;
use protocol::v1::{self, MemberRole};

use super::{BACKUP_TIMEOUT, CATCH_UP_TIMEOUT, REQUEST_TIMEOUT, backups, call_leader, call_node, leader_status};
use crate::{commands::Context, render::bytes};

pub(super) async fn init(ctx: &mut Context, node: &str, name: String) -> Result<()> {
    let operation = format!("initialize a cluster on {node}");
    let request = v1::FoundRequest { cluster_id: name };
    let response = call_node(ctx, node, &operation, REQUEST_TIMEOUT, request).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&to_json(&response));
    }
    ctx.out.line(format!("initialized cluster {}; {node} is node {}", response.cluster_id, response.node_id))
}

pub(super) async fn restore(ctx: &mut Context, node: &str, request: v1::RestoreRequest) -> Result<()> {
    let operation = format!("restore the backup on {node}");
    let restored = call_node(ctx, node, &operation, BACKUP_TIMEOUT, request).await?;
    if ctx.out.is_json() {
        return ctx.out.value(&to_json(&restored));
    }
    let v1::RoleResponse { cluster_id, node_id, restored } = restored;
    if let Some(backup) = restored {
        let (from, size) = (&backup.cluster_id, bytes(backup.bytes));
        ctx.out.line(format!(
            "read {} ({size}, taken {}, from cluster {from})",
            backup.url,
            backups::format_time(&backup)
        ))?;
    }
    ctx.out.line(format!("restored as cluster {cluster_id}; {node} is node {node_id}"))?;
    ctx.out.line("if the backup is from release 0.3 or earlier, check `dragnet token list` and `dragnet approval list`")
}

/// Assigns the node an ID, then asks the leader to add the node. Safe to repeat after a partial attempt.
pub(super) async fn add(ctx: &mut Context, node: &str, learner: bool) -> Result<()> {
    let leader = leader_status(ctx).await?;
    let status = member_status(ctx.cluster.dialer(), node).await?;
    let node_id = if status.role() == MemberRole::Awaiting {
        let addresses = leader.members.iter().map(|member| member.address.clone());
        let request = v1::JoinRequest { addresses: addresses.collect(), cluster_id: leader.cluster_id.clone() };
        let operation = format!("join {node} to the cluster");
        let joined = call_node(ctx, node, &operation, REQUEST_TIMEOUT, request).await?;
        joined.node_id
    } else if status.cluster_id != leader.cluster_id {
        bail!(
            "{node} belongs to cluster {}, not {}; restart it with an empty directory",
            status.cluster_id,
            leader.cluster_id
        );
    } else {
        status.node_id
    };
    let address = Some(status.advertised_address).filter(|address| !address.is_empty());
    let address = address.unwrap_or_else(|| node.to_owned());
    wait_until_running(ctx, node, node_id).await?;
    let request = v1::AddMemberRequest {
        node_id,
        address: address.clone(),
        cluster_id: leader.cluster_id.clone(),
        learner_only: true,
    };
    call_leader(ctx, &format!("add {node}"), REQUEST_TIMEOUT, request).await?;
    if !learner {
        let request = v1::PromoteMemberRequest { node_id, wait_ms: 60_000 };
        call_leader(ctx, &format!("promote {node} to voter"), CATCH_UP_TIMEOUT, request).await?;
    }
    let role = if learner { "learner" } else { "voter" };
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({ "node_id": node_id, "address": address, "role": role }));
    }
    ctx.out.line(format!("{address} is node {node_id}, a {role}"))
}

/// Waits until a new member has started its services and reports `node_id` in its status.
async fn wait_until_running(ctx: &Context, node: &str, node_id: u64) -> Result<()> {
    let deadline = tokio::time::Instant::now() + REQUEST_TIMEOUT;
    loop {
        let status = member_status(ctx.cluster.dialer(), node).await;
        match status {
            Ok(status) if status.node_id == node_id => return Ok(()),
            Err(error) if tokio::time::Instant::now() >= deadline => {
                return Err(error).context("the node did not start");
            }
            _ if tokio::time::Instant::now() >= deadline => bail!("timed out waiting for {node} to join"),
            _ => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}

fn to_json(role: &v1::RoleResponse) -> serde_json::Value {
    let restored = role.restored.as_ref().map(backups::to_json);
    serde_json::json!({ "cluster_id": role.cluster_id, "node_id": role.node_id, "restored": restored })
}
