//! The interface between a watch and the cluster.

use std::{error::Error, time::Duration};

use futures::future::BoxFuture;

use crate::Changes;

const FIRST_DELAY: Duration = Duration::from_millis(250);

/// Receives the output of a watch.
pub trait Sink: Send + Sync {
    /// Sends hints to the cluster, and waits until the results of their look-ups are committed. On failure, returns the
    /// reason.
    fn deliver(&self, changes: Changes) -> BoxFuture<'_, Result<(), String>>;

    /// Reports the watch's health: `None` if it works, or else the reason. Calls may repeat the same value.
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
