//! Tracks a session's leases and outstanding requests. Does no I/O.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use protocol::v1::{self, worker_message::Message};
use types::{LeaseId, SessionId, Unpacker};

use super::light_jobs;

/// Number of live slots: one for a look-up, and two for the scans of new files.
const LIVE_SLOTS: u32 = 3;

/// Session state that survives reconnects.
#[derive(Debug)]
pub(super) struct Ledger {
    worker: String,
    piece_format: String,
    /// Number of slots. A job takes one, unless it is live or light.
    capacity: u32,
    session: Option<SessionId>,
    holding: BTreeSet<LeaseId>,
    /// The part of `holding` that does not count against `capacity`.
    in_live_slots: BTreeSet<LeaseId>,
    /// The [light jobs](light_jobs) in `holding` that have not reported a result, with their shares of a slot.
    light: BTreeMap<LeaseId, u32>,
    /// Number of jobs for live slots that this stream has requested but not received.
    live_credits: u32,
    outstanding: BTreeMap<u64, Message>,
    last_request: u64,
    draining: bool,
}

/// A request that the leader commits to its log before it responds.
#[derive(Clone, Debug)]
pub(super) enum Request {
    Settle {
        lease: LeaseId,
        results: Vec<v1::RulesetResult>,
        cost: Duration,
        /// The needs of the job, or `None` if a ruleset has no result.
        needs: Option<light_jobs::Needs>,
    },
    Append {
        lease: LeaseId,
        message: v1::AppendSegments,
    },
    SettleListing {
        lease: LeaseId,
        result: v1::settle_listing::Result,
        mounts: Vec<v1::Mount>,
        unreadable: Vec<v1::UnreadablePath>,
    },
    SettleJob {
        lease: LeaseId,
        result: v1::settle_job::Result,
    },
    Hints {
        corpus_id: u32,
        changes: v1::Changes,
    },
}

impl Ledger {
    pub(super) fn new(worker: String, piece_format: String, capacity: u32) -> Self {
        Self {
            worker,
            piece_format,
            capacity,
            session: None,
            holding: BTreeSet::new(),
            in_live_slots: BTreeSet::new(),
            light: BTreeMap::new(),
            live_credits: 0,
            outstanding: BTreeMap::new(),
            last_request: 0,
            draining: false,
        }
    }

    /// Builds the first message of a stream.
    pub(super) fn hello(
        &self,
        unpacker: Option<Unpacker>,
        unreachable: Vec<String>,
        datasets: Option<v1::DatasetStates>,
    ) -> Message {
        Message::Hello(v1::Hello {
            worker: self.worker.clone(),
            resume: self.session.map(Into::into),
            holding: self.holding.iter().map(|lease| (*lease).into()).collect(),
            program_version: telemetry::build_info().to_owned(),
            piece_format: self.piece_format.clone(),
            unpacker: unpacker.map(Into::into),
            clock: Some(super::clock::reading()),
            unreachable,
            datasets,
            capabilities: Some(v1::Capabilities {
                incremental: true,
                watches: true,
                index_format: content_index::FORMAT,
                yara_x: true,
                identities: true,
                scoped_manifests: true,
                backfills: true,
                large_segments: true,
                object_versions: true,
                compares: true,
                containers: true,
                large_files: true,
                conventions: true,
                dataset_values: true,
            }),
        })
    }

    /// Handles the leader's `Welcome`. Returns whether the session is new, and the messages to send: all outstanding
    /// requests, then a request for enough jobs to fill the worker's capacity.
    ///
    /// Jobs must be requested again on every new stream. The leader may have changed, or may not have noticed that the
    /// previous stream ended.
    pub(super) fn welcome(&mut self, session: SessionId) -> (bool, Vec<Message>) {
        let is_new = self.session != Some(session);
        if is_new {
            self.clear_session();
            self.session = Some(session);
        }
        let mut messages: Vec<_> = self.outstanding.values().cloned().collect();
        self.live_credits = 0;
        let held = u32::try_from(self.used_slots()).unwrap_or(u32::MAX);
        let jobs = self.capacity.saturating_sub(held);
        if !self.draining && jobs > 0 {
            messages.push(Message::Ask(v1::Ask { jobs }));
        }
        (is_new, messages)
    }

    /// Returns the number of slots that running jobs take, or that a resent result requests a job for.
    fn used_slots(&self) -> usize {
        let mut whole = &self.holding - &self.in_live_slots;
        whole.retain(|lease| !self.light.contains_key(lease));
        for message in self.outstanding.values() {
            if let Message::Settle(v1::Settle { lease: Some(lease), ask: 0, .. }) = message {
                whole.remove(&LeaseId::from(*lease));
            }
        }
        whole.len() + self.light_slots()
    }

    fn light_slots(&self) -> usize {
        self.light.values().sum::<u32>().div_ceil(light_jobs::SHARES_PER_SLOT) as usize
    }

    /// Records that a running scan is light, unless it has no whole ordinary slot. Returns a request for another job if
    /// it fits into the slots of other light jobs.
    pub(super) fn share_slot(&mut self, lease: LeaseId, shares: u32) -> Option<Message> {
        if !self.holding.contains(&lease) || self.in_live_slots.contains(&lease) || self.light.contains_key(&lease) {
            return None;
        }
        let before = self.light_slots();
        self.light.insert(lease, shares);
        (self.light_slots() == before && !self.draining).then_some(Message::Ask(v1::Ask { jobs: 1 }))
    }

    /// Records that a job has stopped running. Returns whether to request another in its place.
    fn vacate_slot(&mut self, lease: LeaseId) -> bool {
        let before = self.light_slots();
        let is_free = self.light.remove(&lease).is_none() || self.light_slots() < before;
        is_free && !self.draining && !self.in_live_slots.contains(&lease)
    }

    /// Records a newly granted lease. Returns `false` if the worker already holds the lease or is draining.
    ///
    /// A draining worker can ignore the lease, because its `Goodbye` message will release it.
    pub(super) fn on_grant(&mut self, lease: LeaseId, in_live_slot: bool) -> bool {
        let is_new = !self.draining && self.holding.insert(lease);
        if is_new && in_live_slot {
            self.in_live_slots.insert(lease);
            self.live_credits = self.live_credits.saturating_sub(1);
        }
        is_new
    }

    /// Returns the message that requests jobs for the free live slots, or withdraws that request during a drain.
    /// Returns `None` if the leader is up to date. Call this after every other change.
    pub(super) fn ask_live(&mut self) -> Option<Message> {
        if self.draining {
            let has_asked = std::mem::take(&mut self.live_credits) > 0;
            return has_asked.then_some(Message::AskLive(v1::AskLive { jobs: 0, withdraw: true }));
        }
        let held = u32::try_from(self.in_live_slots.len()).unwrap_or(u32::MAX);
        let jobs = LIVE_SLOTS.saturating_sub(held).saturating_sub(self.live_credits);
        self.live_credits += jobs;
        (jobs > 0).then_some(Message::AskLive(v1::AskLive { jobs, withdraw: false }))
    }

    /// Forgets a lease whose job ended without a result. Returns a message that requests another job, unless the worker
    /// is draining or the job had a live or shared slot.
    pub(super) fn release(&mut self, lease: LeaseId) -> Option<Message> {
        let asks = self.vacate_slot(lease);
        self.in_live_slots.remove(&lease);
        (self.holding.remove(&lease) && asks).then_some(Message::Ask(v1::Ask { jobs: 1 }))
    }

    /// Assigns a number to a request. The request is kept until its response arrives.
    pub(super) fn request(&mut self, request: Request) -> (u64, Message) {
        self.last_request += 1;
        let number = self.last_request;
        let mut ask = |lease: LeaseId| u32::from(self.vacate_slot(lease));
        let message = match request {
            Request::Settle { lease, results, cost, .. } => {
                let cost_ms = Some(u64::try_from(cost.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX));
                Message::Settle(v1::Settle {
                    request: number,
                    lease: Some(lease.into()),
                    results,
                    ask: ask(lease),
                    cost_ms,
                })
            }
            Request::Append { lease, message } => {
                Message::AppendSegments(v1::AppendSegments { request: number, lease: Some(lease.into()), ..message })
            }
            Request::SettleListing { lease, result, mounts, unreadable } => Message::SettleListing(v1::SettleListing {
                request: number,
                lease: Some(lease.into()),
                result: Some(result),
                mounts,
                unreadable,
                ask: ask(lease),
            }),
            Request::SettleJob { lease, result } => Message::SettleJob(v1::SettleJob {
                request: number,
                lease: Some(lease.into()),
                result: Some(result),
                ask: ask(lease),
            }),
            Request::Hints { corpus_id, changes } => {
                Message::Hints(v1::Hints { request: number, corpus_id, changes: Some(changes) })
            }
        };
        self.outstanding.insert(number, message.clone());
        (number, message)
    }

    /// Records a response, and returns whether the request was outstanding. If the request reported a job's result, any
    /// response ends that job's lease.
    pub(super) fn on_response(&mut self, request: u64) -> bool {
        let Some(message) = self.outstanding.remove(&request) else { return false };
        if let Message::Settle(v1::Settle { lease: Some(lease), .. })
        | Message::SettleJob(v1::SettleJob { lease: Some(lease), .. })
        | Message::SettleListing(v1::SettleListing { lease: Some(lease), .. }) = message
        {
            self.holding.remove(&lease.into());
            self.in_live_slots.remove(&lease.into());
        }
        true
    }

    /// Discards unacknowledged reports of changed files (hints) after a disconnect, because they would not be valid on
    /// a new stream. Returns their request numbers.
    pub(super) fn abandon_hints(&mut self) -> Vec<u64> {
        let hints = self.outstanding.extract_if(.., |_, message| matches!(message, Message::Hints(_)));
        hints.map(|(number, _)| number).collect()
    }

    pub(super) fn has_leases(&self) -> bool {
        !self.holding.is_empty()
    }

    pub(super) fn session_ended(&mut self) {
        self.clear_session();
        self.session = None;
    }

    pub(super) fn drain(&mut self) {
        self.draining = true;
    }

    fn clear_session(&mut self) {
        self.holding.clear();
        self.in_live_slots.clear();
        self.light.clear();
        self.outstanding.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIRST: SessionId = SessionId { index: 5, slot: 0 };
    const SECOND: SessionId = SessionId { index: 9, slot: 0 };

    fn lease(index: u64) -> LeaseId {
        LeaseId { index, slot: 0 }
    }

    fn jobs_requested(messages: &[Message]) -> u32 {
        messages.iter().map(|message| if let Message::Ask(ask) = message { ask.jobs } else { 0 }).sum()
    }

    fn settle(ledger: &mut Ledger, index: u64) -> (u64, Message) {
        ledger.request(Request::Settle { lease: lease(index), results: Vec::new(), cost: Duration::ZERO, needs: None })
    }

    #[test]
    fn resumed_stream_lists_leases_and_resends_outstanding_requests() {
        let mut ledger = Ledger::new("w".to_owned(), String::new(), 3);
        assert_eq!(jobs_requested(&ledger.welcome(FIRST).1), 3);
        assert!(ledger.on_grant(lease(10), false) && ledger.on_grant(lease(11), false));
        let (_, sent) = settle(&mut ledger, 10);

        let Message::Hello(hello) = ledger.hello(None, Vec::new(), None) else { panic!() };
        assert_eq!((hello.resume, hello.holding.len()), (Some(FIRST.into()), 2));
        let (is_new, messages) = ledger.welcome(FIRST);
        assert!(!is_new);
        assert_eq!(messages[0], sent);
        // One slot is free. The resent result requests the second job.
        assert_eq!(jobs_requested(&messages), 1);
    }

    #[test]
    fn job_results_are_resent_but_hints_are_not() {
        let mut ledger = Ledger::new("w".to_owned(), String::new(), 1);
        ledger.welcome(FIRST);
        ledger.on_grant(lease(10), false);
        let (hints, _) = ledger.request(Request::Hints { corpus_id: 1, changes: v1::Changes::default() });
        let result = v1::settle_job::Result::Failed("no storage".to_owned());
        let (number, sent) = ledger.request(Request::SettleJob { lease: lease(10), result });
        assert_eq!(ledger.abandon_hints(), [hints]);
        assert_eq!(ledger.welcome(FIRST).1, [sent]);
        assert!(ledger.on_response(number));
        assert_eq!(jobs_requested(&ledger.welcome(FIRST).1), 1);
    }

    #[test]
    fn new_session_drops_old_leases() {
        let mut ledger = Ledger::new("w".to_owned(), String::new(), 2);
        ledger.welcome(FIRST);
        ledger.on_grant(lease(10), false);
        let (number, _) = settle(&mut ledger, 10);
        let (is_new, messages) = ledger.welcome(SECOND);
        assert!(is_new);
        assert_eq!((messages.len(), jobs_requested(&messages)), (1, 2));
        assert!(!ledger.on_response(number), "requests of the old session are no longer outstanding");
    }

    #[test]
    fn released_lease_frees_its_slot_once() {
        let mut ledger = Ledger::new("w".to_owned(), String::new(), 2);
        ledger.welcome(FIRST);
        ledger.on_grant(lease(10), false);
        assert_eq!(ledger.release(lease(10)), Some(Message::Ask(v1::Ask { jobs: 1 })));
        assert_eq!(ledger.release(lease(10)), None);
        assert_eq!(jobs_requested(&ledger.welcome(FIRST).1), 2);
    }

    #[test]
    fn light_jobs_share_slots_and_return_all_of_them() {
        let mut ledger = Ledger::new("w".to_owned(), String::new(), 3);
        let (mut credits, mut granted) = (jobs_requested(&ledger.welcome(FIRST).1), 0);
        while credits > 0 {
            granted += 1;
            ledger.on_grant(lease(granted), false);
            credits = credits - 1 + jobs_requested(ledger.share_slot(lease(granted), 16).as_slice());
        }
        assert_eq!(granted, 9, "each request needs a whole slot, because its job may be large");
        let mut asks = Vec::new();
        for index in 1..=7 {
            let (_, Message::Settle(sent)) = settle(&mut ledger, index) else { panic!() };
            asks.push(sent.ask);
            assert_eq!(jobs_requested(&ledger.welcome(FIRST).1), 0, "the resent results request the jobs");
        }
        assert_eq!(asks, [1, 0, 0, 0, 1, 0, 0]);
        assert_eq!([8, 9].map(|index| ledger.release(lease(index)).is_some()), [false, true]);
        assert_eq!(jobs_requested(&ledger.welcome(FIRST).1), 1);
    }

    #[test]
    fn only_a_job_with_a_whole_ordinary_slot_can_share_it() {
        let mut ledger = Ledger::new("w".to_owned(), String::new(), 3);
        ledger.welcome(FIRST);
        for (index, in_live_slot) in [(1, false), (2, false), (3, false), (4, true)] {
            ledger.on_grant(lease(index), in_live_slot);
        }
        let asks = [1, 2, 2, 4, 5].map(|index| ledger.share_slot(lease(index), 1).is_some());
        assert_eq!(asks, [false, true, false, false, false]);
        assert_eq!(jobs_requested(&ledger.welcome(FIRST).1), 1);
        ledger.drain();
        assert_eq!(ledger.share_slot(lease(3), 1), None);
    }

    #[test]
    fn live_slots_are_requested_apart_from_the_others_until_a_drain() {
        let ask = |jobs, withdraw| Some(Message::AskLive(v1::AskLive { jobs, withdraw }));
        let mut ledger = Ledger::new("w".to_owned(), String::new(), 2);
        ledger.welcome(FIRST);
        assert_eq!((ledger.ask_live(), ledger.ask_live()), (ask(3, false), None));
        ledger.on_grant(lease(10), true);
        assert_eq!(ledger.ask_live(), None);
        assert_eq!((jobs_requested(&ledger.welcome(FIRST).1), ledger.ask_live()), (2, ask(2, false)));

        let (number, message) = settle(&mut ledger, 10);
        assert!(matches!(message, Message::Settle(v1::Settle { ask: 0, .. })));
        ledger.on_response(number);
        assert_eq!(ledger.ask_live(), ask(1, false));
        ledger.drain();
        assert_eq!((ledger.ask_live(), ledger.ask_live()), (ask(0, true), None));
    }

    #[test]
    fn draining_worker_neither_accepts_nor_requests_jobs() {
        let mut ledger = Ledger::new("w".to_owned(), String::new(), 2);
        ledger.welcome(FIRST);
        ledger.on_grant(lease(10), false);
        ledger.drain();
        assert!(!ledger.on_grant(lease(11), false));
        let (number, message) = settle(&mut ledger, 10);
        assert!(matches!(message, Message::Settle(v1::Settle { ask: 0, .. })));
        assert!(ledger.on_response(number));
        assert!(ledger.welcome(FIRST).1.is_empty());
    }
}
