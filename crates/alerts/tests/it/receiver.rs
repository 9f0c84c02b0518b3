//! An HTTP server that records requests.

use std::sync::{Arc, Mutex};

use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode},
    response::{IntoResponse as _, Response},
};
use serde_json::Value;
use tokio::{net::TcpListener, sync::Notify, task::JoinSet};

#[derive(Clone)]
pub(crate) enum Behavior {
    Accept,
    /// Responds with this status and `Retry-After` header.
    Fail(u16, Option<&'static str>),
    /// Responds with 400 to requests that contain this text.
    Reject(String),
    Hang,
    /// Never responds to requests that contain this text.
    HangOn(&'static str),
    /// Accepts a request, but responds only when notified.
    AcceptSlowly(Arc<Notify>),
}

#[derive(Clone)]
pub(crate) struct Request {
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
}

struct Log {
    behavior: Behavior,
    attempts: usize,
    accepted: Vec<Request>,
}

pub(crate) struct Receiver {
    /// The URL, whose path is secret.
    pub(crate) url: String,
    log: Arc<Mutex<Log>>,
    _server: JoinSet<()>,
}

impl Receiver {
    pub(crate) async fn start(behavior: Behavior) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}/hunter2", listener.local_addr().unwrap());
        let log = Arc::new(Mutex::new(Log { behavior, attempts: 0, accepted: Vec::new() }));
        let router = Router::new().route("/hunter2", axum::routing::post(respond)).with_state(Arc::clone(&log));
        let mut server = JoinSet::new();
        server.spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self { url, log, _server: server }
    }

    pub(crate) fn set(&self, behavior: Behavior) {
        self.log.lock().unwrap().behavior = behavior;
    }

    pub(crate) fn attempts(&self) -> usize {
        self.log.lock().unwrap().attempts
    }

    pub(crate) fn accepted(&self) -> Vec<Request> {
        self.log.lock().unwrap().accepted.clone()
    }

    /// Returns the alerts in the accepted requests, which must be JSON batches.
    pub(crate) fn alerts(&self) -> Vec<Value> {
        let batch = |request: Request| serde_json::from_str::<Value>(&request.body).unwrap()["data"]["alerts"].take();
        self.accepted().into_iter().flat_map(|request| batch(request).as_array().unwrap().clone()).collect()
    }

    /// Returns the sorted IDs of the accepted alerts, with any repeats.
    pub(crate) fn ids(&self) -> Vec<String> {
        let mut ids: Vec<_> = self.alerts().iter().map(|alert| alert["id"].as_str().unwrap().to_owned()).collect();
        ids.sort();
        ids
    }
}

async fn respond(State(log): State<Arc<Mutex<Log>>>, headers: HeaderMap, body: String) -> Response {
    let mut delay = None;
    let response = {
        let mut log = log.lock().unwrap();
        log.attempts += 1;
        if let Behavior::AcceptSlowly(notify) = &log.behavior {
            delay = Some(Arc::clone(notify));
        }
        match log.behavior.clone() {
            Behavior::Hang => None,
            Behavior::HangOn(text) if body.contains(text) => None,
            Behavior::Fail(status, retry_after) => {
                let headers = retry_after.map(|value| [("retry-after", value)]);
                Some((StatusCode::from_u16(status).unwrap(), headers, "Cannot POST /hunter2").into_response())
            }
            Behavior::Reject(text) if body.contains(&text) => Some(StatusCode::BAD_REQUEST.into_response()),
            Behavior::Accept | Behavior::AcceptSlowly(_) | Behavior::Reject(_) | Behavior::HangOn(_) => {
                log.accepted.push(Request { headers, body });
                Some(StatusCode::NO_CONTENT.into_response())
            }
        }
    };
    if let Some(notify) = delay {
        notify.notified().await;
    }
    match response {
        Some(response) => response,
        None => std::future::pending().await,
    }
}
