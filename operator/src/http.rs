//! HTTP endpoints for metrics and health checks.

use std::sync::{Arc, Mutex};

use service::{
    MetricsAuth,
    routes::{self, Unhealthy},
};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use types::Lock as _;

use crate::metrics::Metrics;

/// The reason why this replica is not ready, if any. A standby replica is ready.
#[derive(Clone, Debug)]
pub struct Health(Arc<Mutex<Option<String>>>);

impl Default for Health {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Some("starting".to_owned()))))
    }
}

impl Health {
    pub fn ready(&self) {
        *self.0.locked() = None;
    }

    pub fn not_ready(&self, reason: String) {
        *self.0.locked() = Some(reason);
    }

    fn readiness(&self) -> Result<&'static str, Unhealthy> {
        let reason = self.0.locked().clone();
        match reason {
            Some(reason) => Err(Unhealthy::new(reason)),
            None => Ok("ok"),
        }
    }
}

/// Serves the endpoints until the process exits.
pub async fn serve(listener: TcpListener, health: Health, metrics: Metrics, metrics_auth: MetricsAuth) {
    let router = routes::health(move || health.readiness()).merge(routes::metrics(move |text| metrics.encode(text)));
    service::http::serve(listener, router, metrics_auth, CancellationToken::new()).await;
}
