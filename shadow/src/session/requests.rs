//! Splits the client's byte stream into requests. Each request is forwarded to the `--current` server, routed to the
//! candidate server, or refused.

use std::mem;

use enrichment::dark::Percentages;
use resp::{Decoded, Decoder, Framer, Limits, Request, write_request};
use tokio::time::Instant;

use super::{Error, Expected, REFUSED_UNKNOWN, REFUSED_WRITE, Session, read::Read, state::RENEWAL_AGE};
use crate::{
    buffer::Buffer,
    command::{Change, Command},
    writes::Scope,
};

/// Size above which an incomplete request is streamed instead of buffered. Its arguments are then not inspected.
pub(super) const MAX_INSPECTED: usize = 1 << 20;

/// Decoder memory that is kept between requests.
const IDLE_DECODER_MEMORY: usize = 16 << 10;

/// Decoder limits that allow requests of any size. The `--current` server enforces its own limits.
const LIMITS: Limits = Limits { authenticated: true, arguments: usize::MAX, bulk: usize::MAX / 2 };

#[derive(Debug, Default)]
pub(super) struct RequestScanner {
    unprocessed: Buffer,
    decoder: Decoder,
    mode: Mode,
}

#[derive(Debug, Default)]
enum Mode {
    #[default]
    Decoding,
    /// The session is streaming a request that is too large to buffer. A reply parser, `framer`, can find the request's
    /// end because requests are encoded like array replies.
    Streaming { framer: Framer, is_refused: bool },
    /// A protocol error has occurred. All input is forwarded, so that the `--current` server reports the error.
    Raw,
    /// A protocol error has occurred while writes are refused. All input is dropped, and the `--current` server is
    /// about to close the connection.
    Discarding,
}

impl Session<'_> {
    /// Processes the next bytes from the client.
    pub(crate) fn receive_requests(&mut self, bytes: &[u8], now: Instant) -> Result<(), Error> {
        let percentages = self.shared.dataset.percentages();
        let mut scanner = mem::take(&mut self.request_scanner);
        scanner.unprocessed.push(bytes);
        while !scanner.unprocessed.is_empty()
            && let Some(consumed) = self.scan_request(&mut scanner, percentages, now)?
        {
            scanner.unprocessed.consume(consumed);
        }
        if scanner.unprocessed.is_empty() && scanner.decoder.memory() > IDLE_DECODER_MEMORY {
            scanner.decoder.reset();
        }
        self.request_scanner = scanner;
        self.release_live_reads();
        Ok(())
    }

    /// Processes at most one request. Returns the number of bytes consumed, or `None` if more are needed.
    fn scan_request(
        &mut self,
        scanner: &mut RequestScanner,
        percentages: Percentages,
        now: Instant,
    ) -> Result<Option<usize>, Error> {
        let RequestScanner { unprocessed, decoder, mode } = scanner;
        let input = unprocessed.as_slice();
        let (consumed, is_forwarded) = match mode {
            Mode::Decoding => match decoder.decode(input, &LIMITS) {
                Ok(Decoded::Request { request, consumed }) => (consumed, self.route(&request, percentages, now)),
                Ok(Decoded::Empty { consumed }) if input.starts_with(b"*") => (consumed, true),
                // After a line of spaces, Valkey 8.1 would run each argument of the next request as a command.
                Ok(Decoded::Empty { consumed }) => {
                    self.to_server.push(b"\r\n");
                    (consumed, false)
                }
                Ok(Decoded::Incomplete) if input.len() <= MAX_INSPECTED => return Ok(None),
                Ok(Decoded::Incomplete) => {
                    let name = decoder.incomplete_name(input).unwrap_or_default();
                    let is_refused = !self.route_oversized(name, percentages);
                    *mode = Mode::Streaming { framer: Framer::default(), is_refused };
                    decoder.reset();
                    (0, false)
                }
                Err(_) if percentages.live > 0.0 => self.refuse_malformed(input, mode),
                Err(_) => self.stop_decoding(mode),
            },
            Mode::Streaming { framer, is_refused } => match (framer.advance(input), !*is_refused) {
                (Ok(None), is_forwarded) => (input.len(), is_forwarded),
                (Ok(Some(end)), is_forwarded) => {
                    *mode = Mode::Decoding;
                    (end.consumed, is_forwarded)
                }
                (Err(_), true) => self.stop_decoding(mode),
                (Err(_), false) => return Err(Error::MalformedWrite),
            },
            Mode::Raw if percentages.live > 0.0 => return Err(Error::UndecodedRequests),
            Mode::Raw => (input.len(), true),
            Mode::Discarding => (input.len(), false),
        };
        if is_forwarded {
            self.to_server.push(&input[..consumed]);
        }
        Ok(Some(consumed))
    }

    fn stop_decoding(&mut self, mode: &mut Mode) -> (usize, bool) {
        *mode = Mode::Raw;
        self.state.unpair();
        (0, false)
    }

    /// Replaces a request that the proxy cannot decode with one that every server rejects as a protocol error.
    ///
    /// The request itself might be a write that the server accepts. For example, Valkey reads `SET "a"b 1`.
    fn refuse_malformed(&mut self, input: &[u8], mode: &mut Mode) -> (usize, bool) {
        let invalid: &[u8] = if input.starts_with(b"*") { b"*invalid\r\n" } else { b"\"\r\n" };
        self.to_server.push(invalid);
        *mode = Mode::Discarding;
        self.state.unpair();
        (0, false)
    }

    /// Records which kind of reply to expect for `request`. Returns whether to forward the request to the `--current`
    /// server.
    fn route(&mut self, request: &Request, percentages: Percentages, now: Instant) -> bool {
        let mut expected = Expected::Plain(1);
        match Command::of(request) {
            Command::Get => return self.route_read(request, false, percentages, now),
            Command::Mget => return self.route_read(request, true, percentages, now),
            Command::Write(scope) => {
                let names_dataset = request.iter().skip(1).any(|argument| argument.starts_with(&self.shared.prefix));
                return self.route_write(scope, names_dataset, percentages);
            }
            Command::Hello { has_login: true, is_named_user } => {
                self.state.authenticate(is_named_user);
                return self.route_login(request, Some(Change::Protocol));
            }
            Command::Hello { has_login: false, .. } => {
                return self.route_change(Change::Protocol);
            }
            Command::Change(change) => return self.route_change(change),
            Command::Auth { is_named_user } => {
                self.state.authenticate(is_named_user);
                return self.route_login(request, None);
            }
            // Invalidate the proof of authorization, so that reads in the transaction go to the current server. That
            // server answers them with `QUEUED`, which is not a proof. They therefore keep going there until the
            // transaction ends.
            Command::Multi => {
                self.state.start_epoch();
                self.may_be_in_transaction = true;
                expected = self.request_multi(percentages);
            }
            Command::Exec => {
                self.may_be_in_transaction = false;
                expected = self.request_end(true);
            }
            Command::Discard => expected = self.request_end(false),
            Command::Unpaired => self.state.unpair(),
            Command::Other => {}
        }
        self.expect(expected);
        true
    }

    /// Like [`Self::route`], but for a request that is too large to inspect. Only the command name is known.
    fn route_oversized(&mut self, name: &[u8], percentages: Percentages) -> bool {
        match Command::of_oversized(name) {
            Command::Write(scope) => return self.route_write(scope, true, percentages),
            Command::Get | Command::Mget => {
                self.shared.metrics.reads.inc();
                self.shared.metrics.bypassed_reads.inc();
            }
            Command::Unpaired => self.state.unpair(),
            Command::Auth { .. }
            | Command::Hello { .. }
            | Command::Multi
            | Command::Exec
            | Command::Discard
            | Command::Change(_)
            | Command::Other => {}
        }
        self.expect(Expected::Plain(1));
        true
    }

    fn route_read(&mut self, request: &Request, is_mget: bool, percentages: Percentages, now: Instant) -> bool {
        self.shared.metrics.reads.inc();
        let (auth_check, proof_age) = (self.state.auth_check(is_mget), self.state.proof_age(is_mget, now));
        match Read::select(request, is_mget, percentages, self.shared) {
            None => self.expect(Expected::Plain(1)),
            Some(_) if !self.state.is_paired() => _ = self.shared.metrics.bypassed_reads.inc(),
            Some(read) if read.is_all_live() && proof_age.is_some() => {
                let renews = proof_age >= Some(RENEWAL_AGE) && self.renewal.is_none() && self.expected.is_empty();
                if renews {
                    self.renewal = Some(auth_check);
                }
                self.expect(Expected::Live(read));
                return renews;
            }
            Some(read) => self.expect(Expected::Read { read, sent_at: now, auth_check }),
        }
        true
    }

    pub(super) fn route_change(&mut self, change: Change) -> bool {
        self.state.request(change);
        if change == Change::Reset {
            self.sent_only_reads = None;
        }
        let memory = self.reserve_entry();
        self.expect(Expected::Change { change, _memory: memory });
        true
    }

    /// Returns whether to forward a write to the `--current` server.
    ///
    /// Writes never reach the candidate server, so they would make its values stale. While the candidate answers any
    /// client reads, writes that may modify the dataset are therefore refused.
    fn route_write(&mut self, scope: Scope, names_dataset: bool, percentages: Percentages) -> bool {
        self.expect(Expected::Plain(1));
        self.sent_only_reads = self.sent_only_reads.and(Some(false));
        let modifies_dataset = match scope {
            Scope::Arguments => names_dataset && self.state.may_write_dataset(),
            Scope::ArgumentsInAnyDatabase => names_dataset,
            Scope::Database => self.state.may_write_dataset(),
            Scope::Server | Scope::Unknown => true,
        };
        let is_refused = modifies_dataset && percentages.live > 0.0;
        if is_refused {
            self.shared.metrics.refused_writes.inc();
            self.reply_scanner.expect_refusals();
            let replacement = if scope == Scope::Unknown { REFUSED_UNKNOWN } else { REFUSED_WRITE };
            write_request([replacement.as_bytes()].into_iter(), self.to_server.tail());
        }
        !is_refused
    }
}
