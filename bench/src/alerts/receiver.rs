//! An HTTP receiver that records each request, and a plain HTTP client that serves as the baseline for alert delivery.

use std::net::Ipv4Addr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use axum::Router;
use axum::body::Bytes;
use axum::http::StatusCode;
use axum::routing::post;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use crate::measure::timed;

pub(crate) struct Receiver {
    origin: String,
    requests: Arc<Mutex<Vec<Request>>>,
    _runtime: Runtime,
}

pub(crate) struct Request {
    pub(crate) arrived_at: SystemTime,
    pub(crate) body: Vec<u8>,
}

impl Receiver {
    pub(crate) fn start() -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).context("failed to listen")?;
        let origin = format!("http://{}", listener.local_addr()?);
        let requests = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&requests);
        let accept = move |body: Bytes| {
            lock(&recorded).push(Request { arrived_at: SystemTime::now(), body: body.to_vec() });
            std::future::ready(StatusCode::NO_CONTENT)
        };
        let refuse = |_: Bytes| std::future::ready(StatusCode::SERVICE_UNAVAILABLE);
        let router = Router::new().route("/accept", post(accept)).route("/refuse", post(refuse));
        runtime.spawn(axum::serve(listener, router).into_future());
        Ok(Self { origin, requests, _runtime: runtime })
    }

    /// Returns the URL that accepts and records every request.
    pub(crate) fn url(&self) -> String {
        format!("{}/accept", self.origin)
    }

    /// Returns the URL that responds with 503.
    pub(super) fn unavailable_url(&self) -> String {
        format!("{}/refuse", self.origin)
    }

    /// Returns the requests since the previous call.
    pub(crate) fn take(&self) -> Vec<Request> {
        std::mem::take(&mut lock(&self.requests))
    }

    /// Resends the bodies of `requests` to this receiver, sequentially over one connection. Returns the duration of
    /// each request.
    pub(super) fn repost(&self, requests: Vec<Request>) -> Result<Vec<Duration>> {
        let (client, url) = (reqwest::Client::builder().no_proxy().build()?, self.url());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let send = |request: Request| {
            let request = client.post(&url).header("content-type", "application/json").body(request.body);
            Ok(timed(|| Ok(runtime.block_on(async { request.send().await })?.error_for_status()?))?.1)
        };
        let times = requests.into_iter().map(send).collect();
        self.take();
        times
    }
}

fn lock(requests: &Mutex<Vec<Request>>) -> MutexGuard<'_, Vec<Request>> {
    requests.lock().expect("no holder of the lock panics")
}
