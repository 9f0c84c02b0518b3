//! The state of a running member, shared by its services and background tasks.

use std::{
    collections::BTreeSet,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use openraft::{Instant as _, async_runtime::WatchReceiver};
use protocol::dialer::Dialer;
use store::Store;
use tokio::{sync::Mutex, time::interval};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{audit::{AuditLog, reads::ReadAuditDedup}, maintenance::backup, leader::{dataset_warnings::DatasetWarnings, self, on_demand}, cluster::{identity::Identity, log_version::NegotiatedVersion, readiness::LastLeaderContact, state_digest::StateDigests}, metrics::Metrics, raft::{HEARTBEAT, Raft, log_store::LogStore, machine::StateView}, storage::{Adoption, Damage, health::StorageHealth}};

pub(crate) struct Node {
    pub(crate) identity: Identity,
    pub(crate) raft: Raft,
    pub(crate) view: StateView,
    pub(crate) log: LogStore,
    pub(crate) driver: leader::Handle,
    pub(crate) store: Store,
    pub(crate) adoption: Adoption,
    pub(crate) damage: Damage,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) digests: StateDigests,
    pub(crate) backups: backup::BackupRunner,
    pub(crate) dataset_warnings: DatasetWarnings,
    pub(crate) negotiated_version: Arc<NegotiatedVersion>,
    pub(crate) on_demand: on_demand::Dispatcher,
    pub(crate) read_audit: ReadAuditDedup,
    pub(crate) audit: AuditLog,
    /// Opens connections to other members.
    pub(crate) dialer: Dialer,
    /// Name of the authentication mode.
    pub(crate) auth_mode: &'static str,
    pub(crate) storage_health: StorageHealth,
    /// The `host:port` that this node advertises.
    pub(crate) advertise: String,
    pub(crate) leader_contact: LastLeaderContact,
    /// Whether this process has ever seen itself in the membership.
    pub(crate) was_member: AtomicBool,
    /// Serializes membership changes, because each is computed from the current members.
    pub(crate) membership: Arc<Mutex<()>>,
    /// Serializes pushes of the same sources, so that all get the units of the first. Sharded by digest.
    pub(crate) artifact_locks: [Mutex<()>; 16],
    /// Cancelled on shutdown to end every stream and task.
    pub(crate) stop: CancellationToken,
    /// Per-connection tasks, which are joined on shutdown.
    pub(crate) tasks: TaskTracker,
}

/// A member in the last known membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: u64,
    pub(crate) address: String,
    pub(crate) voter: bool,
}

impl Node {
    /// Returns the leader's ID and address, if known.
    pub(crate) fn leader(&self) -> Option<(u64, String)> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let id = metrics.current_leader?;
        let node = metrics.membership_config.membership().get_node(&id)?;
        Some((id, node.addr.clone()))
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        let metrics = self.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        let membership = metrics.membership_config.membership();
        let voters: BTreeSet<u64> = membership.voter_ids().collect();
        let nodes = membership.nodes();
        nodes.map(|(id, node)| Member { id: *id, address: node.addr.clone(), voter: voters.contains(id) }).collect()
    }

    /// Transfers leadership to `to`, or to the most up-to-date voter. Returns the ID of the target.
    pub(crate) async fn transfer_leadership(&self, to: Option<u64>, deadline: Duration) -> Result<u64, String> {
        let own = self.identity.node_id;
        let voters = self.members().into_iter().filter(|member| member.voter && member.id != own);
        let voters: Vec<u64> = voters.map(|member| member.id).collect();
        let to = match to {
            Some(to) if to == own && self.raft.is_leader() => return Ok(own),
            Some(to) if voters.contains(&to) => to,
            Some(to) => return Err(format!("node {to} is no other voter")),
            None => self.most_up_to_date(&voters).ok_or("there is no other voter that answers")?,
        };
        self.raft.trigger().transfer_leader(to).await.map_err(|error| error.to_string())?;
        let wait = self.raft.wait(Some(deadline));
        let transferred = wait.metrics(|metrics| metrics.current_leader.is_some_and(|id| id != own), "another leader");
        tokio::select! {
            transferred = transferred => transferred.map(|_| to).map_err(|error| error.to_string()),
            () = self.all_voters_unreachable(&voters) => Err("the other voters have gone".to_owned()),
        }
    }

    /// Completes when this leader has had no recent response from any of `voters`. Never completes on a follower.
    async fn all_voters_unreachable(&self, voters: &[u64]) {
        let mut tick = interval(HEARTBEAT);
        loop {
            tick.tick().await;
            if self.raft.is_leader() && !voters.iter().any(|voter| self.responded_recently(*voter)) {
                return;
            }
        }
    }

    /// Returns whether a voter responded within the last 4 heartbeat intervals.
    fn responded_recently(&self, voter: u64) -> bool {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let last_contact = metrics
            .heartbeat
            .as_ref()
            .and_then(|last_contact| last_contact.get(&voter)?.as_ref().map(|at| at.elapsed()));
        last_contact.is_some_and(|elapsed| elapsed < HEARTBEAT * 4)
    }

    fn most_up_to_date(&self, voters: &[u64]) -> Option<u64> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let replication = metrics.replication.as_ref()?;
        let last_contact = metrics.heartbeat.as_ref()?;
        // Break ties by the most recent response.
        let at = |id: &u64| last_contact.get(id).and_then(|at| at.as_ref()).map(|at| **at);
        voters
            .iter()
            .copied()
            .filter(|voter| self.responded_recently(*voter))
            .max_by_key(|id| (replication.get(id).copied().flatten().map(|id| id.index), at(id)))
    }
}
