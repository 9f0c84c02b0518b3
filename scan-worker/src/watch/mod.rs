//! Watches the event sources that the leader assigns to this worker: SQS queues, and directories through inotify.
//!
//! A watch holds no lease and does not count towards the worker's job limit. It only reports files that may have
//! changed. The leader then assigns look-up jobs to check those files.

mod sink;
mod source;

use std::collections::BTreeMap;

use protocol::v1;
use tokio::{sync::watch, task::JoinSet};
use tokio_util::sync::{CancellationToken, DropGuard};
use tracing::{Instrument as _, info, info_span};
use types::Mount;

use self::sink::SessionSink;
pub(crate) use self::source::Limits;
use crate::{leader, metrics::Metrics};

/// The running watches.
pub(crate) struct Watches {
    session: leader::Handle,
    metrics: Metrics,
    /// Each watch by corpus ID.
    running: BTreeMap<u32, Running>,
}

struct Running {
    /// The watch's settings, without the corpus's mounts.
    watch: v1::Watch,
    /// The mounts that the last listing recorded. They change without restarting the watch.
    mounts: watch::Sender<Vec<Mount>>,
    _stop: DropGuard,
}

impl Watches {
    pub(crate) fn new(session: leader::Handle, metrics: Metrics) -> Self {
        Self { session, metrics, running: BTreeMap::new() }
    }

    /// Starts the watches that are new or changed, and stops those that are no longer wanted.
    pub(crate) fn replace(&mut self, wanted: Vec<v1::Watch>, limits: &Limits, tasks: &mut JoinSet<()>) {
        let mut previous = std::mem::take(&mut self.running);
        for mut watch in wanted {
            let Some(corpus) = &mut watch.corpus else { continue };
            let (corpus, mounts) = (corpus.id, corpus.mounts.drain(..).map(Mount::from).collect());
            let running = previous.remove(&corpus).filter(|running| running.watch == watch);
            let running = running.unwrap_or_else(|| self.start(corpus, watch, limits.clone(), tasks));
            running.mounts.send_replace(mounts);
            self.running.insert(corpus, running);
        }
        self.metrics.set_watches(self.running.len());
    }

    pub(crate) fn stop_all(&mut self) {
        self.running.clear();
        self.metrics.set_watches(0);
    }

    fn start(&self, corpus: u32, watch: v1::Watch, limits: Limits, tasks: &mut JoinSet<()>) -> Running {
        let (sink, stop) =
            (SessionSink::new(corpus, self.session.clone(), self.metrics.clone()), CancellationToken::new());
        let (mounts, recorded) = watch::channel(Vec::new());
        let running = Running { watch: watch.clone(), mounts, _stop: stop.clone().drop_guard() };
        let task = async move {
            tokio::select! {
                () = stop.cancelled() => info!("watch stopped"),
                never = Box::pin(source::run(watch, limits, recorded, &sink)) => match never {},
                () = sink.report_health() => {}
            }
        };
        tasks.spawn(task.instrument(info_span!("watch", corpus)));
        running
    }
}
