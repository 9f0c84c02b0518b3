//! Turns file change events into look-up jobs, which check the reported files. Acknowledges each event to its sender
//! once the job's result is committed.

use std::collections::BTreeSet;

use protocol::v1::{self, leader_message::Message};
use scheduling::State;
use tokio::sync::oneshot;
use types::{CorpusId, LeaseId, SessionId, Timestamp};

use super::{
    Attached, Error,
    hints::{Changes, HintError, Hints},
    job,
    sessions::Sessions,
    watches::Watches,
};
use crate::metrics::{EventStatus, EventStatuses};

/// Maximum number of queued file keys to examine, oldest first, when deciding whether a corpus has work for a look-up
/// job. Keys must wait while their range is being listed, so without a limit the check could walk the whole queue.
const CHECKED_KEYS: usize = 1024;

/// A channel that tells the gRPC service whether a webhook's change events were processed.
pub(crate) type HintReply = oneshot::Sender<Result<Result<(), HintError>, Error>>;

/// The sender of a batch of file change events (hints).
pub(crate) enum Sender {
    Caller(HintReply),
    Watch { stream: Attached, request: u64 },
}

impl Sender {
    pub(super) fn answer(self, sessions: &mut Sessions, result: Result<(), HintError>) {
        match self {
            Self::Caller(reply) => drop(reply.send(Ok(result))), // the caller may have disconnected
            Self::Watch { stream, request } if sessions.is_attached(stream) => {
                let refusal = result.err().map(|error| error.to_string()).unwrap_or_default();
                sessions.send(stream.session, Message::Answer(v1::Answer { request, refusal }));
            }
            Self::Watch { .. } => {}
        }
    }
}

pub(super) struct Events {
    hints: Hints<Sender>,
    pub(super) watches: Watches,
    /// The corpora for which a look-up job could start now.
    ready: BTreeSet<CorpusId>,
}

impl Events {
    pub(super) fn new() -> Self {
        Self { hints: Hints::new(), watches: Watches::default(), ready: BTreeSet::new() }
    }

    pub(super) const fn ready(&self) -> &BTreeSet<CorpusId> {
        &self.ready
    }

    /// Validates the file change events that a worker sent. Only the worker assigned to watch a corpus may send events
    /// for that corpus.
    pub(super) fn parse(&self, state: &State, from: SessionId, hints: v1::Hints) -> Result<Changes, HintError> {
        let id = CorpusId(hints.corpus_id);
        let is_watching = self.watches.get(id).is_some_and(|(session, _)| session == from);
        let corpus = state.corpus(id).filter(|_| is_watching).ok_or(HintError::Inactive)?;
        Ok(Changes::parse(hints.changes.unwrap_or_default(), &corpus.spec.url)?.0)
    }

    pub(super) fn push(&mut self, state: &State, corpus: CorpusId, keys: Vec<Vec<u8>>, sender: Sender) {
        self.hints.push(corpus, keys, sender);
        self.refresh(state, corpus);
    }

    /// Fills a newly granted look-up job with queued file keys and their key ranges. Skips keys in any range that is
    /// currently being listed.
    pub(super) fn start_look_up(&mut self, state: &State, id: CorpusId, lease: LeaseId, look_up: &mut v1::LookUpJob) {
        let Some(discovery) = state.corpus(id).map(|corpus| &corpus.discovery) else { return };
        look_up.keys = self.hints.start(id, lease, &|key| !discovery.is_being_listed(key));
        let mut ranges: Vec<_> = look_up.keys.iter().filter_map(|key| discovery.range_of(key)).collect();
        ranges.dedup_by_key(|range| range.start);
        look_up.ranges = ranges.into_iter().map(job::key_range).collect();
        self.refresh(state, id);
    }

    /// Returns whether the lease belongs to a look-up that this leader started.
    pub(super) fn is_look_up(&self, lease: LeaseId) -> bool {
        self.hints.corpus_of(lease).is_some()
    }

    /// Handles the end of a lease. Does nothing unless the lease belongs to a running look-up.
    pub(super) fn end_look_up(&mut self, state: &State, lease: LeaseId, succeeded: bool) {
        let Some(id) = self.hints.corpus_of(lease) else { return };
        let error = state.corpus(id).and_then(|corpus| corpus.discovery.look_up_error.as_deref());
        self.hints.finish(lease, if succeeded { Ok(()) } else { Err(error.unwrap_or("the job was interrupted")) });
        self.refresh(state, id);
    }

    /// Does the periodic upkeep for change events. Reassigns watched corpora to workers, drops the queued events of
    /// inactive corpora, and publishes each corpus's event status.
    pub(super) fn tick(&mut self, state: &State, now: Timestamp, sessions: &mut Sessions, statuses: &EventStatuses) {
        for (session, watches) in self.watches.reconcile(state, now, &|session| sessions.has_stream(session)) {
            sessions.send(session, Message::Watches(watches));
        }
        for corpus in self.hints.corpora().collect::<Vec<_>>() {
            self.refresh(state, corpus);
        }
        let with_events = state.corpora().filter(|(_, corpus)| corpus.spec.events.is_some());
        let status = |id| {
            let watch = self.watches.get(id).map(|(session, error)| (session, error.to_owned()));
            EventStatus { queued_keys: self.hints.count(id) as u64, watch }
        };
        statuses.replace(with_events.map(|(id, _)| (id, status(id))).collect());
    }

    /// Sends the result of each finished look-up request to its sender.
    pub(super) fn flush(&mut self, sessions: &mut Sessions) {
        for (sender, result) in self.hints.take_answers() {
            sender.answer(sessions, result);
        }
    }

    fn refresh(&mut self, state: &State, id: CorpusId) {
        self.ready.remove(&id);
        let is_active = state.is_corpus_active(id) && job::corpus_ref(state, id).is_some();
        let Some(corpus) = state.corpus(id).filter(|corpus| is_active && corpus.spec.events.is_some()) else {
            return self.hints.cancel(id);
        };
        if self.hints.waiting(id).take(CHECKED_KEYS).any(|key| !corpus.discovery.is_being_listed(key)) {
            self.ready.insert(id);
        }
    }
}
