//! Tracks the state that the current server keeps for a connection, and decides when the candidate may be used.
//!
//! The proxy does not check credentials. It treats a value or null from the current server as proof that the client may
//! read. Any command that could change that outcome starts a new *epoch*, which needs a new proof.

use std::time::Duration;

use resp::Protocol;
use tokio::time::Instant;

use crate::command::Change;

/// Time after which a live read is also sent to the current server again. This applies changes of its ACLs, and stops
/// it from closing the connection as idle.
pub(super) const PROOF_LIFETIME: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct State {
    dataset_database: i64,
    /// The selected database, as of the latest reply.
    database: i64,
    /// The database that will be selected if all outstanding changes succeed.
    requested_database: i64,
    outstanding_changes: usize,
    protocol: Protocol,
    is_tracking: bool,
    /// Set if a change was queued in a transaction. The proxy does not follow its outcome.
    is_unknown: bool,
    /// Cleared for good once requests and replies may no longer alternate.
    is_paired: bool,
    /// Set for good once the client has tried to authenticate as an ACL user, which may be limited to some keys.
    is_named_user: bool,
    epoch: u64,
    /// The time of the latest proof in this epoch.
    proven_at: Option<Instant>,
}

impl State {
    pub(super) fn new(dataset_database: i64) -> Self {
        Self {
            dataset_database,
            database: 0,
            requested_database: 0,
            outstanding_changes: 0,
            protocol: Protocol::Resp2,
            is_tracking: false,
            is_unknown: false,
            is_paired: true,
            is_named_user: false,
            epoch: 0,
            proven_at: None,
        }
    }

    pub(super) fn protocol(&self) -> Protocol {
        self.protocol
    }

    pub(super) fn epoch(&self) -> u64 {
        self.epoch
    }

    pub(super) fn is_paired(&self) -> bool {
        self.is_paired
    }

    /// Returns whether the reply that is arriving comes from the dataset, and may be compared or replaced.
    pub(super) fn reads_dataset(&self) -> bool {
        self.database == self.dataset_database && !self.is_tracking && !self.is_unknown
    }

    /// Returns whether a request that is sent now may run in the dataset's database.
    pub(super) fn may_write_dataset(&self) -> bool {
        self.requested_database == self.dataset_database || self.is_unknown
    }

    /// Returns whether the candidate may answer a read that the current server does not see.
    pub(super) fn may_skip_current(&self, now: Instant) -> bool {
        !self.is_named_user && self.proven_at.is_some_and(|proven_at| now - proven_at < PROOF_LIFETIME)
    }

    /// Records that the current server answered a read from the dataset that was sent in `epoch`.
    pub(super) fn prove(&mut self, epoch: u64, now: Instant) {
        if epoch == self.epoch {
            self.proven_at = Some(now);
        }
    }

    pub(super) fn start_epoch(&mut self) {
        self.epoch += 1;
        self.proven_at = None;
    }

    pub(super) fn authenticate(&mut self, is_named_user: bool) {
        self.is_named_user |= is_named_user;
        self.start_epoch();
    }

    pub(super) fn unpair(&mut self) {
        self.is_paired = false;
        self.start_epoch();
    }

    /// Records that a change was sent to the current server.
    pub(super) fn request(&mut self, change: Change) {
        match change {
            Change::Database(Some(database)) => self.requested_database = database,
            Change::Reset => self.requested_database = 0,
            Change::Database(None) | Change::Protocol | Change::Tracking { .. } => {}
        }
        self.outstanding_changes += 1;
        self.start_epoch();
    }

    /// Applies the current server's reply to a change.
    pub(super) fn complete(&mut self, change: Change, reply: &[u8]) {
        match (change, reply) {
            (_, [b'-' | b'!', ..]) => {}
            (Change::Database(Some(database)), b"+OK\r\n") => self.database = database,
            (Change::Tracking { enabled }, b"+OK\r\n") => self.is_tracking = enabled,
            (Change::Protocol, [b'*', ..]) => self.protocol = Protocol::Resp2,
            (Change::Protocol, [b'%', ..]) => self.protocol = Protocol::Resp3,
            (Change::Reset, b"+RESET\r\n") => {
                (self.database, self.protocol) = (0, Protocol::Resp2);
                (self.is_tracking, self.is_unknown) = (false, false);
            }
            _ => self.is_unknown = true,
        }
        self.outstanding_changes -= 1;
        if self.outstanding_changes == 0 {
            self.requested_database = self.database;
        }
    }
}
