//! The webhook's HTTPS server, with limits on connections and request bodies.

use std::{net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use axum::{
    Extension, Json, Router,
    body::{Body, HttpBody as _},
    extract::{Query, State},
    http::StatusCode,
    routing::post,
};
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use kube::core::{DynamicObject, admission::AdmissionReview};
use serde::Deserialize;
use service::{ConnectionPermit, accept};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    time::{Instant, sleep, timeout},
};
use tokio_rustls::{TlsAcceptor, rustls::ServerConfig};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::{Error, Reviewer};

/// Maximum number of connections to the webhook. API servers keep a few connections open, plus one per concurrent
/// request.
///
/// Callers are not authenticated, so any pod can connect. At the limit, the webhook closes the connection that has
/// waited longest without sending a complete request. No client can therefore lock out the API server.
const MAX_CONNECTIONS: usize = 256;
/// Size limit for a small request body. Small bodies do not count towards [`BODY_BUDGET_BYTES`].
const SMALL_BODY_BYTES: u32 = 64 << 10;
/// Memory budget shared by all large bodies that are being read. It fits 12 bodies of the maximum size, or 48 bodies of
/// 1 MiB.
const BODY_BUDGET_BYTES: usize = 48 << 20;
/// Tick interval of the request body timeout. The timeout counts ticks rather than elapsed time, so that a stall in
/// this process costs the sender only one tick.
const STEP: Duration = Duration::from_millis(10);
/// Time in which a healthy API server delivers a large body.
const FAST_BODY_TIME: Duration = Duration::from_millis(250);
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for receiving a body. It is short because an API server has the whole body ready to send.
const BODY_TIMEOUT: Duration = Duration::from_secs(3);
/// Maximum body size. A request holds the old and the new object, and etcd limits each to 1.5 MiB.
const MAX_BODY_BYTES: usize = 4 << 20;
/// Default and maximum webhook timeout of an API server, in seconds.
const DEFAULT_TIMEOUT: u64 = 10;
const MAX_TIMEOUT: u64 = 30;

/// Query parameters of a request.
#[derive(Debug, Deserialize)]
struct Parameters {
    /// The webhook configuration's `timeoutSeconds`, such as `10s`.
    timeout: Option<String>,
}

impl Parameters {
    /// Returns the time limit for handling the request. The limit is shorter than the API server's timeout, so that the
    /// response arrives in time.
    fn time_limit(&self) -> Duration {
        let seconds = self.timeout.as_deref().and_then(|timeout| timeout.strip_suffix('s')?.parse().ok());
        Duration::from_secs(seconds.unwrap_or(DEFAULT_TIMEOUT).min(MAX_TIMEOUT)) * 4 / 5
    }
}

/// The webhook's listening socket.
#[derive(Debug)]
pub struct Server {
    listener: TcpListener,
    address: SocketAddr,
}

impl Server {
    pub async fn bind(address: SocketAddr) -> Result<Self, Error> {
        let failed = |source| Error::Listen { address, source };
        let listener = accept::bind(address).map_err(failed)?;
        let address = listener.local_addr().map_err(failed)?;
        Ok(Self { listener, address })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }
}

/// Serves requests until dropped. Connections that arrive before there is a certificate are closed.
pub async fn serve(server: Server, tls_config: watch::Receiver<Option<Arc<ServerConfig>>>, reviewer: Arc<Reviewer>) {
    let budget = Arc::new(Semaphore::new(BODY_BUDGET_BYTES));
    let router = Router::new().route("/validate-yararuleset", post(validate)).with_state((reviewer, budget));
    accept::run(server.listener, MAX_CONNECTIONS, CancellationToken::new(), move |stream, permit| {
        let config = tls_config.borrow().clone();
        serve_connection(stream, config, router.clone(), permit)
    })
    .await;
}

async fn serve_connection(
    stream: TcpStream,
    config: Option<Arc<ServerConfig>>,
    router: Router,
    permit: ConnectionPermit,
) {
    let Some(config) = config else { return };
    match timeout(HANDSHAKE_TIMEOUT, TlsAcceptor::from(config).accept(stream)).await {
        Ok(Ok(stream)) => accept::serve_connection(stream, router, HEADER_TIMEOUT, permit).await,
        Ok(Err(error)) => debug!(%error, "webhook TLS handshake failed"),
        Err(_) => debug!("webhook TLS handshake timed out"),
    }
}

type Rejection = (StatusCode, String);

async fn validate(
    State((reviewer, budget)): State<(Arc<Reviewer>, Arc<Semaphore>)>,
    Query(parameters): Query<Parameters>,
    Extension(permit): Extension<ConnectionPermit>,
    body: Body,
) -> Result<Json<AdmissionReview<DynamicObject>>, Rejection> {
    let started = Instant::now();
    let steps = stream::repeat(STEP).then(sleep);
    let body = read(body, &budget, parameters.time_limit(), steps).await?;
    // Mark the connection as busy only after the body has arrived, so that a client that sends its body slowly can
    // still be evicted.
    let _busy = permit.start_request();
    respond(&reviewer, parameters.time_limit().saturating_sub(started.elapsed()), body).await
}

/// Reads a request body with a timeout. `steps` is a timer that ticks every [`STEP`].
///
/// A large body must first reserve memory from `budget`. If it then arrives slowly while other requests are waiting for
/// memory, it is rejected. This keeps slow senders from blocking other clients.
async fn read(
    body: Body,
    budget: &Semaphore,
    time_limit: Duration,
    steps: impl Stream<Item = ()>,
) -> Result<Vec<u8>, Rejection> {
    let busy = || (StatusCode::SERVICE_UNAVAILABLE, "too many concurrent large requests".to_owned());
    let bytes = body.size_hint().exact().unwrap_or(u64::MAX).min(MAX_BODY_BYTES as u64);
    let bytes = u32::try_from(bytes).expect("the maximum body size fits in a u32");
    let permit = if bytes > SMALL_BODY_BYTES {
        Some(timeout(time_limit, budget.acquire_many(bytes)).await.ok().and_then(Result::ok).ok_or_else(busy)?)
    } else {
        None
    };
    let (mut reading, mut steps, mut waited) = (pin!(collect_body(body)), pin!(steps), Duration::ZERO);
    while waited < BODY_TIMEOUT {
        // Reject a slow sender if other requests are waiting for the budget. The semaphore hands all free permits to
        // waiters, so 0 available permits is the sign that requests are waiting.
        if permit.is_some() && waited >= FAST_BODY_TIME && budget.available_permits() == 0 {
            return Err(busy());
        }
        tokio::select! {
            biased;
            body = &mut reading => return body,
            _ = steps.next() => waited += STEP,
        }
    }
    Err((StatusCode::REQUEST_TIMEOUT, format!("the body did not arrive within {} s", BODY_TIMEOUT.as_secs())))
}

/// Collects the body into one buffer. If the chunks were kept separately, a client that sends 1 byte at a time would
/// use about 100 bytes of memory for each byte.
async fn collect_body(body: Body) -> Result<Vec<u8>, Rejection> {
    let too_large = || (StatusCode::PAYLOAD_TOO_LARGE, format!("the body exceeds the limit of {MAX_BODY_BYTES} bytes"));
    if body.size_hint().lower() > MAX_BODY_BYTES as u64 {
        return Err(too_large());
    }
    // Allocate the declared size up front. A vector that grows by doubling could exceed the reserved budget.
    let mut buffer = Vec::with_capacity(usize::try_from(body.size_hint().lower()).unwrap_or(0));
    let mut chunks = body.into_data_stream();
    let broken = |error: axum::Error| (StatusCode::BAD_REQUEST, error.to_string());
    while let Some(chunk) = chunks.try_next().await.map_err(broken)? {
        if buffer.len() + chunk.len() > MAX_BODY_BYTES {
            return Err(too_large());
        }
        buffer.extend_from_slice(&chunk);
    }
    Ok(buffer)
}

async fn respond(
    reviewer: &Reviewer,
    time_limit: Duration,
    body: Vec<u8>,
) -> Result<Json<AdmissionReview<DynamicObject>>, Rejection> {
    let parsed = serde_json::from_slice::<AdmissionReview<DynamicObject>>(&body);
    drop(body);
    let parsed = parsed.map_err(|error| (StatusCode::BAD_REQUEST, format!("invalid AdmissionReview: {error}")))?;
    let request =
        parsed.try_into().map_err(|_| (StatusCode::BAD_REQUEST, "the AdmissionReview has no request".to_owned()))?;
    Ok(Json(reviewer.review(request, time_limit).await.into_review()))
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    /// Reads a body of unknown size and returns the result. The body is delayed by `steps` timer ticks.
    async fn after(steps: usize, is_contended: bool) -> Result<Vec<u8>, StatusCode> {
        let budget = Semaphore::new(MAX_BODY_BYTES + 1);
        let (sender, chunk) = oneshot::channel::<Vec<u8>>();
        let (go, deleted) = oneshot::channel::<()>();
        let steps = stream::once(deleted).flat_map(|_| stream::repeat(()).take(steps)).chain(stream::pending());
        let mut reading = pin!(read(Body::from_stream(stream::once(chunk)), &budget, Duration::from_secs(60), steps));
        assert!(reading.as_mut().now_or_never().is_none());
        let mut other = pin!(budget.acquire_many(SMALL_BODY_BYTES));
        if is_contended {
            assert!(other.as_mut().now_or_never().is_none());
        }
        go.send(()).unwrap();
        let read = match reading.as_mut().now_or_never() {
            Some(read) => read,
            None => {
                sender.send(b"body".to_vec()).unwrap();
                reading.await
            }
        };
        read.map_err(|(status, _)| status)
    }

    #[tokio::test]
    async fn slow_body_loses_its_budget_only_when_others_wait() {
        assert_eq!(after(24, true).await.unwrap(), b"body");
        assert_eq!(after(25, true).await, Err(StatusCode::SERVICE_UNAVAILABLE));
        assert_eq!(after(299, false).await.unwrap(), b"body");
        assert_eq!(after(300, false).await, Err(StatusCode::REQUEST_TIMEOUT));
    }

    #[test]
    fn time_limit_is_below_the_api_servers_timeout() {
        let time_limit = |timeout: Option<&str>| {
            let parameters = Parameters { timeout: timeout.map(str::to_owned) };
            parameters.time_limit().as_millis()
        };
        assert_eq!([Some("30s"), Some("1s")].map(time_limit), [24_000, 800]);
        assert_eq!([None, Some("soon"), Some("10s")].map(time_limit), [8_000; 3]);
        assert_eq!(time_limit(Some("86400s")), 24_000, "the timeout is capped");
    }
}
