//! Forwards an event source's file changes and health status to the leader.

use discovery::{Changes, Sink};
use futures::future::BoxFuture;
use protocol::v1;
use tokio::sync::watch;
use tracing::{info, warn};

use crate::{
    leader::{self, RequestOutcome},
    metrics::Metrics,
};

pub(super) struct SessionSink {
    corpus_id: u32,
    session: leader::Handle,
    metrics: Metrics,
    /// The health of the event source. `None` until watching has started or failed.
    health: watch::Sender<Option<Result<(), String>>>,
    /// The error for a volume that this worker lacks. It is reported even while the event source works.
    unmounted: watch::Sender<Option<String>>,
}

impl SessionSink {
    pub(super) fn new(corpus_id: u32, session: leader::Handle, metrics: Metrics) -> Self {
        Self { corpus_id, session, metrics, health: watch::Sender::new(None), unmounted: watch::Sender::new(None) }
    }

    pub(super) fn set_unmounted(&self, problem: Option<String>) {
        if *self.unmounted.borrow() != problem {
            problem.iter().for_each(|reason| warn!(reason, "watching an unmounted volume"));
            self.unmounted.send_replace(problem);
        }
    }

    /// Reports each change in the event source's health to the leader. Runs until the future is dropped.
    pub(super) async fn report_health(&self) {
        let (mut health, mut unmounted) = (self.health.subscribe(), self.unmounted.subscribe());
        loop {
            let current = health.borrow_and_update().clone();
            let mount_error = unmounted.borrow_and_update().clone();
            if let Some(current) = current {
                let error = current.err().or(mount_error).unwrap_or_default();
                self.session.report_watch(v1::WatchStatus { corpus_id: self.corpus_id, error }).await;
            }
            tokio::select! {
                Ok(()) = health.changed() => {}
                Ok(()) = unmounted.changed() => {}
                else => return,
            }
        }
    }

    async fn send(&self, changes: Changes) -> Result<(), String> {
        for batch in changes.into_batches(protocol::MAX_CHANGES) {
            let count = batch.len();
            match self.session.send_hints(self.corpus_id, to_wire(batch)).await {
                RequestOutcome::Accepted => self.metrics.record_hints(count as u64),
                RequestOutcome::Rejected(reason) => return Err(reason),
                RequestOutcome::SessionEnded => return Err("the session ended".to_owned()),
            }
        }
        Ok(())
    }
}

impl Sink for SessionSink {
    fn deliver(&self, changes: Changes) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.send(changes))
    }

    fn set_problem(&self, problem: Option<String>) {
        let health = Some(problem.map_or(Ok(()), Err));
        self.health.send_if_modified(|previous| {
            let has_changed = *previous != health;
            match &health {
                Some(Err(reason)) if has_changed => warn!(reason, "watch failed; retrying"),
                Some(Ok(())) if has_changed => info!("watching for events"),
                Some(_) | None => {}
            }
            *previous = health;
            // Resend an error even if it is unchanged, because the leader may have assigned the watch to this worker
            // again.
            has_changed || matches!(previous, Some(Err(_)))
        });
    }

    fn count_invalid(&self) {
        self.metrics.record_invalid_event();
    }
}

fn to_wire(Changes { keys, objects, relist }: Changes) -> v1::Changes {
    let objects =
        objects.into_iter().map(|object| v1::ChangedObject { bucket: object.bucket, name: object.key.into() });
    v1::Changes { keys, objects: objects.collect(), relist }
}
