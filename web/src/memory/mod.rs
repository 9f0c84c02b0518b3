//! Charges each request's memory to the process's budget.
//!
//! ```text
//! routes: the declared bound ──► body: received, then charged ──► handler: `reserve` ──► response: until it is read
//! ```
//!
//! Only a user with a role in the request's tenant is charged. The other requests are refused before they allocate
//! anything, or have a small fixed size.

mod body;
mod response;
mod routes;

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::{
    extract::{MatchedPath, Request},
    middleware::Next,
    response::Response,
};
use service::budget::{self, Account, Busy, Charge};
use tokio::task::JoinHandle;
use types::{Lock as _, Tenant};

pub(crate) use self::body::read_body;
use self::routes::Bound;
use crate::{ApiError, AppState, ErrorCode, api::files::TransferClient, login::Authentication};

/// Time for which a request waits for memory. With a wait for a worker, it roughly fits in an ingress's 60 s.
const MAX_WAIT: Duration = Duration::from_secs(15);

/// Memory of one decoded finding, with its matches and its share of the decoder's buffers.
pub(crate) const FINDING_BYTES: usize = 1_200;

tokio::task_local! {
    static RESERVATION: Arc<Reservation>;
}

/// The memory of one request, until its handler returns.
struct Reservation {
    state: AppState,
    client: TransferClient,
    bound: Bound,
    account: Account,
    charges: Mutex<Vec<Charge>>,
}

impl Reservation {
    /// Returns `None` if the request is not charged.
    fn new(state: &AppState, tenant: &Tenant, request: &Request) -> Option<Self> {
        let Authentication(user) = request.extensions().get()?;
        let user = user.as_ref().ok()?;
        user.grant_for(tenant)?;
        Some(Self {
            state: state.clone(),
            client: (user.name.to_string(), user.token_id().map(str::to_owned)),
            bound: routes::bound(request.method(), request.extensions().get::<MatchedPath>()?.as_str())?,
            account: budget::process().account(tenant.0.as_str()).with_max_wait(MAX_WAIT),
            charges: Mutex::default(),
        })
    }

    async fn add(&self, bytes: usize) -> Result<(), Busy> {
        let charge = self.account.charge(bytes).await?;
        self.charges.locked().push(charge);
        Ok(())
    }
}

/// Runs a request's handler within the bound that its route declares. `tenant` is the one in its path.
pub(crate) async fn run(
    state: &AppState,
    tenant: Option<&Tenant>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let Some(reservation) = tenant.and_then(|tenant| Reservation::new(state, tenant, &request)) else {
        return Ok(next.run(request).await);
    };
    if let Bound::Request(bytes) | Bound::Stream(bytes) = reservation.bound {
        reservation.add(bytes).await?;
    }
    let account = reservation.account.clone();
    let reservation = Arc::new(reservation);
    let handler = RESERVATION.scope(Arc::clone(&reservation), Box::pin(next.run(request)));
    let response = account.scope(handler).await;
    Box::pin(response::charge(reservation, response)).await
}

/// Charges `bytes` to the current request until its handler returns. Does nothing in a background task.
///
/// Call this before allocating the memory, and before taking a lock or a permit that other requests need.
pub(crate) async fn reserve(bytes: usize) -> Result<(), ApiError> {
    if let Ok(reservation) = RESERVATION.try_with(Arc::clone) {
        Box::pin(reservation.add(bytes)).await?;
    }
    Ok(())
}

/// Like tokio's function, but the request stays charged until `work` ends, even if its client disconnects.
pub(crate) fn spawn_blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> JoinHandle<T> {
    let reservation = RESERVATION.try_with(Arc::clone).ok();
    tokio::task::spawn_blocking(move || {
        let _reservation = reservation;
        work()
    })
}

/// Returns the memory of `count` items of `bytes` each.
pub(crate) fn times(count: u64, bytes: usize) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX).saturating_mul(bytes)
}

impl From<Busy> for ApiError {
    fn from(busy: Busy) -> Self {
        Self::new(ErrorCode::Busy, format!("the web server is busy: {busy}"))
    }
}

#[cfg(test)]
mod tests {
    use axum::{http::StatusCode, response::IntoResponse as _};

    use super::*;

    #[test]
    fn refusal_says_when_to_retry() {
        let error = ApiError::from(Busy);
        assert_eq!(serde_json::json!(error)["code"], "busy");
        let response = error.into_response();
        assert_eq!(response.status(), StatusCode::SERVICE_UNAVAILABLE);
        assert_eq!(response.headers()["retry-after"], "2");
    }
}
