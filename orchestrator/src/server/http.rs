//! HTTP endpoints for health checks and metrics, available as soon as the ports are bound.
//!
//! `/readyz` succeeds if the node is in contact with a leader and has caught up.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use axum::Router;
use prometheus_client::{encoding::text::encode, registry::Registry};
use service::routes;

use super::metrics;
use crate::{grpc::bootstrap::waiting::WAITING, node::Node};

/// State of the HTTP endpoints. Empty until the node has an identity.
#[derive(Clone, Default)]
pub(super) struct Health(Arc<OnceLock<Running>>);

struct Running {
    node: Arc<Node>,
    registry: Registry,
}

impl Health {
    pub(super) fn set_node(&self, node: &Arc<Node>) {
        let mut registry = Registry::default();
        node.metrics.register(registry.sub_registry_with_prefix("dragnet_orchestrator"));
        metrics::register(Arc::clone(node), &mut registry);
        let started = self.0.set(Running { node: Arc::clone(node), registry });
        assert!(started.is_ok(), "a process must start only one node");
    }

    /// Returns the routes for `/healthz`, `/readyz` and `/metrics`.
    pub(super) fn router(&self) -> Router {
        let (health, metrics) = (self.clone(), self.clone());
        routes::health(move || health.readiness()).merge(routes::metrics(move |text| metrics.encode(text)))
    }

    fn readiness(&self) -> Result<&'static str, String> {
        match self.0.get() {
            None => Err(WAITING.to_owned()),
            Some(running) if running.node.stop.is_cancelled() => Err("stopping".to_owned()),
            Some(running) => running.node.readiness.check().map(|()| "ready"),
        }
    }

    fn encode(&self, text: &mut String) -> fmt::Result {
        match self.0.get() {
            Some(running) => encode(text, &running.registry),
            None => encode(text, &Registry::default()),
        }
    }
}
