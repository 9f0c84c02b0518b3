//! An accepted connection and the result of its authentication.

use std::{
    fmt, io,
    pin::Pin,
    task::{Context, Poll},
};

use auth::credentials::Stream;
use futures::{
    FutureExt as _,
    future::{BoxFuture, Fuse},
};
use jiff::Timestamp;
use service::ConnectionPermit;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::sleep,
};
use tonic::{Extensions, Status, transport::server::Connected};

use crate::Caller;

/// An open connection and its caller.
pub struct Connection {
    stream: Stream,
    context: RequestContext,
    /// Resolves to a reason when the server must close the connection.
    closed: Fuse<BoxFuture<'static, &'static str>>,
}

/// Connection context attached to each request.
#[derive(Clone, Debug)]
pub struct RequestContext {
    pub caller: Caller,
    pub(crate) permit: ConnectionPermit,
    /// Whether the server accepts callers that it cannot identify.
    pub(crate) allows_anonymous: bool,
}

impl RequestContext {
    pub(crate) fn of(extensions: &Extensions) -> Result<&Self, Status> {
        extensions.get().ok_or_else(|| Status::internal("the request has no connection context"))
    }
}

impl Connection {
    pub(crate) fn new(stream: Stream, context: RequestContext) -> Self {
        let closed = close_reason(context.caller.expires_at(), context.permit.evicted()).boxed().fuse();
        Self { stream, context, closed }
    }
}

/// Waits until the connection must be closed, and returns the reason: it was evicted, or the client's certificate
/// expired. Closing lets the client reconnect with a renewed certificate.
async fn close_reason(expires_at: Option<Timestamp>, evicted: impl Future<Output = ()>) -> &'static str {
    let certificate_expired = async {
        match expires_at {
            // A certificate that has already expired gives a delay of 0.
            Some(expires_at) => sleep(expires_at.duration_since(Timestamp::now()).try_into().unwrap_or_default()).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        () = evicted => "the connection was evicted at the connection limit",
        () = certificate_expired => "the connection's client certificate has expired",
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Connection").field("caller", &self.context.caller).finish_non_exhaustive()
    }
}

impl Connected for Connection {
    type ConnectInfo = RequestContext;

    fn connect_info(&self) -> RequestContext {
        self.context.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = Pin::new(&mut self.stream).poll_read(context, buffer);
        // Checked only when a read would block, which happens soon on any connection.
        if read.is_pending()
            && let Poll::Ready(reason) = self.closed.poll_unpin(context)
        {
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, reason)));
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, parts)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
