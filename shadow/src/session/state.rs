//! Tracks the state that the current server keeps for a connection, and decides when the candidate may be used.
//!
//! The proxy does not check credentials itself. When the current server answers a `GET` or `MGET` with a value or null,
//! the proxy takes that as *proof* that the client is authorized to run the command. With a recent proof, the candidate
//! can answer without waiting for the current server.
//!
//! Commands that could change the outcome, such as `AUTH` and `SELECT`, start a new *epoch*, which invalidates all
//! earlier proofs.

use std::time::Duration;

use resp::Protocol;
use tokio::time::Instant;

use crate::command::Change;

/// Age at which a proof of authorization is renewed, by also sending a live read to the current server.
///
/// Renewals pick up changes to that server's ACLs. They also keep it from closing the connection as idle while the
/// candidate answers all reads. The shortest idle timeout in Redis is 1 s.
pub(super) const RENEWAL_AGE: Duration = Duration::from_millis(500);

/// Age at which a proof of authorization expires. Live reads then wait for the current server again.
pub(super) const PROOF_LIFETIME: Duration = Duration::from_secs(10);

/// The command and epoch of a read that was sent to the current server. If the read succeeds in the same epoch, it
/// proves that the client is authorized to run that command.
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
    /// Whether a `SELECT` or `RESET` that still awaits its reply would select the dataset's database.
    may_select_dataset: bool,
    outstanding_changes: usize,
    protocol: Protocol,
    is_tracking: bool,
    /// Whether the connection's state is unknown. Set if a command such as `SELECT` was queued in a transaction,
    /// because the proxy does not track whether it took effect.
    is_unknown: bool,
    /// Whether each request gets exactly one reply. Cleared permanently by commands such as `SUBSCRIBE`.
    is_paired: bool,
    /// Whether the client has ever tried to authenticate as a named ACL user. Such a user may be restricted to certain
    /// keys, so one successful read does not prove access to other keys.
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

    /// Returns the `Claim` for a read that is about to be sent. Pass it to `prove` if the read succeeds.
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

    /// Returns whether a request sent now might run in the dataset's database. A pending `SELECT` may succeed or fail,
    /// so both outcomes are considered.
    pub(super) fn may_write_dataset(&self) -> bool {
        self.database == self.dataset_database || self.may_select_dataset || self.is_unknown
    }

    /// Returns the age of the proof of authorization for this command. Returns `None` if there is no valid proof, in
    /// which case a live read must wait for the current server.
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
