//! Keeps the replies to a client in request order while some of them wait for the candidate.

use std::collections::VecDeque;

use enrichment::Lookup;
use resp::{Protocol, parse_values};

use super::{MAX_UNSENT, Shared, budget::Reservation, read::Read};
use crate::buffer::Buffer;

/// Maximum number of keys in a lookup. It is low because the size of the values is unknown until they arrive.
pub(super) const MAX_BATCH_KEYS: usize = 16;
/// Target size of the values in one lookup. It limits the memory that a slow client holds.
const BATCH_BYTES: usize = 1 << 20;

/// Capacity that an empty queue keeps.
const IDLE_CAPACITY: usize = 64;

pub(crate) struct ReplyQueue<'a> {
    shared: &'a Shared,
    /// Bytes that can be sent now.
    ready: Buffer,
    /// The memory budget reserved for the candidate's values in `ready`.
    ready_memory: Option<Reservation<'a>>,
    waiting: VecDeque<LiveReply<'a>>,
    /// Number of the current server's bytes in `waiting`.
    waiting_bytes: usize,
    /// Number of keys to request in the next lookup. A single `MGET` may exceed it.
    batch_keys: usize,
}

/// A reply that waits for the candidate.
struct LiveReply<'a> {
    read: Read<'a>,
    /// The current server's reply, if it received the request.
    current: Option<Vec<u8>>,
    protocol: Protocol,
    /// The replies between this one and the next live one.
    following: Vec<u8>,
}

impl<'a> ReplyQueue<'a> {
    pub(super) fn new(shared: &'a Shared) -> Self {
        let (ready, waiting) = (Buffer::default(), VecDeque::new());
        Self { shared, ready, ready_memory: None, waiting, waiting_bytes: 0, batch_keys: 1 }
    }

    /// Returns the bytes that can be sent now.
    pub(crate) fn ready(&self) -> &[u8] {
        self.ready.as_slice()
    }

    /// Removes `count` bytes that have been sent.
    pub(crate) fn consume(&mut self, count: usize) {
        self.ready.consume(count);
        if self.ready.is_empty() {
            self.ready_memory = None;
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ready.is_empty() && self.waiting.is_empty()
    }

    /// Returns whether there is room for more bytes from the current server.
    pub(crate) fn has_room(&self) -> bool {
        self.ready.len() + self.waiting_bytes < MAX_UNSENT
    }

    pub(super) fn has_live_reads(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Appends bytes that need nothing from the candidate.
    pub(super) fn push(&mut self, bytes: &[u8]) {
        match self.waiting.back_mut() {
            Some(last) => {
                last.following.extend_from_slice(bytes);
                self.waiting_bytes += bytes.len();
            }
            None => self.ready.push(bytes),
        }
    }

    /// Appends the reply to a read with live keys. `current` must be set unless all keys are live.
    pub(super) fn push_live(&mut self, read: Read<'a>, current: Option<Vec<u8>>, protocol: Protocol) {
        self.waiting_bytes += current.as_ref().map_or(0, Vec::len);
        self.waiting.push_back(LiveReply { read, current, protocol, following: Vec::new() });
    }

    /// Returns the next keys to look up in the candidate, taken from the oldest waiting replies. Returns `None` if no
    /// reply is waiting, or if the client has too much unread output.
    pub(crate) fn next_batch(&self) -> Option<Vec<Vec<u8>>> {
        if self.waiting.is_empty() || self.ready.len() >= MAX_UNSENT {
            return None;
        }
        let batch_keys = if self.shared.budget.is_low() { 1 } else { self.batch_keys };
        let mut keys = Vec::new();
        for reply in &self.waiting {
            keys.extend(reply.read.live_keys().map(<[u8]>::to_vec));
            if keys.len() >= batch_keys {
                break;
            }
        }
        Some(keys)
    }

    /// Completes replies with the candidate's results for the keys from [`Self::next_batch`].
    pub(crate) fn complete_batch(&mut self, mut results: &[Lookup]) {
        let shared = self.shared;
        let sizes = results.iter().filter_map(|result| match result {
            Lookup::Found { value, .. } => Some(value.len()),
            Lookup::Missing { .. } | Lookup::Unavailable(_) => None,
        });
        let fitting = BATCH_BYTES / sizes.max().unwrap_or(0).max(1);
        self.batch_keys = fitting.clamp(1, (2 * self.batch_keys).min(MAX_BATCH_KEYS));

        while !results.is_empty()
            && let Some(LiveReply { read, current, protocol, following }) = self.waiting.pop_front()
        {
            let candidate;
            (candidate, results) = results.split_at(read.live_keys().count());
            let values = current.as_deref().and_then(parse_values);
            shared.metrics.live_reads.inc();
            if !read.write_reply(values.as_deref(), candidate, protocol, self.ready.tail()) {
                shared.metrics.failed_live_reads.inc();
            }
            if current.is_none() {
                read.compare_candidate(candidate, shared);
            }
            self.ready.push(&following);
            self.waiting_bytes -= current.as_ref().map_or(0, Vec::len) + following.len();
        }
        self.ready_memory = Some(shared.budget.reserve(self.ready.len()));
        if self.waiting.is_empty() {
            self.waiting.shrink_to(IDLE_CAPACITY);
        }
    }
}
