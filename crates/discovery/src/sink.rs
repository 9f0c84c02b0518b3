//! The interface through which an event source (SQS or inotify) reports to the cluster.

use std::{error::Error, time::Duration};

use futures::future::BoxFuture;

use crate::Changes;

pub(crate) const FIRST_DELAY: Duration = Duration::from_millis(250);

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
