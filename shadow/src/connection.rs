//! Sets up a client connection. Each client gets its own upstream connection to the `--current` server.

use std::{
    future::poll_fn,
    io::{self, Write as _},
    path::PathBuf,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use enrichment::Source;
use socket2::{SockRef, TcpKeepalive};
use tokio::{net::TcpStream, time::timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, field, warn};

use crate::{
    metrics::Rejection,
    relay::{Error, Relay, Stream},
    session::Shared,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Idle time before TCP keepalive probes start, as in Redis.
const KEEPALIVE: Duration = Duration::from_secs(300);

/// The Redis server that clients are migrating from (`--current`).
pub(crate) struct Upstream {
    pub(crate) address: String,
    ca_file: Option<PathBuf>,
}

impl Upstream {
    pub(crate) fn new(current: &Source) -> Self {
        Self { address: current.servers[0].clone(), ca_file: current.ca_file.clone() }
    }

    /// Connects without authenticating, because each client sends its own credentials.
    async fn connect(&self) -> io::Result<Box<dyn Stream>> {
        if let Some(ca_file) = &self.ca_file {
            let stream = Box::pin(auth::tls::connect(&self.address, ca_file)).await?;
            configure(stream.get_ref().0)?;
            return Ok(Box::new(stream));
        }
        let stream = TcpStream::connect(&self.address).await?;
        configure(&stream)?;
        Ok(Box::new(stream))
    }
}

fn configure(stream: &TcpStream) -> io::Result<()> {
    stream.set_nodelay(true)?;
    SockRef::from(stream).set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE))
}

/// Sends an error reply if that is possible without waiting, and closes the connection.
pub(crate) fn reject(client: TcpStream, message: &str) {
    let mut reply = Vec::new();
    resp::Reply::new(&mut reply, resp::Protocol::Resp2).error(message);
    _ = client.into_std().and_then(|mut client| client.write_all(&reply));
}

/// Serves a client until the client or the upstream server closes the connection. Once `draining` is cancelled, also
/// returns as soon as the connection is idle.
pub(crate) async fn serve(
    client: TcpStream,
    upstream: Arc<Upstream>,
    shared: Arc<Shared>,
    draining: CancellationToken,
) {
    let connected = timeout(CONNECT_TIMEOUT, upstream.connect()).await.unwrap_or_else(|elapsed| Err(elapsed.into()));
    let server = match connected {
        Ok(server) => server,
        Err(error) => {
            debug!(%error, "failed to connect to the current server");
            shared.metrics.count_rejection(Rejection::CurrentUnreachable);
            return reject(client, &format!("ERR dragnet shadow failed to connect to the current server: {error}"));
        }
    };
    if let Err(error) = configure(&client) {
        return debug!(%error, "failed to configure a client connection");
    }
    let peer = client.peer_addr().ok().map(field::display);
    let mut relay = Relay::new(client, server, &shared);
    let mut drain = pin!(draining.cancelled());
    match poll_fn(|cx| relay.poll(cx, drain.as_mut())).await {
        Ok(()) => {}
        Err(Error::Client(error)) => debug!(peer, %error, "client connection failed"),
        Err(error) => warn!(peer, %error, "closed a client connection"),
    }
}
