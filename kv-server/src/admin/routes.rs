//! Route handlers of the admin API.

use std::{sync::Arc, time::Duration};

use axum::{
    Json, Router,
    body::Bytes,
    extract::{DefaultBodyLimit, Path, Request, State},
    http::{HeaderMap, StatusCode},
    middleware::{self, Next},
    response::{IntoResponse, Response},
    routing::{get, post, put},
};
use dataset::VersionId;
use kv_admin::{DatasetList, ErrorCode, Status, SwitchRequest};
use serde::Deserialize;
use serde_json::{Value, json};
use service::routes::{liveness, metrics_response};
use tokio::{sync::Semaphore, task::spawn_blocking, time::timeout};

use super::{
    Admin,
    api_error::ApiError,
    authorization::{self, Authorizer},
};
use crate::manage::{Instruction, OpenVersions, VersionError};

/// Maximum size of a request body. A topology of 1,000 nodes, the design limit of Redis Cluster, is about 200 KiB.
const MAX_BODY_BYTES: usize = 1 << 20;

/// Timeout for a request, including its body. Switch and rollback requests return earlier; see `SWITCH_TIMEOUT`.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// Timeout for requests from the sidecar that manages dataset versions. Opening a version can be slow, because it may
/// load all of the data into the page cache.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30 * 60);

/// Maximum time that a switch or rollback request waits for the dataset version to be served. After this time, the
/// response is `202 Accepted`.
const SWITCH_TIMEOUT: Duration = Duration::from_secs(10);

/// Time that a scrape waits for the version metrics. Prometheus's default scrape timeout is 10 s.
const VERSION_METRICS_TIMEOUT: Duration = Duration::from_secs(2);

/// Maximum number of concurrent blocking calls, each on its own thread. A call counts toward the limit until it
/// returns, even if the HTTP client has disconnected.
pub(super) const MAX_BLOCKING_CALLS: usize = 64;
static BLOCKING_PERMITS: Semaphore = Semaphore::const_new(MAX_BLOCKING_CALLS);

pub(super) fn router(admin: Admin, authorizer: Authorizer) -> Router {
    let slow = Router::new().route("/datasets/{name}/manage", post(manage)).layer(middleware::from_fn(open_timeout));
    Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(liveness))
        .route("/readyz", get(readyz))
        .route("/datasets", get(datasets))
        .route("/datasets/{name}", get(dataset))
        .route("/datasets/{name}/desired", put(desired))
        .route("/datasets/{name}/switch", post(switch))
        .route("/datasets/{name}/rollback", post(rollback))
        .route("/topology", put(topology))
        .layer(middleware::from_fn(request_timeout))
        .merge(slow)
        .layer(DefaultBodyLimit::max(MAX_BODY_BYTES))
        .layer(middleware::from_fn_with_state(authorizer, authorization::check))
        .with_state(Arc::new(admin))
}

type Shared = State<Arc<Admin>>;

/// Runs `work` on a blocking thread, because `work` may wait for the disk or for the lock of an `OpenVersions`.
async fn run_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Result<T, ApiError> {
    let busy = |_| ApiError::new(ErrorCode::Unavailable, "too many concurrent requests");
    let permit = BLOCKING_PERMITS.try_acquire().map_err(busy)?;
    let panicked = |error: tokio::task::JoinError| ApiError::new(ErrorCode::Internal, error.to_string());
    let task = spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    task.await.map_err(panicked)
}

async fn metrics(State(admin): Shared, headers: HeaderMap) -> Response {
    let mut text = (admin.metrics)();
    if let Ok(Ok(version_text)) =
        timeout(VERSION_METRICS_TIMEOUT, run_blocking(move || (admin.version_metrics)())).await
    {
        text.push_str(&version_text);
    }
    text.push_str("# EOF\n");
    metrics_response(&headers, text)
}

async fn readyz(State(admin): Shared) -> Result<&'static str, ApiError> {
    let unready = |reason: String| ApiError::new(ErrorCode::NotReady, reason);
    (admin.ready)().map_err(unready)?;
    let statuses = run_blocking(move || admin.managed.statuses()).await?;
    let waiting = statuses.into_iter().find(|status| !status.is_served());
    match waiting {
        Some(status) => {
            Err(unready(format!("dataset {} is not being served: {}", status.name, status.report.state.as_str())))
        }
        None => Ok("ready\n"),
    }
}

async fn datasets(State(admin): Shared) -> Result<Json<DatasetList>, ApiError> {
    Ok(Json(DatasetList { datasets: run_blocking(move || admin.managed.statuses()).await? }))
}

async fn dataset(State(admin): Shared, Path(name): Path<String>) -> Result<Json<Status>, ApiError> {
    Ok(Json(run_blocking(move || admin.managed.status(&name)).await??))
}

async fn desired(State(admin): Shared, Path(name): Path<String>, body: Bytes) -> Result<Json<Status>, ApiError> {
    let (versions, desired) = (admin.managed.versions(&name)?, parse(&body)?);
    Ok(Json(run_blocking(move || versions.set_desired(desired).map(|()| versions.status())).await??))
}

async fn switch(State(admin): Shared, Path(name): Path<String>, body: Bytes) -> Result<Response, ApiError> {
    let request: SwitchRequest = match body.is_empty() {
        true => SwitchRequest::default(),
        false => parse(&body)?,
    };
    let versions = admin.managed.versions(&name)?;
    apply_override(versions, move |versions| versions.switch_manually(request.version)).await
}

async fn rollback(State(admin): Shared, Path(name): Path<String>) -> Result<Response, ApiError> {
    apply_override(admin.managed.versions(&name)?, OpenVersions::roll_back).await
}

/// Runs a switch or rollback and returns the dataset's status. The HTTP status code is `200` if the requested version
/// is now served, or `202` if the switch is still pending.
async fn apply_override(
    versions: Arc<OpenVersions>,
    request: impl FnOnce(&OpenVersions) -> Result<VersionId, VersionError> + Send + 'static,
) -> Result<Response, ApiError> {
    let target = versions.clone();
    let version = run_blocking(move || request(&target)).await??;
    let served = timeout(SWITCH_TIMEOUT, versions.until_served(version)).await.is_ok();
    let status = if served { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok((status, Json(run_blocking(move || versions.status()).await?)).into_response())
}

async fn manage(State(admin): Shared, Path(name): Path<String>, body: Bytes) -> Result<Json<Status>, ApiError> {
    let versions = admin.managed.versions(&name)?;
    let instruction = parse(&body)?;
    if let Instruction::Open { version, warm } = instruction {
        versions.open(version, warm).await?;
        return Ok(Json(run_blocking(move || versions.status()).await?));
    }
    let done = run_blocking(move || {
        match instruction {
            Instruction::Open { .. } => {} // handled above
            Instruction::Switch { version } => versions.switch(version)?,
            Instruction::Close { version } => versions.close(version),
            Instruction::Report { report } => versions.report(*report),
        }
        Ok::<_, VersionError>(versions.status())
    });
    Ok(Json(done.await??))
}

async fn topology(State(admin): Shared, body: Bytes) -> Result<Json<Value>, ApiError> {
    match run_blocking(move || (admin.topology)(&body)).await? {
        Ok(epoch) => Ok(Json(json!({ "epoch": epoch }))),
        Err(reason) => Err(ApiError::new(ErrorCode::TopologyRejected, reason)),
    }
}

fn parse<'a, T: Deserialize<'a>>(body: &'a [u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body)
        .map_err(|error| ApiError::new(ErrorCode::InvalidRequest, format!("invalid request body: {error}")))
}

async fn request_timeout(request: Request, next: Next) -> Result<Response, ApiError> {
    with_timeout(REQUEST_TIMEOUT, request, next).await
}

async fn open_timeout(request: Request, next: Next) -> Result<Response, ApiError> {
    with_timeout(OPEN_TIMEOUT, request, next).await
}

async fn with_timeout(limit: Duration, request: Request, next: Next) -> Result<Response, ApiError> {
    let timed_out = || ApiError::new(ErrorCode::Unavailable, format!("request timed out after {} s", limit.as_secs()));
    timeout(limit, next.run(request)).await.map_err(|_| timed_out())
}
