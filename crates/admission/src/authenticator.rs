//! Accepts, limits and authenticates connections on a gRPC port.

use std::{io, net::SocketAddr, path::Path, sync::Arc, time::Duration};

use auth::{
    accounts::{self, Accounts},
    certificate::{self, CertificateInfo},
    credentials::{Credentials, Stream as Io},
};
use futures::{Stream, stream};
use protocol::dialer::Dialer;
use service::{ConnectionLimiter, ConnectionPermit};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::mpsc,
    task::{JoinSet, spawn_blocking},
    time::timeout,
};
use tonic::transport::Server;
use types::Name;

use crate::{Caller, Connection, RequestContext};

/// Maximum number of connections. Allows for 10,000 workers with 2 connections each, plus cluster members and clients.
/// At the limit, the connection that has been idle longest is evicted.
const MAX_CONNECTIONS: usize = 32_768;
/// File descriptors reserved for the log, snapshots, object storage and connections to other members.
const RESERVED_DESCRIPTORS: u64 = 256;
/// Timeout for authenticating a connection. A lookup in a directory service may take a few seconds.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(5);
/// Capacity of the queue of authenticated connections. The server drains it immediately.
const QUEUE_CAPACITY: usize = 16;
/// Maximum number of concurrent calls per connection. A worker needs only a few. Further calls wait.
const MAX_STREAMS: u32 = 256;
/// The HTTP/2 window of a connection. A request that waits for memory leaves its own window of 1 MiB unread, which must
/// not block the connection's other requests.
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;
/// Maximum number of stream resets caused by errors. A connection that exceeds the limit is closed. This is hyper's
/// default limit, which tonic would otherwise disable.
const MAX_RESET_STREAMS: usize = 1024;

/// The first byte of a TLS handshake. Plaintext HTTP/2 starts with a letter.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;

/// A server's method of authenticating callers.
#[derive(Debug)]
pub enum Authenticator {
    /// No authentication.
    Open,
    /// Local-user authentication.
    Accounts(Accounts),
    Certificates {
        credentials: Credentials,
        /// Also accept callers without a certificate.
        is_optional: bool,
    },
}

impl Authenticator {
    /// Creates an authenticator. It uses client certificates if `credentials` is set, or else local accounts if
    /// `local_auth` is set. With neither, it accepts every caller.
    ///
    /// `is_optional` makes certificate authentication also accept callers without a certificate.
    pub fn new(
        credentials: Option<&Path>,
        is_optional: bool,
        local_auth: Option<&Path>,
    ) -> Result<Arc<Self>, auth::credentials::Error> {
        Ok(Arc::new(match (credentials, local_auth) {
            (Some(dir), _) => Self::Certificates { credentials: Credentials::read(dir)?, is_optional },
            (None, Some(dir)) => Self::Accounts(Accounts::for_dir(dir.to_owned())),
            (None, None) => Self::Open,
        }))
    }

    /// Returns the name of the authentication mode, as reported to clients.
    pub fn mode_name(&self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Accounts(_) => "accounts",
            Self::Certificates { is_optional: true, .. } => "both",
            Self::Certificates { is_optional: false, .. } => "strict",
        }
    }

    /// Returns whether callers can authenticate with a client certificate.
    pub fn accepts_certificates(&self) -> bool {
        matches!(self, Self::Certificates { .. })
    }

    /// Returns a dialer that connects to other cluster members in this server's authentication mode. While certificates
    /// are optional, it falls back to plaintext for members that have not migrated yet.
    pub fn dialer(&self) -> Dialer {
        match self {
            Self::Open | Self::Accounts(_) => Dialer::default(),
            Self::Certificates { credentials, is_optional: false } => Dialer::mtls(credentials.clone()),
            Self::Certificates { credentials, is_optional: true } => {
                Dialer::mtls(credentials.clone()).with_plaintext_fallback()
            }
        }
    }

    /// Returns a stream of authenticated connections. Dropping the stream closes the listener.
    pub fn incoming(self: Arc<Self>, listener: TcpListener) -> impl Stream<Item = io::Result<Connection>> {
        let (sender, authenticated) = mpsc::channel(QUEUE_CAPACITY);
        let mut accepting: JoinSet<()> = JoinSet::new();
        accepting.spawn(self.accept(listener, sender));
        stream::unfold((authenticated, accepting), |(mut authenticated, accepting)| async move {
            Some((Ok(authenticated.recv().await?), (authenticated, accepting)))
        })
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, authenticated: mpsc::Sender<Connection>) {
        let mut limiter = ConnectionLimiter::new(connection_limit());
        let mut handshakes = JoinSet::new();
        loop {
            let accepted = tokio::select! {
                Some(_) = handshakes.join_next() => continue,
                accepted = listener.accept() => accepted,
            };
            match accepted {
                Ok((stream, client)) => {
                    let (authenticator, authenticated, permit) =
                        (Arc::clone(&self), authenticated.clone(), limiter.admit());
                    handshakes.spawn(async move {
                        let evicted = permit.evicted();
                        let handshake = authenticator.authenticate(stream, client, permit);
                        let opened = tokio::select! {
                            opened = timeout(AUTHENTICATION_TIMEOUT, handshake) => opened,
                            () = evicted => return,
                        };
                        match opened {
                            // Sending fails when the server stops.
                            Ok(Ok(connection)) => drop(authenticated.send(connection).await),
                            Ok(Err(error)) => tracing::debug!(%client, %error, "failed to accept a connection"),
                            Err(_) => tracing::debug!(%client, "authentication timed out"),
                        }
                    });
                }
                Err(error) => service::accept::back_off(&error).await,
            }
        }
    }

    async fn authenticate(
        &self,
        stream: TcpStream,
        client: SocketAddr,
        permit: ConnectionPermit,
    ) -> io::Result<Connection> {
        // Disable Nagle's algorithm. Otherwise a response's trailers wait 40 ms for a delayed ACK.
        stream.set_nodelay(true)?;
        let (stream, caller): (Io, _) = match self {
            Self::Open => (Box::new(stream), Caller::Anonymous),
            Self::Accounts(accounts) => {
                let (accounts, server) = (accounts.clone(), stream.local_addr()?);
                let caller = spawn_blocking(move || caller_from_local_user(&accounts, client, server));
                (Box::new(stream), caller.await.map_err(io::Error::other)?)
            }
            Self::Certificates { credentials, is_optional } => {
                let domain = credentials.certificate().identity.domain;
                let mut first = [0];
                stream.peek(&mut first).await?;
                if first == [TLS_HANDSHAKE_BYTE] {
                    let (stream, presented) = credentials.accept(stream).await?;
                    (stream, caller_from_certificate(domain, presented))
                } else if *is_optional {
                    (Box::new(stream), Caller::Anonymous)
                } else {
                    (Box::new(stream), Caller::MissingCertificate(domain))
                }
            }
        };
        let allows_anonymous = matches!(self, Self::Open | Self::Certificates { is_optional: true, .. });
        Ok(Connection::new(stream, RequestContext { caller, permit, allows_anonymous }))
    }
}

/// Returns a gRPC server builder with the per-connection limits.
pub fn server() -> Server {
    Server::builder()
        .max_concurrent_streams(Some(MAX_STREAMS))
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .http2_max_local_error_reset_streams(Some(MAX_RESET_STREAMS))
        .http2_keepalive_interval(Some(Duration::from_secs(10)))
        .http2_keepalive_timeout(Some(Duration::from_secs(5)))
}

/// Maps a client certificate to a caller. The handshake has already verified that a trusted CA signed it.
fn caller_from_certificate(domain: Name, presented: Option<Result<CertificateInfo, certificate::Error>>) -> Caller {
    match presented {
        None => Caller::MissingCertificate(domain),
        Some(Err(error)) => Caller::Rejected(error.to_string().into()),
        Some(Ok(caller)) if caller.identity.domain != domain => {
            let identity = caller.identity;
            Caller::Rejected(
                format!("{identity} belongs to another domain; this cluster's trust domain is {domain}").into(),
            )
        }
        Some(Ok(caller)) => Caller::Certified(Arc::new(caller)),
    }
}

/// Identifies the local user from the connection's socket addresses, so that the caller cannot claim an identity.
fn caller_from_local_user(accounts: &Accounts, client: SocketAddr, server: SocketAddr) -> Caller {
    match accounts.authenticate(client, server) {
        Ok(uid) => Caller::LocalUser(accounts::name(uid).into()),
        Err(rejected) => Caller::Rejected(rejected.to_string().into()),
    }
}

/// Returns the connection limit, reduced if necessary to leave file descriptors for the node itself.
fn connection_limit() -> usize {
    let available =
        service::process::raise_file_limit().map(|all| all.saturating_sub(RESERVED_DESCRIPTORS).max(all / 2));
    available
        .and_then(|available| usize::try_from(available).ok())
        .map_or(MAX_CONNECTIONS, |available| available.min(MAX_CONNECTIONS))
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;

    #[test]
    fn rejects_a_certificate_from_another_trust_domain() {
        let authenticate = |identity: &str| {
            let presented = CertificateInfo {
                identity: identity.parse().unwrap(),
                issued_at: Timestamp::MIN,
                expires_at: Timestamp::now(),
            };
            caller_from_certificate("main.red".parse().unwrap(), Some(Ok(presented)))
        };
        assert!(matches!(authenticate("spiffe://main.red/ns/red/analyst/ada"), Caller::Certified(_)));
        let foreign = authenticate("spiffe://main.blue/admin/ada");
        assert!(matches!(foreign, Caller::Rejected(reason) if reason.contains("another domain")));
    }
}
