//! A small HTTP server for metrics, health checks and administration.
//!
//! The server limits the number of connections, the size of headers, and the time a client may take to send its
//! headers. Metrics have their own authentication.

use std::{io, time::Duration};

use axum::{Router, http::StatusCode, response::IntoResponse as _};
use hyper::{
    Request,
    body::Incoming,
    service::{Service as _, service_fn},
};
use hyper_util::{rt::TokioIo, service::TowerToHyperService};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::{TcpListener, TcpStream},
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use crate::{
    ConnectionPermit, accept,
    metrics_auth::{Connection, MetricsAuth, Transport},
};

/// Maximum number of connections. This is enough for scrapers, probes, a sidecar and a few users.
///
/// At the limit, the connection that has been idle longest is evicted. Without eviction, any client could occupy all
/// connections. Liveness probes would then fail, and the process would be restarted.
const MAX_CONNECTIONS: usize = 64;

/// Timeout for reading a request's headers, measured from the start of the connection or the end of the previous
/// request.
const HEADER_TIMEOUT: Duration = Duration::from_secs(15);

/// Serves HTTP until `stop` is cancelled. Errors on individual connections are logged at `debug` and are not fatal.
pub async fn serve(listener: TcpListener, router: Router, metrics_auth: MetricsAuth, stop: CancellationToken) {
    let handle = move |stream, permit| handle_connection(stream, router.clone(), metrics_auth.clone(), permit);
    accept::run(listener, MAX_CONNECTIONS, stop, handle).await;
}

async fn handle_connection(stream: TcpStream, router: Router, metrics_auth: MetricsAuth, permit: ConnectionPermit) {
    let setup = async {
        let rejection = metrics_auth.account_rejection(&stream).await?;
        io::Result::Ok((metrics_auth.open(stream).await?, rejection))
    };
    let (connection, rejection) = match timeout(HEADER_TIMEOUT, setup).await {
        Ok(Ok(opened)) => opened,
        Ok(Err(error)) => return debug!(%error, "connection setup failed"),
        Err(_) => return debug!("connection setup timed out"),
    };
    let transport = connection.transport();
    match connection {
        Connection::Plaintext(stream) => {
            serve_requests(stream, transport, rejection, router, metrics_auth, permit).await
        }
        Connection::Tls(stream) => serve_requests(stream, transport, rejection, router, metrics_auth, permit).await,
    }
}

async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    transport: Transport,
    account_rejection: Option<String>,
    router: Router,
    metrics_auth: MetricsAuth,
    permit: ConnectionPermit,
) {
    let http = accept::http1_builder(HEADER_TIMEOUT);
    let router = TowerToHyperService::new(router);
    let service = service_fn(move |request: Request<Incoming>| {
        let path = request.uri().path();
        let rejection = match account_rejection.as_ref().filter(|_| !matches!(path, "/healthz" | "/readyz")) {
            Some(reason) => Some((StatusCode::FORBIDDEN, format!("{reason}\n")).into_response()),
            None => metrics_auth.rejection(path, request.headers(), transport),
        };
        let (response, busy) = (router.call(request), permit.start_request());
        async move {
            let response = match rejection {
                Some(rejection) => Ok(rejection),
                None => response.await,
            };
            drop(busy);
            response as Result<_, !>
        }
    });
    if let Err(error) = http.serve_connection(TokioIo::new(stream), service).await {
        debug!(%error, "HTTP connection failed");
    }
}

#[cfg(test)]
mod tests {
    use std::{net::SocketAddr, path::Path, sync::Arc};

    use auth::{authority::Authority, credentials::Credentials, tls};
    use axum::routing::get;
    use jiff::{SignedDuration, Timestamp};
    use tokio::{
        io::{AsyncReadExt as _, AsyncWriteExt as _},
        sync::Notify,
        task::JoinSet,
    };
    use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

    use super::*;
    use crate::MetricsAuthArgs;

    async fn send_get(address: SocketAddr, path: &str) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    async fn read_response(mut stream: TcpStream) -> String {
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn idle_connections_are_evicted_and_busy_ones_are_not() {
        let (received, done) = (Arc::new(Notify::new()), Arc::new(Notify::new()));
        let slow = {
            let (received, done) = (received.clone(), done.clone());
            get(async move || {
                received.notify_one();
                done.notified().await;
                "done"
            })
        };
        let routes = Router::new().route("/healthz", get(async || "alive")).route("/order", slow);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut serving = JoinSet::new();
        serving.spawn(serve(listener, routes, MetricsAuth::default(), CancellationToken::new()));

        let slow = send_get(address, "/order").await;
        received.notified().await;
        let mut idle = Vec::new();
        for _ in 0..2 * MAX_CONNECTIONS {
            idle.push(TcpStream::connect(address).await.unwrap());
        }
        // Must finish before the idle connections time out.
        let probed =
            timeout(HEADER_TIMEOUT / 2, async { read_response(send_get(address, "/healthz").await).await }).await;
        assert!(probed.unwrap().ends_with("alive"));
        done.notify_one();
        assert!(read_response(slow).await.ends_with("done"));
    }

    /// Returns the status of `GET path` over TLS, optionally with a client certificate.
    async fn status_over_tls(
        address: SocketAddr,
        ca_file: &Path,
        client_cert: Option<&Path>,
        path: &str,
    ) -> Option<String> {
        let config = match client_cert {
            Some(client_cert) => Credentials::read(client_cert).unwrap().client_config(),
            None => tls::client_config(ca_file).unwrap(),
        };
        let mut config = Arc::unwrap_or_clone(config);
        config.alpn_protocols.clear();
        let name = ServerName::try_from("metrics.dragnet").unwrap();
        let stream = TcpStream::connect(address).await.unwrap();
        let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.ok()?;
        stream
            .write_all(format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").as_bytes())
            .await
            .ok()?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await.ok()?;
        response.split(' ').nth(1).map(str::to_owned)
    }

    async fn status(address: SocketAddr, request: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(format!("GET {request}\r\nHost: x\r\nConnection: close\r\n\r\n").as_bytes()).await.unwrap();
        read_response(stream).await.split(' ').nth(1).unwrap().to_owned()
    }

    #[tokio::test]
    async fn metrics_require_credentials_and_health_checks_do_not() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        let authority = |domain: &str| Authority::new(domain.parse().unwrap(), Timestamp::now()).unwrap();
        let (ours, others, hour) = (authority("ours"), authority("others"), SignedDuration::from_hours(1));
        ours.issue_host(&["metrics.dragnet".to_owned()], Timestamp::now(), hour).unwrap().write(&at("port")).unwrap();
        for (authority, name) in [(&ours, "scraper"), (&others, "stranger")] {
            let identity = format!("spiffe://{name}/viewer/{name}").parse().unwrap();
            let mut issued = authority.issue(&identity, Timestamp::now(), hour).unwrap();
            issued.ca_bundle = ours.certificates().to_owned();
            issued.write(&at(name)).unwrap();
        }
        std::fs::write(at("token"), "a-token-for-metrics\n").unwrap();

        let mut serving = JoinSet::new();
        let mut start = async |token: bool, tls: bool| {
            let args = MetricsAuthArgs {
                metrics_token_file: token.then(|| at("token")),
                metrics_tls: tls.then(|| at("port")),
            };
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let address = listener.local_addr().unwrap();
            let routes = Router::new().route("/healthz", get(async || "alive")).route("/metrics", get(async || "1"));
            serving.spawn(serve(listener, routes, MetricsAuth::new(&args).unwrap(), CancellationToken::new()));
            address
        };
        let (open, with_token, with_tls) =
            (start(false, false).await, start(true, false).await, start(true, true).await);
        let right = "/metrics HTTP/1.1\r\nAuthorization: Bearer a-token-for-metrics";
        let wrong = "/metrics HTTP/1.1\r\nAuthorization: Bearer a-token-for-metricS";
        for (address, request, expected) in [
            (open, "/metrics HTTP/1.1", "200"),
            (with_token, "/metrics HTTP/1.1", "401"),
            (with_token, wrong, "401"),
            (with_token, right, "200"),
            (with_token, "/healthz HTTP/1.1", "200"),
            (with_tls, right, "403"),
            (with_tls, "/healthz HTTP/1.1", "200"),
        ] {
            assert_eq!(status(address, request).await, expected, "{request}");
        }
        let trusted = at("port").join("ca.crt");
        let tls_status = async |client_cert: Option<&str>, path: &str| {
            status_over_tls(with_tls, &trusted, client_cert.map(at).as_deref(), path).await.unwrap_or_default()
        };
        assert_eq!(tls_status(None, "/metrics").await, "401");
        assert_eq!(
            tls_status(None, "/metrics HTTP/1.1\r\nAuthorization: Bearer a-token-for-metrics\r\nX: ").await,
            "200"
        );
        assert_eq!(tls_status(None, "/healthz").await, "200");
        assert_eq!(tls_status(Some("scraper"), "/metrics").await, "200");
        assert_eq!(
            tls_status(Some("stranger"), "/metrics").await,
            "",
            "a certificate from another CA should be rejected"
        );
    }
}
