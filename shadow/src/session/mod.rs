//! Decides what happens to the requests and replies of one client. Performs no I/O.
//!
//! ```text
//! client ─► requests ─┬─► to_server ─► current server ─► replies ─► ReplyQueue ─► client
//!                     └─► Expected, in request order ───────┘           ▲
//!                                                                   candidate
//! ```
//!
//! Requests and replies are forwarded byte for byte, with two exceptions. While the `live` percentage is above 0, the
//! candidate server supplies the values for that share of the keys, and the proxy refuses writes. At any percentage,
//! the `login` module supplies an error that Redis omits.

mod budget;
mod login;
mod read;
mod replies;
mod reply_queue;
mod requests;
mod state;
#[cfg(test)]
mod tests;
mod transaction;

use std::{collections::VecDeque, sync::Arc};

use enrichment::{Source, dark::DarkRead};
use tokio::time::Instant;

use self::{
    budget::{Budget, Reservation},
    read::Read,
    replies::ReplyScanner,
    reply_queue::ReplyQueue,
    requests::RequestScanner,
    state::{AuthCheck, State},
    transaction::{Step, Transaction},
};
use crate::{buffer::Buffer, command::Change, metrics::Metrics};

/// Maximum size of a reply that the proxy buffers in order to substitute values from the candidate server. Equals the
/// maximum Redis value size plus 1 MiB.
pub(crate) const MAX_LIVE_REPLY: usize = 513 << 20;

/// The backpressure threshold for each direction of a connection. The proxy stops reading from a peer while more than
/// this many of its bytes are waiting to be forwarded.
const MAX_UNSENT: usize = 64 << 10;

/// A nonexistent command that the proxy sends to the `--current` server in place of a refused write.
///
/// The server answers with an error. Unlike an error from the proxy itself, this error automatically arrives in request
/// order, aborts any open transaction, and respects `CLIENT REPLY`.
const REFUSED_WRITE: &str = "dragnet.shadow.refused-write";

/// Like [`REFUSED_WRITE`], for a command that the proxy does not know.
const REFUSED_UNKNOWN: &str = "dragnet.shadow.refused-unknown";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("the client sent invalid RESP in a write that the proxy refused")]
    MalformedWrite,
    #[error("the client sent invalid RESP earlier, so its writes cannot be refused; it must reconnect")]
    UndecodedRequests,
    #[error("the current server sent an invalid reply")]
    InvalidReply(#[from] resp::FrameError),
    #[error("the reply to a live read exceeds {} MiB; request fewer keys at once", MAX_LIVE_REPLY >> 20)]
    ReplyTooLarge,
}

/// The settings and counters that all sessions share.
pub(crate) struct Shared {
    pub(crate) dataset: Arc<DarkRead>,
    pub(crate) metrics: Metrics,
    /// The number of the Redis database that holds the dataset on the `--current` server.
    database: i64,
    /// The prefix of the dataset's keys on the current server.
    prefix: Vec<u8>,
    budget: Budget,
}

impl Shared {
    pub(crate) fn new(dataset: Arc<DarkRead>, current: &Source) -> Self {
        let (database, prefix) = (current.database.into(), current.prefix.clone().into_bytes());
        Self { dataset, metrics: Metrics::default(), database, prefix, budget: Budget::default() }
    }
}

/// A reply that the client is waiting for.
enum Expected<'a> {
    /// The given number of consecutive replies from the `--current` server. They need no comparison or state tracking.
    Plain(u64),
    Change {
        change: Change,
        _memory: Reservation<'a>,
    },
    /// The reply to the marker that the proxy sent after a login. The client does not get it.
    LoginMarker {
        _memory: Reservation<'a>,
    },
    /// The reply to a request that starts or ends a transaction whose reads may be compared.
    Transaction {
        step: Step,
        _memory: Reservation<'a>,
    },
    /// The `--current` server's reply to a read that also involves the candidate server. Some values will be compared
    /// with the candidate's values, or replaced by them.
    Read {
        read: Read<'a>,
        sent_at: Instant,
        auth_check: AuthCheck,
    },
    /// The reply to a read that the candidate server answers entirely. The proxy does not wait for the `--current`
    /// server to answer this read.
    Live(Read<'a>),
}

pub(crate) struct Session<'a> {
    shared: &'a Shared,
    state: State,
    request_scanner: RequestScanner,
    reply_scanner: ReplyScanner,
    /// The replies that the client is waiting for, oldest first. After a command such as `SUBSCRIBE`, replies cannot be
    /// matched to requests, so no more entries are added.
    expected: VecDeque<Expected<'a>>,
    /// The authorization check that is in flight, if any.
    ///
    /// When the candidate server answers a read, the proxy sometimes sends the read to the `--current` server too. This
    /// confirms that the client is still authorized (see the `state` module). The extra reply arrives before the
    /// replies in `expected`, and is discarded.
    renewal: Option<AuthCheck>,
    /// Whether the transaction that the client is sending has no writes so far. `None` outside a tracked transaction.
    sent_only_reads: Option<bool>,
    /// Whether the client has sent `MULTI` since its last `EXEC`. Unlike `DISCARD` and `RESET`, `EXEC` ends a
    /// transaction even if the server rejects it.
    may_be_in_transaction: bool,
    /// The tracked transaction that is open as of the latest reply. Requests may be several transactions ahead.
    transaction: Option<Transaction<'a>>,
    pub(crate) to_server: Buffer,
    pub(crate) replies: ReplyQueue<'a>,
}

impl<'a> Session<'a> {
    pub(crate) fn new(shared: &'a Shared) -> Self {
        Self {
            shared,
            state: State::new(shared.database),
            request_scanner: RequestScanner::default(),
            reply_scanner: ReplyScanner::default(),
            expected: VecDeque::new(),
            renewal: None,
            sent_only_reads: None,
            may_be_in_transaction: false,
            transaction: None,
            to_server: Buffer::default(),
            replies: ReplyQueue::new(shared),
        }
    }

    /// Returns whether there is room for more bytes from the client.
    pub(crate) fn wants_requests(&self) -> bool {
        self.to_server.len() < MAX_UNSENT && !self.is_queue_full()
    }

    /// Returns whether this client must receive replies before it may queue more requests.
    pub(crate) fn is_queue_full(&self) -> bool {
        self.shared.budget.is_exhausted() && (self.expected.len() > 1 || self.replies.has_live_reads())
    }

    /// Returns `true` if the session is not tracking any pending request or reply.
    pub(crate) fn is_idle(&self) -> bool {
        self.expected.is_empty() && self.to_server.is_empty() && self.replies.is_empty()
    }

    /// Reserves memory for an entry of `expected`, and for an `Expected::Plain` that may follow it.
    fn reserve_entry(&self) -> Reservation<'a> {
        // Double the size, because the queue's capacity can be up to twice its length.
        self.shared.budget.reserve(4 * size_of::<Expected<'a>>())
    }

    fn expect(&mut self, reply: Expected<'a>) {
        match (self.expected.back_mut(), reply) {
            _ if !self.state.is_paired() => {}
            (Some(Expected::Plain(count)), Expected::Plain(more)) => *count += more,
            (_, reply) => self.expected.push_back(reply),
        }
    }
}
