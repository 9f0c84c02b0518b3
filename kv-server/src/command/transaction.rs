//! Transactions with `MULTI` and `EXEC`. Many clients wrap every pipeline in a transaction. Data is read-only, so a
//! transaction is just a list of requests.

use resp::{Decoded, Decoder, Request};

use super::{Flow, Lane, executor::Context};

/// Maximum size in bytes of the requests queued for `EXEC`.
const MAX_QUEUED_BYTES: usize = 16 << 20;

/// The requests queued since `MULTI`, as concatenated frames.
#[derive(Debug, Default)]
pub(crate) struct Transaction {
    frames: Vec<u8>,
    requests: usize,
    /// Total number of arguments in all requests.
    arguments: usize,
    aborted: bool,
    /// Whether at least one queued request has no keys. Such a request may change connection state, such as the
    /// database.
    has_keyless: bool,
    /// Whether at least one queued request may scan many keys.
    may_scan: bool,
}

impl Transaction {
    /// Marks the transaction as failed, so that `EXEC` aborts it.
    pub(super) fn abort(&mut self) {
        self.aborted = true;
    }

    /// Returns the kind of thread that can run the whole transaction.
    ///
    /// A transaction must not change threads midway, because it would restart from its first request with altered
    /// state. For example, requests that precede a `SELECT` would then read from the newly selected database.
    fn lane(&self) -> Lane {
        let by_command = match (self.may_scan, self.has_keyless) {
            (true, _) => Lane::ScanPool,
            (false, true) => Lane::ReadPool,
            (false, false) => Lane::EventLoop,
        };
        by_command.max(Lane::for_argument_count(self.arguments))
    }

    /// Returns the heap memory held, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.frames.capacity()
    }
}

/// Returns whether a command is queued, rather than executed, inside a transaction.
pub(super) fn is_queued(command: &str) -> bool {
    !matches!(command, "exec" | "discard" | "multi" | "watch" | "quit" | "reset" | "kv.changes")
}

pub(super) fn queue(context: &mut Context<'_>, request: Request<'_>) -> Flow {
    let (is_keyless, may_scan) = (context.command.keys.is_empty(), context.command.may_scan());
    let Some(transaction) = &mut context.session.transaction else { return Flow::Done };
    let bytes: usize = request.iter().map(|argument| argument.len() + 16).sum();
    if transaction.frames.len() + bytes > MAX_QUEUED_BYTES {
        transaction.abort();
        return context.error("ERR too many bytes wait for EXEC");
    }
    resp::write_request(request.iter(), &mut transaction.frames);
    transaction.requests += 1;
    transaction.arguments += request.len();
    transaction.has_keyless |= is_keyless;
    transaction.may_scan |= may_scan;
    context.reply().simple("QUEUED");
    Flow::Done
}

pub(super) fn multi(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    if context.session.transaction.is_some() {
        return context.error("ERR MULTI calls can not be nested");
    }
    context.session.transaction = Some(Transaction::default());
    context.ok()
}

pub(super) fn discard(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    match context.session.transaction.take() {
        Some(_) => context.ok(),
        None => context.error("ERR DISCARD without MULTI"),
    }
}

/// Handles `WATCH`, a no-op because keys never change.
pub(super) fn watch(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    match context.session.transaction.is_some() {
        true => context.error("ERR WATCH inside MULTI is not allowed"),
        false => context.ok(),
    }
}

pub(super) fn unwatch(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    context.ok()
}

pub(super) fn exec(context: &mut Context<'_>, _request: Request<'_>) -> Flow {
    let Some(transaction) = context.session.transaction.take() else {
        return context.error("ERR EXEC without MULTI");
    };
    if transaction.aborted {
        return context.error("EXECABORT Transaction discarded because of previous errors.");
    }
    if let Some(flow) = context.require_lane(transaction.lane()) {
        context.session.transaction = Some(transaction);
        return flow;
    }
    let (start, exec) = (context.out.len(), context.command);
    context.reply().array(transaction.requests);
    let mut decoder = Decoder::default();
    let limits = context.shared.settings.limits(true);
    let mut rest = &transaction.frames[..];
    let mut flow = Flow::Done;
    while let Ok(Decoded::Request { request, consumed }) = decoder.decode(rest, &limits) {
        match context.check_reply_limit(start).unwrap_or_else(|| context.execute(request)) {
            Flow::Done => {}
            extra @ (Flow::NeedsDisk | Flow::NeedsScan) => {
                flow = extra;
                break;
            }
            ends @ (Flow::Close | Flow::OutputLimit) => return ends,
        }
        rest = &rest[consumed..];
    }
    context.command = exec;
    if flow != Flow::Done {
        context.session.transaction = Some(transaction); // EXEC will rerun from the start
    }
    flow
}
