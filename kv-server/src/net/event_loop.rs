//! An event loop: polls its sockets, executes their requests and writes the replies.

use std::{
    io::{self, Read, Write},
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use mio::{Events, Interest, Poll, Token, Waker, net::TcpStream};
use slab::Slab;
use tokio::time::Instant;

use super::{
    Mailbox, Message, Pool,
    buffers::{Sent, recycle},
    connection::{Connection, ConnectionState},
    pool::{Job, JobResult},
};
use crate::{
    clients::Client,
    command::{Executor, Lane, Outcome, Session, Stop},
    metrics::CloseReason,
    shared::Shared,
};

const WAKER: Token = Token(usize::MAX);
/// Maximum number of events per poll.
const MAX_EVENTS: usize = 256;
/// Maximum number of bytes read from one socket before other connections get a turn. Enough for about 1,000 pipelined
/// GETs.
const READ_BUFFER: usize = 64 * 1024;
/// Maximum capacity of the reply buffer that is kept for reuse.
const MAX_RETAINED_OUTPUT: usize = 1 << 20;
/// Size above which a request or reply triggers an immediate check of the memory budget.
const LARGE_BYTES: usize = 1 << 20;
/// Interval between timeout checks.
const TICK: Duration = Duration::from_secs(1);
/// Maximum buffered input of an unauthenticated client, as in Redis.
const MAX_UNAUTHENTICATED_INPUT: usize = 1 << 20;

pub struct EventLoop {
    poll: Poll,
    mailbox: Arc<Mailbox>,
    shared: Arc<Shared>,
    pool: Arc<Pool>,
    executor: Executor,
    connections: Slab<Connection>,
    /// Total memory in bytes of the connections that this event loop has handed to the read pool.
    pool_bytes: usize,
    /// Connections that have work to do.
    ready: Vec<usize>,
    read_buffer: Box<[u8]>,
    output: Vec<u8>,
    /// The last catalog generation that this loop has handled. A newer one means that a dataset switched versions, so
    /// `CLIENT TRACKING` invalidations are due.
    generation: u64,
    /// Start time of the current iteration. Batch latency counts from here.
    woke_at: Instant,
    /// The latest clock reading, cached so that one reading can both end a batch of requests and start the next.
    now: Instant,
    next_tick: Instant,
    deadline: Option<Instant>,
}

/// Whether a connection stays open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Disposition {
    Keep,
    /// The peer disconnected, or asked the server to close the connection.
    Disconnect,
    Closed(CloseReason),
}

impl EventLoop {
    pub fn new(shared: Arc<Shared>, pool: Arc<Pool>) -> io::Result<Self> {
        let poll = Poll::new()?;
        let mailbox = Arc::new(Mailbox::new(Waker::new(poll.registry(), WAKER)?));
        let mut executor = Executor::new(shared.clone(), shared.metrics.register_thread());
        let (generation, now) = (executor.refresh(), Instant::now());
        Ok(Self {
            poll,
            mailbox,
            shared,
            pool,
            executor,
            connections: Slab::new(),
            pool_bytes: 0,
            ready: Vec::new(),
            read_buffer: vec![0; READ_BUFFER].into_boxed_slice(),
            output: Vec::new(),
            generation,
            woke_at: now,
            now,
            next_tick: now + TICK,
            deadline: None,
        })
    }

    pub fn mailbox(&self) -> Arc<Mailbox> {
        self.mailbox.clone()
    }

    /// Serves connections until draining completes. Fails only if polling fails.
    pub fn run(mut self) -> io::Result<()> {
        let mut events = Events::with_capacity(MAX_EVENTS);
        let mut messages = Vec::new();
        loop {
            let timeout =
                if self.ready.is_empty() { self.next_tick.saturating_duration_since(self.now) } else { Duration::ZERO };
            match self.poll.poll(&mut events, Some(timeout)) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                other => other?,
            }
            self.now = Instant::now();
            self.woke_at = self.now;
            // Take the messages before checking for a version switch. A message may hold replies that the read pool
            // produced from a newer version. The check must then see the switch to that version.
            self.mailbox.take(&mut messages);
            self.check_for_switch();
            for event in &events {
                if event.token() != WAKER {
                    self.on_event(event);
                }
            }
            for message in messages.drain(..) {
                self.receive(message);
            }
            for token in std::mem::take(&mut self.ready) {
                self.serve(token);
            }
            if self.now >= self.next_tick {
                self.tick();
            }
            if self.deadline.is_some() && self.connections.is_empty() {
                return Ok(());
            }
        }
    }

    fn check_for_switch(&mut self) {
        let generation = self.executor.refresh();
        if generation == self.generation {
            return;
        }
        self.generation = generation;
        let tokens: Vec<_> = self.connections.iter().map(|(token, _)| token).collect();
        for token in tokens {
            let connection = &mut self.connections[token];
            match &connection.state {
                Some(state) => {
                    let mut message = Vec::new();
                    state.session.invalidate_all(&mut message);
                    connection.output.push(&message);
                    if !message.is_empty() {
                        self.enqueue(token);
                    }
                }
                None => connection.must_invalidate = true,
            }
        }
    }

    fn on_event(&mut self, event: &mio::event::Event) {
        let token = event.token().0;
        // The connection may have been closed earlier in this iteration.
        let Some(connection) = self.connections.get_mut(token) else { return };
        connection.readable |= event.is_readable() || event.is_read_closed() || event.is_error();
        connection.peer_closed |= event.is_read_closed() || event.is_error();
        self.enqueue(token);
    }

    fn enqueue(&mut self, token: usize) {
        let connection = &mut self.connections[token];
        if !std::mem::replace(&mut connection.queued, true) {
            self.ready.push(token);
        }
    }

    fn receive(&mut self, message: Message) {
        match message {
            Message::Connected { stream, client } => self.connect(stream, client),
            Message::JobFinished(result) => self.on_job_finished(result),
            Message::Drain { deadline } => {
                self.deadline = Some(deadline);
                let tokens: Vec<_> = self.connections.iter().map(|(token, _)| token).collect();
                for token in tokens {
                    // Requests sent before the drain started still get replies.
                    self.connections[token].readable = true;
                    self.enqueue(token);
                }
            }
        }
    }

    fn connect(&mut self, mut stream: TcpStream, client: Arc<Client>) {
        let entry = self.connections.vacant_entry();
        let token = entry.key();
        let interest = Interest::READABLE | Interest::WRITABLE;
        let is_registered = self.poll.registry().register(&mut stream, Token(token), interest).is_ok();
        let (true, Ok(tls)) = (is_registered, self.shared.client_auth.accept().transpose()) else {
            self.shared.clients.disconnect(&client);
            self.shared.metrics.open.fetch_sub(1, Ordering::Relaxed);
            return;
        };
        let local = client.local;
        let session = Session::new(client, local, self.shared.client_auth.anonymous_login());
        entry.insert(Connection::new(stream, tls, session, self.now));
        self.enqueue(token);
    }

    /// Takes a connection back from the read pool, with its replies.
    fn on_job_finished(&mut self, result: JobResult) {
        let JobResult { token, state, output, stop } = result;
        let is_large = output.len() > LARGE_BYTES;
        let connection = &mut self.connections[token];
        self.pool_bytes -= std::mem::take(&mut connection.pool_bytes);
        connection.output.push_owned(output);
        if std::mem::take(&mut connection.must_invalidate) {
            let mut message = Vec::new();
            state.session.invalidate_all(&mut message);
            connection.output.push(&message);
        }
        connection.state = Some(state);
        // Restart the timeout without checking authentication. The client was authenticated when it entered the pool,
        // even if it has been logged out since.
        connection.last_request_progress = self.now;
        match self.handle_stop(token, stop) {
            Disposition::Keep => self.enqueue(token),
            disposition => self.close(token, disposition),
        }
        if is_large {
            self.enforce_memory_budget(); // many large replies can arrive between ticks
        }
    }

    fn serve(&mut self, token: usize) {
        let Some(connection) = self.connections.get_mut(token) else { return };
        connection.queued = false;
        if connection.state.is_none() {
            return; // the read pool will return it
        }
        match self.try_to_serve(token) {
            Ok(Disposition::Keep) => {}
            Ok(disposition) => self.close(token, disposition),
            Err(_peer_is_gone) => self.close(token, Disposition::Disconnect),
        }
    }

    /// Gives a connection one turn: sends pending output, reads from the socket, executes the requests and writes the
    /// replies. Fails on socket errors.
    fn try_to_serve(&mut self, token: usize) -> io::Result<Disposition> {
        let connection = &mut self.connections[token];
        if !connection.is_flushed() {
            let (sent, bytes) = connection.send()?;
            self.executor.stats().bytes_out.add(bytes as u64);
            if bytes > 0 {
                connection.last_output_progress = self.now;
            }
            match sent {
                Sent::All => {}
                Sent::TurnLimit => {
                    self.enqueue(token);
                    return Ok(Disposition::Keep);
                }
                Sent::Blocked => return Ok(Disposition::Keep), // backpressure: stop reading until the client reads
            }
        }
        if connection.closing {
            return Ok(Disposition::Disconnect);
        }
        let started = self.now;
        let arrived = match (connection.has_input, connection.readable) {
            (true, _) => ReadResult::Bytes(0), // buffered input remains
            (false, true) => read(connection, &mut self.read_buffer)?,
            (false, false) => ReadResult::Nothing,
        };
        let count = match arrived {
            ReadResult::Nothing => return Ok(self.on_idle(token)),
            ReadResult::End => return Ok(Disposition::Disconnect),
            ReadResult::Bytes(count) => count,
        };
        self.executor.stats().bytes_in.add(count as u64);
        let state = connection.state.as_mut().expect("checked before the turn");
        let (starts_request, was_authenticated) = (state.input.is_empty(), state.session.authenticated);
        let outcome = run(&mut self.executor, state, &self.read_buffer[..count], &mut self.output);
        if !self.output.is_empty() {
            let sent = write(connection, &self.output);
            // Clear the buffer even after an error, because the next connection reuses it.
            recycle(&mut self.output, MAX_RETAINED_OUTPUT);
            self.executor.stats().bytes_out.add(sent? as u64);
        }
        self.now = Instant::now();
        let Some(state) = &connection.state else { return Ok(Disposition::Keep) };
        self.executor.end_batch(&state.session, self.woke_at, started, self.now);
        connection.last_output_progress = self.now;
        // Restart the timer when a request begins, so that the preceding idle time does not count towards its timeout.
        // `RESET` also restarts the timer, so the client gets the full timeout to authenticate again.
        if (starts_request || outcome.consumed > 0) && (was_authenticated || state.session.authenticated) {
            connection.last_request_progress = self.now;
        }
        Ok(match self.handle_stop(token, outcome.stop) {
            Disposition::Keep => self.reschedule(token),
            disposition => disposition,
        })
    }

    /// Acts on `stop`, the reason why the connection's requests stopped executing.
    fn handle_stop(&mut self, token: usize, stop: Stop) -> Disposition {
        let connection = &mut self.connections[token];
        connection.has_input = false;
        let peer = || connection.state.as_ref().map(|state| state.session.client.address);
        match stop {
            Stop::NeedsInput => {
                let Some(state) = &mut connection.state else { return Disposition::Keep };
                let limit = match state.session.authenticated {
                    true => self.shared.settings.query_limit,
                    false => MAX_UNAUTHENTICATED_INPUT,
                };
                if state.input.len() > limit {
                    return Disposition::Closed(CloseReason::Query);
                }
                if state.input.is_empty() && state.decoder.memory() > READ_BUFFER {
                    state.decoder.reset();
                }
            }
            Stop::OutputFull => connection.has_input = true,
            Stop::NeedsDisk | Stop::NeedsScan => {
                let pool_bytes = connection.memory();
                if pool_bytes > LARGE_BYTES
                    && self.pool_bytes > 0
                    && self.pool_bytes + pool_bytes > self.shared.settings.memory_per_event_loop()
                {
                    return Disposition::Closed(CloseReason::Memory);
                }
                self.pool_bytes += pool_bytes;
                connection.pool_bytes = pool_bytes;
                self.executor.stats().waits.add(1);
                self.shared.metrics.waiting.fetch_add(1, Ordering::Relaxed);
                let lane = if matches!(stop, Stop::NeedsScan) { Lane::ScanPool } else { Lane::ReadPool };
                if let Some(state) = connection.state.take() {
                    let (output, received_at, mailbox) = (Vec::new(), self.woke_at, self.mailbox.clone());
                    self.pool.submit(Job { token, state, output, received_at, mailbox }, lane);
                }
            }
            Stop::Close => connection.closing = true,
            Stop::Malformed(error) => {
                if let Some(peer) = peer() {
                    self.shared.events.malformed(peer, error);
                }
                self.executor.stats().closed(CloseReason::Malformed);
                connection.closing = true;
            }
            Stop::OutputLimit => {
                if let Some(peer) = peer() {
                    self.shared.events.closed(peer, CloseReason::Output);
                }
                self.executor.stats().closed(CloseReason::Output);
                connection.closing = true;
            }
        }
        Disposition::Keep
    }

    /// Schedules the connection for the next iteration if it has more work.
    fn reschedule(&mut self, token: usize) -> Disposition {
        let connection = &mut self.connections[token];
        if connection.closing && connection.is_flushed() {
            return Disposition::Disconnect;
        }
        if connection.is_flushed() && connection.state.is_some() && (connection.has_input || connection.readable) {
            self.enqueue(token);
            return Disposition::Keep;
        }
        self.on_idle(token)
    }

    /// Updates an idle connection's timer, or closes the connection if the server is draining.
    fn on_idle(&mut self, token: usize) -> Disposition {
        let connection = &mut self.connections[token];
        if connection.is_idle() {
            // Do not extend the deadline of a client that has not authenticated, whatever else it sends.
            if connection.is_established() {
                connection.last_request_progress = self.now;
            }
            if self.deadline.is_some() {
                return Disposition::Disconnect;
            }
        }
        Disposition::Keep
    }

    fn tick(&mut self) {
        self.next_tick = self.now + TICK;
        self.shared.clock.tick();
        if self.deadline.is_some_and(|deadline| self.now >= deadline) {
            // This includes connections in the read pool. Their replies are dropped, because the loop exits.
            let tokens: Vec<_> = self.connections.iter().map(|(token, _)| token).collect();
            tokens.into_iter().for_each(|token| self.close(token, Disposition::Disconnect));
            return;
        }
        let (idle, stall) = (self.shared.settings.idle_timeout, self.shared.settings.stall_timeout);
        let mut expired = Vec::new();
        for (token, connection) in &self.connections {
            let Some(state) = &connection.state else { continue };
            let since = |moment: Instant| self.now.saturating_duration_since(moment);
            let disposition = if !connection.is_flushed() {
                if since(connection.last_output_progress) > stall {
                    Disposition::Closed(CloseReason::Stalled)
                } else {
                    Disposition::Keep
                }
            } else if !state.input.is_empty() || !connection.is_established() {
                if since(connection.last_request_progress) > stall {
                    Disposition::Closed(CloseReason::Stalled)
                } else {
                    Disposition::Keep
                }
            } else if idle.is_some_and(|idle| since(connection.last_request_progress) > idle) {
                Disposition::Closed(CloseReason::Idle)
            } else {
                Disposition::Keep
            };
            if disposition != Disposition::Keep {
                expired.push((token, disposition));
            }
        }
        for (token, disposition) in expired {
            self.close(token, disposition);
        }
        self.enforce_memory_budget();
    }

    /// Closes connections, largest first, until their memory use fits the budget.
    ///
    /// One connection may stay open on top of the budget, because the per-connection limits already bound its memory.
    /// Connections in the read pool are skipped, because they were checked on entering it.
    fn enforce_memory_budget(&mut self) {
        let budget = self.shared.settings.memory_per_event_loop();
        let local_connections = || self.connections.iter().filter(|(_, connection)| connection.state.is_some());
        let mut memory: usize = local_connections().map(|(_, connection)| connection.memory()).sum();
        if memory <= budget {
            return;
        }
        let mut holders: Vec<_> = local_connections().map(|(token, connection)| (connection.memory(), token)).collect();
        holders.sort_unstable();
        while let Some((held, token)) = holders.pop() {
            let rest = memory.saturating_sub(held);
            if rest <= budget {
                return;
            }
            memory = rest;
            self.close(token, Disposition::Closed(CloseReason::Memory));
        }
    }

    fn close(&mut self, token: usize, disposition: Disposition) {
        let Some(mut connection) = self.connections.try_remove(token) else { return };
        if let Some(tls) = connection.tls.as_mut().filter(|_| connection.output.is_empty()) {
            tls.send_close_notify(&mut connection.stream);
        }
        let _ = self.poll.registry().deregister(&mut connection.stream); // dropping the socket also deregisters it
        self.shared.metrics.open.fetch_sub(1, Ordering::Relaxed);
        let Some(state) = connection.state else { return };
        let client = &state.session.client;
        if let Disposition::Closed(reason) = disposition {
            self.executor.stats().closed(reason);
            self.shared.events.closed(client.address, reason);
        }
        self.shared.clients.disconnect(client);
    }
}

/// Executes a connection's buffered requests, followed by those in the newly read bytes `arrived`.
fn run(executor: &mut Executor, state: &mut ConnectionState, arrived: &[u8], output: &mut Vec<u8>) -> Outcome {
    let ConnectionState { session, decoder, input } = state;
    if input.is_empty() {
        // Common case: execute directly from the read buffer. The requests are usually complete, so nothing is copied.
        let outcome = executor.run(Lane::EventLoop, session, decoder, arrived, output);
        input.extend_from_slice(&arrived[outcome.consumed..]);
        return outcome;
    }
    input.extend_from_slice(arrived);
    let outcome = executor.run(Lane::EventLoop, session, decoder, input, output);
    match outcome.consumed == input.len() {
        true => recycle(input, READ_BUFFER),
        false => drop(input.drain(..outcome.consumed)),
    }
    outcome
}

enum ReadResult {
    Nothing,
    Bytes(usize),
    End,
}

/// Reads from the socket once. If the read does not fill the buffer, the socket is assumed to be empty. This saves a
/// second system call.
fn read(connection: &mut Connection, buffer: &mut [u8]) -> io::Result<ReadResult> {
    if let Some(tls) = &mut connection.tls {
        return match tls.read(&mut connection.stream, buffer) {
            Ok(0) => Ok(ReadResult::End),
            // The TLS buffer or the socket may have more.
            Ok(bytes) => Ok(ReadResult::Bytes(bytes)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                connection.readable = false;
                Ok(ReadResult::Nothing)
            }
            Err(error) => Err(error),
        };
    }
    loop {
        return match connection.stream.read(buffer) {
            Ok(0) => Ok(ReadResult::End),
            Ok(bytes) => {
                connection.readable = bytes == buffer.len() || connection.peer_closed;
                Ok(ReadResult::Bytes(bytes))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                connection.readable = false;
                Ok(ReadResult::Nothing)
            }
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => Err(error),
        };
    }
}

/// Writes as much as the socket accepts and buffers the rest. Returns the number of bytes sent.
fn write(connection: &mut Connection, bytes: &[u8]) -> io::Result<usize> {
    if !connection.output.is_empty() {
        connection.output.push(bytes);
        return Ok(0);
    }
    if connection.tls.is_some() {
        connection.output.push(bytes);
        let mut total = 0;
        loop {
            let (sent, bytes) = connection.send()?;
            total += bytes;
            // Stop if everything was sent, or if the socket is full. In the second case, a writable event resumes
            // sending.
            if sent != Sent::TurnLimit {
                return Ok(total);
            }
        }
    }
    let sent = loop {
        match connection.stream.write(bytes) {
            Ok(sent) => break sent,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break 0,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    };
    connection.output.push(&bytes[sent..]);
    Ok(sent)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        catalog::{Catalog, MemoryBudget, ShardSelection},
        client_auth::{AuthConfig, Files},
        cluster::Cluster,
        shared::{MutationError, Settings},
    };

    const STALL: Duration = Duration::from_secs(60);

    fn event_loop(password: Option<&str>) -> EventLoop {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), password.unwrap_or_default()).unwrap();
        let files = Files { password: password.map(|_| file.path().to_owned()), ..Files::default() };
        let settings = Settings {
            mutation_error: MutationError::Readonly,
            databases: 16,
            threads: 1,
            max_connections: 1,
            idle_timeout: None,
            stall_timeout: STALL,
            output_limit: 1 << 20,
            max_bulk: 1 << 20,
            query_limit: 1 << 20,
            client_memory: 1 << 30,
        };
        let catalog = Arc::new(Catalog::new(Vec::new(), ShardSelection::All, MemoryBudget::new(1 << 20)).unwrap());
        let cluster = Arc::new(Cluster::new(None, None));
        let shared = Arc::new(Shared::new(
            settings,
            Arc::new(AuthConfig::new(files).unwrap()),
            catalog,
            cluster,
            Box::new(|| serde_json::Value::Null),
        ));
        let (pool, _work) = Pool::new(0, &shared);
        EventLoop::new(shared, pool).unwrap()
    }

    /// Connects an authenticated client that sends `bytes` after a long idle period.
    fn send_after_long_idle(event_loop: &mut EventLoop, bytes: &[u8]) -> std::net::TcpStream {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut peer = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (stream, address) = listener.accept().unwrap();
        peer.write_all(bytes).unwrap();
        stream.peek(&mut [0]).unwrap(); // wait for the data to arrive
        stream.set_nonblocking(true).unwrap();
        let client = event_loop.shared.clients.connect(address, address, 0);
        event_loop.connect(TcpStream::from_std(stream), client);

        let connection = &mut event_loop.connections[0];
        connection.state.as_mut().unwrap().session.authenticated = true;
        connection.last_request_progress -= 2 * STALL;
        event_loop.serve(0);
        peer
    }

    #[track_caller]
    fn assert_full_stall_timeout(mut event_loop: EventLoop) {
        let start = event_loop.now;
        let mut stays_until = |moment| {
            event_loop.now = moment;
            event_loop.tick();
            !event_loop.connections.is_empty()
        };
        assert!(stays_until(start + STALL / 2));
        assert!(!stays_until(start + 2 * STALL));
    }

    #[test]
    fn stall_timeout_starts_at_the_first_byte_of_a_request() {
        let mut event_loop = event_loop(None);
        let _peer = send_after_long_idle(&mut event_loop, b"PI");
        assert_full_stall_timeout(event_loop);
    }

    #[test]
    fn reset_restarts_the_authentication_timeout() {
        let mut event_loop = event_loop(Some("open sesame"));
        let _peer = send_after_long_idle(&mut event_loop, b"RESET\r\n");
        assert_full_stall_timeout(event_loop);
    }

    #[test]
    fn logout_in_the_read_pool_restarts_the_authentication_timeout() {
        let mut event_loop = event_loop(Some("open sesame"));
        let _peer = send_after_long_idle(&mut event_loop, b"PING\r\n");
        let connection = &mut event_loop.connections[0];
        connection.last_request_progress -= 2 * STALL; // simulate a long scan
        let mut state = connection.state.take().unwrap();
        state.session.authenticated = false;
        event_loop.on_job_finished(JobResult { token: 0, state, output: Vec::new(), stop: Stop::NeedsInput });
        assert_full_stall_timeout(event_loop);
    }
}
