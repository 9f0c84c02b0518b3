//! Streams the list of hunts as server-sent events.
//!
//! Each stream polls the cluster, because `Scan/WatchHunts` omits data needed to estimate completion times: retries and
//! the tenant's share of the workers. Every poll finds the current leader, so a stream survives elections and tenant
//! moves.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
    time::Duration,
};

use axum::response::{
    IntoResponse,
    sse::{Event, KeepAlive, Sse},
};
use futures::{StreamExt as _, stream};
use serde_json::json;
use tokio::time::{Instant, sleep};
use types::{Lock as _, Name};

use super::{
    types::{HuntEvent, HuntState},
    view::HuntReader,
};
use crate::{ApiError, ErrorCode, Page, Scope};

const BUSY_INTERVAL: Duration = Duration::from_millis(500);
/// The interval between polls while no hunt is running.
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum time for which an event stream stays open while the cluster is unavailable.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between keep-alive comments. They stop proxies from closing an idle stream, and detect disconnected
/// clients.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of open event streams per user. It is well below the limit on concurrent requests, so that streams
/// cannot block the user's other requests.
const MAX_STREAMS_PER_USER: usize = 32;

/// Counts each user's open streams by reference count: every stream holds a clone of its user's `Arc`.
#[derive(Default)]
pub(super) struct Streams(Mutex<HashMap<Name, Arc<()>>>);

impl Streams {
    fn open(&self, user: &Name) -> Result<Arc<()>, ApiError> {
        let mut users = self.0.locked();
        users.retain(|_, streams| Arc::strong_count(streams) > 1);
        let streams = users.entry(user.clone()).or_default();
        if Arc::strong_count(streams) > MAX_STREAMS_PER_USER {
            let message = format!("you have {MAX_STREAMS_PER_USER} event streams open; close one and try again");
            return Err(ApiError::new(ErrorCode::RateLimited, message));
        }
        Ok(Arc::clone(streams))
    }
}

/// Watch hunts
///
/// Sends the response of `list_hunts` as a server-sent event at once, and again after each change, at most twice per
/// second. The stream ends when the session or token is no longer valid, or when the server stops. If the cluster
/// refuses the user or is unavailable for 60 s, the last event is named `failure` and holds an error response.
#[utoipa::path(get, path = "/tenants/{tenant}/hunts/events", operation_id = "watch_hunts", tag = "hunts",
    responses((status = 200, description = "The events", content_type = "text/event-stream", body = HuntEvent)))]
pub(super) async fn watch(scope: Scope) -> Result<impl IntoResponse, ApiError> {
    let permit = scope.state().features.hunts.streams.open(&scope.identity().name)?;
    let ended = scope.ended();
    let mut watch =
        Watch { reader: HuntReader::new(scope), last: String::new(), interval: IDLE_INTERVAL, _permit: permit };
    // Poll once before starting the response, so that a failure can be reported with an HTTP status.
    let first = watch.poll().await?;
    let changes = stream::unfold(Some(watch), |watch| async move {
        let mut watch = watch?;
        Some(match watch.next_change().await {
            Ok(event) => (event, Some(watch)),
            Err(error) => (Event::default().event("failure").data(json!({ "error": error }).to_string()), None),
        })
    });
    let events = stream::iter(first).chain(changes).take_until(ended).map(Ok::<_, !>);
    // Without this header, nginx buffers the events.
    Ok(([("x-accel-buffering", "no")], Sse::new(events).keep_alive(KeepAlive::new().interval(KEEP_ALIVE_INTERVAL))))
}

struct Watch {
    reader: HuntReader,
    /// The data of the last event.
    last: String,
    interval: Duration,
    _permit: Arc<()>,
}

impl Watch {
    async fn next_change(&mut self) -> Result<Event, ApiError> {
        let mut responded_at = Instant::now();
        loop {
            sleep(self.interval).await;
            match self.poll().await {
                Ok(Some(event)) => return Ok(event),
                Ok(None) => responded_at = Instant::now(),
                Err(error) if error.code == ErrorCode::Unavailable && responded_at.elapsed() < OUTAGE_TIMEOUT => {}
                Err(error) => return Err(error),
            }
        }
    }

    /// Polls the cluster, and returns an event if the hunts have changed since the previous event.
    async fn poll(&mut self) -> Result<Option<Event>, ApiError> {
        let hunts = self.reader.list().await?;
        let is_busy = hunts.iter().any(|hunt| hunt.state == HuntState::Running);
        self.interval = if is_busy { BUSY_INTERVAL } else { IDLE_INTERVAL };
        let data = serde_json::to_string(&Page::all(hunts)).map_err(|error| ApiError::internal(&error))?;
        let event = (data != self.last).then(|| Event::default().data(&data));
        self.last = data;
        Ok(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_limited_for_each_user_until_one_closes() {
        let (streams, [analyst, viewer]) = (Streams::default(), ["analyst", "viewer"].map(|it| Name::new(it).unwrap()));
        let mut open: Vec<_> = (0..MAX_STREAMS_PER_USER).map(|_| streams.open(&analyst).unwrap()).collect();
        assert_eq!(streams.open(&analyst).unwrap_err().code, ErrorCode::RateLimited);
        assert!(streams.open(&viewer).is_ok());
        open.pop();
        assert!(streams.open(&analyst).is_ok());
    }
}
