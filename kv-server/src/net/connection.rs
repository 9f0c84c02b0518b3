//! The state of one client connection.

use std::io;

use mio::net::TcpStream;
use resp::Decoder;
use tokio::time::Instant;
use tokio_rustls::rustls::ServerConnection;

use super::{
    buffers::{Pending, Sent},
    tls::Tls,
};
use crate::command::Session;

/// The part of a connection that is needed to execute requests. It is lent to the read pool for requests that may
/// block, while the socket stays with the event loop.
pub(super) struct ConnectionState {
    pub(super) session: Session,
    pub(super) decoder: Decoder,
    /// Received bytes that have not been executed. Empty if the connection is idle.
    pub(super) input: Vec<u8>,
}

pub(super) struct Connection {
    pub(super) stream: TcpStream,
    /// The TLS state, or `None` for a plaintext connection.
    pub(super) tls: Option<Box<Tls>>,
    /// The state needed to execute requests. `None` while a read pool thread is executing this connection's requests.
    pub(super) state: Option<Box<ConnectionState>>,
    /// Memory in bytes that `state` held when it was handed to the read pool.
    pub(super) pool_bytes: usize,
    pub(super) output: Pending,
    /// Whether the socket may be readable. Set by a poll event and cleared when a read drains the socket.
    pub(super) readable: bool,
    /// Whether the peer has closed its side of the connection. The peer's last bytes may still be unread.
    pub(super) peer_closed: bool,
    /// Whether `state.input` may contain a complete request.
    pub(super) has_input: bool,
    /// Whether to close the connection after its output is sent.
    pub(super) closing: bool,
    /// Whether the connection is in the event loop's ready list.
    pub(super) queued: bool,
    /// Whether a `CLIENT TRACKING` invalidation was deferred because the read pool was running this connection's
    /// requests. It is sent after their replies.
    pub(super) must_invalidate: bool,
    /// Time at which the connection last executed a request, began receiving a request, or became idle. The idle and
    /// request timeouts are measured from this time.
    pub(super) last_request_progress: Instant,
    /// Time at which output last made progress.
    pub(super) last_output_progress: Instant,
}

impl Connection {
    pub(super) fn new(stream: TcpStream, tls: Option<ServerConnection>, session: Session, now: Instant) -> Self {
        let state = Box::new(ConnectionState { session, decoder: Decoder::default(), input: Vec::new() });
        Self {
            stream,
            tls: tls.map(|tls| Box::new(Tls::new(tls))),
            state: Some(state),
            pool_bytes: 0,
            output: Pending::default(),
            readable: true, // data may have arrived before registration
            peer_closed: false,
            has_input: false,
            closing: false,
            queued: false,
            must_invalidate: false,
            last_request_progress: now,
            last_output_progress: now,
        }
    }

    /// Returns whether the connection is idle, with no partial request or unsent reply.
    pub(super) fn is_idle(&self) -> bool {
        self.is_flushed() && self.state.as_ref().is_some_and(|state| state.input.is_empty())
    }

    /// Returns whether all output has been sent.
    pub(super) fn is_flushed(&self) -> bool {
        self.output.is_empty() && self.tls.as_ref().is_none_or(|tls| tls.is_flushed())
    }

    /// Returns whether the connection has completed any required TLS handshake and authentication. Both must complete
    /// within `--stall-timeout`.
    pub(super) fn is_established(&self) -> bool {
        self.state.as_ref().is_some_and(|state| state.session.authenticated)
            && self.tls.as_ref().is_none_or(|tls| !tls.is_handshaking())
    }

    /// Sends a limited amount of pending output, so that other connections also get a turn. Returns the reason that
    /// sending stopped, and the number of bytes sent.
    pub(super) fn send(&mut self) -> io::Result<(Sent, usize)> {
        match &mut self.tls {
            None => self.output.send(&mut self.stream),
            Some(tls) => tls.send(&mut self.output, &mut self.stream),
        }
    }

    /// Returns the heap memory held, in bytes.
    pub(super) fn memory(&self) -> usize {
        let state_bytes =
            |state: &ConnectionState| state.input.capacity() + state.decoder.memory() + state.session.memory();
        self.output.len() + self.state.as_deref().map_or(0, state_bytes)
    }
}
