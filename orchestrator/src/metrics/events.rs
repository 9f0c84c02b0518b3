//! Tracks the processing of each corpus's change events on the leader.

use std::{collections::BTreeMap, sync::Mutex};

use types::{CorpusId, Lock as _, SessionId, Timestamp};

/// Time before the expiry of a sender's API token from which its corpus has a warning: 14 days.
const TOKEN_WARNING_MS: u64 = 14 * 24 * 3_600_000;

/// The status of change event processing, for each corpus with an event source or verdicts. The leader's event loop
/// replaces the map on every tick.
#[derive(Debug, Default)]
pub(crate) struct EventStatuses(Mutex<BTreeMap<CorpusId, EventStatus>>);

#[derive(Clone, Debug, Default)]
pub(crate) struct EventStatus {
    /// Number of changed files that are waiting for a look-up job or are being looked up.
    pub(crate) queued_keys: u64,
    /// The session ID and last error of the worker that watches the corpus for changes. The error is empty if the watch
    /// is healthy.
    pub(crate) watch: Option<(SessionId, String)>,
    pub(crate) received: Received,
}

/// The last event of a corpus that this leader received.
#[derive(Clone, Debug, Default)]
pub(crate) struct Received {
    pub(crate) last_event_at: Option<Timestamp>,
    /// The expiry of the API token that sent the event.
    pub(crate) token_expires_at: Option<Timestamp>,
    /// The reason why a web server has refused an event since then.
    pub(crate) refusal: Option<String>,
}

impl Received {
    /// Returns a warning if the API token that sent the last event expires soon, or has expired.
    pub(crate) fn token_warning(&self, now: Timestamp) -> Option<String> {
        let expires_at = self.token_expires_at.filter(|at| *at <= now.plus_ms(TOKEN_WARNING_MS))?;
        let verb = if expires_at <= now { "expired" } else { "expires" };
        let time = jiff::Timestamp::from_second(i64::try_from(expires_at.0 / 1_000).ok()?).ok()?;
        Some(format!(
            "the sender's API token {verb} at {time}; create another with `dragnet token create NAME --role ingest` \
             and give it to the sender"
        ))
    }
}

impl EventStatuses {
    pub(crate) fn replace(&self, statuses: BTreeMap<CorpusId, EventStatus>) {
        *self.0.locked() = statuses;
    }

    pub(crate) fn get(&self, corpus: CorpusId) -> Option<EventStatus> {
        self.0.locked().get(&corpus).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_starts_14_days_before_the_token_expires() {
        let received = Received { token_expires_at: Some(Timestamp(TOKEN_WARNING_MS + 1_000)), ..Received::default() };
        let warning = |now| Some(received.token_warning(Timestamp(now))?.split_once(';')?.0.to_owned());
        assert_eq!(warning(999), None);
        assert_eq!(warning(1_000).unwrap(), "the sender's API token expires at 1970-01-15T00:00:01Z");
        assert_eq!(
            warning(TOKEN_WARNING_MS + 1_000).unwrap(),
            "the sender's API token expired at 1970-01-15T00:00:01Z"
        );
        assert_eq!(Received::default().token_warning(Timestamp(1_000)), None);
    }
}
