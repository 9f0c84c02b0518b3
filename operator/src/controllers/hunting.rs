//! Runs the Corpus and YaraRuleset controllers with the Orchestrator watches that they share.

use std::sync::Arc;

use futures::{Stream, stream};
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::{
    controllers::{
        corpus,
        ruleset::{self, CompileCache, Compiler, Shared, WebhookProbe},
    },
    runtime::Context,
    tenant_watch::{ReconcileTriggers, tenant_clients},
};

/// Runs both controllers until `stop` is cancelled.
pub(super) async fn run(ctx: Arc<Context>, compiler: Arc<Compiler>, stop: CancellationToken) {
    let (clients, watchers, ReconcileTriggers { rulesets, corpora }) = tenant_clients();
    let (cache, webhook_probe) = (CompileCache::default(), WebhookProbe::default());
    let shared = Arc::new(Shared { clients: Arc::clone(&clients), compiler, cache, webhook_probe });
    let controllers = async {
        tokio::join!(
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
