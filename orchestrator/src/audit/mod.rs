//! Writes and reads the audit log.
//!
//! ```text
//! a command with its record ───────────────────┐
//! a denied call ──► backlog ──► the leader ────┴─► Raft log ──► state ──► archive in object storage
//!                                                                 └────────────┴──► reader
//! ```
//! `scheduling` defines the records and decides which of them stay in the state.

mod archive;
mod backlog;
mod denials;
mod gaps;
mod reader;
mod reads;

use std::{
    sync::{Arc, Mutex, atomic::AtomicU64},
    time::Duration,
};

use futures::future::join_all;
use protocol::v1::{RaftRequest, raft_client::RaftClient};
use scheduling::{AuditAction, Command};
use tokio::{
    sync::Notify,
    time::{Instant, timeout},
};
use tonic::Status;
use types::Lock as _;

use crate::{
    cluster::{LogVersions, Replica},
    jobs::{Failure, Pass},
    proposer::{Proposer, actions::log},
    raft::codec,
};
use backlog::Backlog;
pub(crate) use denials::record_denials;
pub(crate) use reader::{read, until_stopped};
pub(crate) use reads::ReadAudit;

/// Timeout for sending the queued audit records at shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time before queued audit records are sent to the leader.
const DELIVERY_INTERVAL: Duration = Duration::from_secs(1);

/// The audit log writer. Records actions that have no Raft command of their own, such as denied calls. Also archives
/// all audit records to object storage.
pub(crate) struct AuditLog {
    replica: Arc<Replica>,
    proposer: Arc<Proposer>,
    log_versions: Arc<LogVersions>,
    /// The log index up to which this process has archived audit records. Shared with the `ActionPreparer`.
    archived_through: Arc<AtomicU64>,
    /// Records that are not delivered to the leader yet.
    backlog: Mutex<Backlog>,
    has_backlog: Notify,
}

impl AuditLog {
    pub(crate) fn new(
        replica: Arc<Replica>,
        proposer: Arc<Proposer>,
        log_versions: Arc<LogVersions>,
        archived_through: Arc<AtomicU64>,
    ) -> Self {
        Self {
            replica,
            proposer,
            log_versions,
            archived_through,
            backlog: Mutex::default(),
            has_backlog: Notify::new(),
        }
    }

    /// Writes an audit record in a separate Raft log entry. Use this for actions that have no Raft command to carry the
    /// record. Only the leader may call this.
    pub(crate) async fn record(&self, action: AuditAction) -> Result<(), Status> {
        let no_op = Command::EndSessions { sessions: Vec::new() };
        self.proposer.propose(no_op, Some(action)).await.map(drop)
    }

    /// Writes an audit record. Any member may call this, even while there is no leader. On failure, logs the record
    /// locally and retries in the background.
    pub(crate) async fn record_eventually(&self, action: AuditAction) {
        if self.deliver(action.clone()).await.is_err() {
            log(&action, "audit record is delayed");
            self.backlog.locked().push(action);
        }
    }

    /// Writes an audit record that a member had queued. Only the leader may call this. The record may come from the
    /// leader's own queue.
    pub(crate) async fn accept(&self, action: AuditAction) -> Result<(), Status> {
        if action.denied.is_some() {
            // Older log formats cannot represent a denial, so the record must wait until every member is upgraded.
            self.log_versions.require_format(action.format()).await?;
        }
        self.record(action).await
    }

    /// Sends a record to the leader, which may be this node.
    async fn deliver(&self, action: AuditAction) -> Result<(), Status> {
        let delivery = async {
            let (target, address) = self.replica.leader().ok_or_else(|| self.replica.redirect())?;
            if target == self.replica.identity.node_id {
                return self.accept(action).await;
            }
            let channel =
                self.replica.dialer.channel(&address).map_err(|error| Status::unavailable(error.to_string()))?;
            let payload = codec::encode(&action).map_err(|error| Status::internal(error.to_string()))?;
            let request =
                RaftRequest { cluster_id: self.replica.identity.cluster_id.clone(), target, payload: payload.into() };
            RaftClient::new(channel).record_audit(request).await.map(drop)
        };
        timeout(DELIVERY_TIMEOUT, delivery)
            .await
            .map_err(|_| Status::deadline_exceeded("timed out sending the audit record to the leader"))?
    }

    /// Sends the backlog to the leader. Undelivered records stay in the backlog.
    async fn deliver_backlog(&self) -> Result<(), Status> {
        // Send one record before the rest, so that each attempt costs only one call while delivery is failing.
        for limit in [1, usize::MAX] {
            let actions = self.backlog.locked().take(limit);
            let results = join_all(actions.iter().map(|action| self.deliver(action.clone()))).await;
            let failed = actions.into_iter().zip(results).filter_map(|(action, result)| Some((action, result.err()?)));
            let (failed, mut errors): (Vec<_>, Vec<_>) = failed.unzip();
            if let Some(error) = errors.pop() {
                self.backlog.locked().put_back(failed);
                return Err(error);
            }
        }
        Ok(())
    }

    /// Makes one last attempt to write the queued audit records. Also writes summaries of denied calls that have been
    /// counted but not yet recorded.
    pub(crate) async fn flush(&self) {
        self.backlog.locked().close_all_windows();
        // A failure is tolerable, because the records were already written to this process's log output.
        let _ = timeout(FLUSH_TIMEOUT, self.deliver_backlog()).await;
    }

    /// Sends this member's queued audit records to the leader, and then waits briefly for more.
    pub(crate) async fn deliver_queued(&self, pass: &mut Pass) -> Result<(), Failure> {
        self.backlog.locked().close_windows(Instant::now());
        self.deliver_backlog().await?;
        let _ = timeout(DELIVERY_INTERVAL, self.has_backlog.notified()).await;
        pass.next_in(Duration::ZERO);
        Ok(())
    }
}
