//! Turns file change events into look-up jobs, which check the reported files. Acknowledges each event to its sender
//! once the job's result is committed. Has the corpus listed if events may have been lost.
//!
//! The same jobs check the unknown files whose verdicts are requested.

use std::collections::{BTreeMap, BTreeSet};

use protocol::v1::{self, leader_message::Message};
use scheduling::{Command, Corpus, Relists, State, Work};
use tokio::sync::oneshot;
use types::{CorpusId, LeaseId, SessionId, Timestamp};

use super::{
    Attached, Error,
    hints::{Changes, HintError, Hints},
    job,
    sessions::Sessions,
    wanted_keys::{self, KeyCheck, WantedKeys},
    watches::Watches,
    wire,
};
use crate::metrics::{EventStatus, EventStatuses, Received};

/// Maximum number of queued file keys to examine, oldest first, when deciding whether a corpus has work for a look-up
/// job. Keys must wait while their range is being listed, so without a limit the check could walk the whole queue.
const CHECKED_KEYS: usize = 1024;

/// A channel that tells the gRPC service whether a webhook's change events were processed.
pub(crate) type HintReply = oneshot::Sender<Result<Result<(), HintError>, Error>>;

/// A call from the receiver of a corpus's webhook.
pub(crate) enum Notice {
    Changed {
        changes: Changes,
        token_expires_at: Option<Timestamp>,
    },
    /// Like `Changed`, but answered as soon as the keys are queued.
    Queue {
        keys: Vec<Vec<u8>>,
        token_expires_at: Option<Timestamp>,
    },
    /// Events may have been lost. `refusal` is empty unless the receiver refused them.
    Lost {
        refusal: String,
    },
}

/// The sender of a batch of file change events (hints).
pub(crate) enum Sender {
    Caller(HintReply),
    Watch {
        stream: Attached,
        request: u64,
    },
    /// The leader itself, which repeats a look-up.
    Leader {
        /// Whether the look-up counts as an event, and so retries unreadable files.
        is_event: bool,
    },
}

impl Sender {
    fn is_event(&self) -> bool {
        !matches!(self, Self::Leader { is_event: false })
    }

    pub(super) fn answer(self, sessions: &mut Sessions, result: Result<(), HintError>) {
        match self {
            Self::Caller(reply) => drop(reply.send(Ok(result))), // the caller may have disconnected
            Self::Watch { stream, request } if sessions.is_attached(stream) => {
                let refusal = result.err().map(|error| error.to_string()).unwrap_or_default();
                sessions.send(stream.session, Message::Answer(v1::Answer { request, refusal }));
            }
            Self::Watch { .. } | Self::Leader { .. } => {}
        }
    }
}

/// Returns whether single files of a corpus are looked up between its listings.
pub(super) fn has_look_ups(corpus: &Corpus) -> bool {
    corpus.spec.events.is_some() || corpus.spec.is_gated()
}

pub(super) struct Events {
    hints: Hints<Sender>,
    wanted: BTreeMap<CorpusId, WantedKeys>,
    pub(super) watches: Watches,
    /// The corpora for which a look-up job could start now.
    ready: BTreeSet<CorpusId>,
    /// The results that have yet to be sent.
    answers: Vec<(Sender, Result<(), HintError>)>,
    received: BTreeMap<CorpusId, Received>,
    relists: Relists,
}

impl Events {
    pub(super) fn new(state: &State) -> Self {
        let (wanted, watches, ready, answers, received) = Default::default();
        Self { hints: Hints::new(), wanted, watches, ready, answers, received, relists: Relists::new(state) }
    }

    pub(super) const fn ready(&self) -> &BTreeSet<CorpusId> {
        &self.ready
    }

    /// Records that events of a corpus may have been lost, so that it is listed soon.
    pub(super) fn record_loss(&mut self, corpus: CorpusId) {
        self.relists.record_loss(corpus);
    }

    /// Records a call from a webhook's receiver, and returns its changes.
    pub(super) fn receive(&mut self, corpus: CorpusId, notice: Notice, now: Timestamp) -> Changes {
        match notice {
            Notice::Changed { changes, token_expires_at } => {
                self.record_event(corpus, &changes, now, token_expires_at);
                changes
            }
            Notice::Queue { keys, token_expires_at } => {
                let changes = Changes { keys, relist: false };
                self.record_event(corpus, &changes, now, token_expires_at);
                changes
            }
            Notice::Lost { refusal } => {
                if !refusal.is_empty() {
                    self.received.entry(corpus).or_default().refusal = Some(wire::truncate(refusal));
                }
                self.record_loss(corpus);
                Changes::default()
            }
        }
    }

    fn record_event(&mut self, id: CorpusId, changes: &Changes, now: Timestamp, token_expires_at: Option<Timestamp>) {
        if !changes.keys.is_empty() {
            self.received.insert(id, Received { last_event_at: Some(now), token_expires_at, refusal: None });
        }
    }

    /// Validates the file change events that a worker sent. Only the worker assigned to watch a corpus may send events
    /// for that corpus. A worker that lists one of its ranges or looks up its keys may request a listing.
    pub(super) fn parse(
        &mut self,
        state: &State,
        now: Timestamp,
        from: SessionId,
        hints: v1::Hints,
    ) -> Result<Changes, HintError> {
        let id = CorpusId(hints.corpus_id);
        let corpus = state.corpus(id).ok_or(HintError::Inactive)?;
        let (changes, _) = Changes::parse(hints.changes.unwrap_or_default(), &corpus.spec.url)?;
        let is_running = |is_kind: fn(&Work) -> bool| {
            let leases = state.session(from).into_iter().flat_map(|session| &session.leases);
            leases.filter_map(|lease| state.lease(*lease)).any(|it| it.work.corpus() == id && is_kind(&it.work))
        };
        let is_relist = changes.relist && changes.keys.is_empty();
        if is_relist && is_running(|work| matches!(work, Work::LookUp { .. })) {
            let has_no_events = |lease| self.is_look_up(lease) && self.hints.corpus_of(lease).is_none();
            if !corpus.discovery.look_up.is_some_and(has_no_events) {
                self.record_loss(id); // any event can cause this, so the rate must be limited
            }
            return Ok(Changes::default());
        }
        let is_watching = self.watches.get(id).is_some_and(|(session, _)| session == from);
        if is_watching || (is_relist && is_running(|work| matches!(work, Work::ListRange { .. }))) {
            self.record_event(id, &changes, now, None);
            return Ok(changes);
        }
        Err(HintError::Inactive)
    }

    pub(super) fn push(&mut self, state: &State, corpus: CorpusId, keys: Vec<Vec<u8>>, sender: Sender) {
        self.hints.push(corpus, keys, sender);
        self.refresh(state, corpus);
    }

    /// Queues a key whose verdict is requested, within the limits of [`WantedKeys`]. Returns whether it did.
    pub(super) fn want(&mut self, state: &State, corpus: CorpusId, key: &[u8], now: Timestamp) -> bool {
        let is_queued = self.wanted.entry(corpus).or_default().push(key, now);
        if is_queued {
            self.refresh(state, corpus);
        }
        is_queued
    }

    /// Returns the result of a wanted key's recent look-up, if that succeeded.
    pub(super) fn last_check(&self, corpus: CorpusId, key: &[u8]) -> Option<KeyCheck> {
        self.wanted.get(&corpus)?.last_check(key)
    }

    /// Records the skipped and unknown keys in the result of a look-up, if `from` runs it.
    pub(super) fn record_result(&mut self, state: &State, from: SessionId, settle: &v1::SettleListing) {
        if let Some(v1::settle_listing::Result::LookedUp(result)) = &settle.result
            && let Some(lease) = settle.lease.map(LeaseId::from)
            && state.lease(lease).is_some_and(|it| it.session == from)
            && let Some(wanted) = self.wanted.values_mut().find(|wanted| wanted.has_lease(lease))
        {
            wanted.mark_skipped(&result.skipped);
            wanted.mark_unknown(&result.unknown);
        }
    }

    /// Fills a newly granted look-up job with queued file keys and their key ranges. Skips keys in any range that is
    /// currently being listed.
    pub(super) fn start_look_up(&mut self, state: &State, id: CorpusId, lease: LeaseId, look_up: &mut v1::LookUpJob) {
        let Some(discovery) = state.corpus(id).map(|corpus| &corpus.discovery) else { return };
        let is_allowed = |key: &[u8]| !discovery.is_being_listed(key);
        look_up.keys = self.hints.start(id, lease, &is_allowed);
        // Events go first. They are retried alone, because a wanted key may have caused the failure.
        let max_events = if discovery.look_up_error.is_some() { 0 } else { wanted_keys::MAX_KEYS };
        if look_up.keys.len() <= max_events
            && let Some(wanted) = self.wanted.get_mut(&id)
        {
            look_up.keys.extend(wanted.start(lease, state.now(), &is_allowed));
            look_up.keys.sort_unstable();
            look_up.keys.dedup();
        }
        let events = self.hints.running(id, lease).filter(|(sender, _)| sender.is_event());
        let named: BTreeSet<&Vec<u8>> = events.flat_map(|(_, keys)| keys).collect();
        let named = (0..).zip(&look_up.keys).filter(|(_, key)| named.contains(key));
        look_up.event_keys = named.map(|(position, _)| position).collect();
        let mut ranges: Vec<_> = look_up.keys.iter().filter_map(|key| discovery.range_of(key)).collect();
        ranges.dedup_by_key(|range| range.start);
        look_up.ranges = ranges.into_iter().map(job::key_range).collect();
        self.refresh(state, id);
    }

    /// Returns whether the lease belongs to a look-up that this leader started.
    pub(super) fn is_look_up(&self, lease: LeaseId) -> bool {
        self.corpus_of(lease).is_some()
    }

    fn corpus_of(&self, lease: LeaseId) -> Option<CorpusId> {
        self.hints
            .corpus_of(lease)
            .or_else(|| self.wanted.iter().find(|(_, it)| it.has_lease(lease)).map(|(id, _)| *id))
    }

    /// Handles the end of a lease. Does nothing unless the lease belongs to a running look-up.
    pub(super) fn end_look_up(&mut self, state: &State, lease: LeaseId, succeeded: bool) {
        let Some(id) = self.corpus_of(lease) else { return };
        if let Some(wanted) = self.wanted.get_mut(&id) {
            wanted.finish(state.now(), succeeded);
        }
        let error = state.corpus(id).and_then(|corpus| corpus.discovery.look_up_error.as_deref());
        self.hints.finish(lease, if succeeded { Ok(()) } else { Err(error.unwrap_or("the job was interrupted")) });
        self.refresh(state, id);
    }

    /// Does the periodic upkeep for change events. Reassigns watched corpora to workers, drops the queued events of
    /// inactive corpora, and publishes each corpus's event status. Returns requests for the listings that are due ahead
    /// of schedule.
    pub(super) fn tick(
        &mut self,
        state: &State,
        now: Timestamp,
        sessions: &mut Sessions,
        statuses: &EventStatuses,
    ) -> Vec<Command> {
        for (session, watches) in self.watches.reconcile(state, now, &|session| sessions.has_stream(session)) {
            sessions.send(session, Message::Watches(watches));
        }
        self.wanted.retain(|_, wanted| wanted.expire(now));
        for corpus in self.hints.corpora().chain(self.wanted.keys().copied()).collect::<BTreeSet<_>>() {
            self.refresh(state, corpus);
        }
        self.received.retain(|id, _| state.corpus(*id).is_some_and(|corpus| corpus.spec.events.is_some()));
        let with_look_ups = state.corpora().filter(|(_, corpus)| has_look_ups(corpus));
        let status = |id| {
            let watch = self.watches.get(id).map(|(session, error)| (session, error.to_owned()));
            let received = self.received.get(&id).cloned().unwrap_or_default();
            let queued = self.hints.count(id) + self.wanted.get(&id).map_or(0, WantedKeys::count);
            EventStatus { queued_keys: queued as u64, watch, received }
        };
        statuses.replace(with_look_ups.map(|(id, _)| (id, status(id))).collect());
        self.watches.unreliable(state, now).for_each(|corpus| self.relists.record_loss(corpus));
        self.relists.take_due(state, now)
    }

    /// Sends the result of each finished look-up request to its sender.
    pub(super) fn flush(&mut self, sessions: &mut Sessions) {
        for (sender, result) in self.answers.drain(..) {
            sender.answer(sessions, result);
        }
    }

    fn refresh(&mut self, state: &State, id: CorpusId) {
        self.ready.remove(&id);
        let is_active = state.is_corpus_active(id) && job::corpus_ref(state, id).is_some();
        let Some(corpus) = state.corpus(id).filter(|corpus| is_active && has_look_ups(corpus)) else {
            self.wanted.remove(&id);
            self.hints.cancel(id);
            return self.collect_answers(id);
        };
        self.collect_answers(id);
        let wanted = self.wanted.get(&id).into_iter().flat_map(WantedKeys::waiting);
        if self.hints.waiting(id).take(CHECKED_KEYS).chain(wanted).any(|key| !corpus.discovery.is_being_listed(key)) {
            self.ready.insert(id);
        }
    }

    /// Takes the results of a corpus's finished requests. A watch repeats a failed request, but a webhook's sender may
    /// not, or may have been told that its keys are queued.
    fn collect_answers(&mut self, corpus: CorpusId) {
        let answers = self.hints.take_answers();
        if answers.iter().any(|answer| matches!(answer, (Sender::Caller(_) | Sender::Leader { .. }, Err(_)))) {
            self.record_loss(corpus);
        }
        self.answers.extend(answers);
    }
}
