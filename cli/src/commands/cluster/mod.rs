//! `dragnet cluster`: membership, leadership, snapshots, backups and maintenance.

mod backups;
mod check;
mod confirm;
mod gc;
mod join;
mod members;
mod shares;
mod storage;

use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail};
use clap::Subcommand;
use protocol::{Rpc, v1};
use tokio::time::timeout;
use tonic::{Response, Status};
use types::Tenant;

use super::Context;
use crate::parse;

/// Default request timeout. It leaves time for both commits of a membership change, each of which has its own timeout
/// on the leader.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for promoting a learner, which may first have to copy a large state.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(90);
/// Timeout for backups, restores and snapshots, which may serialize and transfer a large state.
const BACKUP_TIMEOUT: Duration = Duration::from_secs(600);

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List members with their role, replication lag and last contact with the leader
    #[command(after_help = "\
Examples:
  dragnet cluster members
  dragnet cluster members --json | jq -r 'select(.role == \"learner\").address'")]
    Members,
    /// Bootstrap a new cluster on a node started with --await-bootstrap
    #[command(after_help = "\
The node must have been started with --await-bootstrap (--await-role before release 0.3). It becomes the only voter; \
add other members afterwards.

Example:
  dragnet cluster init 10.0.0.5:7601 --name blue")]
    #[command(alias = "found")]
    Init {
        /// Address of the node
        #[arg(value_name = "HOST:PORT", value_parser = parse::address)]
        node: String,
        /// Cluster name, 1 to 63 characters from a-z, 0-9 and '-' [default: random]
        #[arg(long, default_value = "", hide_default_value = true)]
        name: String,
    },
    /// Add a node to the cluster, and promote it to voter once it has caught up
    #[command(after_help = "\
The node must have been started with --await-bootstrap (--await-role before release 0.3), or be a removed member that \
still has its log. Safe to repeat.

Examples:
  dragnet cluster add 10.0.0.6:7601
  dragnet cluster add 10.0.0.6:7601 --learner")]
    Add {
        /// Address of the node
        #[arg(value_name = "HOST:PORT", value_parser = parse::address)]
        node: String,
        /// Keep the node a non-voting learner
        #[arg(long)]
        learner: bool,
    },
    /// Make a learner a voter, once it has caught up
    #[command(after_help = "Example:\n  dragnet cluster promote 4 --timeout 1m")]
    Promote {
        /// ID or address of the member
        #[arg(value_name = "NODE")]
        node: String,
        /// Time to wait for the learner to catch up, at most 1m
        #[arg(long, alias = "wait", value_name = "DURATION")]
        #[arg(value_parser = parse::positive_duration, default_value = "30s")]
        timeout: Duration,
    },
    /// Remove a member, transferring leadership first if it is the leader
    #[command(alias = "delete")]
    #[command(after_help = "\
The member's process keeps running and can then be stopped. Refused if too few of the remaining voters respond to \
form a quorum.

Examples:
  dragnet cluster remove 3
  dragnet cluster remove 10.0.0.7:7601 --force")]
    Remove {
        /// ID or address of the member
        #[arg(value_name = "NODE")]
        node: String,
        /// Remove the member even if the remaining reachable voters are not a quorum
        #[arg(long)]
        force: bool,
    },
    /// Transfer leadership to another voter
    #[command(after_help = "Examples:\n  dragnet cluster transfer\n  dragnet cluster transfer --to 2")]
    Transfer {
        /// ID or address of the new leader [default: the most up-to-date voter]
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
    },
    /// Trigger a Raft snapshot on the members' local disks
    #[command(after_help = "\
Members also take snapshots automatically, by time and log size.

Examples:
  dragnet cluster snapshot
  dragnet cluster snapshot 10.0.0.5:7601")]
    Snapshot {
        /// Address of the member [default: all members]
        #[arg(value_name = "HOST:PORT", value_parser = parse::address)]
        node: Option<String>,
    },
    /// Check consistency by replaying a follower's Raft log against a reference model
    Check(check::Args),
    /// Garbage-collect old ruleset versions, ended hunts and unreferenced objects
    #[command(alias = "forget")]
    Gc(gc::Args),
    /// List missing and corrupt objects, or adopt new storage after the old storage was lost
    Storage(storage::Args),
    /// Back up the cluster's state to object storage
    #[command(after_help = "\
A backup holds corpora, rulesets and scan progress. Manifests and findings stay in the cluster's object storage. \
Members started with --backup-url back up automatically.

After a lost quorum, --member makes a surviving member write its committed state. Results that it had not received \
are missing, and those files are scanned again.

Examples:
  dragnet cluster backup --to s3://bucket/backups --keep 24
  dragnet cluster backup --to s3://bucket/rescued --member orchestrator-2:7601
  dragnet cluster backups --from s3://bucket/backups")]
    Backup {
        /// Backup location [default: the members' --backup-url]
        #[arg(long, alias = "at", value_name = "URL", default_value = "", hide_default_value = true)]
        to: String,
        /// Number of this cluster's newest backups to keep in the backup location; 0 keeps all
        #[arg(long, value_name = "N", default_value_t = 0)]
        keep: u32,
        /// Member that writes the backup [default: the leader]
        #[arg(long, value_name = "HOST:PORT", value_parser = parse::address)]
        member: Option<String>,
    },
    /// List backups by cluster, newest first
    #[command(after_help = "\
Any member can list backups. Without a quorum, select one with --member.

Examples:
  dragnet cluster backups --from s3://bucket/backups --json
  dragnet cluster backups --from s3://bucket/backups --member orchestrator-2:7601")]
    Backups {
        /// Backup location [default: the members' --backup-url]
        #[arg(long, alias = "at", value_name = "URL", default_value = "", hide_default_value = true)]
        from: String,
        /// Member to query [default: the leader, or any reachable member]
        #[arg(long, value_name = "HOST:PORT", value_parser = parse::address)]
        member: Option<String>,
    },
    /// Show or set tenants' fair-share weights and job quotas
    #[command(after_help = "\
Tenants that compete for workers get scanner time in proportion to their weights. The default weight is 100.

Examples:
  dragnet cluster share                              show all shares
  dragnet cluster share blue --weight 200
  dragnet cluster share blue --max-jobs 50           at most 50 concurrent segments
  dragnet cluster share blue --max-jobs 0            remove the limit")]
    Share {
        /// Tenant to show or change [default: show all]
        #[arg(value_name = "TENANT")]
        tenant: Option<Tenant>,
        /// Weight relative to other tenants, 1 to 10000
        #[arg(long, value_name = "N", requires = "tenant")]
        weight: Option<u32>,
        /// Maximum number of segments scanned concurrently for the tenant; 0 means no limit
        #[arg(long, alias = "most-jobs", value_name = "N", requires = "tenant")]
        max_jobs: Option<u32>,
    },
    /// Restore a backup as a new cluster, on a node started with --await-bootstrap
    #[command(after_help = "\
The node must have been started with --await-bootstrap (--await-role before release 0.3). The new cluster has a new \
name and one voter. Workers reconnect, and unfinished jobs run again. Nodes of the old cluster cannot join the new \
one with their old directories.

API tokens and approved locations that were revoked after the backup stay revoked. The node reads them from the old \
cluster's object storage, and the restore fails if it cannot.

Examples:
  dragnet cluster restore 10.0.0.5:7601 --from s3://bucket/backups
  dragnet cluster restore 10.0.0.5:7601 --from s3://bucket/backups/20261122T201500Z-blue-8123.backup --name green")]
    Restore {
        /// Address of the node
        #[arg(value_name = "HOST:PORT", value_parser = parse::address)]
        node: String,
        /// URL of a backup, or of the location that holds the backups
        #[arg(long, value_name = "URL")]
        from: String,
        /// Use only backups of this cluster, if the location holds backups of several clusters
        #[arg(long, alias = "of", value_name = "NAME", default_value = "", hide_default_value = true)]
        source_cluster: String,
        /// Name of the new cluster [default: random]
        #[arg(long, default_value = "", hide_default_value = true)]
        name: String,
    },
    /// Start a tenant that is on hold because it was restored from another namespace
    #[command(after_help = "\
A tenant on hold can be read, but sends no alerts, writes no tags, polls no feeds and scans nothing. Confirm it only \
after the cluster that was backed up has stopped, or both clusters alert the same receivers. Do not confirm it in a \
restore drill. In Kubernetes, add the tenant to spec.confirmedTenants of the Orchestrator instead.

Example:
  dragnet cluster confirm red")]
    Confirm {
        /// Tenant to start, as `dragnet status` names it
        #[arg(value_name = "TENANT")]
        name: Tenant,
    },
}

pub async fn run(command: Command, ctx: &mut Context) -> Result<()> {
    match command {
        Command::Members => members::show(ctx).await,
        Command::Init { node, name } => join::init(ctx, &node, name).await,
        Command::Add { node, learner } => join::add(ctx, &node, learner).await,
        Command::Promote { node, timeout } => members::promote(ctx, &node, timeout).await,
        Command::Remove { node, force } => members::remove(ctx, &node, force).await,
        Command::Transfer { to } => members::transfer(ctx, to.as_deref()).await,
        Command::Snapshot { node } => backups::snapshot(ctx, node).await,
        Command::Check(args) => check::run(args, ctx).await,
        Command::Gc(args) => gc::run(&args, ctx).await,
        Command::Storage(args) => storage::run(&args, ctx).await,
        Command::Backup { to, keep, member } => backups::create(ctx, to, keep, member).await,
        Command::Backups { from, member } => backups::list(ctx, from, member).await,
        Command::Share { tenant, weight, max_jobs } => shares::run(ctx, tenant, weight, max_jobs).await,
        Command::Confirm { name } => confirm::run(ctx, &name).await,
        Command::Restore { node, from, source_cluster, name } => {
            join::restore(
                ctx,
                &node,
                v1::RestoreRequest { url: from, cluster_id: name, from_cluster_id: source_cluster },
            )
            .await
        }
    }
}

/// Sends a request to the current leader.
async fn call_leader<R: Rpc>(ctx: &Context, operation: &str, time_limit: Duration, request: R) -> Result<R::Response> {
    let response = ctx.cluster.leader().send(time_limit, request).await;
    response.map(Response::into_inner).with_context(|| format!("failed to {operation}"))
}

/// Sends a request to one node, which need not be the leader.
async fn call_node<R: Rpc>(
    ctx: &Context,
    address: &str,
    operation: &str,
    time_limit: Duration,
    request: R,
) -> Result<R::Response> {
    ctx.cluster.dialer().prepare(address).await.with_context(|| format!("failed to {operation}"))?;
    let channel = ctx.cluster.dialer().channel(address)?;
    let response = timeout(time_limit, channel.send(request)).await;
    let response = response.map_err(|_| anyhow!("no response from {address} within {} s", time_limit.as_secs()))?;
    response
        .map(Response::into_inner)
        .map_err(|status| status_error(&status))
        .with_context(|| format!("failed to {operation}"))
}

fn status_error(status: &Status) -> anyhow::Error {
    match protocol::client::identity_hint(status) {
        Some((cluster, node)) => {
            anyhow!("it is already node {node} of cluster {cluster}; to reuse it, restart it with an empty directory")
        }
        None => anyhow!("{}", status.message()),
    }
}

/// Finds a member by ID or address in the leader's status, and returns the status and the member.
async fn find_member(ctx: &Context, node: &str) -> Result<(v1::StatusResponse, v1::Member)> {
    let status = leader_status(ctx).await?;
    let id: Option<u64> = node.parse().ok();
    let is_match = |member: &&v1::Member| Some(member.node_id) == id || member.address == node;
    let found: Vec<_> = status.members.iter().filter(is_match).cloned().collect();
    match found.as_slice() {
        [] => bail!("no member has the ID or address {node}; `dragnet cluster members` lists them"),
        [member] => {
            let member = member.clone();
            Ok((status, member))
        }
        several => {
            let ids: Vec<_> = several.iter().map(|member| member.node_id.to_string()).collect();
            bail!("several members have the address {node}; select one by its ID: {}", ids.join(" or "))
        }
    }
}

/// Returns the leader's status, which includes the member list.
async fn leader_status(ctx: &Context) -> Result<v1::StatusResponse> {
    let status = ctx.cluster.find_leader(REQUEST_TIMEOUT).await?;
    if status.router {
        bail!("this address is a router; to administer a cell, select one of its members with --cluster HOST:PORT");
    }
    Ok(status)
}
