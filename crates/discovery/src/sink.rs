//! The interface through which an event source (SQS or inotify) reports to the cluster.

use std::{error::Error, time::Duration};

use futures::future::BoxFuture;

use crate::Changes;

const FIRST_DELAY: Duration = Duration::from_millis(250);

/// Receives file changes and health reports from an event source (SQS or inotify).
pub trait Sink: Send + Sync {
    /// Sends the names of possibly changed files to the cluster. Waits until the cluster has looked up the files and
    /// committed the results. On failure, returns the reason.
    fn deliver(&self, changes: Changes) -> BoxFuture<'_, Result<(), String>>;

    /// Reports the event source's current problem, or `None` if the source is healthy. Calls may repeat the same value.
    fn set_problem(&self, problem: Option<String>);

    /// Counts a message that could not be parsed.
    fn count_invalid(&self);
}

/// Exponential backoff between retries.
#[derive(Debug)]
pub(crate) struct Backoff {
    next: Duration,
    max: Duration,
}

impl Backoff {
    pub(crate) fn up_to(max: Duration) -> Self {
        Self { next: FIRST_DELAY, max }
    }

    pub(crate) async fn wait(&mut self) {
        tokio::time::sleep(self.next).await;
        self.next = (self.next * 2).min(self.max);
    }

    pub(crate) fn reset(&mut self) {
        self.next = FIRST_DELAY;
    }
}

/// Formats an error with its causes. Omits any cause whose text is already in the message.
pub(crate) fn describe(error: &dyn Error) -> String {
    let mut text = error.to_string();
    for cause in std::iter::successors(error.source(), |&cause| cause.source()).map(ToString::to_string) {
        if !text.contains(&cause) {
            text = format!("{text}: {cause}");
        }
    }
    text
}
