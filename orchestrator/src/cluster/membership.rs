//! Adds, promotes and removes members. Changes are serialized and safe to retry.
//!
//! Adding or removing one voter takes one log entry. Replacing one takes two (joint consensus), and must not be left
//! halfway. Between them, every commit needs a majority of both the old and the new voters, so one failure can stall a
//! cluster of three. The second step therefore runs even if the caller disconnects, and the next leader completes it if
//! this one fails.

use std::{collections::BTreeSet, fmt::Display, sync::Arc, time::Duration};

use openraft::{BasicNode, ChangeMembers};
use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    time::{Instant, sleep, timeout},
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::{Code, Status};

use super::{LogVersions, Member, Replica};
use crate::jobs::Failure;

/// Timeout for a learner to catch up. If it expires, the joining node retries its request.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a membership change, which needs up to two commits.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum lag, in entries, at which a learner can be promoted. On a busy cluster the lag never reaches 0.
const MAX_PROMOTION_LAG: u64 = 1_000;
const LAG_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Time without contact after which a voter counts as unreachable.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(5);

/// The membership lock, held until a change is committed or rejected.
type ChangeGuard = OwnedMutexGuard<()>;

/// Changes the set of voters and learners. Leader only.
pub(crate) struct Membership {
    replica: Arc<Replica>,
    log_versions: Arc<LogVersions>,
    /// The tasks that run membership changes, so that a change continues if its caller disconnects.
    tasks: TaskTracker,
    stop: CancellationToken,
    /// Serializes membership changes, because each change is computed from the current set of members.
    lock: Arc<Mutex<()>>,
}

impl Membership {
    pub(crate) fn new(
        replica: Arc<Replica>,
        log_versions: Arc<LogVersions>,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        Self { replica, log_versions, tasks, stop, lock: Arc::default() }
    }

    /// Adds a node as a learner, and returns once that is committed.
    pub(crate) async fn add_learner(&self, id: u64, address: String) -> Result<(), Status> {
        let _guard = self.lock_changes().await?;
        match self.replica.member(id) {
            Some(member) if member.address == address => return Ok(()),
            Some(Member { address, .. }) => {
                let text = format!("node {id} is already a member at {address}; remove it first");
                return Err(Status::already_exists(text));
            }
            None => match self.log_versions.check_joining_node(id, &address).await {
                Err(status) if status.code() != Code::Unavailable => return Err(status),
                Ok(()) | Err(_) => {} // the format is checked again before promotion
            },
        }
        tracing::info!(node_id = id, address, "adding learner");
        with_change_timeout(self.replica.raft.add_learner(id, BasicNode::new(&address), false)).await.map(drop)
    }

    /// Adds a node as a learner, promotes it, and removes any previous member with the same address.
    pub(crate) async fn add_voter(&self, id: u64, address: String) -> Result<(), Status> {
        let failed = |error: &dyn Display| Status::unavailable(format!("cannot add node {id} yet: {error}"));
        let mut guard = self.lock_changes().await?;
        let members = self.replica.members();
        let voters = voter_ids(&members);
        let replaced = members.iter().filter(|member| member.address == address && member.id != id);
        let replaced: BTreeSet<u64> = replaced.map(|member| member.id).collect();
        if !voters.contains(&id) {
            self.log_versions.check_joining_node(id, &address).await?;
            let learner = self.replica.raft.add_learner(id, BasicNode::new(&address), true);
            match timeout(CATCH_UP_TIMEOUT, learner).await {
                Ok(added) => added.map_err(|error| failed(&error))?,
                Err(_) => return Err(failed(&"timed out waiting for it to catch up")),
            };
        }
        let desired: BTreeSet<u64> = voters.difference(&replaced).copied().chain([id]).collect();
        if desired != voters {
            tracing::info!(node_id = id, address, ?desired, "changing voters");
            guard = self.change(guard, desired, false).await?;
        }
        let stale: BTreeSet<u64> =
            self.replica.members().iter().map(|member| member.id).filter(|id| replaced.contains(id)).collect();
        if !stale.is_empty() {
            self.change(guard, ChangeMembers::RemoveNodes(stale), false).await?;
        }
        Ok(())
    }

    /// Promotes a learner once it has caught up, replacing any previous voter with the same address.
    pub(crate) async fn promote(&self, id: u64, max_wait: Duration) -> Result<(), Status> {
        let deadline = Instant::now() + max_wait;
        loop {
            if self.voters_after_promotion(id)?.is_none() {
                return Ok(());
            }
            match self.replica.lag(id) {
                Some(lag) if lag <= MAX_PROMOTION_LAG => break,
                lag if Instant::now() >= deadline => {
                    let behind =
                        lag.map_or("it has not responded yet".to_owned(), |lag| format!("{lag} entries behind"));
                    return Err(Status::failed_precondition(format!("node {id} has not caught up: {behind}")));
                }
                _ => sleep(LAG_POLL_INTERVAL).await,
            }
            self.replica.ensure_leader().await?;
        }
        if let Some(Member { address, .. }) = self.replica.member(id) {
            self.log_versions.check_joining_node(id, &address).await?;
        }
        let guard = self.lock_changes().await?;
        let Some(desired) = self.voters_after_promotion(id)? else { return Ok(()) };
        tracing::info!(node_id = id, ?desired, "promoting learner to voter");
        self.change(guard, desired, false).await.map(drop)
    }

    /// Returns the voters after the promotion of node `id`, which replaces any voter with the same address. Returns
    /// `None` if the voters would not change.
    fn voters_after_promotion(&self, id: u64) -> Result<Option<BTreeSet<u64>>, Status> {
        let members = self.replica.members();
        let own = members.iter().find(|member| member.id == id).ok_or_else(|| unknown_member(id))?;
        let others = members.iter().filter(|member| member.voter && member.address != own.address);
        let desired: BTreeSet<u64> = others.map(|member| member.id).chain([id]).collect();
        Ok(Some(desired).filter(|desired| *desired != voter_ids(&members)))
    }

    /// Removes a member. Fails if the member is the leader.
    ///
    /// Removing a voter requires that a majority of the remaining voters is reachable, unless `force` is set.
    pub(crate) async fn remove(&self, id: u64, force: bool) -> Result<(), Status> {
        let guard = self.lock_changes().await?;
        let members = self.replica.members();
        let Some(member) = members.iter().find(|member| member.id == id) else {
            return Ok(());
        };
        if id == self.replica.identity.node_id {
            return Err(Status::failed_precondition(format!("node {id} is the leader; transfer leadership first")));
        }
        let voters = voter_ids(&members);
        if !member.voter {
            tracing::info!(node_id = id, "removing learner");
            return self.change(guard, ChangeMembers::RemoveNodes([id].into()), true).await.map(drop);
        }
        let remaining: BTreeSet<u64> = voters.into_iter().filter(|voter| *voter != id).collect();
        let reachable = remaining.iter().filter(|voter| self.is_reachable(**voter)).count();
        if !force && reachable <= remaining.len() / 2 {
            return Err(Status::failed_precondition(format!(
                "removing node {id} would lose quorum: only {reachable} of the {} remaining voters are reachable; \
                 restart the unreachable voters first, or force the removal",
                remaining.len()
            )));
        }
        tracing::info!(node_id = id, ?remaining, "removing voter");
        self.change(guard, remaining, false).await.map(drop)
    }

    async fn lock_changes(&self) -> Result<ChangeGuard, Status> {
        let guard = timeout(CHANGE_TIMEOUT, Arc::clone(&self.lock).lock_owned()).await;
        guard.map_err(|_| {
            Status::unavailable(
                "another membership change is in progress; check that a majority of voters is reachable",
            )
        })
    }

    /// Changes the membership in a separate task. The change therefore completes even if the caller cancels between the
    /// two steps of joint consensus.
    async fn change(
        &self,
        guard: ChangeGuard,
        members: impl Into<ChangeMembers<u64, BasicNode>>,
        retain: bool,
    ) -> Result<ChangeGuard, Status> {
        let (raft, stop, members) = (self.replica.raft.clone(), self.stop.clone(), members.into());
        let change = self.tasks.spawn(async move {
            tokio::select! {
                changed = raft.change_membership(members, retain) => {
                    changed.map(|_| guard).map_err(|error| error.to_string())
                }
                () = stop.cancelled() => Err("this node is stopping".to_owned()),
            }
        });
        with_change_timeout(async { change.await.map_err(|error| error.to_string())? }).await
    }

    fn is_reachable(&self, id: u64) -> bool {
        self.replica.time_since_contact(id).is_some_and(|elapsed| elapsed < UNREACHABLE_AFTER)
    }

    /// Completes an unfinished joint consensus, unless a change is running. Leader only.
    pub(crate) async fn finish_change(&self) -> Result<(), Failure> {
        if let Ok(guard) = Arc::clone(&self.lock).try_lock_owned()
            && self.replica.is_joint_consensus()
        {
            tracing::info!("completing an interrupted membership change");
            self.change(guard, ChangeMembers::AddVoterIds(BTreeSet::new()), false).await?;
        }
        Ok(())
    }
}

fn voter_ids(members: &[Member]) -> BTreeSet<u64> {
    members.iter().filter(|member| member.voter).map(|member| member.id).collect()
}

fn unknown_member(id: u64) -> Status {
    Status::not_found(format!("there is no member with ID {id}"))
}

async fn with_change_timeout<T, E: Display>(change: impl Future<Output = Result<T, E>>) -> Result<T, Status> {
    match timeout(CHANGE_TIMEOUT, change).await {
        Ok(Ok(changed)) => Ok(changed),
        Ok(Err(error)) => Err(Status::unavailable(format!("failed to change the membership: {error}"))),
        Err(_) => Err(Status::unavailable(
            "timed out committing the membership change; check that a majority of voters is reachable",
        )),
    }
}
