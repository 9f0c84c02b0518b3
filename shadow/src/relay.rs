//! Relays traffic between a client and the `--current` server, through the client's [`Session`].
//!
//! A single task polls the two sockets, and also polls lookups on the candidate server. Forwarding a request therefore
//! wakes no other task. The two directions are independent: a client may write a whole pipeline before it reads any
//! reply.

use std::{
    io,
    mem::MaybeUninit,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use enrichment::Lookup;
use futures::{FutureExt as _, future::BoxFuture};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
    time::{Instant, Sleep, sleep},
};

use crate::session::{self, Session, Shared};

/// Timeout for a stalled client: one that has filled the request queue but reads no replies. Such a client is
/// disconnected.
const STALL_TIMEOUT: Duration = Duration::from_secs(30);

const READ_SIZE: usize = 16 << 10;

/// A connection to the current server, with or without TLS.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error(transparent)]
    Client(#[from] io::Error),
    #[error(transparent)]
    Session(#[from] session::Error),
    #[error("the request queue is full and the client is not reading replies; send shorter pipelines")]
    Stalled,
}

/// The state of the request stream, which flows from the client to the `--current` server.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Requests {
    Open,
    /// The client has closed its side of the connection, but the proxy has not yet passed the close on to the server.
    Closing,
    Closed,
}

pub(crate) struct Relay<'a> {
    client: TcpStream,
    server: Box<dyn Stream>,
    shared: &'a Shared,
    session: Session<'a>,
    requests: Requests,
    is_server_closed: bool,
    lookup: Option<BoxFuture<'a, Vec<Lookup>>>,
    stall: Option<Pin<Box<Sleep>>>,
}

impl<'a> Relay<'a> {
    pub(crate) fn new(client: TcpStream, server: Box<dyn Stream>, shared: &'a Shared) -> Self {
        let (session, requests) = (Session::new(shared), Requests::Open);
        Self { client, server, shared, session, requests, is_server_closed: false, lookup: None, stall: None }
    }

    /// Relays data in both directions until no more progress is possible.
    ///
    /// Returns `Ready` once the server has closed the connection and all replies are sent. If the `drain` future has
    /// resolved, returns `Ready` as soon as the connection is idle.
    pub(crate) fn poll(
        &mut self,
        cx: &mut Context,
        drain: Pin<&mut impl Future<Output = ()>>,
    ) -> Poll<Result<(), Error>> {
        let mut scratch = [MaybeUninit::uninit(); READ_SIZE];
        // Each step returns whether it made progress.
        while self.read_client(cx, &mut ReadBuf::uninit(&mut scratch))?
            | self.write_server(cx)
            | self.read_server(cx, &mut ReadBuf::uninit(&mut scratch))?
            | self.read_candidate(cx)
            | self.write_client(cx)?
        {}
        let is_finished = self.is_server_closed && self.session.replies.is_empty();
        if is_finished || (drain.poll(cx).is_ready() && self.session.is_idle()) {
            return Poll::Ready(Ok(()));
        }
        if self.session.is_queue_full() && !self.session.replies.ready().is_empty() {
            let stall = self.stall.get_or_insert_with(|| Box::pin(sleep(STALL_TIMEOUT)));
            return stall.poll_unpin(cx).map(|()| Err(Error::Stalled));
        }
        self.stall = None;
        Poll::Pending
    }

    fn read_client(&mut self, cx: &mut Context, buffer: &mut ReadBuf) -> Result<bool, Error> {
        if self.requests != Requests::Open
            || !self.session.wants_requests()
            || Pin::new(&mut self.client).poll_read(cx, buffer)?.is_pending()
        {
            return Ok(false);
        }
        match buffer.filled() {
            [] => self.requests = Requests::Closing,
            bytes => self.session.receive_requests(bytes, Instant::now())?,
        }
        Ok(true)
    }

    fn write_server(&mut self, cx: &mut Context) -> bool {
        let (server, unsent) = (Pin::new(&mut self.server), &mut self.session.to_server);
        let written = match self.requests {
            Requests::Closed => return false,
            _ if !unsent.is_empty() => server.poll_write(cx, unsent.as_slice()),
            Requests::Closing => server.poll_shutdown(cx).map_ok(|()| 0),
            Requests::Open => {
                // Flush, because TLS buffers writes. An error can be ignored here, because the next read fails too.
                _ = server.poll_flush(cx);
                return false;
            }
        };
        match written {
            Poll::Pending => return false,
            // Stop sending but keep reading. The server's last replies may still be readable, and may explain the
            // failure.
            Poll::Ready(Ok(0) | Err(_)) => self.requests = Requests::Closed,
            Poll::Ready(Ok(count)) => unsent.consume(count),
        }
        true
    }

    fn read_server(&mut self, cx: &mut Context, buffer: &mut ReadBuf) -> Result<bool, Error> {
        if self.is_server_closed || !self.session.replies.has_room() {
            return Ok(false);
        }
        match Pin::new(&mut self.server).poll_read(cx, buffer) {
            Poll::Pending => return Ok(false),
            Poll::Ready(Ok(())) if !buffer.filled().is_empty() => {
                self.session.receive_replies(buffer.filled(), Instant::now())?;
            }
            Poll::Ready(_) => (self.is_server_closed, self.requests) = (true, Requests::Closed),
        }
        Ok(true)
    }

    fn read_candidate(&mut self, cx: &mut Context) -> bool {
        if self.lookup.is_none()
            && let Some(keys) = self.session.replies.next_batch()
        {
            let dataset = &self.shared.dataset;
            self.lookup = Some(Box::pin(async move { dataset.read_candidate(&keys).await }));
        }
        let Some(Poll::Ready(results)) = self.lookup.as_mut().map(|lookup| lookup.poll_unpin(cx)) else { return false };
        self.lookup = None;
        self.session.replies.complete_batch(&results);
        true
    }

    fn write_client(&mut self, cx: &mut Context) -> Result<bool, Error> {
        let unsent = self.session.replies.ready();
        if unsent.is_empty() {
            return Ok(false);
        }
        let Poll::Ready(count) = Pin::new(&mut self.client).poll_write(cx, unsent)? else {
            return Ok(false);
        };
        self.session.replies.consume(count);
        self.stall = None;
        Ok(true)
    }
}
