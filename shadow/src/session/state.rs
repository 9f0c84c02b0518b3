//! Tracks the state that the current server keeps for a connection, and decides when the candidate may be used.
//!
//! The proxy does not check credentials. It treats a value or null from the current server as proof that the client may
//! use that command. Any command that could change that outcome starts a new *epoch*, which needs a new proof.

use std::time::Duration;

use resp::Protocol;
use tokio::time::Instant;

use crate::command::Change;

/// Age of a proof at which it is renewed in the background. Renewals apply changes of the current server's ACLs, and
/// stop it from closing a busy connection as idle. Its shortest idle timeout is 1 s.
pub(super) const RENEWAL_AGE: Duration = Duration::from_millis(500);

/// Age of a proof at which live reads wait for the current server again.
pub(super) const PROOF_LIFETIME: Duration = Duration::from_secs(10);

/// The proof that a read becomes if the current server answers it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Claim {
    is_mget: bool,
    epoch: u64,
}

#[derive(Debug)]
pub(super) struct State {
    dataset_database: i64,
    /// The selected database, as of the latest reply.
    database: i64,
    /// Whether an outstanding change selects the dataset's database.
    may_select_dataset: bool,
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
    /// The time of the latest proof in this epoch, for `GET` and for `MGET`.
    proven_at: [Option<Instant>; 2],
}

impl State {
    pub(super) fn new(dataset_database: i64) -> Self {
        Self {
            dataset_database,
            database: 0,
            may_select_dataset: false,
            outstanding_changes: 0,
            protocol: Protocol::Resp2,
            is_tracking: false,
            is_unknown: false,
            is_paired: true,
            is_named_user: false,
            epoch: 0,
            proven_at: [None; 2],
        }
    }

    pub(super) fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns the claim of a read that is sent now.
    pub(super) fn claim(&self, is_mget: bool) -> Claim {
        Claim { is_mget, epoch: self.epoch }
    }

    pub(super) fn is_paired(&self) -> bool {
        self.is_paired
    }

    /// Returns whether the reply that is arriving comes from the dataset, and may be compared or replaced.
    pub(super) fn reads_dataset(&self) -> bool {
        self.database == self.dataset_database && !self.is_tracking && !self.is_unknown
    }

    /// Returns whether a request that is sent now may run in the dataset's database. Outstanding changes may fail.
    pub(super) fn may_write_dataset(&self) -> bool {
        self.database == self.dataset_database || self.may_select_dataset || self.is_unknown
    }

    /// Returns the age of the proof that lets a live read proceed without the current server, if there is one.
    pub(super) fn proof_age(&self, is_mget: bool, now: Instant) -> Option<Duration> {
        let age = now - self.proven_at[usize::from(is_mget)]?;
        (!self.is_named_user && age < PROOF_LIFETIME).then_some(age)
    }

    /// Records that the current server answered a read from the dataset.
    pub(super) fn prove(&mut self, claim: Claim, now: Instant) {
        if claim.epoch == self.epoch {
            self.proven_at[usize::from(claim.is_mget)] = Some(now);
        }
    }

    pub(super) fn start_epoch(&mut self) {
        self.epoch += 1;
        self.proven_at = [None; 2];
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
        self.may_select_dataset |= match change {
            Change::Database(database) => database == Some(self.dataset_database),
            Change::Reset => self.dataset_database == 0,
            Change::Protocol | Change::Tracking { .. } => false,
        };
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
            self.may_select_dataset = false;
        }
    }
}
