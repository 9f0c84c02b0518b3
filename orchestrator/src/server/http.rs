//! HTTP endpoints for health checks and metrics, available as soon as the ports are bound.
//!
//! ```text
//! GET /healthz    liveness; always 200, because fatal errors exit the process
//! GET /readyz     200 if in contact with a leader and caught up; otherwise 503 with the reason
//! GET /metrics    Prometheus text format
//! ```

use std::{
    net::SocketAddr,
    sync::{Arc, OnceLock},
};

use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse, Response},
    routing::get,
};
use prometheus_client::{encoding::text::encode, registry::Registry};
use service::MetricsAuth;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::{metrics, node::Node};

/// State of the HTTP endpoints. Empty until the node has an identity.
#[derive(Clone, Default)]
pub(crate) struct Health(Arc<OnceLock<Running>>);

struct Running {
    node: Arc<Node>,
    registry: Registry,
}

impl Health {
    pub(crate) fn set_node(&self, node: &Arc<Node>) {
        let mut registry = Registry::default();
        node.metrics.register(registry.sub_registry_with_prefix("dragnet_orchestrator"));
        metrics::register_node(Arc::clone(node), &mut registry);
        let started = self.0.set(Running { node: Arc::clone(node), registry });
        assert!(started.is_ok(), "a process has one node");
    }
}

/// Serves the endpoints until `stop` is cancelled.
pub(crate) async fn serve(listener: TcpListener, health: Health, scraping: MetricsAuth, stop: CancellationToken) {
    let routes = Router::new()
        .route("/metrics", get(scrape))
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(readyz))
        .with_state(health);
    service::http::serve(listener, routes, scraping, stop).await;
}

pub(crate) fn bind(address: SocketAddr) -> Result<TcpListener, crate::server::Error> {
    let listener = telemetry::listen(address).and_then(TcpListener::from_std);
    listener.map_err(|source| crate::server::Error::Listen { address, source })
}

async fn readyz(State(health): State<Health>) -> Response {
    let ready = match health.0.get() {
        None => Err(crate::cluster::bootstrap::waiting::WAITING.to_owned()),
        Some(running) if running.node.stop.is_cancelled() => Err("stopping".to_owned()),
        Some(running) => running.node.readiness(),
    };
    match ready {
        Ok(()) => "ready\n".into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

/// Encodes the metrics on a blocking thread, because summing a large backlog takes milliseconds.
async fn scrape(State(health): State<Health>, headers: HeaderMap) -> Response {
    let scraped = tokio::task::spawn_blocking(move || {
        let mut text = String::new();
        match health.0.get() {
            Some(running) => encode(&mut text, &running.registry).map(|()| text),
            None => encode(&mut text, &Registry::default()).map(|()| text),
        }
    });
    match scraped.await {
        Ok(Ok(text)) => {
            let accept = headers.get(header::ACCEPT).and_then(|accept| accept.to_str().ok());
            let (kind, text) = telemetry::exposition(accept, text);
            ([(header::CONTENT_TYPE, kind)], text).into_response()
        }
        Ok(Err(_)) | Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}
