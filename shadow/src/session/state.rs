//! Tracks the state that the `--current` server keeps for a connection, and decides when the candidate server may be
//! used.
//!
//! The proxy does not check credentials itself. Instead, it watches for the current server to answer a `GET` or `MGET`
//! with a value or null. Such an answer is *proof* that the client is authorized to run the command. With a recent
//! proof, the candidate can answer without waiting for the current server.
//!
//! Commands such as `AUTH` and `SELECT` can change what the client may read. Each starts a new *epoch*, which
//! invalidates all earlier proofs.

use std::time::Duration;

use resp::Protocol;
use tokio::time::Instant;

use crate::command::Change;

/// Time after which the proxy rechecks a client's authorization, by sending a read to the `--current` server as well as
/// to the candidate server.
///
/// Rechecking picks up ACL changes. It also keeps the connection to the current server alive while the candidate
/// answers all reads, so this value is below the shortest idle timeout in Redis, 1 s.
pub(super) const RENEWAL_AGE: Duration = Duration::from_millis(500);

/// Time for which a successful read from the `--current` server proves that the client is authorized. After that, the
/// current server must accept another read before the candidate server may answer.
pub(super) const PROOF_LIFETIME: Duration = Duration::from_secs(10);

/// A pending authorization check: a read sent to the `--current` server, whose success shows that the client may run
/// that command.
///
/// The check is void if the client sends a command such as `AUTH` or `SELECT` in the meantime.
#[derive(Clone, Copy, Debug)]
pub(super) struct AuthCheck {
    is_mget: bool,
    epoch: u64,
}

#[derive(Debug)]
pub(super) struct State {
    dataset_database: i64,
    /// The selected database, as of the latest reply.
    database: i64,
    /// Whether a pending `SELECT` or `RESET` will switch to the dataset's database if it succeeds.
    may_select_dataset: bool,
    outstanding_changes: usize,
    protocol: Protocol,
    is_tracking: bool,
    /// Whether the proxy has lost track of the connection's state. This happens when a command such as `SELECT` is
    /// queued in a transaction, because the proxy does not follow the transaction's outcome.
    is_unknown: bool,
    /// Whether each request gets exactly one reply. Cleared permanently by commands such as `SUBSCRIBE`.
    is_paired: bool,
    /// Whether the client has ever tried to authenticate as a named ACL user. Such a user may be restricted to certain
    /// keys, so one successful read does not prove access to other keys.
    is_named_user: bool,
    epoch: u64,
    /// The times of the last `GET` and the last `MGET` that the `--current` server accepted. An accepted read proves
    /// that the client is authorized. Commands such as `AUTH` and `SELECT` clear both times.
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

    /// Returns an `AuthCheck` for a read that is about to be sent. If the read succeeds, pass the check to `prove` to
    /// record that the client is authorized.
    pub(super) fn auth_check(&self, is_mget: bool) -> AuthCheck {
        AuthCheck { is_mget, epoch: self.epoch }
    }

    pub(super) fn is_paired(&self) -> bool {
        self.is_paired
    }

    /// Returns whether the proxy may compare the incoming reply with the candidate server's values, or replace it with
    /// them.
    ///
    /// The connection must be known to use the dataset's Redis database, with `CLIENT TRACKING` off.
    pub(super) fn reads_dataset(&self) -> bool {
        self.database == self.dataset_database && !self.is_tracking && !self.is_unknown
    }

    /// Returns whether the server may send messages that answer no request.
    pub(super) fn may_receive_pushes(&self) -> bool {
        self.protocol == Protocol::Resp3 || self.is_unknown
    }

    /// Returns whether a request sent now might run in the dataset's database. A pending `SELECT` may succeed or fail,
    /// so both outcomes are considered.
    pub(super) fn may_write_dataset(&self) -> bool {
        self.database == self.dataset_database || self.may_select_dataset || self.is_unknown
    }

    /// Returns the time since the `--current` server last confirmed that the client may run `GET`, or `MGET` if
    /// `is_mget` is set.
    ///
    /// Returns `None` if there is no valid confirmation. In that case, the proxy must wait for the current server to
    /// accept the read, even if the values come from the candidate server.
    pub(super) fn proof_age(&self, is_mget: bool, now: Instant) -> Option<Duration> {
        let age = now - self.proven_at[usize::from(is_mget)]?;
        (!self.is_named_user && age < PROOF_LIFETIME).then_some(age)
    }

    /// Records that the client is authorized. Call this after the `--current` server has successfully answered a read
    /// of the dataset.
    pub(super) fn prove(&mut self, auth_check: AuthCheck, now: Instant) {
        if auth_check.epoch == self.epoch {
            self.proven_at[usize::from(auth_check.is_mget)] = Some(now);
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

    /// Records that a state-changing command, such as `SELECT`, was sent to the `--current` server.
    pub(super) fn request(&mut self, change: Change) {
        self.may_select_dataset |= match change {
            Change::Database(database) => database == Some(self.dataset_database),
            Change::Reset => self.dataset_database == 0,
            Change::Protocol | Change::Tracking { .. } => false,
        };
        self.outstanding_changes += 1;
        self.start_epoch();
    }

    /// Updates the tracked connection state from the server's reply to a state-changing command, such as `SELECT`.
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
