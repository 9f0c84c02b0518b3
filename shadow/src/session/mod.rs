//! Decides what happens to the requests and replies of one client. Performs no I/O.
//!
//! ```text
//! client ─► requests ─┬─► to_server ─► current server ─► replies ─► ReplyQueue ─► client
//!                     └─► Expected, in request order ───────┘           ▲
//!                                                                   candidate
//! ```
//!
//! Requests and replies are forwarded byte for byte, with two exceptions that apply only while `live` is above 0. The
//! values of live keys come from the candidate, and writes are refused.

mod budget;
mod read;
mod replies;
mod reply_queue;
mod requests;
mod state;
#[cfg(test)]
mod tests;

use std::{collections::VecDeque, sync::Arc};

use enrichment::{Source, dark::DarkRead};
use tokio::time::Instant;

use self::{
    budget::{Budget, Reservation},
    read::Read,
    replies::ReplyScanner,
    reply_queue::ReplyQueue,
    requests::RequestScanner,
    state::{Claim, State},
};
use crate::{buffer::Buffer, command::Change, metrics::Metrics};

/// Maximum size of a reply that is buffered to replace its live values. Equals the largest value in Redis, plus 1 MiB.
pub(crate) const MAX_LIVE_REPLY: usize = 513 << 20;

/// Number of unsent bytes in one direction above which the proxy stops reading from the sender.
const MAX_UNSENT: usize = 64 << 10;

/// An unknown command that is sent to the current server in place of a refused write.
///
/// The server's error then arrives in the right position, aborts an open transaction, and obeys `CLIENT REPLY`.
const REFUSED_WRITE: &str = "dragnet.shadow.refused-write";

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("a refused write is malformed")]
    MalformedWrite,
    #[error("the current server sent an invalid reply")]
    InvalidReply(#[from] resp::FrameError),
    #[error("the reply to a live read exceeds {} MiB; request fewer keys at once", MAX_LIVE_REPLY >> 20)]
    ReplyTooLarge,
}

/// The settings and counters that all sessions share.
pub(crate) struct Shared {
    pub(crate) dataset: Arc<DarkRead>,
    pub(crate) metrics: Metrics,
    /// The dataset's database on the current server.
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
    /// This many replies from the current server, which need no attention.
    Plain(u64),
    Change {
        change: Change,
        _memory: Reservation<'a>,
    },
    /// The current server's reply to a read with live or compared keys.
    Read {
        read: Read<'a>,
        sent_at: Instant,
        claim: Claim,
    },
    /// The reply to a read that does not wait for the current server, because all its keys are live.
    Live(Read<'a>),
}

pub(crate) struct Session<'a> {
    shared: &'a Shared,
    state: State,
    request_scanner: RequestScanner,
    reply_scanner: ReplyScanner,
    /// The outstanding replies, oldest first. Nothing is added once the connection is unpaired.
    expected: VecDeque<Expected<'a>>,
    /// A live read that was also sent to the current server to renew a proof. Its reply precedes all of `expected`, and
    /// is discarded.
    renewal: Option<Claim>,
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

    /// Returns whether no request or reply is known to be in progress.
    pub(crate) fn is_idle(&self) -> bool {
        self.expected.is_empty() && self.to_server.is_empty() && self.replies.is_empty()
    }

    fn expect(&mut self, reply: Expected<'a>) {
        match (self.expected.back_mut(), reply) {
            _ if !self.state.is_paired() => {}
            (Some(Expected::Plain(count)), Expected::Plain(more)) => *count += more,
            (_, reply) => self.expected.push_back(reply),
        }
    }
}
