//! Starts and stops the processes of a local cluster in the right order.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context as _, Result, bail};
use protocol::{dialer::Dialer, v1};
use tokio::time::{Instant, sleep};
use url::Url;

use super::{
    group::ProcessGroup,
    kv::{self, KvConfig},
    layout::{Layout, Settings},
    metrics::Targets,
    process::StatusCallback,
    site,
    specs::{self, Member, StartMode, Worker},
};

/// Time to wait for the remaining members of an existing cluster once a majority is ready.
const STRAGGLER_TIMEOUT: Duration = Duration::from_secs(10);
const WORKER_PROCESS: &str = "scan-worker";

/// The configuration of a local cluster.
#[derive(Debug)]
pub(crate) struct ClusterConfig {
    pub(crate) layout: Layout,
    pub(crate) settings: Settings,
    pub(crate) scanners: usize,
    pub(crate) kv: KvConfig,
    /// The URL of the web UI, to which alerts link.
    pub(crate) web_url: Option<Url>,
}

/// The running processes of a local cluster.
pub(crate) struct LocalCluster {
    config: ClusterConfig,
    processes: ProcessGroup,
}

impl LocalCluster {
    pub(crate) fn new(config: ClusterConfig, on_status: StatusCallback) -> Self {
        Self { config, processes: ProcessGroup::new(on_status) }
    }

    pub(crate) fn config(&self) -> &ClusterConfig {
        &self.config
    }

    /// Sets the datasets to serve. Must be called before `start`.
    pub(crate) fn set_datasets(&mut self, settings: Settings, kv: KvConfig) {
        (self.config.settings, self.config.kv) = (settings, kv);
    }

    /// Sets the web UI's URL, which is used for links in alerts. Must be called before `start`.
    pub(crate) fn set_web_url(&mut self, url: Option<Url>) {
        self.config.web_url = url;
    }

    /// Starts all processes, and returns once a leader is elected and the worker is connected.
    ///
    /// After an error or cancellation, started processes keep running until [`LocalCluster::stop`] is called.
    pub(crate) async fn start(&mut self) -> Result<()> {
        if self.config.settings.is_site() {
            return site::start(&mut self.config, &mut self.processes).await;
        }
        let members = self.config.settings.orchestrators;
        let is_restart = self.config.settings.bootstrapped;
        if is_restart {
            // Save an increased member count first. If this start is interrupted, new members may already be voters.
            self.config.layout.save(&self.config.settings)?;
            (1..=members).try_for_each(|member| self.start_orchestrator(member, StartMode::Join))?;
        } else {
            self.start_orchestrator(1, StartMode::Bootstrap)?;
            self.processes
                .wait_for(wait_ready(self.config.settings.addresses()[..1].to_vec()), &orchestrator_name(1))
                .await?;
            self.config.settings.bootstrapped = true;
            self.config.layout.save(&self.config.settings)?;
            (2..=members).try_for_each(|member| self.start_orchestrator(member, StartMode::Join))?;
        }
        let straggler_timeout = is_restart.then_some(STRAGGLER_TIMEOUT);
        let ready = wait_members(self.config.settings.addresses(), straggler_timeout);
        let missing = self.processes.wait_for(ready, &orchestrator_name(1)).await?;
        for member in missing {
            let (name, dir) = (orchestrator_name(member), self.config.layout.orchestrator(member));
            self.processes.report(&format!(
                "{name} has not joined or is not ready; continuing without it. If this persists, stop the cluster, \
                 remove {}, and start again",
                dir.display()
            ));
        }
        specs::kv_servers(&self.config)?.into_iter().for_each(|spec| self.processes.spawn(spec));
        let ClusterConfig { layout, settings, .. } = &self.config;
        let worker =
            Worker { name: WORKER_PROCESS.to_owned(), home: layout, index: 0, addresses: &settings.addresses() };
        self.processes.spawn(specs::worker(&self.config, worker)?);
        self.processes.wait_for(wait_worker(self.config.settings.addresses()), WORKER_PROCESS).await
    }

    /// Waits until a process fails permanently, and returns the error.
    pub(crate) async fn failed(&self) -> anyhow::Error {
        self.processes.failed().await
    }

    /// Stops the worker, the key-value servers, the followers and then the leader. This order causes the least
    /// disruption.
    pub(crate) async fn stop(&self) {
        if self.config.settings.is_site() {
            return site::stop(&self.config, &self.processes).await;
        }
        self.processes.stop(&[WORKER_PROCESS.to_owned()]).await;
        let servers: Vec<_> = (1..=self.config.kv.servers()).map(kv::server_name).collect();
        self.processes.stop(&servers).await;
        let leader = self.leader().await.map(orchestrator_name);
        let members = (1..=self.config.settings.orchestrators).map(orchestrator_name);
        let (leaders, followers): (Vec<_>, Vec<_>) = members.partition(|name| Some(name) == leader.as_ref());
        self.processes.stop(&followers).await;
        self.processes.stop(&leaders).await;
    }

    /// Kills all remaining processes immediately.
    pub(crate) async fn kill(&self) {
        self.processes.kill_all().await;
    }

    /// Returns the leader's member number, counting from 1.
    pub(crate) async fn leader(&self) -> Option<u16> {
        let addresses = self.config.settings.addresses();
        let status = leader_status(&addresses).await?;
        let index = addresses.iter().position(|address| *address == status.leader_address)?;
        u16::try_from(index + 1).ok()
    }

    /// Returns the IDs of the running processes by name.
    pub(crate) fn pids(&self) -> BTreeMap<String, u32> {
        self.processes.pids()
    }

    pub(super) fn metrics_targets(&self) -> Targets {
        self.processes.metrics_targets()
    }

    /// Kills a member with SIGKILL and returns its PID. The member is not restarted until [`Self::restart_member`] is
    /// called.
    ///
    /// An automatic restart could prevent a failover, because a leader that is back within 1 s may keep its leadership.
    pub(crate) fn kill_member(&self, member: u16) -> Result<u32> {
        self.processes.kill_and_hold(&orchestrator_name(member))
    }

    /// Restarts a member that `kill_member` killed.
    pub(crate) fn restart_member(&self, member: u16) {
        self.processes.resume(&orchestrator_name(member));
    }

    fn start_orchestrator(&mut self, member: u16, mode: StartMode) -> Result<()> {
        let ClusterConfig { layout, settings, .. } = &self.config;
        let addresses = settings.addresses();
        let member = Member { name: orchestrator_name(member), home: layout, number: member, addresses: &addresses };
        self.processes.spawn(specs::orchestrator(&self.config, member, mode)?);
        Ok(())
    }
}

pub(crate) fn orchestrator_name(member: u16) -> String {
    format!("orchestrator-{member}")
}

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Waits until every address reports that it is ready.
pub(super) async fn wait_ready(addresses: Vec<String>) {
    for address in addresses {
        while !member_status(&address).await.is_ok_and(|status| status.ready) {
            sleep(POLL_INTERVAL).await;
        }
    }
}

/// Waits until every member is ready and is a Raft voter. Once a majority is ready, waits at most `straggler_timeout`
/// for the rest. Returns the members that are still missing, numbered from 1.
async fn wait_members(addresses: Vec<String>, straggler_timeout: Option<Duration>) -> Vec<u16> {
    let mut last_without_quorum = Instant::now();
    loop {
        let responses = futures::future::join_all(addresses.iter().map(|address| member_status(address))).await;
        let missing = missing_members(&addresses, &responses);
        if missing.len() * 2 >= addresses.len() {
            last_without_quorum = Instant::now();
        }
        if missing.is_empty()
            || straggler_timeout.is_some_and(|straggler_timeout| last_without_quorum.elapsed() >= straggler_timeout)
        {
            return missing;
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the numbers of the members that are not ready, or are not voters according to the leader. Members are
/// numbered from 1.
///
/// A member whose voters are changing is not ready: the cluster may not yet survive the loss of another one.
fn missing_members(addresses: &[String], responses: &[Result<v1::StatusResponse>]) -> Vec<u16> {
    let leader = newest_leader(responses.iter().flatten());
    let votes = |address: &String| {
        leader.is_some_and(|leader| leader.members.iter().any(|member| member.voter && member.address == *address))
    };
    let is_missing = |(_, (address, response)): &(u16, (&String, &Result<v1::StatusResponse>))| {
        !votes(address) || !response.as_ref().is_ok_and(|status| status.ready && !status.voters_change)
    };
    (1..).zip(addresses.iter().zip(responses)).filter(is_missing).map(|(member, _)| member).collect()
}

/// Waits until a worker has a session with the leader.
pub(super) async fn wait_worker(addresses: Vec<String>) {
    while leader_status(&addresses).await.is_none_or(|status| status.sessions == 0) {
        sleep(POLL_INTERVAL).await;
    }
}

/// Returns the leader's status, or `None` if there is no leader.
pub(crate) async fn leader_status(addresses: &[String]) -> Option<v1::StatusResponse> {
    let responses = futures::future::join_all(addresses.iter().map(|address| member_status(address))).await;
    newest_leader(responses.iter().flatten()).cloned()
}

/// Returns the leader with the highest term. Just after a failover, the old leader may still report itself as leader.
fn newest_leader<'a>(responses: impl Iterator<Item = &'a v1::StatusResponse>) -> Option<&'a v1::StatusResponse> {
    let leads = |status: &&v1::StatusResponse| status.node_id != 0 && status.leader_id == status.node_id;
    responses.filter(leads).max_by_key(|status| status.term)
}

/// Waits until a member other than `killed` is the leader. Returns the new leader's number, counting from 1, and the
/// elapsed time.
pub(crate) async fn wait_other_leader(addresses: &[String], killed: u16, timeout: Duration) -> Result<(u16, Duration)> {
    let started = Instant::now();
    let others: Vec<_> =
        (1_u16..).zip(addresses).filter(|(member, _)| *member != killed).map(|(_, address)| address.clone()).collect();
    while started.elapsed() < timeout {
        if let Some(status) = leader_status(&others).await
            && let Some(index) = addresses.iter().position(|address| *address == status.leader_address)
        {
            return Ok((u16::try_from(index + 1).context("too many members")?, started.elapsed()));
        }
        sleep(Duration::from_millis(20)).await;
    }
    bail!("no new leader was elected within {} s", timeout.as_secs())
}

/// Returns a local member's status. Needs no certificate, because local clusters authenticate by Unix user.
pub(crate) async fn member_status(address: &str) -> Result<v1::StatusResponse> {
    Ok(client::member_status(&Dialer::default(), address).await?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn member_in_joint_consensus_is_not_ready() {
        let addresses = ["a", "b", "c"].map(str::to_owned);
        let voters = addresses.clone().map(|address| v1::Member { address, voter: true, ..v1::Member::default() });
        let ready = v1::StatusResponse { leader_id: 1, ready: true, members: voters.into(), ..Default::default() };
        let responses =
            [1, 2, 3].map(|node_id| Ok(v1::StatusResponse { node_id, voters_change: node_id == 2, ..ready.clone() }));
        assert_eq!(missing_members(&addresses, &responses), [2]);
    }
}
