//! Runs the orders of one stream as tasks, and reports their results. The leader limits their number.

use std::collections::HashMap;

use protocol::v1::{self, scan_done_report::Result as Outcome, scan_report::Report};
use tokio::{
    sync::mpsc,
    task::{AbortHandle, JoinSet},
};

use crate::stall::Watchdog;

/// The running orders. Dropping this value cancels them.
pub(super) struct Work {
    tasks: JoinSet<()>,
    by_order: HashMap<u64, AbortHandle>,
    reports: mpsc::Sender<v1::ScanReport>,
    watchdog: Watchdog,
}

impl Work {
    pub(super) fn new(reports: mpsc::Sender<v1::ScanReport>, watchdog: Watchdog) -> Self {
        Self { tasks: JoinSet::new(), by_order: HashMap::new(), reports, watchdog }
    }

    /// Starts `task` for an order. An error from `task`, or its stall, is reported to the leader as a transient failure.
    pub(super) fn start(&mut self, order: u64, task: impl Future<Output = Result<Outcome, String>> + Send + 'static) {
        while self.tasks.try_join_next().is_some() {}
        self.by_order.retain(|_, task| !task.is_finished());
        let reports = self.reports.clone();
        let activity = self.watchdog.side_activity();
        let task = Box::pin(task);
        let handle = self.tasks.spawn(async move {
            let result = activity.run(task).await.flatten();
            let done = v1::ScanDoneReport { order, result: Some(result.unwrap_or_else(Outcome::Hindered)) };
            // If the stream is closed, no client is waiting for the result.
            let _ = reports.send(v1::ScanReport { report: Some(Report::Done(done)) }).await;
        });
        self.by_order.insert(order, handle);
    }

    pub(super) fn cancel(&mut self, order: u64) {
        if let Some(task) = self.by_order.remove(&order) {
            task.abort();
        }
    }
}
