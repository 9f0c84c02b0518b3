//! Receives S3 notifications from an SQS queue.
//!
//! A message is deleted only after the cluster has looked up the reported files and committed the results. After any
//! failure, SQS delivers the message again.

mod address;
mod queue;

#[cfg(test)]
mod tests;

use std::time::Duration;

use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{Instant, sleep_until};
use tracing::warn;
use types::Backoff;

pub use self::queue::Queue;
use crate::{
    Changes, Sink, notification,
    sink::{FIRST_DELAY, describe},
};

/// The longest wait that SQS allows.
const LONG_POLL: Duration = Duration::from_secs(20);
/// Minimum duration of a poll that returns no messages. Prevents a busy loop on servers without long polling.
const MIN_EMPTY_POLL: Duration = Duration::from_millis(250);
/// Maximum number of concurrent polls, each of which returns up to 10 messages. An idle queue gets only one poll at a
/// time.
const MAX_POLLS: usize = 32;
const MAX_BACKOFF: Duration = Duration::from_secs(30);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(
        "the queue's URL is not https://sqs.REGION.amazonaws.com/ACCOUNT/NAME; for another server, set \
         AWS_ENDPOINT_URL_SQS on the workers, or sqs_endpoint if the corpus has a storage profile"
    )]
    QueueUrl,
    #[error("{variable} must be an http:// or https:// URL")]
    Endpoint { variable: &'static str },
    #[error("failed to configure the SQS client")]
    Client(#[source] object_store::Error),
    #[error("SQS {action} failed: {reason}")]
    Request { action: &'static str, reason: String },
    #[error("SQS rejected {action} with {code}; check the queue's URL and the workers' permissions")]
    Rejected { action: &'static str, code: String },
    #[error("the response to SQS {action} is invalid or too large")]
    Response { action: &'static str },
    #[error("failed to deliver SQS events to the cluster: {0}")]
    Deliver(String),
}

/// Passes the queue's notifications to `sink` until the future is dropped. Failures are reported and retried.
pub async fn watch(queue: &Queue, sink: &dyn Sink) -> ! {
    let mut backoff = Backoff::new(FIRST_DELAY, MAX_BACKOFF);
    // The first poll returns at once, so that the health is known early.
    let mut polls = FuturesUnordered::from_iter([poll(queue, sink, Duration::ZERO)]);
    loop {
        match polls.next().await {
            Some(Ok(messages)) => {
                backoff.reset();
                sink.set_problem(None);
                let wanted = if messages > 0 { (polls.len() + 2).min(MAX_POLLS) } else { 1 };
                while polls.len() < wanted {
                    polls.push(poll(queue, sink, LONG_POLL));
                }
            }
            // Let the other polls finish. Cancelling them would hide their messages until the visibility timeout
            // expires.
            Some(Err(error)) => sink.set_problem(Some(describe(&error))),
            None => {
                tokio::time::sleep(backoff.next_delay()).await;
                polls.push(poll(queue, sink, Duration::ZERO));
            }
        }
    }
}

/// Receives, delivers and deletes one batch. Returns the number of deleted messages.
async fn poll(queue: &Queue, sink: &dyn Sink, wait: Duration) -> Result<usize, Error> {
    let started = Instant::now();
    let (mut changes, mut handled) = (Changes::default(), Vec::new());
    for message in queue.receive(wait).await? {
        match notification::parse(message.body.as_bytes()) {
            Ok(notification) => {
                changes.append(notification.changes);
                handled.push(message.receipt_handle);
            }
            // Leave an invalid message in the queue, because it may be meant for another consumer. The queue's redrive
            // policy or retention period eventually removes it.
            Err(error) => {
                warn!(%error, "leaving an invalid message in the queue");
                sink.count_invalid();
            }
        }
    }
    if handled.is_empty() {
        sleep_until(started + wait.min(MIN_EMPTY_POLL)).await;
        return Ok(0);
    }
    if !changes.is_empty() {
        sink.deliver(changes).await.map_err(Error::Deliver)?;
    }
    queue.delete(&handled).await?;
    Ok(handled.len())
}
