//! Decides when to list a corpus ahead of its schedule.
//!
//! | reason | the corpus is listed |
//! |---|---|
//! | events may have been lost | at once, and then at most 20% of the time |
//! | the last listing took far longer than expected, as during an outage | after the usual interval |
//!
//! This is leader policy and is not replicated. A new leader assumes that events were lost, so it also covers
//! the listings that its predecessor still meant to request.

use std::collections::BTreeMap;

use types::{CorpusId, EventSource, Timestamp};

use crate::{Command, Corpus, State};

/// Ratio of the time between two listings for lost events to the job time of a listing.
const COST_FACTOR: u64 = 5;
const MIN_PAUSE_MS: u64 = 5_000;
/// The listing speed that is expected until a listing has been measured. It is about that of a bucket.
const ENTRIES_PER_MS: u64 = 4;
/// A listing's job time is plausible up to twice the previous one plus this.
const COST_SLACK_MS: u64 = 250;

/// Tracks the reasons for listing each corpus early.
#[derive(Debug)]
pub struct Relists {
    corpora: BTreeMap<CorpusId, Tracker>,
    /// The state's time at the last check. A corpus that is older, but not tracked, has moved here from another cell.
    checked_at: Timestamp,
}

#[derive(Debug, Default)]
struct Tracker {
    /// The source from which the corpus was accepting events at the last check.
    source: Option<EventSource>,
    has_lost_events: bool,
    /// The time of the last listing that was requested for lost events.
    requested_at: Option<Timestamp>,
    /// The end of the last listing whose job time was checked.
    listed_at: Option<Timestamp>,
    /// The job time of that listing, limited to what is plausible.
    cost_ms: Option<u64>,
    /// The time at which to repeat that listing, if its job time was not plausible.
    repeat_at: Option<Timestamp>,
}

impl Relists {
    /// Creates the tracker for a new leader.
    pub fn new(state: &State) -> Self {
        // Webhooks were refused or dropped. A queue has kept its events, except those whose look-up was postponed.
        let tracker = |id, corpus| {
            let source = accepted_source(state, id, corpus).filter(|source| **source == EventSource::Inotify);
            Tracker { source: source.cloned(), ..Tracker::default() }
        };
        Self { corpora: state.corpora().map(|(id, it)| (id, tracker(id, it))).collect(), checked_at: state.now() }
    }

    /// Records that events of a corpus may have been lost.
    pub fn record_loss(&mut self, corpus: CorpusId) {
        self.corpora.entry(corpus).or_default().has_lost_events = true;
    }

    /// Returns the requests for listings that are due, each only once. Runs in O(corpora).
    ///
    /// Only corpora with events or an adaptive interval are listed early, so every member can read the commands.
    pub fn take_due(&mut self, state: &State, now: Timestamp) -> Vec<Command> {
        self.corpora.retain(|id, _| state.corpus(*id).is_some());
        let checked_at = std::mem::replace(&mut self.checked_at, state.now());
        let mut due = Vec::new();
        for (id, corpus) in state.corpora() {
            let source = accepted_source(state, id, corpus);
            // The first listing of a new corpus covers the time before it accepted events.
            let new = || Tracker {
                source: source.filter(|_| corpus.created_at >= checked_at).cloned(),
                ..Tracker::default()
            };
            let tracker = self.corpora.entry(id).or_insert_with(new);
            tracker.check_source(source);
            tracker.check_cost(corpus);
            // A failed listing is retried anyway.
            let is_idle = state.is_schedulable(id) && !corpus.is_listing() && corpus.listing.failed == 0;
            if is_idle && tracker.take_due(corpus, now) {
                due.push(Command::Relist { corpus: id });
            }
        }
        due
    }
}

impl Tracker {
    /// Notices that the corpus has begun to accept events, for example after a suspension or a move.
    fn check_source(&mut self, source: Option<&EventSource>) {
        if self.source.as_ref() != source {
            // An inotify watch requests its own listing, once it has started.
            self.has_lost_events |= source.is_some_and(|source| *source != EventSource::Inotify);
            self.source = source.cloned();
        }
    }

    /// Checks the job time of a newly completed listing, which includes any time that its jobs were stalled.
    fn check_cost(&mut self, corpus: &Corpus) {
        let Some(done_at) = corpus.listing.last_done_at.filter(|at| self.listed_at != Some(*at)) else { return };
        let skipped = corpus.listing.skipped;
        let entries =
            (corpus.files - corpus.gone_files).saturating_add(skipped.total()).saturating_add(skipped.filtered);
        let expected_ms = self.cost_ms.unwrap_or(entries / ENTRIES_PER_MS);
        let (cost_ms, max_ms) = (corpus.discovery.cost_ms, expected_ms.saturating_mul(2).saturating_add(COST_SLACK_MS));
        self.repeat_at = (cost_ms > max_ms).then(|| done_at.plus_ms(corpus.interval_after_ms(expected_ms)));
        (self.listed_at, self.cost_ms) = (Some(done_at), Some(cost_ms.min(max_ms)));
    }

    fn take_due(&mut self, corpus: &Corpus, now: Timestamp) -> bool {
        let pause_ms = self.cost_ms.unwrap_or(0).saturating_mul(COST_FACTOR).max(MIN_PAUSE_MS);
        let has_paused = self.requested_at.is_none_or(|at| at.0.abs_diff(now.0) >= pause_ms);
        if self.has_lost_events && self.source.is_some() && has_paused {
            (self.has_lost_events, self.requested_at) = (false, Some(now));
            return true;
        }
        self.repeat_at.take_if(|at| *at <= now).is_some() && corpus.spec.adaptive_listing && corpus.listing.due_at > now
    }
}

fn accepted_source<'c>(state: &State, id: CorpusId, corpus: &'c Corpus) -> Option<&'c EventSource> {
    corpus.spec.events.as_ref().filter(|_| state.is_schedulable(id))
}
