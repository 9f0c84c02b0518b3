//! Splits the byte stream from the `--current` server into replies, and matches each reply with its request.

use std::mem;

use enrichment::dark::Side;
use resp::{Framer, parse_values};
use tokio::time::Instant;

use super::{
    Error, Expected, MAX_LIVE_REPLY, REFUSED_UNKNOWN, REFUSED_WRITE, Session,
    login::{LOGIN_MARKER, WRONGPASS},
    read::Read,
    state::AuthCheck,
    transaction::{QUEUED, Step, Transaction},
};
use crate::{buffer::Buffer, command::Change};

/// Maximum size of a reply that is copied for comparison. Larger replies are only forwarded.
pub(super) const MAX_COMPARED_REPLY: usize = 16 << 20;

/// Capacity that an empty queue of expected replies keeps.
const IDLE_QUEUE_CAPACITY: usize = 64;

const READONLY: &[u8] = b"-READONLY dragnet shadow refuses writes while the live percentage is above 0\r\n";
const READONLY_UNKNOWN: &[u8] =
    b"-READONLY dragnet shadow refuses unknown commands while the live percentage is above 0, \
    because they may write; send this one directly to the current server\r\n";

#[derive(Debug, Default)]
pub(super) struct ReplyScanner {
    framer: Framer,
    handling: Handling,
    /// The bytes of the incoming reply received so far. Empty if the reply is forwarded without inspection.
    collected: Buffer,
    has_refused_writes: bool,
    /// Whether the server's output has stopped being RESP, as happens after `SYNC`. All further bytes are forwarded
    /// without parsing.
    is_raw: bool,
}

/// The action to take on a reply's bytes as they arrive.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Handling {
    #[default]
    Forward,
    /// Forward the bytes, and keep a copy to inspect.
    Copy,
    /// Hold the bytes back, because the reply may be replaced.
    Withhold,
    /// Discard the reply. The proxy sent the request only to check that the client is still authorized.
    Discard { is_accepted: bool },
}

impl ReplyScanner {
    /// Starts checking replies for errors caused by refused writes.
    ///
    /// To refuse a write, the proxy sends a nonexistent command in its place. The server replies with an error, which
    /// the proxy must recognize.
    pub(super) fn expect_refusals(&mut self) {
        self.has_refused_writes = true;
    }
}

impl<'a> Session<'a> {
    /// Processes the next bytes from the current server.
    pub(crate) fn receive_replies(&mut self, mut bytes: &[u8], now: Instant) -> Result<(), Error> {
        while let Some(first) = bytes.first()
            && !self.reply_scanner.is_raw
        {
            if self.reply_scanner.framer.is_between_replies() {
                self.reply_scanner.handling = self.choose_handling(*first);
            }
            let end = match self.reply_scanner.framer.advance(bytes) {
                Ok(end) => end,
                Err(error) if !self.expected.is_empty() || self.renewal.is_some() => return Err(error.into()),
                Err(_) => {
                    self.state.unpair();
                    self.reply_scanner.is_raw = true;
                    break;
                }
            };
            let (part, rest) = bytes.split_at(end.map_or(bytes.len(), |end| end.consumed));
            self.receive_part(part)?;
            if let Some(end) = end {
                self.finish_reply(end.is_push, now);
                self.release_live_reads();
            }
            bytes = rest;
        }
        self.replies.push(bytes);
        Ok(())
    }

    /// Moves live reads, which the candidate server answers alone, to the reply queue.
    ///
    /// To keep replies in order, a read moves only after the `--current` server has answered all earlier requests.
    pub(super) fn release_live_reads(&mut self) {
        // Wait for a reply boundary, so that nothing is inserted into a partly forwarded push message.
        while self.reply_scanner.framer.is_between_replies()
            && let Some(Expected::Live(read)) = self.expected.pop_front_if(|next| matches!(next, Expected::Live(_)))
        {
            self.replies.push_live(read, None, self.state.protocol());
        }
        if self.expected.is_empty() {
            self.expected.shrink_to(IDLE_QUEUE_CAPACITY);
        }
    }

    fn choose_handling(&self, first_byte: u8) -> Handling {
        match (first_byte, self.expected.front()) {
            (b'>', _) => Handling::Forward,
            _ if self.renewal.is_some() => Handling::Discard { is_accepted: matches!(first_byte, b'$' | b'_' | b'*') },
            (_, Some(Expected::LoginMarker { .. })) => Handling::Withhold,
            (b'-', _) if self.awaits_marked_login() => Handling::Withhold,
            (_, Some(Expected::Read { .. })) if !self.state.reads_dataset() => Handling::Forward,
            (_, Some(Expected::Read { read, .. })) if read.has_live_keys() => Handling::Withhold,
            (_, Some(Expected::Read { .. } | Expected::Change { .. })) => Handling::Copy,
            (_, Some(Expected::Transaction { step: Step::Multi, .. })) => Handling::Copy,
            (_, Some(Expected::Transaction { step: Step::ReadOnlyExec, .. }))
                if self.transaction.as_ref().is_some_and(Transaction::has_reads) =>
            {
                Handling::Copy
            }
            (b'+', _) if self.transaction.is_some() => Handling::Copy,
            (b'-', _) if self.reply_scanner.has_refused_writes => Handling::Withhold,
            (b'-', _) => Handling::Copy,
            (_, Some(Expected::Plain(_) | Expected::Transaction { .. } | Expected::Live(_)) | None) => {
                Handling::Forward
            }
        }
    }

    fn receive_part(&mut self, part: &[u8]) -> Result<(), Error> {
        let ReplyScanner { handling, collected, .. } = &mut self.reply_scanner;
        let size = collected.len() + part.len();
        match handling {
            Handling::Withhold if size > MAX_LIVE_REPLY => return Err(Error::ReplyTooLarge),
            Handling::Copy if size > MAX_COMPARED_REPLY => {
                *handling = Handling::Forward;
                collected.clear();
            }
            Handling::Withhold | Handling::Copy => collected.push(part),
            Handling::Forward => {}
            Handling::Discard { .. } => return Ok(()),
        }
        if *handling != Handling::Withhold {
            self.replies.push(part);
        }
        Ok(())
    }

    fn finish_reply(&mut self, is_push: bool, now: Instant) {
        if let Handling::Discard { is_accepted } = self.reply_scanner.handling {
            return match self.renewal.take() {
                Some(auth_check) if is_accepted => self.state.prove(auth_check, now),
                _ => self.state.start_epoch(),
            };
        }
        let mut collected = mem::take(&mut self.reply_scanner.collected);
        let reply = collected.as_slice();
        if reply.starts_with(b"-NOPERM") || reply.starts_with(b"-NOAUTH") {
            self.state.start_epoch();
        }
        let is_replaced = !is_push && self.finish_request(reply, now);
        if self.reply_scanner.handling == Handling::Withhold && !is_replaced {
            self.replies.push(reply);
        }
        collected.clear();
        self.reply_scanner.collected = collected;
    }

    /// Handles the reply to the oldest pending request. Returns `true` if the client gets another reply in its place.
    fn finish_request(&mut self, reply: &[u8], now: Instant) -> bool {
        if self.awaits_marked_login() && is_unknown_command(reply, LOGIN_MARKER) {
            // The server has skipped the login's reply, so this one stands for both.
            self.finish_request(WRONGPASS, now);
            self.replies.push(WRONGPASS);
        }
        match self.pop_expected() {
            Some(Expected::LoginMarker { .. }) => return true,
            Some(Expected::Read { read, sent_at, auth_check }) => match &mut self.transaction {
                Some(transaction) if reply == QUEUED => transaction.queue_read(read),
                _ => return self.finish_read(read, reply, sent_at, auth_check, now),
            },
            Some(Expected::Change { change, .. }) => {
                self.state.complete(change, reply);
                if change == Change::Reset || !self.state.reads_dataset() {
                    self.transaction = None;
                }
            }
            Some(Expected::Transaction { step, .. }) => self.finish_step(step, reply),
            _ if let Some(refusal) = refusal(reply) => {
                self.replies.push(refusal);
                return true;
            }
            Some(Expected::Plain(_)) => {
                if let Some(transaction) = self.transaction.as_mut().filter(|_| reply == QUEUED) {
                    transaction.queue_other();
                }
            }
            // Replies can no longer be matched to requests.
            Some(Expected::Live(_)) | None => self.transaction = None,
        }
        false
    }

    /// Dequeues the next reply expected from the `--current` server. Returns `None` if the read at the front of the
    /// queue is answered by the candidate server alone.
    fn pop_expected(&mut self) -> Option<Expected<'a>> {
        match self.expected.front_mut()? {
            Expected::Plain(count @ 2..) => {
                *count -= 1;
                Some(Expected::Plain(1))
            }
            Expected::Live(_) => None,
            Expected::Plain(_)
            | Expected::Change { .. }
            | Expected::LoginMarker { .. }
            | Expected::Transaction { .. }
            | Expected::Read { .. } => self.expected.pop_front(),
        }
    }

    /// Handles the `--current` server's reply to a read, and queues the returned values for comparison. Returns `true`
    /// if the reply will be rewritten with values from the candidate server.
    fn finish_read(
        &mut self,
        read: Read<'a>,
        reply: &[u8],
        sent_at: Instant,
        auth_check: AuthCheck,
        now: Instant,
    ) -> bool {
        let shared = self.shared;
        if self.state.reads_dataset() && self.reply_scanner.handling == Handling::Forward {
            read.drop_comparisons(shared); // the reply was too large to copy
            return false;
        }
        let Some(values) = parse_values(reply).filter(|values| values.len() == read.key_count()) else {
            shared.metrics.bypassed_reads.inc();
            return false;
        };
        self.state.prove(auth_check, now);
        shared.dataset.record_latency(Side::Current, now - sent_at);
        read.compare_current(&values, shared);
        let is_live = read.has_live_keys();
        if is_live {
            self.replies.push_live(read, Some(reply.to_vec()), self.state.protocol());
        }
        is_live
    }
}

/// Returns the error for the client if `reply` answers a request that the proxy refused. The proxy replaces such a
/// request with a nonexistent command, so the reply is an "unknown command" error.
fn refusal(reply: &[u8]) -> Option<&'static [u8]> {
    if is_unknown_command(reply, REFUSED_WRITE) {
        Some(READONLY)
    } else if is_unknown_command(reply, REFUSED_UNKNOWN) {
        Some(READONLY_UNKNOWN)
    } else {
        None
    }
}

/// Returns whether `reply` is the server's error for the nonexistent command `name`.
fn is_unknown_command(reply: &[u8], name: &str) -> bool {
    // The name is in quotes, which differ between Redis versions.
    let quoted = reply.strip_prefix(b"-ERR unknown command ");
    quoted.and_then(|quoted| quoted.get(1..)).is_some_and(|text| text.starts_with(name.as_bytes()))
}
