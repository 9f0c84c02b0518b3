//! Collects the version, settings, metrics and recent log lines of members and workers, through the cluster's API.

use std::{cmp::Reverse, collections::BTreeSet, time::Duration};

use anyhow::{Context as _, Result, anyhow};
use client::{Cluster, member_status};
use futures::{StreamExt as _, future::join_all, stream};
use protocol::v1;
use tokio::time::timeout;
use tonic::Code;

use super::bundle::Bundle;

/// Number of workers that are included by default.
const MAX_WORKERS: usize = 20;
const CONCURRENT_REQUESTS: usize = 4;
const TIMEOUT: Duration = Duration::from_secs(10);

/// A process, and the member through which it is reached.
struct Target {
    /// The process's directory in the bundle.
    name: String,
    address: String,
    /// Empty for the member itself.
    worker: String,
}

pub(super) async fn collect(cluster: &Cluster, workers: &[String], bundle: &mut Bundle) -> Result<()> {
    let targets = find_targets(cluster, workers, bundle).await;
    let requests = targets.iter().map(|target| async move { (&target.name, request(cluster, target).await) });
    let mut responses = stream::iter(requests).buffered(CONCURRENT_REQUESTS);
    while let Some((name, response)) = responses.next().await {
        match response {
            Ok(diagnostics) => add(bundle, name, diagnostics)?,
            Err(error) => bundle.fail(format!("the settings, metrics and logs of {name}"), &error),
        }
    }
    Ok(())
}

async fn find_targets(cluster: &Cluster, wanted: &[String], bundle: &mut Bundle) -> Vec<Target> {
    let addresses = cluster.addresses();
    let statuses = join_all(addresses.iter().map(|address| member_status(cluster.dialer(), address))).await;
    let reached: Vec<_> = addresses.iter().zip(statuses).filter_map(|(at, status)| Some((at, status.ok()?))).collect();
    let newest = reached.iter().map(|(_, status)| status).max_by_key(|status| (status.term, status.applied_index));
    let all = || "the settings, metrics and logs that members and workers report".to_owned();
    let Some(newest) = newest else {
        bundle.skip(all(), "no member responded; add log files with --logs");
        return Vec::new();
    };
    if newest.router {
        bundle.skip(all(), "a router does not forward the request; run the command for each cell with --cluster");
        return Vec::new();
    }
    // The address that the user gave may be the only one that works from here.
    let address_of = |member: &v1::Member| {
        let given = reached.iter().find(|(_, status)| status.node_id == member.node_id);
        given.map_or(&member.address, |(address, _)| *address).clone()
    };
    let member_target = |member: &v1::Member| Target {
        name: format!("node-{}", member.node_id),
        address: address_of(member),
        worker: String::new(),
    };
    let mut targets: Vec<_> = newest.members.iter().map(member_target).collect();
    let Some(leader) = newest.members.iter().find(|member| member.node_id == newest.leader_id) else {
        bundle.skip("the settings, metrics and logs of workers".to_owned(), "the cluster has no leader");
        return targets;
    };
    for worker in select_workers(&newest.open_sessions, wanted, bundle) {
        targets.push(Target { name: format!("worker-{worker}"), address: address_of(leader), worker });
    }
    targets
}

fn select_workers(sessions: &[v1::SessionInfo], wanted: &[String], bundle: &mut Bundle) -> BTreeSet<String> {
    if !wanted.is_empty() {
        return wanted.iter().cloned().collect();
    }
    if sessions.len() > MAX_WORKERS {
        bundle.skip(format!("{} of the workers", sessions.len() - MAX_WORKERS), "select them with --worker");
    }
    let mut sessions: Vec<_> = sessions.iter().collect();
    sessions.sort_by_key(|session| Reverse(session.leases));
    sessions.iter().take(MAX_WORKERS).map(|session| session.worker.clone()).collect()
}

async fn request(cluster: &Cluster, Target { address, worker, .. }: &Target) -> Result<v1::Diagnostics> {
    let dialer = cluster.dialer();
    dialer.prepare(address).await?;
    let channel = dialer.channel(address)?;
    let response = timeout(dialer.timeout(TIMEOUT), channel.send(v1::DiagnoseRequest { worker: worker.clone() }));
    match response.await.context("the member did not respond")? {
        Ok(response) => response.into_inner().diagnostics.context("the response is empty"),
        Err(status) if status.code() == Code::Unimplemented => {
            Err(anyhow!("unsupported by the member's release; add log files with --logs"))
        }
        Err(status) => Err(status.into()),
    }
}

fn add(bundle: &mut Bundle, name: &str, diagnostics: v1::Diagnostics) -> Result<()> {
    let v1::Diagnostics { program_version, settings, metrics, log_lines } = diagnostics;
    bundle.add_lines(&["processes", name, "version.txt"], &[program_version])?;
    bundle.add_lines(&["processes", name, "settings.txt"], &settings)?;
    bundle.add_lines(&["processes", name, "recent.log"], &log_lines)?;
    let Some(metrics) = metrics else {
        bundle.skip(format!("the metrics of {name}"), "they are too large; add its port with --metrics");
        return Ok(());
    };
    bundle.add(&["processes", name, "metrics.txt"], &metrics)
}
