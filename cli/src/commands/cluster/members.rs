//! Commands that list, promote and remove members, and transfer leadership.

use std::time::Duration;

use anyhow::{Result, bail};
use protocol::v1;
use serde::Serialize;

use super::{CATCH_UP_TIMEOUT, REQUEST_TIMEOUT, call_leader, find_member, leader_status};
use crate::{
    commands::Context,
    render::{Align, Table, count, elapsed},
};

/// One member, as `--json` prints it.
#[derive(Debug, Serialize)]
struct Row<'a> {
    node_id: u64,
    address: &'a str,
    /// One of `leader`, `voter` and `learner`.
    role: &'static str,
    /// Number of log entries by which the member is behind the leader.
    lag: Option<u64>,
    /// Milliseconds since the leader's last contact with the member.
    silent_ms: Option<u64>,
}

pub(super) async fn show(ctx: &mut Context) -> Result<()> {
    let status = leader_status(ctx).await?;
    let rows = status.members.iter().map(|member| Row {
        node_id: member.node_id,
        address: &member.address,
        role: role(member),
        lag: member.lag,
        silent_ms: member.silent_ms,
    });
    let rows: Vec<_> = rows.collect();
    if ctx.out.is_json() {
        return rows.iter().try_for_each(|row| ctx.out.object(row));
    }
    let (left, right) = (Align::Left, Align::Right);
    let mut table =
        Table::new(&[("node", right), ("address", left), ("role", left), ("lag", right), ("last contact", right)]);
    for row in &rows {
        table.row([
            row.node_id.to_string(),
            row.address.to_owned(),
            row.role.to_owned(),
            row.lag.map_or("-".to_owned(), count),
            last_contact(row),
        ]);
    }
    ctx.out.line(format!("cluster {}, term {}", status.cluster_id, status.term))?;
    ctx.out.styled(table)
}

fn role(member: &v1::Member) -> &'static str {
    match (member.leader, member.voter) {
        (true, _) => "leader",
        (false, true) => "voter",
        (false, false) => "learner",
    }
}

fn last_contact(row: &Row<'_>) -> String {
    match row.silent_ms {
        None => "never".to_owned(),
        Some(silent_ms) if silent_ms < 2_000 => "now".to_owned(),
        Some(silent_ms) => format!("{} ago", elapsed(Duration::from_millis(silent_ms))),
    }
}

pub(super) async fn promote(ctx: &mut Context, node: &str, wait: Duration) -> Result<()> {
    let (_, member) = find_member(ctx, node).await?;
    let node_id = member.node_id;
    let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    let request = v1::PromoteMemberRequest { node_id, wait_ms };
    call_leader(ctx, &format!("promote node {node_id} to voter"), CATCH_UP_TIMEOUT, request).await?;
    print_role(ctx, node_id, "voter", format!("node {node_id} is now a voter"))
}

pub(super) async fn remove(ctx: &mut Context, node: &str, force: bool) -> Result<()> {
    let (status, member) = find_member(ctx, node).await?;
    let node_id = member.node_id;
    if node_id == status.leader_id {
        if status.members.iter().filter(|member| member.voter).count() < 2 {
            bail!("cannot remove node {node_id}: it is the only voter");
        }
        transfer_to(ctx, 0).await?;
    }
    let request = v1::RemoveMemberRequest { node_id, force };
    call_leader(ctx, &format!("remove node {node_id}"), REQUEST_TIMEOUT, request).await?;
    print_role(ctx, node_id, "removed", format!("removed node {node_id} at {}", member.address))
}

pub(super) async fn transfer(ctx: &mut Context, to: Option<&str>) -> Result<()> {
    let to = match to {
        Some(node) => find_member(ctx, node).await?.1.node_id,
        None => 0,
    };
    let leader = transfer_to(ctx, to).await?;
    print_role(ctx, leader, "leader", format!("node {leader} is now the leader"))
}

async fn transfer_to(ctx: &Context, to: u64) -> Result<u64> {
    let request = v1::TransferLeaderRequest { to };
    let response = call_leader(ctx, "transfer leadership", REQUEST_TIMEOUT, request).await?;
    Ok(response.to)
}

fn print_role(ctx: &mut Context, node_id: u64, role: &str, text: String) -> Result<()> {
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({ "node_id": node_id, "role": role }));
    }
    ctx.out.line(text)
}
