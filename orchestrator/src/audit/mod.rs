//! Writes and reads the audit log.
//!
//! ```text
//! a command with its deed ─────────────────────┐
//! a denied call ──► backlog ──► the leader ────┴─► Raft log ──► state ──► archive in object storage
//!                                                                 └────────────┴──► reader
//! ```
//! `scheduling` defines the records and decides which of them stay in the state.

mod archive;
mod backlog;
mod changes;
mod denials;
mod gaps;
pub(crate) mod reads;
mod reader;

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::future::join_all;
use protocol::v1::{RaftRequest, raft_client::RaftClient};
use scheduling::{AUDIT_ARCHIVE_FORMAT, AUDIT_FORMAT, AuditAction, Command, State};
use tokio::{
    sync::Notify,
    time::{Instant, sleep, timeout},
};
use tonic::Status;

use crate::{node::Node, raft::codec};
use backlog::Backlog;
pub(crate) use denials::record_denials;
pub(crate) use reader::{read, until_stopped};

/// Timeout for checking the members' log format. It is short because a caller is waiting.
const FORMAT_TIMEOUT: Duration = Duration::from_secs(1);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(5);
/// The time between attempts to deliver the backlog.
const DELIVERY_INTERVAL: Duration = Duration::from_secs(1);

/// The part of the audit log that this process holds outside the replicated state.
#[derive(Debug, Default)]
pub(crate) struct AuditLog {
    backlog: Mutex<Backlog>,
    has_backlog: Notify,
    /// The log index up to which this process has archived records.
    archived_through: AtomicU64,
}

impl AuditLog {
    fn backlog(&self) -> MutexGuard<'_, Backlog> {
        self.backlog.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Node {
    /// Records an action that has no command, in a separate log entry. Leader only.
    pub(crate) async fn record_audit(&self, action: AuditAction) -> Result<(), Status> {
        let no_op = Command::EndSessions { sessions: Vec::new() };
        self.propose(no_op, Some(action)).await.map(drop)
    }

    /// Records an action from any member, even while there is no leader. If the record cannot be written now, it is
    /// logged locally and retried in the background.
    pub(crate) async fn record_audit_eventually(&self, action: AuditAction) {
        if self.deliver(action.clone()).await.is_err() {
            log(&action, "audit record is delayed");
            self.audit.backlog().push(action);
        }
    }

    /// Completes `action` for the log entry of `command`, and removes any fields that an older member cannot store.
    pub(crate) async fn prepare_action(
        &self,
        mut action: AuditAction,
        command: &Command,
    ) -> Result<Option<AuditAction>, Status> {
        if !self.raft.is_leader() {
            return Err(self.redirect());
        }
        if action.change.is_empty() {
            action = action.with_change(self.view.read(|state| changes::describe(state, command)));
        }
        action.archived_through = self.audit.archived_through.load(Ordering::Relaxed);
        if action.format() >= AUDIT_ARCHIVE_FORMAT && self.all_members_support(action.format()).await {
            return Ok(Some(action));
        }
        if !self.view.read(State::has_audit) && !self.all_members_support(AUDIT_FORMAT).await {
            log(&action, "audit record omitted: a member may run an older release");
            return Ok(None);
        }
        if action.format() >= AUDIT_ARCHIVE_FORMAT {
            log(&action, "audit record shortened: a member may run an older release");
        }
        Ok(action.into_plain())
    }

    /// Writes a record from the backlog of this or another member. Leader only.
    pub(crate) async fn accept_action(&self, action: AuditAction) -> Result<(), Status> {
        if action.denied.is_some() {
            self.require_format(action.format()).await?; // denials have no older format, so the record must wait
        }
        self.record_audit(action).await
    }

    async fn all_members_support(&self, format: u32) -> bool {
        matches!(timeout(FORMAT_TIMEOUT, self.require_format(format)).await, Ok(Ok(())))
    }

    /// Sends a record to the leader, which may be this node.
    async fn deliver(&self, action: AuditAction) -> Result<(), Status> {
        let delivery = async {
            let (target, address) = self.leader().ok_or_else(|| self.redirect())?;
            if target == self.identity.node_id {
                return self.accept_action(action).await;
            }
            let channel = self.dialer.channel(&address).map_err(|error| Status::unavailable(error.to_string()))?;
            let payload = codec::encode(&action).map_err(|error| Status::internal(error.to_string()))?;
            let request = RaftRequest { cluster_id: self.identity.cluster_id.clone(), target, payload: payload.into() };
            RaftClient::new(channel).record_audit(request).await.map(drop)
        };
        timeout(DELIVERY_TIMEOUT, delivery).await.map_err(|_| Status::deadline_exceeded("the leader did not answer"))?
    }

    /// Delivers the backlog. Returns whether that succeeded; undelivered records stay in it.
    async fn deliver_backlog(&self) -> bool {
        // One record first: while delivery fails, each attempt should cost one call.
        for limit in [1, usize::MAX] {
            let actions = self.audit.backlog().take(limit);
            let results = join_all(actions.iter().map(|action| self.deliver(action.clone()))).await;
            let failed: Vec<_> = actions
                .into_iter()
                .zip(results)
                .filter_map(|(action, result)| result.is_err().then_some(action))
                .collect();
            if !failed.is_empty() {
                self.audit.backlog().put_back(failed);
                return false;
            }
        }
        true
    }

    /// Makes one last attempt to write the backlog, including counts of denied calls that are not due yet.
    pub(crate) async fn flush_audit(&self) {
        self.audit.backlog().close_all_windows();
        // The records are in this process's log already.
        let _ = timeout(FORMAT_TIMEOUT, self.deliver_backlog()).await;
    }
}

/// Delivers this member's backlog and, while it leads, archives records. Runs until the node stops.
pub(crate) async fn run(node: Arc<Node>) {
    tokio::select! {
        () = node.stop.cancelled() => {}
        () = delivery_loop(&node) => {}
        () = archive::archive_loop(&node) => {}
    }
}

async fn delivery_loop(node: &Node) {
    loop {
        node.audit.backlog().close_windows(Instant::now());
        if node.deliver_backlog().await {
            let _ = timeout(DELIVERY_INTERVAL, node.audit.has_backlog.notified()).await;
        } else {
            sleep(DELIVERY_INTERVAL).await;
        }
    }
}

fn log(action: &AuditAction, event: &str) {
    let AuditAction { caller, call, about, change, .. } = action;
    tracing::info!(caller, call, about, change, "{event}");
}
