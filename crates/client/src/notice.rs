//! Non-fatal events that the caller should show to the user.

use std::{fmt, sync::Arc, time::Duration};

use crate::Error;

/// A non-fatal event during a call.
#[derive(Debug)]
pub enum Notice {
    /// A call has been failing for a few seconds, and is retried until its timeout.
    Retrying { cause: String },
    /// A watch found no leader. It keeps retrying until `timeout` has elapsed.
    WaitingForLeader { timeout: Duration },
    /// No cell currently serves the watched tenant. The watch keeps retrying until `timeout` has elapsed.
    WaitingForMove { timeout: Duration },
    /// The worker pool is scaled to zero. The call waits for a worker to start.
    WaitingForWorker,
    /// No leader is reachable, so the state comes from a member that may be behind.
    StaleRead,
    /// The object storage cannot be read directly, so findings are read through the leader.
    ReadingThroughLeader { cause: Error },
    /// A missing or corrupt findings object was skipped. Only the first few are reported.
    SkippedFindings { ruleset: String, corpus: String, segment: u32, findings: u32, cause: Error },
}

/// The receiver of a client's notices.
pub(crate) struct NoticeHandler(pub(crate) Arc<dyn Fn(Notice) + Send + Sync>);

impl Default for NoticeHandler {
    fn default() -> Self {
        Self(Arc::new(drop))
    }
}

impl fmt::Debug for NoticeHandler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NoticeHandler")
    }
}
