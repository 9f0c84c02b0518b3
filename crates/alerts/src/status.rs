//! The alert counts and delivery status of a destination.

use scheduling::{Alerts, Destination, Lane, Queued};
use types::Timestamp;

use crate::shared::Observed;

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

impl Status {
    /// Sums up the lanes of a destination. `observed` is indexed by [`Lane`].
    pub(crate) fn new(destination: &Destination, alerts: &Alerts, observed: [Observed; 2]) -> Self {
        let &Destination { delivered, held_back, failed, last_delivered_at: last_success, .. } = destination;
        let mut status = Self { delivered, held_back, failed, last_success, ..Self::default() };
        for (lane, Observed { count, failure, .. }) in Lane::ALL.into_iter().zip(observed) {
            let (outbox, cursor) = (alerts.outbox_of(lane), destination.cursor_in(lane));
            let count = count.filter(|count| count.is_valid_for(destination));
            let (pending, counted_to) = count.map_or((0, cursor), |count| (count.pending(destination), count.next));
            let uncounted_entries = outbox.end().sequence.saturating_sub(counted_to.sequence);
            let oldest = outbox.queued(cursor.sequence).filter(|_| pending + uncounted_entries > 0);
            status.pending = status.pending.saturating_add(pending);
            status.uncounted_entries += uncounted_entries;
            status.oldest_pending = status.oldest_pending.into_iter().chain(oldest.map(Queued::at)).min();
            let failures = status.failure.take().into_iter().chain(failure.filter(|_| destination.is_active()));
            status.failure = failures.max_by_key(|failure| failure.attempts);
        }
        status
    }

    /// Returns the number of alerts that passed the destination's filter.
    pub fn due(&self) -> u64 {
        [self.delivered, self.pending, self.held_back, self.failed].into_iter().fold(0, u64::saturating_add)
    }
}
