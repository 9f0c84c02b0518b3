//! Per-connection command state.

use std::{net::SocketAddr, sync::Arc};

use resp::{Protocol, Reply};

use super::{changes::Comparison, transaction::Transaction};
use crate::{client_auth::Login, clients::Client};

/// The per-connection state that commands use. It stays with the connection when the connection moves to or from the
/// read thread pool.
pub struct Session {
    pub(crate) client: Arc<Client>,
    pub(crate) local: SocketAddr,
    pub(crate) protocol: Protocol,
    pub(crate) authenticated: bool,
    /// The authenticated user.
    login: Option<Arc<Login>>,
    pub(crate) db: usize,
    /// Whether the client sent `READONLY`, which allows the client to read from a replica.
    pub(crate) reads_from_replicas: bool,
    /// Whether `CLIENT REPLY OFF` is in effect.
    pub(crate) replies_off: bool,
    /// Whether the previous command was `CLIENT REPLY SKIP`.
    pub(crate) skip_reply: bool,
    /// Whether the current command is `CLIENT REPLY SKIP`.
    pub(crate) skip_next_reply: bool,
    pub(crate) tracking: Option<Tracking>,
    pub(crate) transaction: Option<Transaction>,
    /// The progress of the `KV.CHANGES` request that is being executed.
    pub(crate) comparison: Option<Box<Comparison>>,
    pub(crate) no_evict: bool,
    pub(crate) no_touch: bool,
}

/// A client's `CLIENT TRACKING` settings. With tracking on, the client's whole cache is invalidated when a dataset
/// switches versions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Tracking {
    pub(crate) broadcast: bool,
    /// Tracked prefixes, in ascending order.
    pub(crate) prefixes: Vec<Vec<u8>>,
    pub(crate) opt_in: bool,
    pub(crate) opt_out: bool,
    pub(crate) no_loop: bool,
    /// Whether the client has sent `CLIENT CACHING` for its next command. That is `CLIENT CACHING YES` in opt-in mode,
    /// and `CLIENT CACHING NO` in opt-out mode.
    pub(crate) caching: bool,
}

impl Session {
    /// Creates a session. If no password is required, pass the default user as `login`. The session then starts out
    /// authenticated.
    pub(crate) fn new(client: Arc<Client>, local: SocketAddr, login: Option<Arc<Login>>) -> Self {
        Self {
            client,
            local,
            protocol: Protocol::Resp2,
            authenticated: login.is_some(),
            login,
            db: 0,
            reads_from_replicas: false,
            replies_off: false,
            skip_reply: false,
            skip_next_reply: false,
            tracking: None,
            transaction: None,
            comparison: None,
            no_evict: false,
            no_touch: false,
        }
    }

    pub(crate) fn log_in(&mut self, login: Arc<Login>) {
        self.client.info().user.clone_from(&login.name);
        (self.authenticated, self.login) = (true, Some(login));
    }

    pub(crate) fn user(&self) -> &str {
        self.login.as_ref().map_or("", |login| &login.name)
    }

    /// Logs the session out if its user has been removed.
    pub(crate) fn check_login(&mut self) {
        if self.login.as_ref().is_some_and(|login| login.is_revoked()) {
            self.client.info().user.clear();
            (self.authenticated, self.login) = (false, None);
        }
    }

    /// Returns the bytes held for queued requests and tracking prefixes.
    pub(crate) fn memory(&self) -> usize {
        let prefixes = self.tracking.iter().flat_map(|tracking| &tracking.prefixes);
        self.transaction.as_ref().map_or(0, Transaction::memory) + prefixes.map(Vec::capacity).sum::<usize>()
    }

    /// Clears the `CLIENT CACHING` flag after a command. In a transaction, the flag lasts until the transaction ends.
    pub(crate) fn consume_caching(&mut self) {
        if let Some(tracking) = &mut self.tracking
            && self.transaction.is_none()
        {
            tracking.caching = false;
        }
    }

    /// Returns whether the current reply is suppressed.
    pub(crate) fn is_silent(&self) -> bool {
        self.replies_off || self.skip_reply
    }

    /// Advances the `CLIENT REPLY SKIP` state after a command.
    pub(crate) fn consume_skip(&mut self) {
        self.skip_reply = std::mem::take(&mut self.skip_next_reply);
    }

    /// Restores the initial state for `RESET`. A preceding `CLIENT REPLY SKIP` still suppresses the reply to `RESET`.
    pub(crate) fn reset(&mut self, login: Option<Arc<Login>>) {
        self.client.reset();
        let skip_reply = self.skip_reply;
        *self = Self { skip_reply, ..Self::new(self.client.clone(), self.local, login) };
    }

    /// Tells the client to invalidate its whole cache. Does nothing unless the client uses `CLIENT TRACKING` and RESP3.
    pub(crate) fn invalidate_all(&self, out: &mut Vec<u8>) {
        if self.tracking.is_some() && self.protocol == Protocol::Resp3 {
            let mut reply = Reply::new(out, self.protocol);
            reply.push(2);
            reply.bulk(b"invalidate");
            reply.null();
        }
    }
}
