//! The accept loop and the HTTP/1 settings of servers that untrusted clients can reach.

use std::{io, net::SocketAddr, time::Duration};

use axum::Router;
use hyper::{
    Request,
    body::Incoming,
    server::conn::http1,
    service::{Service as _, service_fn},
};
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    task::{JoinSet, yield_now},
};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

use crate::{ConnectionLimiter, ConnectionPermit};

const MAX_HEADER_BYTES: usize = 16 << 10;

/// Delay after a failed `accept`, to prevent a busy loop. Such a failure usually means that file descriptors ran out.
const ERROR_BACKOFF: Duration = Duration::from_millis(100);

/// Binds a listener with [`telemetry::listen()`] and registers it with the current tokio runtime.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    telemetry::listen(address).and_then(TcpListener::from_std)
}

/// Accepts connections and runs `handle` for each in its own task, until `stop` is cancelled or the future is dropped.
/// Open connections are then closed.
///
/// When the number of connections reaches `max_connections`, the connection that has been idle longest is closed. A
/// handler marks its connection as busy with [`ConnectionPermit::start_request`].
pub async fn run<F>(
    listener: TcpListener,
    max_connections: usize,
    stop: CancellationToken,
    mut handle: impl FnMut(TcpStream, ConnectionPermit) -> F,
) where
    F: Future<Output = ()> + Send + 'static,
{
    let mut connections = JoinSet::new();
    let mut limiter = ConnectionLimiter::new(max_connections);
    loop {
        let accepted = tokio::select! {
            () = stop.cancelled() => break,
            Some(_) = connections.join_next() => continue,
            accepted = listener.accept() => accepted,
        };
        match accepted {
            Ok((stream, _)) => {
                let permit = limiter.admit();
                let connection = handle(stream, permit.clone());
                connections.spawn(async move {
                    tokio::select! {
                        () = connection => {}
                        () = permit.evicted() => debug!("connection evicted at the connection limit"),
                    }
                });
                // Let the new connection read a request that has already arrived, before the next one can evict it.
                yield_now().await;
            }
            Err(error) => back_off(&error).await,
        }
    }
    connections.shutdown().await;
}

/// Logs a failed `accept` and sleeps briefly.
pub async fn back_off(error: &io::Error) {
    warn!(%error, "failed to accept a connection");
    tokio::time::sleep(ERROR_BACKOFF).await;
}

/// Serves HTTP/1 on one connection. Handlers can extract `permit` as an `Extension<ConnectionPermit>`.
///
/// `header_timeout` is measured from the start of the connection or the end of the previous request.
pub async fn serve_connection(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    router: Router,
    header_timeout: Duration,
    permit: ConnectionPermit,
) {
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(permit.clone());
        router.call(request)
    });
    let http = http1_builder(header_timeout);
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
        debug!(%error, "HTTP connection failed");
    }
}

/// Returns HTTP/1 settings that limit the size of request headers and how long a client may take to send them.
pub(crate) fn http1_builder(header_timeout: Duration) -> http1::Builder {
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(header_timeout).max_buf_size(MAX_HEADER_BYTES);
    http
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    /// Connects and waits for the server's greeting.
    async fn connect(address: SocketAddr) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.read_u8().await.unwrap();
        stream
    }

    #[tokio::test]
    async fn closes_connections_at_the_limit_and_on_stop() {
        let listener = bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let stop = CancellationToken::new();
        let server = run(listener, 1, stop.clone(), |mut stream, _permit| async move {
            stream.write_u8(1).await.unwrap();
            let _ = stream.read_u8().await;
        });
        let clients = async {
            let mut first = connect(address).await;
            let mut second = connect(address).await;
            assert!(first.read_u8().await.is_err(), "the idle connection should be evicted");
            stop.cancel();
            assert!(second.read_u8().await.is_err(), "stopping should close open connections");
        };
        tokio::join!(server, clients);
    }
}
