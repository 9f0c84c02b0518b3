//! Opens plaintext or mTLS connections to cluster members.

use std::{
    fmt, io,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use auth::credentials::{Credentials, Stream, is_plaintext_server};
use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use tokio::{net::TcpStream, time::timeout};
use tonic::{
    codegen::{
        Service,
        http::{HeaderValue, Uri},
    },
    transport::Endpoint,
};

use crate::{Channel, client::Error};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// Timeout multiplier for tunnels. A tunnel adds two network hops, often over long distances, and may need time to
/// start.
const TUNNEL_TIMEOUT_FACTOR: u32 = 3;

/// A tunnel to cluster members that this machine cannot reach directly at their advertised addresses.
pub trait Tunnel: fmt::Debug + Send + Sync {
    /// Opens a tunnel to `address`, and returns the `HOST:PORT` to dial in its place. Cancel-safe: a later call
    /// continues where a dropped one left off.
    fn open<'a>(&'a self, address: &'a str) -> BoxFuture<'a, io::Result<String>>;
}

/// Opens connections to members. Uses plaintext by default.
#[derive(Clone, Debug, Default)]
pub struct Dialer {
    credentials: Option<Credentials>,
    plaintext_fallback: bool,
    tunnel: Option<Arc<dyn Tunnel>>,
    caller: Option<HeaderValue>,
}

impl Dialer {
    /// Creates a dialer that presents a client certificate and verifies the member's certificate (mTLS).
    pub fn mtls(credentials: Credentials) -> Self {
        Self { credentials: Some(credentials), ..Self::default() }
    }

    /// Enables a fallback to plaintext for servers that do not speak TLS. Some cluster members may not have TLS enabled
    /// yet. Other handshake failures are still errors.
    #[must_use]
    pub fn with_plaintext_fallback(self) -> Self {
        Self { plaintext_fallback: true, ..self }
    }

    /// Makes the dialer connect through `tunnel`, if it is `Some`.
    #[must_use]
    pub fn with_tunnel(self, tunnel: Option<Arc<dyn Tunnel>>) -> Self {
        Self { tunnel, ..self }
    }

    /// Makes every call on behalf of a user. Create `caller` with [`caller_name`](crate::caller_name).
    #[must_use]
    pub fn on_behalf_of(self, caller: HeaderValue) -> Self {
        Self { caller: Some(caller), ..self }
    }

    pub fn has_tunnel(&self) -> bool {
        self.tunnel.is_some()
    }

    /// Returns the timeout to use with this dialer, given the timeout for a direct connection. Tunnels get more time.
    pub fn timeout(&self, direct: Duration) -> Duration {
        if self.has_tunnel() { direct * TUNNEL_TIMEOUT_FACTOR } else { direct }
    }

    /// Waits until the tunnel to `address`, if any, is open. Returns the address to dial.
    pub async fn prepare(&self, address: &str) -> io::Result<String> {
        match &self.tunnel {
            Some(tunnel) => tunnel.open(address).await,
            None => Ok(address.to_owned()),
        }
    }

    pub fn has_credentials(&self) -> bool {
        self.credentials.is_some()
    }

    /// Creates a channel to `HOST:PORT` that connects on first use.
    pub fn channel(&self, address: &str) -> Result<Channel, Error> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .map_err(|source| Error::Address { address: address.to_owned(), source })?;
        let endpoint = endpoint
            .connect_timeout(self.timeout(CONNECT_TIMEOUT))
            .tcp_nodelay(true)
            .http2_keep_alive_interval(Duration::from_secs(10))
            .keep_alive_timeout(Duration::from_secs(5));
        let channel = if self.credentials.is_none() && self.tunnel.is_none() {
            endpoint.connect_lazy()
        } else {
            endpoint.connect_with_connector_lazy(Connector { dialer: self.clone(), address: address.to_owned() })
        };
        Ok(Channel::new(channel, self.caller.clone()))
    }

    async fn connect(&self, address: &str) -> io::Result<Stream> {
        let address = self.prepare(address).await?;
        let limit = self.timeout(CONNECT_TIMEOUT);
        if let Some(credentials) = &self.credentials {
            match with_timeout(limit, async { credentials.connect(connect(&address).await?).await }).await {
                Err(error) if self.plaintext_fallback && is_plaintext_server(&error) => {
                    tracing::debug!(address, "server does not use TLS; falling back to plaintext");
                }
                result => return result,
            }
        }
        Ok(Box::new(with_timeout(limit, connect(&address)).await?))
    }
}

struct Connector {
    dialer: Dialer,
    address: String,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Stream>;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let (dialer, address) = (self.dialer.clone(), self.address.clone());
        Box::pin(async move { dialer.connect(&address).await.map(TokioIo::new) })
    }
}

async fn connect(address: &str) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn with_timeout<T>(limit: Duration, connecting: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    timeout(limit, connecting).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

#[cfg(test)]
mod tests {
    use auth::authority::Authority;
    use jiff::{SignedDuration, Timestamp};
    use tokio::{io::AsyncWriteExt as _, net::TcpListener};

    use super::*;

    fn authority() -> Authority {
        Authority::new("test.local".parse().unwrap(), Timestamp::now()).unwrap()
    }

    fn credentials_for(authority: &Authority, identity: &str) -> Credentials {
        let day = SignedDuration::from_hours(24);
        Credentials::in_memory(&authority.issue(&identity.parse().unwrap(), Timestamp::now(), day).unwrap()).unwrap()
    }

    /// Returns whether a client can connect to a test server. The client uses mTLS with plaintext fallback. The server
    /// passes each connection to `serve`.
    async fn connects(caller: &Credentials, serve: impl AsyncFn(TcpStream)) -> bool {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut connector = Connector { dialer: Dialer::mtls(caller.clone()).with_plaintext_fallback(), address };
        let serving = async {
            loop {
                serve(listener.accept().await.unwrap().0).await;
            }
        };
        tokio::select! {
            connected = connector.call(Uri::from_static("http://member")) => connected.is_ok(),
            () = serving => unreachable!("the accept loop never ends"),
        }
    }

    #[tokio::test]
    async fn falls_back_only_for_a_plaintext_server() {
        let ca = authority();
        let ada = credentials_for(&ca, "spiffe://test.local/admin/ada");
        let plaintext = async |mut stream: TcpStream| {
            // The SETTINGS frame that an HTTP/2 server sends before it reads anything.
            stream.write_all(&[0, 0, 0, 4, 0, 0, 0, 0, 0]).await.unwrap();
            std::future::pending().await
        };
        assert!(connects(&ada, plaintext).await);

        assert!(!connects(&ada, async |stream| drop(stream)).await, "the server closes the connection");
        let accept = async |member: &Credentials, stream| drop(member.accept(stream).await);
        let member = credentials_for(&ca, "spiffe://test.local/member/one");
        assert!(connects(&ada, async |stream| accept(&member, stream).await).await);
        let foreign = credentials_for(&authority(), "spiffe://test.local/member/one");
        assert!(
            !connects(&ada, async |stream| accept(&foreign, stream).await).await,
            "the server's certificate is signed by another CA"
        );
        let worker = credentials_for(&ca, "spiffe://test.local/worker/one");
        assert!(!connects(&ada, async |stream| accept(&worker, stream).await).await, "the server is not a member");
        assert!(!connects(&ada, async |_silent| std::future::pending().await).await, "the server never responds");
    }
}
