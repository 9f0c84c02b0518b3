//! Reports whether a scan worker is available, and wakes a pool that is scaled to zero.

use client::ErrorKind;
use protocol::v1;
use serde::Serialize;
use utoipa::ToSchema;
use utoipa_axum::{router::OpenApiRouter, routes};

use crate::{ApiError, AppState, Json, Scope};

pub(super) fn routes() -> OpenApiRouter<AppState> {
    OpenApiRouter::new().routes(routes!(get_pool)).routes(routes!(wake_pool))
}

/// The availability of the scan workers that serve a tenant.
#[derive(Debug, PartialEq, Eq, Serialize, ToSchema)]
pub(super) struct Pool {
    pub(super) state: PoolState,
    /// A human-readable explanation. Empty if the state is `ready`.
    pub(super) message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub(super) enum PoolState {
    /// A worker is connected, or the cluster's release does not report the state.
    Ready,
    /// The pool is scaled to zero, and a worker starts on demand.
    Idle,
    /// The autoscaler is starting a worker.
    Starting,
    /// No worker is connected, and none is expected.
    Unavailable,
}

/// Get the state of the worker pool
#[utoipa::path(get, path = "/tenants/{tenant}/pool", operation_id = "get_pool", tag = "cluster",
    responses((status = 200, description = "The pool's state", body = Pool)))]
async fn get_pool(scope: Scope) -> Result<Json<Pool>, ApiError> {
    Pool::from_response(scope.cluster().pool(false).await).map(Json)
}

/// Wake the worker pool
///
/// Asks for a worker if the pool is scaled to zero, and returns at once. Repeat the request every few seconds while the
/// state is `starting`.
#[utoipa::path(post, path = "/tenants/{tenant}/pool/wake", operation_id = "wake_pool", tag = "cluster",
    responses((status = 200, description = "The pool's state", body = Pool)))]
async fn wake_pool(scope: Scope) -> Result<Json<Pool>, ApiError> {
    wake(&scope).await.map(Json)
}

/// Asks for a worker without waiting for it.
pub(super) async fn wake(scope: &Scope) -> Result<Pool, ApiError> {
    Pool::from_response(scope.cluster().pool(true).await)
}

impl Pool {
    fn from_response(response: client::Result<v1::GetPoolResponse>) -> Result<Self, ApiError> {
        let response = match response {
            Err(error) if error.kind() == ErrorKind::Unsupported => v1::GetPoolResponse::default(),
            response => response?,
        };
        let state = match response.state() {
            v1::PoolState::Unspecified | v1::PoolState::Ready => PoolState::Ready,
            v1::PoolState::Idle => PoolState::Idle,
            v1::PoolState::Starting => PoolState::Starting,
            v1::PoolState::Unavailable => PoolState::Unavailable,
        };
        Ok(Self { state, message: response.message })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_cluster_counts_as_ready() {
        let pool = Pool::from_response(Err(client::Error::Unsupported { operation: String::new() }));
        assert_eq!(pool.unwrap(), Pool { state: PoolState::Ready, message: String::new() });
        let starting = v1::GetPoolResponse { state: v1::PoolState::Starting.into(), message: "soon".to_owned() };
        let pool = Pool::from_response(Ok(starting));
        assert_eq!(pool.unwrap(), Pool { state: PoolState::Starting, message: "soon".to_owned() });
    }
}
