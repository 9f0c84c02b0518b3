//! The operator's lifecycle: serve, wait for the CRDs, acquire leadership, reconcile, and stop.
//!
//! ```text
//! every replica:  HTTP (metrics, health) · webhook
//! the leader:     caches ─► controllers        renews the Lease, and exits if it is lost
//! ```

use std::{io, net::SocketAddr, sync::Arc, time::Duration};

use crd::{Orchestrator, reason};
use futures::{StreamExt as _, future, stream};
use kube::{Api, Client, api::ListParams};
use service::MetricsAuth;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};

use crate::{
    config::{Config, Settings},
    controllers::{self, ruleset::Compiler},
    crd_check, fail_point,
    http::{self, Health},
    metrics::Metrics,
    pki::Pki,
    runtime::{
        Context,
        leadership::{self, Leadership},
    },
    webhook,
};

/// Interval for rechecking inaccessible namespaces.
const NAMESPACE_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// How long shutdown waits for reconciles in progress. This is less than the pod's termination grace period of 30 s.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);
/// Time limit for publishing all Events about outdated CRDs.
const WARNING_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_CONCURRENT_WARNINGS: usize = 16;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to listen on {address}")]
    Listen { address: SocketAddr, source: io::Error },
    #[error(transparent)]
    MetricsAuth(#[from] service::MetricsAuthError),
    #[error("failed to issue the metrics certificate")]
    Certificate(#[source] auth::authority::Error),
    #[error("failed to load the Kubernetes client configuration")]
    Client(#[source] Box<kube::Error>),
    #[error("failed to listen for signals")]
    Signals(#[source] io::Error),
    #[error("failed to find the operator's executable, which compiles rules in a child process")]
    Program(#[source] io::Error),
    #[error(transparent)]
    Webhook(#[from] webhook::Error),
    #[error(transparent)]
    Leadership(#[from] leadership::Error),
    #[error("the initial cache sync timed out")]
    InitialSync,
    #[error(
        "custom resource definitions are older than this operator, so nothing is reconciled; upgrade the chart \
         dragnet-crds"
    )]
    CrdsOutdated,
    #[error("{0} stopped unexpectedly")]
    TaskStopped(&'static str),
}

/// Runs the operator until `stop` is cancelled. Fails if a background task ends, leadership is lost, or the CRDs are
/// rolled back.
pub async fn run(config: Config, stop: CancellationToken) -> Result<(), Error> {
    let Config {
        settings,
        pod_name,
        pod_namespace,
        lease,
        lease_duration,
        http_listen,
        metrics_args,
        webhook,
        memory_mib,
        fail_points,
    } = config;
    if !fail_points.is_empty() {
        warn!(?fail_points, "fail points are enabled");
        fail_point::enable(fail_points);
    }
    crate::pki::metrics_tls::write_placeholder(&metrics_args).map_err(Error::Certificate)?;
    let metrics_auth = MetricsAuth::new(&metrics_args)?;
    let listener = service::accept::bind(http_listen);
    let listener = listener.map_err(|source| Error::Listen { address: http_listen, source })?;
    info!(address = %http_listen, "serving metrics and health checks");
    let client = Client::try_default().await.map_err(|source| Error::Client(Box::new(source)))?;
    let (health, metrics) = (Health::default(), Metrics::default());
    let compiler = Arc::new(Compiler::new(std::env::current_exe().map_err(Error::Program)?, memory_mib));

    let mut serving: JoinSet<Error> = JoinSet::new();
    {
        let (health, metrics) = (health.clone(), metrics.clone());
        serving.spawn(async move {
            http::serve(listener, health, metrics, metrics_auth).await;
            Error::TaskStopped("the HTTP server")
        });
    }

    {
        let pki = Pki::new(client.clone(), metrics.clone(), settings.ca.clone());
        serving.spawn(async move {
            crate::pki::metrics_tls::renew_forever(metrics_args, pki).await;
            Error::TaskStopped("the renewal of the metrics certificate")
        });
    }

    if let Some(webhook) = webhook.config() {
        let webhook = webhook::run(client.clone(), webhook, Arc::clone(&compiler)).await?;
        serving.spawn(async move {
            webhook.await;
            Error::TaskStopped("the webhook")
        });
    }

    let lead = async {
        tokio::select! {
            () = crd_check::wait(&client, &health, &metrics) => {}
            () = stop.cancelled() => return Ok(()),
        }
        health.ready();
        let metadata = &settings.common_metadata;
        let mut leadership =
            Leadership::new(client.clone(), &pod_namespace, &lease, &pod_name, lease_duration, metadata);
        if !leadership.acquire(&stop).await {
            return Ok(());
        }
        metrics.set_leader(true);
        // Limit the time for this check, because the Lease is not renewed while it runs.
        let inaccessible = timeout(lease_duration / 3, inaccessible_namespaces(&client, &settings.namespaces))
            .await
            .unwrap_or_default();
        let restart_on_access = async {
            wait_for_access(&client, &inaccessible).await;
            stop.cancel();
            future::pending::<()>().await;
        };
        let settings = exclude_namespaces(settings.clone(), &inaccessible);
        let (ctx, cache_tasks) = Context::new(client.clone(), settings, metrics.clone(), leadership.identity());
        tokio::select! {
            ended = run_controllers(ctx, compiler, cache_tasks, &mut leadership, &stop) => ended,
            () = restart_on_access => Ok(()),
        }
    };
    tokio::select! {
        ended = lead => ended,
        Some(ended) = serving.join_next() => Err(ended.unwrap_or(Error::TaskStopped("a server"))),
    }
}

/// Returns the namespaces that do not exist or that the operator may not read.
async fn inaccessible_namespaces(client: &Client, namespaces: &[String]) -> Vec<String> {
    let responses = future::join_all(namespaces.iter().map(|namespace| check_access(client, namespace))).await;
    let mut inaccessible = Vec::new();
    for (namespace, response) in namespaces.iter().zip(responses) {
        if let Err(kube::Error::Api(status)) = response
            && matches!(status.code, 403 | 404)
        {
            let cause = status.message;
            error!(
                namespace,
                cause, "skipping inaccessible namespace; if it exists, run `helm upgrade` to recreate its Role"
            );
            inaccessible.push(namespace.clone());
        }
    }
    inaccessible
}

/// Waits until one of the namespaces becomes accessible. The operator must then restart to watch that namespace,
/// because watch caches are created only at start-up.
async fn wait_for_access(client: &Client, inaccessible: &[String]) {
    if inaccessible.is_empty() {
        return future::pending().await;
    }
    loop {
        sleep(NAMESPACE_POLL_INTERVAL).await;
        let responses = future::join_all(inaccessible.iter().map(|namespace| check_access(client, namespace))).await;
        if responses.iter().any(Result::is_ok) {
            return info!("a skipped namespace is now accessible; restarting");
        }
    }
}

async fn check_access(client: &Client, namespace: &str) -> kube::Result<()> {
    let orchestrators: Api<Orchestrator> = Api::namespaced(client.clone(), namespace);
    orchestrators.list_metadata(&ListParams::default().limit(1)).await.map(drop)
}

/// Removes inaccessible namespaces, so that they do not block the others.
fn exclude_namespaces(settings: Settings, inaccessible: &[String]) -> Settings {
    let open: Vec<_> =
        settings.namespaces.iter().filter(|namespace| !inaccessible.contains(namespace)).cloned().collect();
    // If no namespace is accessible, keep the original list, because an empty list would mean all namespaces.
    if open.is_empty() { settings } else { Settings { namespaces: open, ..settings } }
}

async fn run_controllers(
    ctx: Arc<Context>,
    compiler: Arc<Compiler>,
    cache_tasks: Vec<crate::runtime::children::CacheTask>,
    leadership: &mut Leadership,
    stop: &CancellationToken,
) -> Result<(), Error> {
    let mut caches = JoinSet::new();
    for keep in cache_tasks {
        caches.spawn(keep);
    }
    // Controllers stop before the Lease is released, so that running reconciles end before another replica starts.
    let (controllers_stop, lease_stop) = (CancellationToken::new(), CancellationToken::new());
    let mut controller_tasks = JoinSet::new();
    {
        let (ctx, stop) = (Arc::clone(&ctx), controllers_stop.clone());
        controller_tasks.spawn(async move {
            let synced = ctx.children.wait_for_sync().await
                && ctx.orchestrators.wait_for_sync().await
                && ctx.datasets.wait_for_sync().await
                && ctx.workers.wait_for_sync().await
                && ctx.sites.wait_for_sync().await;
            if !synced {
                return Err(Error::InitialSync);
            }
            info!("starting controllers");
            controllers::run(ctx, compiler, stop).await;
            Ok(())
        });
    }
    let ended = {
        let mut keep = std::pin::pin!(leadership.hold(&lease_stop));
        tokio::select! {
            lost = &mut keep => lost.map_err(Error::from),
            Some(ended) = controller_tasks.join_next() => ended.unwrap_or(Err(Error::TaskStopped("a controller"))).and(Err(Error::TaskStopped("the controllers"))),
            Some(_) = caches.join_next() => Err(Error::TaskStopped("a cache")),
            () = crd_check::until_outdated() => Err(Error::CrdsOutdated),
            () = stop.cancelled() => {
                info!("stopping; waiting for running reconciles");
                controllers_stop.cancel();
                let finish = timeout(SHUTDOWN_TIMEOUT, controller_tasks.join_next());
                tokio::select! {
                    lost = &mut keep => lost.map_err(Error::from),
                    _ = finish => Ok(()),
                }
            }
        }
    };
    controller_tasks.shutdown().await;
    let is_outdated = matches!(ended, Err(Error::CrdsOutdated));
    if ended.is_ok() || is_outdated {
        leadership.release().await;
    }
    if is_outdated {
        _ = timeout(WARNING_TIMEOUT, Box::pin(warn_of_outdated_crds(&ctx))).await;
    }
    ended
}

/// Publishes a Warning Event on each Orchestrator. Writing a condition would store the object without the fields that
/// its CRD lacks.
async fn warn_of_outdated_crds(ctx: &Context) {
    ctx.orchestrators.wait_for_sync().await;
    stream::iter(ctx.orchestrators.all())
        .for_each_concurrent(MAX_CONCURRENT_WARNINGS, |orchestrator| async move {
            ctx.warning(&*orchestrator, reason::CRDS_OUTDATED, Error::CrdsOutdated.to_string()).await;
        })
        .await;
}
