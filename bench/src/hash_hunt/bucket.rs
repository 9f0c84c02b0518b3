//! An HTTP server that generates the files of the synthetic corpus on request.
//!
//! It implements only S3's `GetObject` for whole objects, and ignores signatures and conditions.

use std::future::ready;
use std::net::Ipv4Addr;
use std::sync::Arc;

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::Path;
use axum::http::{StatusCode, header::ETAG};
use axum::routing::get;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;

use crate::synthetic::{self, BUCKET, Files, PREFIX};

/// The server, on loopback. It stops when dropped.
pub(crate) struct Bucket {
    address: String,
    _runtime: Runtime,
}

impl Bucket {
    pub(crate) fn start() -> Result<Self> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
        let listener = runtime.block_on(TcpListener::bind((Ipv4Addr::LOCALHOST, 0))).context("failed to listen")?;
        let address = listener.local_addr()?.to_string();
        let files = Arc::new(Files::new());
        let serve = move |Path((_, name)): Path<(String, String)>| {
            let object = |number| ([(ETAG, synthetic::etag(&files.hashes(number, false)))], files.content(number));
            ready(synthetic::number_of(&name).map(object).ok_or(StatusCode::NOT_FOUND))
        };
        let router = Router::new().route(&format!("/{BUCKET}/{PREFIX}/{{directory}}/{{name}}"), get(serve));
        runtime.spawn(axum::serve(listener, router).into_future());
        Ok(Self { address, _runtime: runtime })
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }
}
