//! A simulated worker. It follows the protocol of the real worker's ledger and generates random results.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use protocol::v1::{self, leader_message::Message as LeaderMessage, worker_message::Message};
use testkit::Rng;
use tokio::sync::mpsc;
use types::{Digest, LeaseId, SessionId};

use super::{
    runtime::Runtime,
    stream::{self, Inbox, Stream},
    work_stealing::WorkStealing,
    world::Shared,
};
use crate::{leader::Attached, raft::Instant};

const CAPACITY: u32 = 3;
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
const WELCOME_TIMEOUT: Duration = Duration::from_secs(5);
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
/// Exclusive upper bound on the segments that one listing finds.
const MAX_LISTED_SEGMENTS: u64 = 6;

pub(super) struct Worker {
    number: u64,
    shared: Arc<Shared>,
    rng: Rng,
    session: Option<SessionId>,
    holding: BTreeSet<LeaseId>,
    unacknowledged: BTreeMap<u64, Message>,
    last_request: u64,
    /// Running jobs by completion time, with the messages to send on completion.
    running: BTreeMap<(Instant, u64), (LeaseId, Vec<Message>)>,
    heartbeat: Duration,
    work_stealing: WorkStealing,
}

impl Worker {
    pub(super) fn new(number: u64, shared: Arc<Shared>, rng: Rng) -> Self {
        Self {
            number,
            shared,
            rng,
            session: None,
            holding: BTreeSet::new(),
            unacknowledged: BTreeMap::new(),
            last_request: 0,
            running: BTreeMap::new(),
            heartbeat: Duration::from_secs(1),
            work_stealing: WorkStealing::new(number),
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            for member in self.shared.members() {
                if let Some((attached, welcome, inbox)) = self.attach(member).await {
                    self.serve(member, attached, welcome, inbox).await;
                }
            }
            Runtime::sleep(RECONNECT_DELAY).await;
        }
    }

    /// Opens a stream and waits for `Welcome`, which tells the worker whether its session was resumed.
    async fn attach(&mut self, member: u64) -> Option<(Attached, v1::Welcome, Inbox)> {
        let handle = self.shared.handle(member)?;
        let (to_worker, sent) = mpsc::channel(stream::BUFFER_SIZE);
        let stream = Stream { network: self.shared.network.clone(), member, worker: self.number, rng: self.rng.fork() };
        let hello = v1::Hello {
            worker: format!("w{}", self.number),
            resume: self.session.map(Into::into),
            holding: self.holding.iter().map(|lease| (*lease).into()).collect(),
            piece_format: self.work_stealing.format(),
            ..v1::Hello::default()
        };
        let hello = async {
            self.shared.network.transmit(self.number, member).await;
            let attached = handle.attach(crate::leader::Registration { hello, tenant: None }, to_worker).await.ok()?;
            let mut inbox = stream.open(sent);
            let first = inbox.recv().await?;
            let Some(LeaderMessage::Welcome(welcome)) = first.message else { return None };
            Some((attached, welcome, inbox))
        };
        Runtime::timeout(WELCOME_TIMEOUT, hello).await.ok()?
    }

    /// Handles messages until the stream breaks or the session ends.
    async fn serve(&mut self, member: u64, attached: Attached, welcome: v1::Welcome, mut inbox: Inbox) {
        let initial_messages = self.welcome(&welcome);
        for outgoing in initial_messages {
            if !self.send(member, attached, outgoing).await {
                return;
            }
        }
        let mut beat = Instant::now() + self.heartbeat;
        loop {
            let next = self.running.keys().next().map_or(beat, |(at, _)| beat.min(*at));
            let message = tokio::select! {
                biased;
                () = Runtime::sleep_until(next) => None,
                message = inbox.recv() => match message {
                    Some(message) => message.message,
                    None => return,
                },
            };
            let mut messages = match message {
                Some(LeaderMessage::SessionEnded(_)) => return self.reset(),
                Some(message) => self.handle(message),
                None => Vec::new(),
            };
            let now = Instant::now();
            if now >= beat {
                beat = now + self.heartbeat;
                messages.push(Message::Heartbeat(v1::Heartbeat {}));
            }
            while let Some(first) = self.running.first_entry()
                && first.key().0 <= now
            {
                messages.extend(first.remove().1);
            }
            for outgoing in &messages {
                if let Some(request) = request_id(outgoing) {
                    // record all before sending, in case the stream breaks
                    self.unacknowledged.insert(request, outgoing.clone());
                }
            }
            for outgoing in messages {
                if !self.send(member, attached, outgoing).await {
                    return;
                }
            }
        }
    }

    /// Sends a message. Returns false if the stream is broken.
    async fn send(&mut self, member: u64, attached: Attached, message: Message) -> bool {
        let Some(handle) = self.shared.handle(member) else { return false };
        let sent = async {
            self.shared.network.transmit(self.number, member).await;
            handle.send_worker_message(attached, message).await.is_ok()
        };
        Runtime::timeout(SEND_TIMEOUT, sent).await.unwrap_or(false) && !self.rng.one_in(400)
    }

    /// Resends unacknowledged requests and requests jobs for the free slots, as the real ledger does.
    fn welcome(&mut self, welcome: &v1::Welcome) -> Vec<Message> {
        self.heartbeat = Duration::from_millis(welcome.heartbeat_ms);
        let session = welcome.session.map(SessionId::from);
        if session != self.session {
            self.reset();
            self.session = session;
        }
        let mut messages: Vec<_> = self.unacknowledged.values().cloned().collect();
        let jobs = CAPACITY.saturating_sub(u32::try_from(self.holding.len()).unwrap());
        if jobs > 0 {
            messages.push(Message::Ask(v1::Ask { jobs }));
        }
        messages
    }

    fn handle(&mut self, message: LeaderMessage) -> Vec<Message> {
        match message {
            LeaderMessage::Welcome(_) => panic!("worker {} received Welcome twice on one stream", self.number),
            LeaderMessage::Grant(grant) => {
                self.start_job(grant);
                Vec::new()
            }
            LeaderMessage::Answer(response) => {
                self.on_response(&response);
                Vec::new()
            }
            LeaderMessage::SessionEnded(_) => Vec::new(),
            message @ (LeaderMessage::AskForPiece(_)
            | LeaderMessage::Piece(_)
            | LeaderMessage::PieceDone(_)
            | LeaderMessage::DropPiece(_)) => self.handle_piece(message),
        }
    }

    fn handle_piece(&mut self, message: LeaderMessage) -> Vec<Message> {
        match self.work_stealing.handle(message, &self.holding, &mut self.rng) {
            // A borrowed piece takes time, as a job does.
            Some(Message::PieceDone(done)) => {
                let lease = LeaseId::from(done.lease.unwrap());
                let end = (Instant::now() + self.rng.millis(50, 600), self.next_request());
                self.running.insert(end, (lease, vec![Message::PieceDone(done)]));
                Vec::new()
            }
            reply => reply.into_iter().collect(),
        }
    }

    fn on_response(&mut self, response: &v1::Answer) {
        let Some(request) = self.unacknowledged.remove(&response.request) else { return };
        if let Message::Settle(v1::Settle { lease, .. }) | Message::SettleListing(v1::SettleListing { lease, .. }) =
            request
        {
            let lease = LeaseId::from(lease.unwrap());
            self.holding.remove(&lease);
            assert!(
                !response.refusal.is_empty() || self.shared.is_settled(lease),
                "{lease} was acknowledged and is lost"
            );
        }
    }

    fn reset(&mut self) {
        self.session = None;
        self.holding.clear();
        self.unacknowledged.clear();
        self.running.clear();
    }

    fn start_job(&mut self, grant: v1::Grant) {
        let lease = LeaseId::from(grant.lease.unwrap());
        assert!(self.holding.insert(lease), "{lease} was granted twice");
        let job = grant.job.unwrap();
        let messages =
            self.shared.with_state(|state| self.shared.storage.work(state, lease, &job, &mut self.last_request));
        let messages = messages.unwrap_or_else(|| match job {
            v1::grant::Job::Scan(scan) => vec![self.scan_result(lease, scan)],
            v1::grant::Job::List(list) => self.listing_result(lease, list),
        });
        let duration = if self.rng.one_in(20) { self.rng.millis(2_000, 12_000) } else { self.rng.millis(5, 600) };
        self.running.insert((Instant::now() + duration, self.last_request), (lease, messages));
    }

    fn next_request(&mut self) -> u64 {
        self.last_request += 1;
        self.last_request
    }

    fn scan_result(&mut self, lease: LeaseId, scan: v1::ScanJob) -> Message {
        let files = scan.segment.as_ref().unwrap().files;
        let results = scan.targets.iter().map(|target| {
            let matched = u32::try_from(self.rng.below(u64::from(files) * 3 + 1)).unwrap();
            let matched = if matched > files { 0 } else { matched };
            let verdict = match self.rng.below(30) {
                0 => v1::ruleset_result::Verdict::Failed("it does not compile".to_owned()),
                1 => v1::ruleset_result::Verdict::Hindered("storage is unavailable".to_owned()),
                _ => {
                    v1::ruleset_result::Verdict::Done(v1::ScanDone { matched, findings: matched, ..Default::default() })
                }
            };
            let to = target.to.as_ref().map_or(0, |to| to.number);
            v1::RulesetResult { ruleset_id: target.ruleset_id, to, verdict: Some(verdict) }
        });
        let mut results: Vec<_> = results.collect();
        self.shared.mounts().scan(self.number, &scan, &mut results);
        Message::Settle(v1::Settle {
            request: self.next_request(),
            lease: Some(lease.into()),
            results,
            ask: 1,
            cost_ms: None,
        })
    }

    fn listing_result(&mut self, lease: LeaseId, list: v1::ListJob) -> Vec<Message> {
        let corpus = list.corpus.unwrap().id;
        // Draw from a small set of manifests, so that listings eventually find nothing new.
        let segments = (0..self.rng.below(MAX_LISTED_SEGMENTS)).map(|_| {
            let number = self.rng.below(40);
            let manifest = Digest::of(format!("{corpus} {number}").as_bytes()).as_bytes().to_vec();
            v1::Segment { ordinal: 0, manifest, files: 1 + u32::try_from(number).unwrap() % 5, bytes: number << 10 }
        });
        let (segments, lease) = (segments.collect(), Some(lease.into()));
        let gone = self.shared.mounts().list(self.number, types::CorpusId(corpus));
        let is_mounted = gone.is_some();
        let append =
            v1::AppendSegments { request: self.next_request(), lease, segments, gone: gone.unwrap_or_default() };
        let result = match self.rng.below(15) {
            _ if !is_mounted => v1::settle_listing::Result::Failed("the volume is not mounted".to_owned()),
            0 => v1::settle_listing::Result::Failed("no bucket".to_owned()),
            _ => v1::settle_listing::Result::Done(v1::Skipped::default()),
        };
        let mounts = vec![v1::Mount { inode: 2, ..v1::Mount::default() }];
        let settle = v1::SettleListing { request: self.next_request(), lease, result: Some(result), ask: 1, mounts };
        vec![Message::AppendSegments(append), Message::SettleListing(settle)]
    }
}

/// Returns the request ID of a message that expects a response.
fn request_id(message: &Message) -> Option<u64> {
    match message {
        Message::Settle(settle) => Some(settle.request),
        Message::AppendSegments(append) => Some(append.request),
        Message::SettleListing(settle) => Some(settle.request),
        _ => None,
    }
}
