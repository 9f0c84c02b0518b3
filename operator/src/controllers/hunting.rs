//! Runs the controllers of tenants' resources, which share one set of Orchestrator clients, and the garbage collector.

use std::sync::Arc;

use futures::{Stream, stream};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::{
    controllers::{
        corpus, credential, destination,
        garbage::Collector,
        ruleset::{self, CompileCache, Compiler, SentFeeds, Shared, WebhookProbe},
        suppressions,
    },
    runtime::Context,
    tenant_watch::{ReconcileTriggers, tenant_clients},
};

/// Runs the controllers until `stop` is cancelled.
pub(super) async fn run(ctx: Arc<Context>, compiler: Arc<Compiler>, stop: CancellationToken) {
    let (clients, watchers, ReconcileTriggers { rulesets, corpora }) = tenant_clients();
    let (cache, webhook_probe) = (CompileCache::default(), WebhookProbe::default());
    let feeds = SentFeeds::new();
    let shared = Arc::new(Shared { clients: Arc::clone(&clients), compiler, cache, webhook_probe, feeds });
    let collector = Arc::new(Collector::default());
    let controllers = async {
        tokio::join!(
            Box::pin(collector.run(&ctx, &stop)),
            Box::pin(credential::run(
                Arc::clone(&ctx),
                Arc::clone(&clients),
                Arc::clone(&collector.wake),
                stop.clone()
            )),
            Box::pin(suppressions::run(Arc::clone(&ctx), Arc::clone(&clients), Arc::clone(&collector), stop.clone())),
            destination::run(Arc::clone(&ctx), Arc::clone(&clients), stop.clone()),
            corpus::run(Arc::clone(&ctx), clients, received(corpora), stop.clone()),
            ruleset::run(Arc::clone(&ctx), shared, received(rulesets), stop.clone()),
        );
    };
    tokio::select! {
        () = controllers => {}
        // This ends only when the controllers drop their end of the channel.
        () = watchers.run() => {}
    }
}

fn received<T: Send + 'static>(receiver: mpsc::Receiver<T>) -> impl Stream<Item = T> + Send + 'static {
    stream::unfold(receiver, |mut receiver| async move { receiver.recv().await.map(|item| (item, receiver)) })
}
