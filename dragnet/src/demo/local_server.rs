//! Serves HTTP on a free loopback port, for the demo's feed and webhook.

use std::{io, net::Ipv4Addr};

use anyhow::{Context as _, Result};
use axum::Router;
use tokio::{net::TcpListener, task::JoinSet};

/// A running server, which stops when it is dropped.
pub(super) struct LocalServer {
    origin: String,
    _task: JoinSet<io::Result<()>>,
}

impl LocalServer {
    pub(super) async fn start(router: Router) -> Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.context("failed to listen on 127.0.0.1")?;
        let origin = format!("http://{}", listener.local_addr()?);
        let mut task = JoinSet::new();
        task.spawn(axum::serve(listener, router).into_future());
        Ok(Self { origin, _task: task })
    }

    /// Returns the URL of `path`, which starts with a slash.
    pub(super) fn url(&self, path: &str) -> String {
        format!("{}{path}", self.origin)
    }
}
