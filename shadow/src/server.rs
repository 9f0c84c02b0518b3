//! Accepts clients up to the connection limit, runs the background tasks, and drains connections on shutdown.

use std::{io, net::SocketAddr, pin::pin, sync::Arc, time::Duration};

use enrichment::dark::DarkReads;
use prometheus_client::{encoding::text::encode, registry::Registry};
use service::{accept, process::raise_file_limit, routes};
use tokio::{
    net::TcpListener,
    runtime::Handle,
    task::{JoinError, JoinSet},
    time::timeout,
};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::{
    config::Config,
    connection::{self, Upstream},
    metrics::{Metrics, Rejection},
    session::Shared,
};

/// Time for requests in flight to finish after a shutdown signal.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// File descriptors reserved for connections to the candidate server, for the metrics server and for the Tokio
/// runtimes.
const RESERVED_FILES: u64 = 256;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("failed to listen on {address}; choose another address with {flag}")]
    Bind { flag: &'static str, address: SocketAddr, source: io::Error },
    #[error("a background task stopped unexpectedly")]
    Background(#[source] Option<JoinError>),
}

/// Serves clients until `shutdown` completes. Comparisons and the metrics server run on `background`.
pub(crate) async fn serve(
    config: Config,
    dark_reads: DarkReads,
    background: &Handle,
    shutdown: impl Future<Output = ()>,
) -> Result<(), Error> {
    let max_clients = fit_to_file_limit(config.max_clients);
    let (listener, address) = bind("--listen", config.listen)?;
    let dataset = dark_reads.get(&config.candidate.name).expect("the dark reads were created for the candidate");
    let shared = Arc::new(Shared::new(Arc::clone(dataset), &config.current));
    let mut tasks = start_background_tasks(&config, dark_reads, &shared.metrics, background)?;
    let upstream = Arc::new(Upstream::new(&config.current));
    info!(%address, current = %upstream.address, dataset = %config.candidate.name, "proxy listening");

    let (mut connections, draining, mut shutdown) = (JoinSet::new(), CancellationToken::new(), pin!(shutdown));
    loop {
        tokio::select! {
            biased; // closed connections must be removed before the limit is checked
            () = &mut shutdown => break,
            Some(ended) = tasks.join_next() => return Err(Error::Background(ended.err())),
            Some(ended) = connections.join_next() => {
                if let Err(error) = ended {
                    error!(%error, "connection task failed");
                }
            }
            accepted = listener.accept() => match accepted {
                Ok((client, _)) if connections.len() >= max_clients => {
                    shared.metrics.count_rejection(Rejection::MaxClients);
                    connection::reject(client, "ERR max number of clients reached");
                }
                Ok((client, _)) => {
                    let (upstream, shared) = (Arc::clone(&upstream), Arc::clone(&shared));
                    connections.spawn(connection::serve(client, upstream, shared, draining.child_token()));
                }
                Err(error) => accept::back_off(&error).await,
            },
        }
        shared.metrics.connections.set(connections.len().try_into().unwrap_or(i64::MAX));
    }
    drop(listener);
    info!(connections = connections.len(), "proxy draining");
    draining.cancel();
    _ = timeout(DRAIN_TIMEOUT, async { while connections.join_next().await.is_some() {} }).await;
    connections.shutdown().await;
    Ok(())
}

fn bind(flag: &'static str, address: SocketAddr) -> Result<(TcpListener, SocketAddr), Error> {
    let bound = accept::bind(address).and_then(|listener| listener.local_addr().map(|address| (listener, address)));
    bound.map_err(|source| Error::Bind { flag, address, source })
}

fn start_background_tasks(
    config: &Config,
    dark_reads: DarkReads,
    metrics: &Metrics,
    runtime: &Handle,
) -> Result<JoinSet<()>, Error> {
    let _entered = runtime.enter();
    let mut tasks = JoinSet::new();
    if let Some(address) = config.metrics_listen {
        let (listener, address) = bind("--metrics-listen", address)?;
        info!(%address, "serving metrics");
        let mut registry = Registry::with_prefix("dragnet");
        metrics.register(&mut registry);
        dark_reads.metrics().register(&mut registry);
        let router = routes::health(|| Ok("ready")).merge(routes::metrics(move |text| encode(text, &registry)));
        tasks.spawn(service::http::serve(listener, router, config.metrics_auth.clone(), CancellationToken::new()));
    }
    tasks.spawn(async move { match dark_reads.run().await {} });
    Ok(tasks)
}

/// Raises the open file limit, and returns the number of clients that the limit allows. Each client needs 2 sockets.
fn fit_to_file_limit(max_clients: usize) -> usize {
    let Some(files) = raise_file_limit() else { return max_clients };
    let possible = usize::try_from(files.saturating_sub(RESERVED_FILES) / 2).unwrap_or(usize::MAX).max(1);
    if possible < max_clients {
        warn!(files, max_clients = possible, "lowered --max-clients to fit the open file limit");
    }
    possible.min(max_clients)
}
