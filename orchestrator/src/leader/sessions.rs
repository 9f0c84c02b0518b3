//! The leader's in-memory view of worker sessions, which is not replicated. Tracks each session's stream, time of last
//! contact, and credits. A credit is a worker's request for one more job.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use openraft::Instant as _;
use protocol::v1::{self, leader_message::Message};
use scheduling::{FreeSlots, State};
use types::SessionId;

use super::{Attached, ToWorker};
use crate::raft::Instant;

/// Maximum number of credits per worker. A credit is a job that the worker has requested but not yet received.
const MAX_CREDITS: u32 = 1024;

struct LiveSession {
    last_contact: Instant,
    credits: u32,
    /// The credits for live slots.
    live_credits: u32,
    stream: u64,
    to_worker: Option<ToWorker>,
}

impl LiveSession {
    fn has_stream(&self) -> bool {
        self.to_worker.as_ref().is_some_and(|to_worker| !to_worker.is_closed())
    }
}

pub(super) struct Sessions {
    live: BTreeMap<SessionId, LiveSession>,
    /// Sessions that are waiting for jobs and are not ending. Usually a few out of thousands.
    free: BTreeSet<SessionId>,
    /// Sessions whose end has been proposed.
    ending: BTreeSet<SessionId>,
    /// Messages queued for [`Sessions::flush`].
    outbox: Vec<(Attached, Message)>,
}

impl Sessions {
    /// Loads the sessions from `state` when this node becomes the leader. Each session's timeout restarts at `now`.
    pub(super) fn new(state: &State, now: Instant) -> Self {
        let detached =
            |(id, _)| (id, LiveSession { last_contact: now, credits: 0, live_credits: 0, stream: 0, to_worker: None });
        let live = state.sessions().map(detached).collect();
        Self { live, free: BTreeSet::new(), ending: BTreeSet::new(), outbox: Vec::new() }
    }

    /// Attaches a worker's stream to its session, and discards the session's outstanding job requests. The worker must
    /// then request jobs again.
    pub(super) fn attach(&mut self, to: Attached, to_worker: ToWorker, now: Instant) {
        let live = LiveSession {
            last_contact: now,
            credits: 0,
            live_credits: 0,
            stream: to.stream,
            to_worker: Some(to_worker),
        };
        self.live.insert(to.session, live);
        self.free.remove(&to.session);
    }

    /// Returns whether `stream` is the session's current stream.
    pub(super) fn is_attached(&self, stream: Attached) -> bool {
        self.live.get(&stream.session).is_some_and(|live| live.stream == stream.stream)
    }

    /// Returns whether the session has an open stream.
    pub(super) fn has_stream(&self, session: SessionId) -> bool {
        self.live.get(&session).is_some_and(LiveSession::has_stream)
    }

    /// Records contact with a worker. Returns false if the stream was replaced or the session has ended.
    pub(super) fn record_contact(&mut self, from: Attached, now: Instant) -> bool {
        let live = self.live.get_mut(&from.session).filter(|live| live.stream == from.stream);
        live.map(|live| live.last_contact = now).is_some()
    }

    pub(super) fn add_credits(&mut self, session: SessionId, jobs: u32) {
        if let Some(live) = self.live.get_mut(&session) {
            live.credits = live.credits.saturating_add(jobs).min(MAX_CREDITS);
            if live.credits > 0 && !self.ending.contains(&session) {
                self.free.insert(session);
            }
        }
    }

    /// Returns the sessions that have requested jobs and have an open stream.
    ///
    /// Disconnected workers are omitted, because a job would stall until the worker reconnects or the session expires.
    pub(super) fn free(&self) -> Vec<FreeSlots> {
        let free = self.free.iter().filter_map(|session| Some((*session, self.live.get(session)?)));
        free.filter(|(_, live)| live.has_stream())
            .map(|(session, live)| FreeSlots { session, slots: live.credits })
            .collect()
    }

    /// Consumes one of a session's outstanding job requests (credits). Call this after planning a job for the session.
    pub(super) fn take_credit(&mut self, session: SessionId) {
        if let Some(live) = self.live.get_mut(&session) {
            live.credits = live.credits.saturating_sub(1);
            if live.credits == 0 {
                self.free.remove(&session);
            }
        }
    }

    /// Adds credits for live slots. A negative number consumes or discards them.
    pub(super) fn add_live_credits(&mut self, session: SessionId, jobs: i32) {
        if let Some(live) = self.live.get_mut(&session) {
            live.live_credits = live.live_credits.saturating_add_signed(jobs).min(MAX_CREDITS);
        }
    }

    /// Like [`Self::free`], for live slots. Takes O(sessions), because most of them have a free one.
    pub(super) fn free_live_slots(&self) -> Vec<FreeSlots> {
        let free = self
            .live
            .iter()
            .filter(|(session, live)| live.live_credits > 0 && live.has_stream() && !self.ending.contains(*session));
        free.map(|(session, live)| FreeSlots { session: *session, slots: live.live_credits }).collect()
    }

    /// Queues a message for the next [`Self::flush`].
    pub(super) fn send(&mut self, session: SessionId, message: Message) {
        if let Some(live) = self.live.get(&session) {
            self.outbox.push((Attached { session, stream: live.stream }, message));
        }
    }

    /// Sends the queued messages, grouped by worker so that each stream can batch them into one write.
    pub(super) fn flush(&mut self) {
        let mut outbox = std::mem::take(&mut self.outbox);
        outbox.sort_by_key(|(to, _)| to.session); // a stable sort keeps each worker's messages in order
        for (to, message) in outbox.drain(..) {
            if self.is_attached(to) {
                self.send_now(to.session, message);
            }
        }
        self.outbox = outbox;
    }

    /// Sends a message to a worker without blocking. If the worker is not reading, closes its stream instead of
    /// stalling the leader's event loop.
    fn send_now(&mut self, session: SessionId, message: Message) {
        let Some(live) = self.live.get_mut(&session) else {
            return;
        };
        let message = Box::new(v1::LeaderMessage { message: Some(message) });
        if let Some(to_worker) = &live.to_worker
            && let Err(error) = to_worker.try_send(message)
        {
            tracing::warn!(%session, %error, "worker stream is closed or full; the session can be resumed");
            live.to_worker = None;
            live.credits = 0;
            self.free.remove(&session);
        }
    }

    /// Returns the sessions whose last contact was more than `limit` ago. Skips sessions that are already ending.
    pub(super) fn expired(&self, now: Instant, limit: Duration) -> Vec<SessionId> {
        let expired = self.live.iter().filter(|(_, live)| now.saturating_duration_since(live.last_contact) > limit);
        expired.map(|(session, _)| *session).filter(|session| !self.ending.contains(session)).collect()
    }

    /// Marks a session as ending. Returns false if it already was.
    pub(super) fn mark_ending(&mut self, session: SessionId) -> bool {
        self.free.remove(&session);
        self.ending.insert(session)
    }

    pub(super) fn is_ending(&self, session: SessionId) -> bool {
        self.ending.contains(&session)
    }

    /// Removes a session whose end was committed, and notifies its worker.
    pub(super) fn remove(&mut self, session: SessionId) {
        self.send_now(session, Message::SessionEnded(v1::SessionEnded {}));
        self.live.remove(&session);
        self.free.remove(&session);
        self.ending.remove(&session);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::mpsc;

    use super::*;

    const SESSION: SessionId = SessionId { index: 5, slot: 0 };
    const TTL: Duration = Duration::from_secs(10);
    const NONE: [u32; 0] = [];

    fn attached(stream: u64) -> Attached {
        Attached { session: SESSION, stream }
    }

    fn with_stream(capacity: usize) -> (Sessions, mpsc::Receiver<Box<v1::LeaderMessage>>) {
        let mut sessions = Sessions::new(&State::default(), Instant::now());
        let (to_worker, stream) = mpsc::channel(capacity);
        sessions.attach(attached(1), to_worker, Instant::now());
        (sessions, stream)
    }

    fn slots(sessions: &Sessions) -> Vec<u32> {
        sessions.free().iter().map(|free| free.slots).collect()
    }

    #[test]
    fn session_is_free_while_it_has_credits() {
        let (mut sessions, _stream) = with_stream(1);
        assert_eq!(slots(&sessions), NONE);
        sessions.add_credits(SESSION, 0);
        assert_eq!(slots(&sessions), NONE);
        sessions.add_credits(SESSION, 2);
        sessions.take_credit(SESSION);
        assert_eq!(slots(&sessions), [1]);
        sessions.take_credit(SESSION);
        assert_eq!(slots(&sessions), NONE);
        sessions.add_credits(SESSION, u32::MAX);
        assert_eq!(slots(&sessions), [MAX_CREDITS]);
        sessions.mark_ending(SESSION);
        sessions.add_credits(SESSION, 1);
        assert_eq!(slots(&sessions), NONE, "an ending session gets no jobs");
    }

    #[test]
    fn new_stream_replaces_the_old_one_and_resets_credits() {
        let (mut sessions, _stream) = with_stream(1);
        sessions.add_credits(SESSION, 3);
        let (to_worker, _stream) = mpsc::channel(1);
        sessions.attach(attached(2), to_worker, Instant::now());
        assert_eq!(slots(&sessions), NONE);
        assert!(
            !sessions.record_contact(attached(1), Instant::now())
                && sessions.record_contact(attached(2), Instant::now())
        );
    }

    #[test]
    fn disconnected_worker_gets_no_jobs() {
        let (mut sessions, stream) = with_stream(1);
        sessions.add_credits(SESSION, 3);
        drop(stream);
        assert_eq!(slots(&sessions), NONE);
    }

    #[test]
    fn worker_that_does_not_read_loses_its_stream_and_credits() {
        let (mut sessions, mut stream) = with_stream(1);
        sessions.add_credits(SESSION, 3);
        let mut send = || {
            sessions.send(SESSION, Message::Answer(v1::Answer::default()));
            sessions.flush();
            slots(&sessions)
        };
        assert_eq!(send(), [3]);
        assert_eq!(send(), NONE);
        assert!(stream.try_recv().is_ok());
        assert!(matches!(stream.try_recv(), Err(mpsc::error::TryRecvError::Disconnected)));
    }

    #[test]
    fn expired_session_is_reported_once() {
        let (mut sessions, _stream) = with_stream(1);
        let later = Instant::now() + TTL * 2;
        assert_eq!(sessions.expired(Instant::now(), TTL), []);
        assert_eq!(sessions.expired(later, TTL), [SESSION]);
        assert!(sessions.mark_ending(SESSION));
        assert_eq!(sessions.expired(later, TTL), []);
        assert!(!sessions.mark_ending(SESSION));
        sessions.remove(SESSION);
        assert!(!sessions.is_attached(attached(1)));
    }
}
