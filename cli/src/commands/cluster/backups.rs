//! Commands for Raft snapshots on members' disks and for backups in object storage.

use anyhow::{Result, bail};
use protocol::v1;

use super::{BACKUP_TIMEOUT, REQUEST_TIMEOUT, call_leader, call_node, leader_status};
use crate::{
    commands::Context,
    render::{Align, Table, bytes, count},
    report::notify,
};

pub(super) async fn snapshot(ctx: &mut Context, node: Option<String>) -> Result<()> {
    let nodes = match node {
        Some(node) => vec![node],
        None => leader_status(ctx).await?.members.into_iter().map(|member| member.address).collect(),
    };
    let mut failed = 0;
    for node in nodes {
        let operation = format!("take a snapshot on {node}");
        let request = v1::TakeSnapshotRequest {};
        let response = call_node(ctx, &node, &operation, BACKUP_TIMEOUT, request);
        match response.await {
            Ok(response) if ctx.out.is_json() => {
                ctx.out.value(&serde_json::json!({ "address": node, "index": response.index }))?;
            }
            Ok(response) => ctx.out.line(format!("{node} has a snapshot up to entry {}", count(response.index)))?,
            Err(error) => {
                failed += 1;
                notify(format!("{error:#}"));
            }
        }
    }
    if failed > 0 {
        bail!("the snapshot failed on {failed} of the members");
    }
    Ok(())
}

pub(super) async fn create(ctx: &mut Context, url: String, keep: u32, member: Option<String>) -> Result<()> {
    let member = match member {
        Some(member) => member,
        None => {
            // The leader's advertised address is unreachable through a port forward.
            let advertised = leader_status(ctx).await?.leader_address;
            ctx.cluster.leader().known_leader().await.unwrap_or(advertised)
        }
    };
    let request = v1::BackupRequest { url, keep };
    let response = call_node(ctx, &member, "create a backup", BACKUP_TIMEOUT, request).await?;
    let v1::BackupResponse { backup, removed } = response;
    let backup = backup.unwrap_or_default();
    if ctx.out.is_json() {
        return ctx.out.value(&serde_json::json!({ "backup": to_json(&backup), "removed": removed }));
    }
    ctx.out.line(format!("{}: {}, up to entry {}", backup.url, bytes(backup.bytes), count(backup.index)))?;
    removed.iter().try_for_each(|url| ctx.out.line(format!("removed {url}")))
}

pub(super) async fn list(ctx: &mut Context, url: String, member: Option<String>) -> Result<()> {
    let request = v1::ListBackupsRequest { url, cluster_prefix: None };
    let operation = "list backups";
    let response = match member {
        Some(member) => call_node(ctx, &member, operation, REQUEST_TIMEOUT, request).await?,
        None => call_leader(ctx, operation, REQUEST_TIMEOUT, request).await?,
    };
    let backups = response.backups;
    if ctx.out.is_json() {
        return backups.iter().try_for_each(|backup| ctx.out.value(&to_json(backup)));
    }
    if backups.is_empty() {
        return ctx.out.line("no backups");
    }
    let (left, right) = (Align::Left, Align::Right);
    let mut table =
        Table::new(&[("taken", left), ("cluster", left), ("entry", right), ("size", right), ("backup", left)]);
    for backup in &backups {
        let cells = [
            format_time(backup),
            backup.cluster_id.clone(),
            count(backup.index),
            bytes(backup.bytes),
            backup.url.clone(),
        ];
        table.row(cells);
    }
    ctx.out.line(table)
}

pub(super) fn to_json(backup: &v1::BackupInfo) -> serde_json::Value {
    serde_json::json!({
        "url": backup.url,
        "cluster_id": backup.cluster_id,
        "index": backup.index,
        "taken_at_ms": backup.taken_at_ms,
        "bytes": backup.bytes,
    })
}

/// Returns the backup's time from its object name, in UTC with second precision.
pub(super) fn format_time(backup: &v1::BackupInfo) -> String {
    let name = backup.url.rsplit('/').next().unwrap_or_default();
    let time = name.split('-').next().unwrap_or_default();
    match (time.get(..4), time.get(4..6), time.get(6..8), time.get(9..11), time.get(11..13), time.get(13..15)) {
        (Some(year), Some(month), Some(day), Some(hour), Some(minute), Some(second)) => {
            format!("{year}-{month}-{day} {hour}:{minute}:{second}Z")
        }
        _ => time.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_parsed_from_object_name() {
        let backup =
            v1::BackupInfo { url: "s3://b/p/20261122T201507Z-blue-12.backup".to_owned(), ..v1::BackupInfo::default() };
        assert_eq!(format_time(&backup), "2026-11-22 20:15:07Z");
        assert_eq!(format_time(&v1::BackupInfo { url: "x".to_owned(), ..v1::BackupInfo::default() }), "x");
    }
}
