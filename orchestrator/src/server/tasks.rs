//! The long-running tasks of the process.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use openraft::async_runtime::WatchReceiver;
use tokio::{task::JoinSet, time::sleep};
use types::Timestamp;

use super::{Error, remote::GrpcRemote};
use crate::{
    cluster::{Replica, monitor::Monitor},
    config::Config,
    leader::watches::tenants_needing_workers,
    maintenance::{hash_index, reports, retention, scrub, shared_segments, snapshot_policy, too_large},
    node::Node,
    raft::Raft,
    storage,
};

/// Minimum interval between checks of Raft's metrics, which change several times per entry.
const RAFT_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Interval at which events renew the demand for workers.
const DEMAND_INTERVAL: Duration = Duration::from_secs(1);

/// A set of tasks in which any failure ends the process.
#[derive(Default)]
pub(super) struct Tasks(JoinSet<Result<(), Error>>);

impl Tasks {
    /// Spawns a task that returns on its own when the node stops.
    pub(super) fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_fallible(task.map(Ok));
    }

    /// Like [`Self::spawn`], for a task that can fail.
    pub(super) fn spawn_fallible(&mut self, task: impl Future<Output = Result<(), Error>> + Send + 'static) {
        self.0.spawn(task);
    }

    /// Spawns a job that is cancelled when the node stops.
    fn spawn_job<F>(&mut self, node: &Arc<Node>, job: impl FnOnce(Arc<Node>) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (stop, job) = (node.stop.clone(), job(Arc::clone(node)));
        self.spawn(async move {
            stop.run_until_cancelled(job).await;
        });
    }

    /// Spawns the job that keeps cluster time and hands over leadership. `last_write` is the time at which the previous
    /// process last wrote to the log.
    pub(super) fn spawn_monitor(&mut self, node: &Arc<Node>, last_write: Option<Timestamp>) {
        self.spawn_job(node, |node| {
            let Replica { identity, raft, view, .. } = &*node.replica;
            let remote = Box::new(GrpcRemote::new(Arc::clone(&node.replica), Arc::clone(&node.storage)));
            let observations = Arc::clone(&node.observations);
            Monitor::new(identity.node_id, raft.clone(), view.clone(), observations, remote, last_write).run()
        });
    }

    /// Spawns the background jobs for Raft, cluster membership, the audit log and the access ledger.
    pub(super) fn spawn_cluster_jobs(&mut self, node: &Arc<Node>, config: &Config) {
        let (replica, stop, config) = (Arc::clone(&node.replica), node.stop.clone(), config.clone());
        self.spawn_fallible(async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => Ok(()),
                error = raft_failure(&replica.raft) => Err(error),
                fatal = snapshot_policy::snapshot_loop(&replica, &config) => Err(Error::raft(fatal)),
            }
        });
        self.spawn_job(node, |node| async move {
            node.log_versions.negotiate_loop(scheduling::APPROVALS_FORMAT, || node.approvals.migrate()).await
        });
        self.spawn_job(node, |node| async move { node.membership.finish_changes().await });
        self.spawn_job(node, |node| async move { node.audit.run(&node.storage.store).await });
        self.spawn_job(node, |node| async move { Box::pin(node.ledger.run(&node.storage.damage)).await });
    }

    /// Spawns the jobs that verify the storage, rescan files, collect garbage and take backups.
    pub(super) fn spawn_maintenance_jobs(&mut self, node: &Arc<Node>, config: &Config) {
        let rate = config.verify_objects_per_s;
        self.spawn_job(node, |node| async move { storage::probe_loop(&node.storage).await });
        self.spawn_job(node, move |node| async move { scrub::scrub_loop(&node.storage, &node.proposer, rate).await });
        self.spawn_job(node, |node| async move { retention::heartbeat_loop(&node.replica, &node.storage).await });
        self.spawn_job(node, |node| async move { node.cell.prefilter_misses.poll_loop().await });
        self.spawn_job(node, |node| async move { node.cell.assemble_loop().await });
        self.spawn_job(node, |node| async move {
            too_large::poll_loop(&node.replica, &node.storage.store, &node.rescans).await
        });
        self.spawn_job(node, |node| async move {
            shared_segments::poll_loop(&node.replica, &node.storage.store, &node.proposer, &node.metrics).await
        });
        self.spawn_job(node, |node| async move {
            Box::pin(hash_index::poll_loop(&node.storage, &node.proposer, &node.on_demand)).await
        });
        if let Some(delay) = config.retry_failed_after {
            self.spawn_job(node, move |node| async move { node.rescans.retry_failed_files(delay).await });
        }
        if let Some(interval) = config.check_interval {
            self.spawn_job(node, move |node| async move { node.consistency_check.check_loop(interval).await });
        }
        self.spawn_job(node, |node| async move { node.pins.poll_loop().await });
        self.spawn_job(node, |node| async move { Box::pin(reports::poll_loop(&node.replica, &node.proposer)).await });
        if let Some(period) = config.retention {
            self.spawn_job(node, move |node| async move { node.retention.gc_loop(period).await });
        }
        self.spawn_job(node, |node| async move { Box::pin(node.retention.replaced_loop()).await });
        if let Some(schedule) = config.backup.clone() {
            // Do not cancel this task on shutdown, so that a running backup can finish.
            let node = Arc::clone(node);
            self.spawn(async move { node.backups.backup_loop(schedule, &node.stop).await });
        }
    }

    /// Spawns the jobs for verdicts, alerts, feeds and read estimates. They are idle unless the node is the leader.
    pub(super) fn spawn_outbound_jobs(&mut self, node: &Arc<Node>) {
        self.spawn_job(node, |node| async move { Box::pin(node.alerts.run()).await });
        self.spawn_job(node, |node| async move {
            Box::pin(crate::verdicts::run(&node.replica, &node.proposer, &node.storage.store)).await
        });
        self.spawn_job(node, |node| async move { Box::pin(node.feeds.run()).await });
        self.spawn_job(node, |node| async move { Box::pin(node.read_budgets.run()).await });
    }

    /// Spawns the job that records the demand for workers that events cause, and drops expired demand.
    pub(super) fn spawn_demand_job(&mut self, node: &Arc<Node>) {
        self.spawn_job(node, |node| async move {
            loop {
                sleep(DEMAND_INTERVAL).await;
                node.on_demand.prune_demand();
                if node.replica.raft.is_leader() {
                    let tenants = node.replica.view.read(|state| tenants_needing_workers(state, &node.metrics.events));
                    for tenant in &tenants {
                        node.on_demand.wake(tenant);
                    }
                }
            }
        });
    }

    /// Waits until a task fails or panics, and returns its error.
    pub(super) async fn failure(&mut self) -> Error {
        loop {
            match self.0.join_next().await {
                Some(Ok(Ok(()))) => {} // a task such as joining the cluster may finish normally
                Some(Ok(Err(error))) => return error,
                Some(Err(error)) => return Error::Task { reason: error.to_string() },
                None => return std::future::pending().await,
            }
        }
    }

    /// Waits until all tasks have ended, and ignores their errors.
    pub(super) async fn join_all(&mut self) {
        while self.0.join_next().await.is_some() {}
    }
}

/// Waits until Raft fails fatally, for example on a full disk.
async fn raft_failure(raft: &Raft) -> Error {
    let mut metrics = raft.metrics();
    loop {
        if let Err(fatal) = &metrics.borrow_watched().running_state {
            return Error::raft(fatal);
        }
        sleep(RAFT_POLL_INTERVAL).await;
        if metrics.changed().await.is_err() {
            return Error::raft("its core task has exited");
        }
    }
}
