//! Three orchestrators and a worker, whose data outlives them. Only a cluster of several members can have an election.

use std::{path::Path, time::Duration};

use anyhow::{Context, Result};
use tokio::runtime::Runtime;
use types::Tenant;

use crate::launcher::{LocalCluster, Options, Programs};

const LEADER_TIMEOUT: Duration = Duration::from_secs(120);
/// Settings with which the optional jobs run during the measurement.
const JOB_FLAGS: [&str; 6] = ["--backup-interval", "30s", "--check-interval", "1m", "--retention", "5m"];

pub(super) struct Leader {
    pub(super) address: String,
    pub(super) term: u64,
}

/// Starts a new cluster in `dir`, or the one that is there.
pub(super) fn start(dir: &Path) -> Result<LocalCluster> {
    let mut cluster = LocalCluster::open(Programs::Built, 3, dir)?;
    let options = Options::default()
        .flag("--backup-url", format!("file://{}/backups", dir.display()))
        .flag("--keyring", cluster.keyring()?)
        .args(&JOB_FLAGS);
    cluster.start_members(options)?;
    cluster.start_worker(&Options::default().flag("--name", "bench"))?;
    cluster.wait_for_worker()?;
    Ok(cluster)
}

pub(super) fn client(cluster: &LocalCluster) -> client::Cluster {
    client::Cluster::new(cluster.addresses.clone(), Tenant::default())
}

pub(super) fn leader(cluster: &LocalCluster, runtime: &Runtime) -> Result<Leader> {
    let status = runtime.block_on(async { client(cluster).find_leader(LEADER_TIMEOUT).await })?;
    let leader = status.members.into_iter().find(|member| member.leader).context("there is no leader")?;
    Ok(Leader { address: leader.address, term: status.term })
}
