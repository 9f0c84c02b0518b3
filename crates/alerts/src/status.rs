//! The alert counts and delivery status of a destination.

use std::{
    hash::{BuildHasher as _, RandomState},
    time::Duration,
};

use scheduling::{Alerts, Destination, Lane, Queued, State};
use types::{DestinationKey, Timestamp};

use crate::{backoff, response::Attempt, shared::Observed};

/// The error to show for a destination that is paused because its receiver is gone.
pub const GONE_MESSAGE: &str =
    "the receiver responded with 410 Gone, so delivery is paused; set a new URL, or resume the destination";

/// A destination's alert counts and delivery status. All counts are taken at the same instant.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    pub delivered: u64,
    pub pending: u64,
    pub held_back: u64,
    pub failed: u64,
    /// Outbox entries that the leader has not read yet. Their alerts are not included in `pending`.
    pub uncounted_entries: u64,
    /// The time of the oldest outbox entry that still has pending alerts.
    pub oldest_pending: Option<Timestamp>,
    /// The time at which an alert was last delivered.
    pub last_success: Option<Timestamp>,
    /// Details of the ongoing failure, if the last delivery attempt failed.
    pub failure: Option<Failure>,
    /// The reason for the most recent permanent failure of an alert. It is reset when the leader changes.
    pub last_loss: Option<String>,
    /// A problem with the tags of single objects, which does not hold up the others.
    pub warning: Option<String>,
}

/// A series of consecutive failed delivery attempts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The last error. It contains no secrets.
    pub message: String,
    /// The time of the first failed attempt in the series.
    pub since: Timestamp,
    pub attempts: u32,
    pub retry_at: Timestamp,
}

impl Failure {
    /// Adds a failed attempt to the series `last`, and also returns the retry delay. Logs only the first of several
    /// equal errors.
    pub(crate) fn after(
        last: Option<&Self>,
        attempt: &Attempt,
        key: &DestinationKey,
        now: Timestamp,
    ) -> (Self, Duration) {
        let (since, attempts) = last.map_or((now, 1), |last| (last.since, last.attempts.saturating_add(1)));
        let delay = backoff::delay(attempts, attempt.retry_after, RandomState::new().hash_one(attempts));
        if last.is_none_or(|last| last.message != attempt.message) {
            tracing::warn!(destination = %key, error = attempt.message, "alert delivery failed; retrying");
        }
        let retry_at = now.plus_ms(u64::try_from(delay.as_millis()).unwrap_or(u64::MAX));
        (Self { message: attempt.message.clone(), since, attempts, retry_at }, delay)
    }
}

impl Status {
    /// Sums up the lanes of a destination. `observed` is indexed by [`Lane`].
    pub(crate) fn new(destination: &Destination, alerts: &Alerts, observed: [Observed; 2]) -> Self {
        let &Destination { delivered, held_back, failed, last_delivered_at: last_success, .. } = destination;
        let mut status = Self { delivered, held_back, failed, last_success, ..Self::default() };
        for (lane, Observed { count, failure, verdict_failure, warning, .. }) in Lane::ALL.into_iter().zip(observed) {
            let (outbox, cursor) = (alerts.outbox_of(lane), destination.cursor_in(lane));
            let count = count.filter(|count| count.is_valid_for(destination));
            let (pending, counted_to) = count.map_or((0, cursor), |count| (count.pending(destination), count.next));
            let uncounted_entries = outbox.end().sequence.saturating_sub(counted_to.sequence);
            let oldest = outbox.queued(cursor.sequence).filter(|_| pending + uncounted_entries > 0);
            status.pending = status.pending.saturating_add(pending);
            status.uncounted_entries += uncounted_entries;
            status.oldest_pending = status.oldest_pending.into_iter().chain(oldest.map(Queued::at)).min();
            let failures = status
                .failure
                .take()
                .into_iter()
                .chain(failure)
                .chain(verdict_failure)
                .filter(|_| destination.is_active());
            status.failure = failures.max_by_key(|failure| failure.attempts);
            status.warning = status.warning.take().or(warning);
        }
        status
    }

    /// Adds the destination's verdicts to the counts.
    pub(crate) fn with_verdicts(mut self, state: &State, key: &DestinationKey) -> Self {
        let counts = state.alerts(&key.tenant).map(|alerts| alerts.verdict_counts(&key.name)).unwrap_or_default();
        self.delivered = self.delivered.saturating_add(counts.delivered);
        self.held_back = self.held_back.saturating_add(counts.held_back);
        self.failed = self.failed.saturating_add(counts.failed);
        self.last_success = self.last_success.max(counts.last_delivered_at);
        for (_, queued) in state.verdict_queues(key).flat_map(|(_, queue)| queue.iter()) {
            self.pending = self.pending.saturating_add(queued.files.len());
            self.oldest_pending = Some(self.oldest_pending.map_or(queued.at, |at| at.min(queued.at)));
        }
        self
    }

    /// Counts one failed event for each change to a segment's findings that the full queue of comparisons dropped.
    pub(crate) fn with_dropped_events(mut self, state: &State, key: &DestinationKey) -> Self {
        let dropped = state.effects(&key.tenant).map_or(0, |effects| effects.dropped_for(&key.name));
        self.failed = self.failed.saturating_add(dropped);
        self
    }

    /// Returns the number of alerts that passed the destination's filter.
    pub fn due(&self) -> u64 {
        [self.delivered, self.pending, self.held_back, self.failed].into_iter().fold(0, u64::saturating_add)
    }
}
