//! Keeps a client's replies in request order while some replies wait for values from the candidate server.

use std::collections::VecDeque;

use enrichment::Lookup;
use resp::{Protocol, parse_values};

use super::{MAX_UNSENT, Shared, budget::Reservation, read::Read};
use crate::buffer::Buffer;

/// Maximum number of keys to batch into one lookup on the candidate server. The limit is low because the size of the
/// values is unknown until they arrive.
pub(super) const MAX_BATCH_KEYS: usize = 16;
/// Target total size of the values in one lookup on the candidate server. Limits the memory that a slow client can tie
/// up.
const BATCH_BYTES: usize = 1 << 20;

/// Capacity that an empty queue keeps.
const IDLE_CAPACITY: usize = 64;

pub(crate) struct ReplyQueue<'a> {
    shared: &'a Shared,
    /// Bytes that can be sent now.
    ready: Buffer,
    /// Memory reserved for the candidate server's values while they are buffered in `ready`.
    ready_memory: Option<Reservation<'a>>,
    waiting: VecDeque<LiveReply<'a>>,
    /// Number of bytes in `waiting` that came from the `--current` server.
    waiting_bytes: usize,
    /// Number of keys to request in the next lookup on the candidate server. A single `MGET` is not split, so it may
    /// exceed this number.
    batch_keys: usize,
}

/// A reply that is waiting for values from the candidate server.
struct LiveReply<'a> {
    read: Read<'a>,
    /// The reply from the `--current` server, or `None` if only the candidate server answers the request.
    current: Option<Vec<u8>>,
    protocol: Protocol,
    /// The encoded replies to send after this one and before the next `LiveReply`.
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

    /// Appends reply bytes that need no values from the candidate server.
    pub(super) fn push(&mut self, bytes: &[u8]) {
        match self.waiting.back_mut() {
            Some(last) => {
                last.following.extend_from_slice(bytes);
                self.waiting_bytes += bytes.len();
            }
            None => self.ready.push(bytes),
        }
    }

    /// Appends a reply that needs values from the candidate server.
    ///
    /// The `current` argument is the `--current` server's reply. It is required unless all keys are read from the
    /// candidate server.
    pub(super) fn push_live(&mut self, read: Read<'a>, current: Option<Vec<u8>>, protocol: Protocol) {
        self.waiting_bytes += current.as_ref().map_or(0, Vec::len);
        self.waiting.push_back(LiveReply { read, current, protocol, following: Vec::new() });
    }

    /// Returns the next keys to look up on the candidate server, starting with the oldest waiting reply. Returns `None`
    /// if no reply is waiting, or if the client has too much unread output.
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

    /// Completes waiting replies. `results` holds the candidate server's answers for the keys that [`Self::next_batch`]
    /// returned.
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
