//! Tracks the processing of each corpus's change events on the leader.

use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};

use types::{CorpusId, SessionId, Timestamp};

/// The status of change event processing, for each corpus with an event source. The leader's event loop replaces the
/// map on every tick.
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

impl EventStatuses {
    pub(crate) fn replace(&self, statuses: BTreeMap<CorpusId, EventStatus>) {
        *self.lock() = statuses;
    }

    pub(crate) fn get(&self, corpus: CorpusId) -> Option<EventStatus> {
        self.lock().get(&corpus).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<CorpusId, EventStatus>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
