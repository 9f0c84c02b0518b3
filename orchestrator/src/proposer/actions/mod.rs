//! Completes a command's audit record before the command is proposed to Raft.

mod changes;
pub(crate) mod long_changes;
mod outbound;
mod policy;
mod queries;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use scheduling::{AUDIT_ARCHIVE_FORMAT, AUDIT_FORMAT, AuditAction, Command, State};
use store::Store;
use tokio::time::timeout;
use tonic::Status;

use crate::cluster::{LogVersions, Replica};

/// Timeout for checking which Raft log formats the cluster's members can read. Kept short because a caller is waiting.
const FORMAT_TIMEOUT: Duration = Duration::from_secs(1);

/// Prepares audit records for the Raft log, in a format that every member can read.
///
/// Adds a description of the change to each record. Also attaches the progress of archiving, so that replicating it
/// needs no log entry of its own.
pub(crate) struct ActionPreparer {
    replica: Arc<Replica>,
    log_versions: Arc<LogVersions>,
    /// The log index up to which this process has archived records.
    archived_through: Arc<AtomicU64>,
    store: Store,
}

impl ActionPreparer {
    pub(crate) fn new(
        replica: Arc<Replica>,
        log_versions: Arc<LogVersions>,
        archived_through: Arc<AtomicU64>,
        store: Store,
    ) -> Self {
        Self { replica, log_versions, archived_through, store }
    }

    /// Completes the audit record `action`, which is logged together with `command`.
    ///
    /// Removes any fields that a member on an older release cannot store. Returns `None` if the whole record must be
    /// omitted.
    pub(crate) async fn prepare(
        &self,
        mut action: AuditAction,
        command: &Command,
    ) -> Result<Option<AuditAction>, Status> {
        if !self.replica.raft.is_leader() {
            return Err(self.replica.redirect());
        }
        if action.change.is_empty() {
            let change = self.replica.view.read(|state| changes::describe(state, command));
            action = Box::pin(long_changes::attach(&self.store, action, &change)).await;
        }
        action.archived_through = self.archived_through.load(Ordering::Relaxed);
        if action.format() >= AUDIT_ARCHIVE_FORMAT && self.all_members_support(action.format()).await {
            return Ok(Some(action));
        }
        if !self.replica.view.read(State::has_audit) && !self.all_members_support(AUDIT_FORMAT).await {
            log(&action, "audit record omitted: a member may run an older release");
            return Ok(None);
        }
        if action.format() >= AUDIT_ARCHIVE_FORMAT {
            log(&action, "audit record shortened: a member may run an older release");
        }
        Ok(action.into_plain())
    }

    async fn all_members_support(&self, format: u32) -> bool {
        matches!(timeout(FORMAT_TIMEOUT, self.log_versions.require_format(format)).await, Ok(Ok(())))
    }
}

/// Writes an audit record to this process's log output, because the audit log does not have all of it.
pub(crate) fn log(action: &AuditAction, event: &str) {
    let AuditAction { caller, call, about, change, .. } = action;
    tracing::info!(audit = true, caller, call, about, change, "{event}");
}
