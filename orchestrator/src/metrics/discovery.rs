//! Metrics for file discovery, compaction and content indexes.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Mutex, MutexGuard, PoisonError},
};

use scheduling::{Corpus, State};
use types::{CorpusId, SessionId, Timestamp};

use super::exposition::{MetricWriter, limit_names};
use crate::{leader::watches::needs_watch, node::Node};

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

impl EventStatus {
    /// Returns the reason why the events of `corpus` are not being processed, if one is known.
    pub(crate) fn error<'a>(&'a self, corpus: &'a Corpus) -> Option<&'a str> {
        let source = corpus.spec.events.as_ref()?;
        match &self.watch {
            None if needs_watch(source) => Some("no worker is watching for events; connect a worker of this release"),
            Some((_, error)) if !error.is_empty() => Some(error),
            Some(_) | None => self.received.refusal.as_deref().or(corpus.discovery.look_up_error.as_deref()),
        }
    }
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

/// Writes the totals of all corpora.
pub(super) fn encode_totals(state: &State, out: &mut MetricWriter<'_>) -> fmt::Result {
    let mut total = |name: &str, help: &str, value: fn(&Corpus) -> u32| {
        out.gauge(name, help, state.corpora().map(|(_, corpus)| u64::from(value(corpus))).sum())
    };
    total("segments", "Segments of all corpora", Corpus::segment_count)?;
    total("indexed_segments", "Segments that have a content index", |corpus| corpus.index.count())?;
    total("key_ranges", "Key ranges into which large corpora are divided", |corpus| corpus.discovery.range_count())?;
    let help = "Key ranges that a running full listing has not finished";
    total("pending_key_ranges", help, |corpus| corpus.discovery.pending_ranges())
}

/// The names and help texts of the event metrics. They are exported for each corpus that has an event source.
const EVENT_FAMILIES: [(&str, &str); 4] = [
    ("files_from_events", "Files of a corpus that were stored because of an event"),
    ("files_missed_by_events", "Files of a corpus that events missed and a listing found"),
    ("queued_event_keys", "Files reported by events that are queued or being looked up"),
    ("events_failing", "1 if a corpus has no working watch or its last look-up failed, otherwise 0"),
];

/// Writes the metrics of each corpus that has an event source. Leader only.
pub(super) fn encode_events(node: &Node, state: &State, out: &mut MetricWriter<'_>) -> fmt::Result {
    let mut samples: BTreeMap<_, [u64; 4]> = BTreeMap::new();
    let corpora = state.corpora().filter(|(id, corpus)| corpus.spec.events.is_some() && state.is_corpus_active(*id));
    for (index, (id, corpus)) in corpora.enumerate() {
        let status = node.metrics.events.get(id).unwrap_or_default();
        let [found, missed, queued, failing] =
            samples.entry(limit_names(index, &corpus.key.tenant, &corpus.key.name)).or_default();
        *found += corpus.discovery.files_from_events;
        *missed += corpus.discovery.files_missed_by_events;
        *queued += status.queued_keys;
        *failing |= u64::from(status.error(corpus).is_some());
    }
    for (column, (name, help)) in EVENT_FAMILIES.into_iter().enumerate() {
        let series: Vec<_> = samples
            .iter()
            .map(|((tenant, corpus), it)| ([("tenant", tenant.as_str()), ("corpus", corpus.as_str())], it[column]))
            .collect();
        out.family(name, help, &series)?;
    }
    Ok(())
}
