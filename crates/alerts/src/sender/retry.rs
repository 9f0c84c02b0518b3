//! Records a failed delivery attempt, and backs off before retrying.

use std::time::Duration;

use scheduling::Lane;
use tokio::time::{sleep, timeout};

use super::Sender;
use crate::{Failure, endpoint::wait_for_missing_key, ledger::Reply, queue::Queue, response::Attempt, shared::Signal};

/// Longest retry delay for which queued alerts stay in memory. Before a longer delay the queue is freed, so that an
/// unavailable destination does not tie up memory.
const MAX_DELAY_WITH_QUEUE: Duration = Duration::from_secs(5);
/// Minimum delay before sending new alerts to a receiver that has just rejected earlier alerts.
const REJECTION_DELAY: Duration = Duration::from_secs(1);

impl Sender<'_> {
    /// Waits until the next delivery attempt is due.
    ///
    /// The wait ends early if the destination changes. A successful test alert or the arrival of a missing key also ends
    /// it, unless the receiver sent `Retry-After`. Pass the signal from the start of the round as `seen`, so that tests
    /// during the round count too.
    pub(super) async fn back_off(&mut self, attempt: Attempt, seen: Signal) {
        let delay = self.record_failure(&attempt);
        let is_rejected = attempt.reply == Reply::Rejected;
        if delay > MAX_DELAY_WITH_QUEUE {
            // It may hold a snapshot of the state.
            drop(self.queue.take_remainder());
            if !is_rejected {
                self.queue = Queue::default();
            }
        }
        let may_shorten = attempt.retry_after.is_none();
        // After a rejection, new alerts end the wait. They must not be blocked by the rejected alert, and sending them
        // shows whether the receiver accepts other alerts.
        let read_to = (may_shorten && is_rejected && !self.queue.is_full()).then(|| self.queue.end());
        let (mut changes, mut entries) = (self.shared.signal.subscribe(), self.shared.signal.subscribe());
        let revision = self.settings.as_ref().map_or(0, |(revision, _)| *revision);
        let changed = async {
            let is_retested = |signal: &Signal| may_shorten && signal.passed_tests != seen.passed_tests;
            changes.wait_for(|signal| signal.revision > revision || is_retested(signal)).await.is_ok()
        };
        let has_more = async {
            sleep(REJECTION_DELAY).await;
            entries.wait_for(|signal| read_to.is_some_and(|read_to| signal.end > read_to)).await.is_ok()
        };
        // So does a request that the receiver accepts from the other lane. An overloaded receiver keeps its backoff for
        // retrohunts.
        let follows_other_lane = may_shorten && (is_rejected || self.shared.lane == Lane::Live);
        let (traffic, other) = (&self.shared.common.traffic, self.shared.lane.other());
        let accepted = traffic.accepted(other);
        let other_succeeded = async {
            sleep(REJECTION_DELAY).await;
            traffic.wait_for_acceptance(other, accepted).await;
        };
        let key_added = wait_for_missing_key(self.context, self.shared);
        let awaits_key = may_shorten && self.endpoint.is_none();
        let interrupted = async {
            tokio::select! {
                () = key_added, if awaits_key => {}
                () = other_succeeded, if follows_other_lane => {}
                _ = changed => {}
                _ = has_more => {}
            }
        };
        let _ = timeout(delay, interrupted).await;
    }

    /// Resets the backoff after an accepted request, which shows that the receiver is up.
    pub(super) fn note_acceptance(&self) {
        self.shared.common.traffic.record_acceptance(self.shared.lane);
        let now = self.context.host.now();
        if let Some(failure) = &mut self.shared.observed().failure {
            (failure.attempts, failure.since) = (0, now);
        }
    }

    /// Records a failed attempt in the destination's status, and returns the retry delay.
    fn record_failure(&self, attempt: &Attempt) -> Duration {
        let last = self.shared.observed().failure.clone();
        let (failure, delay) = Failure::after(last.as_ref(), attempt, &self.shared.key, self.context.host.now());
        self.shared.observed().failure = Some(failure);
        delay
    }
}
