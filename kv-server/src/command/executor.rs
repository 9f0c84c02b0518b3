//! Executes a connection's requests in order and writes the replies to its output buffer.

use std::sync::Arc;

use resp::{Decoded, Decoder, Protocol, Reply, Request};
use service::clock::unix_secs;
use tokio::time::Instant;

use super::{Command, Flow, Lane, Run, Session, get_batch::GetBatch, lookup, names};
use crate::{
    catalog::Serving,
    cluster::{Topology, View},
    metrics::{Stats, Tally},
    shared::Shared,
};

/// Number of buffered output bytes at which a connection stops executing requests until the output is sent. Large
/// enough to fill one socket write on an idle connection, yet small enough that 1,000 slow clients hold little memory.
///
/// Also the largest multi-value reply that an event loop builds itself. Larger replies are built on the read pool.
pub(super) const OUTPUT_FLUSH_BYTES: usize = 256 * 1024;

/// Per-thread state for executing commands.
pub struct Executor {
    shared: Arc<Shared>,
    /// The snapshot of the versions being served, or `None` while the executor is idle.
    serving: Option<Arc<Serving>>,
    view: Arc<View>,
    stats: Arc<Stats>,
    tally: Tally,
    get_batch: GetBatch,
    /// The index of GET in the list of commands, used to count batched GETs in the metrics.
    get_command: usize,
}

/// The result of executing an input buffer.
#[derive(Debug)]
pub struct Outcome {
    /// Number of input bytes consumed.
    pub consumed: usize,
    pub stop: Stop,
}

/// The reason that execution stopped.
#[derive(Debug)]
pub enum Stop {
    /// The next request is incomplete.
    NeedsInput,
    /// The output buffer is full.
    OutputFull,
    /// The next request may block on the disk.
    NeedsDisk,
    /// The next request may run for a long time.
    NeedsScan,
    /// The connection must close after its output is sent.
    Close,
    /// The input violates the protocol. The connection is closed in the same way as for `Close`.
    Malformed(resp::Error),
    /// A reply exceeds the output limit. The server sends an error, then handles this like `Close`.
    OutputLimit,
}

/// The state available to a command.
pub(crate) struct Context<'a> {
    pub(crate) shared: &'a Shared,
    pub(crate) serving: &'a Serving,
    pub(crate) topology: Option<&'a Topology>,
    pub(crate) view: &'a View,
    pub(crate) session: &'a mut Session,
    pub(crate) out: &'a mut Vec<u8>,
    pub(crate) lane: Lane,
    /// Whether reads may block on the disk, that is, `lane` is not `Lane::EventLoop`.
    pub(crate) may_block: bool,
    pub(crate) tally: &'a mut Tally,
    pub(crate) stats: &'a Stats,
    pub(crate) command: &'static Command,
}

impl Context<'_> {
    pub(crate) fn reply(&mut self) -> Reply<'_> {
        Reply::new(self.out, self.session.protocol)
    }

    pub(crate) fn ok(&mut self) -> Flow {
        self.reply().ok();
        Flow::Done
    }

    pub(crate) fn error(&mut self, text: impl AsRef<[u8]>) -> Flow {
        self.stats.errors.add(1);
        self.reply().error(text);
        Flow::Done
    }

    pub(crate) fn integer(&mut self, value: i64) -> Flow {
        self.reply().integer(value);
        Flow::Done
    }

    /// Returns this thread's size limit for a multi-value reply, and the `Flow` to use if the reply exceeds it.
    ///
    /// The limit is normally `--output-limit`. Event loops have a lower limit, because copying a large reply there
    /// would delay other connections.
    pub(crate) fn reply_limit(&self) -> (usize, Flow) {
        match self.shared.settings.output_limit {
            limit if self.may_block || limit <= OUTPUT_FLUSH_BYTES => (limit, Flow::OutputLimit),
            _larger => (OUTPUT_FLUSH_BYTES, Flow::NeedsDisk),
        }
    }

    /// Checks the size of the reply that begins at offset `start` of the output. If the reply exceeds
    /// [`Context::reply_limit`], returns a `Flow` that the command must return immediately.
    pub(crate) fn check_reply_limit(&self, start: usize) -> Option<Flow> {
        let (max, overflow) = self.reply_limit();
        (self.out.len() - start > max).then_some(overflow)
    }

    /// Checks whether the request must move to another kind of thread. Returns the `Flow` that moves the request to a
    /// thread of kind `needed`, or `None` if the current thread is suitable.
    pub(crate) fn require_lane(&self, needed: Lane) -> Option<Flow> {
        let flow = if needed == Lane::ScanPool { Flow::NeedsScan } else { Flow::NeedsDisk };
        (self.lane < needed).then_some(flow)
    }

    pub(crate) fn syntax_error(&mut self) -> Flow {
        self.error("ERR syntax error")
    }

    pub(crate) fn not_an_integer(&mut self) -> Flow {
        self.error("ERR value is not an integer or out of range")
    }

    /// Validates and executes one request, inside or outside a transaction.
    pub(super) fn execute(&mut self, request: Request<'_>) -> Flow {
        let (command, number) = match lookup(request) {
            Ok(found) => found,
            // This may be a cross-protocol attack, in which a web page makes a browser send HTTP to this port. Close
            // without a reply, so that the request body is not run as commands.
            Err(_) if is_http(request) => return Flow::Close,
            Err(text) => return self.reject(text),
        };
        self.command = command;
        if !command.accepts(request.len()) {
            return self.reject(format!("ERR wrong number of arguments for '{}' command", command.name));
        }
        if !self.session.authenticated && !command.no_auth {
            return self.reject("NOAUTH Authentication required.");
        }
        self.tally.count(number);
        match command.run {
            Run::Refuse => {
                self.stats.refused.add(1);
                self.reject(self.shared.settings.mutation_error.text(command.name))
            }
            // The arity check makes this unreachable, but an error is safer than a panic.
            Run::Container => self.reject("ERR syntax error"),
            Run::Handler(run) => {
                if let Some(flow) = self.require_lane(Lane::for_argument_count(request.len())) {
                    return flow;
                }
                if !command.keys.is_empty()
                    && let Some(flow) = self.check_slot(command, request)
                {
                    return flow;
                }
                if self.session.transaction.is_some() && super::transaction::is_queued(command.name) {
                    return super::transaction::queue(self, request);
                }
                run(self, request)
            }
        }
    }

    /// Writes an error reply and marks the current transaction, if any, as failed.
    fn reject(&mut self, text: impl AsRef<[u8]>) -> Flow {
        if self.command.name == "exec" {
            self.session.transaction = None;
            let reason = text.as_ref().strip_prefix(b"ERR ").unwrap_or(text.as_ref());
            return self.error([b"EXECABORT Transaction discarded because of: ", reason].concat());
        }
        if let Some(transaction) = &mut self.session.transaction {
            transaction.abort();
        }
        self.error(text)
    }

    /// Rejects the request if its keys are not served by this cluster node.
    fn check_slot(&mut self, command: &Command, request: Request<'_>) -> Option<Flow> {
        let topology = self.topology?;
        let error = topology.routing_error(command.keys.extract(request), self.session.reads_from_replicas)?;
        Some(self.reject(error))
    }
}

impl Executor {
    pub fn new(shared: Arc<Shared>, stats: Arc<Stats>) -> Self {
        let view = shared.cluster.view();
        let get_command = names().iter().position(|name| *name == "get").unwrap_or(0);
        Self {
            shared,
            serving: None,
            view,
            stats,
            tally: Tally::default(),
            get_batch: GetBatch::default(),
            get_command,
        }
    }

    /// Takes a snapshot of the served dataset versions and the cluster topology. Commands use the snapshot until the
    /// next call. Returns [`Serving::generation`].
    pub fn refresh(&mut self) -> u64 {
        let catalog = &self.shared.catalog;
        let serving = self.serving.get_or_insert_with(|| catalog.serving());
        if catalog.generation() != serving.generation() {
            *serving = catalog.serving();
        }
        if self.shared.cluster.generation() != self.view.generation() {
            self.view = self.shared.cluster.view();
        }
        serving.generation()
    }

    /// Drops the snapshot of the served dataset versions until the next [`Executor::refresh`]. Otherwise, an idle
    /// thread would keep old versions and their files open.
    pub fn release(&mut self) {
        self.serving = None;
    }

    pub fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// Executes the requests in `input`, and appends their replies to `out` in order. `lane` is the kind of the current
    /// thread. Stops at the first request that needs a different kind of thread.
    pub fn run(
        &mut self,
        lane: Lane,
        session: &mut Session,
        decoder: &mut Decoder,
        input: &[u8],
        out: &mut Vec<u8>,
    ) -> Outcome {
        let Self { shared, serving, view, stats, tally, get_batch, get_command } = self;
        let serving: &Serving = serving.get_or_insert_with(|| shared.catalog.serving());
        let may_block = lane > Lane::EventLoop;
        session.check_login();
        let mut consumed = 0;
        let stop = loop {
            if decoder.is_between_requests()
                && let Some(batch) =
                    get_batch.execute(session, serving, view.topology(), &input[consumed..], may_block, out, tally)
            {
                consumed += batch.consumed;
                tally.count_many(*get_command, batch.requests);
                session.consume_caching();
                if out.len() >= OUTPUT_FLUSH_BYTES {
                    break Stop::OutputFull;
                }
                continue;
            }
            let limits = shared.settings.limits(session.authenticated);
            let request = match decoder.decode(&input[consumed..], &limits) {
                Ok(Decoded::Incomplete) => break Stop::NeedsInput,
                Ok(Decoded::Empty { consumed: bytes }) => {
                    consumed += bytes;
                    session.consume_caching(); // Redis counts an empty request as a command
                    session.consume_skip();
                    continue;
                }
                Ok(Decoded::Request { request, consumed: bytes }) => {
                    consumed += bytes;
                    (request, bytes)
                }
                Err(error) => {
                    if !session.is_silent() {
                        Reply::new(out, session.protocol).error(error.reply());
                    }
                    stats.errors.add(1);
                    break Stop::Malformed(error);
                }
            };
            let (request, bytes) = request;
            let (start, checkpoint) = (out.len(), tally.checkpoint());
            let mut context = Context {
                shared,
                serving,
                topology: view.topology(),
                view,
                session,
                out,
                lane,
                may_block,
                tally,
                stats,
                command: super::placeholder_command(),
            };
            let flow = context.execute(request);
            let is_client_command = context.command.name.starts_with("client|");
            if session.is_silent() {
                out.truncate(start);
            }
            match flow {
                Flow::Done if is_client_command => {} // these include `CLIENT CACHING` itself
                Flow::Done => session.consume_caching(),
                Flow::Close => break Stop::Close,
                Flow::NeedsDisk | Flow::NeedsScan => {
                    tally.restore(checkpoint);
                    out.truncate(start);
                    consumed -= bytes;
                    break if flow == Flow::NeedsDisk { Stop::NeedsDisk } else { Stop::NeedsScan };
                }
                Flow::OutputLimit => {
                    out.truncate(start);
                    if !session.is_silent() {
                        stats.errors.add(1);
                        Reply::new(out, session.protocol).error("ERR reply larger than --output-limit");
                    }
                    break Stop::OutputLimit;
                }
            }
            session.consume_skip();
            if out.len() >= OUTPUT_FLUSH_BYTES {
                break Stop::OutputFull;
            }
        };
        Outcome { consumed, stop }
    }

    /// Records metrics for the requests executed since the last call. `received_at` is when the server first noticed
    /// the requests, and `started` is when execution began.
    pub fn end_batch(&mut self, session: &Session, received_at: Instant, started: Instant, now: Instant) {
        let Some(last) = self.tally.last() else { return };
        let resp3 = session.protocol == Protocol::Resp3;
        session.client.record_command(last, session.db, resp3, self.shared.clock.seconds());
        let since = |moment| now.saturating_duration_since(moment);
        self.stats.record(&mut self.tally, since(started), since(received_at));
    }
}

/// Returns whether the request is a line of an HTTP request. This detects cross-protocol attacks, in which a web page
/// makes a browser send commands to this port in an HTTP body.
fn is_http(request: Request<'_>) -> bool {
    request.iter().next().is_some_and(|name| name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:"))
}

/// Unix time in seconds, updated once per second. This is precise enough for `CLIENT LIST`.
#[derive(Debug)]
pub struct CoarseClock(std::sync::atomic::AtomicU64);

impl Default for CoarseClock {
    fn default() -> Self {
        Self(unix_secs().into())
    }
}

impl CoarseClock {
    pub fn seconds(&self) -> u64 {
        self.0.load(std::sync::atomic::Ordering::Relaxed)
    }

    pub fn tick(&self) {
        self.0.store(unix_secs(), std::sync::atomic::Ordering::Relaxed);
    }
}
