//! A simulated worker. It follows the same protocol as the real worker, but takes its job results from a [`Workload`].

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{Instant as _, async_runtime::AsyncRuntime as _};
use protocol::v1::{self, leader_message::Message as LeaderMessage, worker_message::Message};
use testkit::Rng;
use tokio::sync::mpsc;
use types::{LeaseId, SessionId};

use super::{
    cluster::Cluster,
    runtime::{Runtime, is_frozen},
    stream::{self, Inbox, Stream},
    work_stealing::WorkStealing,
};
use crate::{leader::Attached, raft::Instant};

const CAPACITY: u32 = 3;
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
const WELCOME_TIMEOUT: Duration = Duration::from_secs(5);
/// Time within which a real worker that has lost its leader gives up on a silent member.
const HURRIED_TIMEOUT: Duration = Duration::from_millis(2_200);
/// Time within which a real worker notices that its leader is silent.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(4_500);

/// Supplies the durations and results of simulated jobs.
pub(super) trait Workload: Send + Sync {
    /// Starts a job. Returns its duration, and the messages to send on completion.
    fn start(&self, job: v1::grant::Job, context: &mut JobContext<'_>) -> (Duration, Vec<Message>);

    /// Called when a job completes, before its messages are sent.
    fn finish(&self, _lease: LeaseId) {}

    /// Returns the optional features that a worker announces.
    fn capabilities(&self, _worker: u64) -> v1::Capabilities {
        v1::Capabilities::default()
    }
}

/// The lease and worker of a job.
pub(super) struct JobContext<'a> {
    pub(super) worker: u64,
    pub(super) capabilities: v1::Capabilities,
    pub(super) lease: LeaseId,
    pub(super) last_request: &'a mut u64,
    pub(super) rng: &'a mut Rng,
}

impl JobContext<'_> {
    pub(super) fn next_request(&mut self) -> u64 {
        *self.last_request += 1;
        *self.last_request
    }
}

pub(super) struct Worker {
    number: u64,
    cluster: Arc<Cluster>,
    workload: Arc<dyn Workload>,
    rng: Rng,
    session: Option<SessionId>,
    holding: BTreeSet<LeaseId>,
    unacknowledged: BTreeMap<u64, Message>,
    last_request: u64,
    /// The running jobs, ordered by the time when they will finish. Each holds its lease and the messages to send at
    /// that time.
    running: BTreeMap<(Instant, u64), (LeaseId, Vec<Message>)>,
    heartbeat: Duration,
    work_stealing: WorkStealing,
    /// The members that could not be reached since the last handshake.
    unreachable: BTreeSet<u64>,
}

impl Worker {
    pub(super) fn new(number: u64, cluster: Arc<Cluster>, workload: Arc<dyn Workload>, rng: Rng) -> Self {
        Self {
            number,
            cluster,
            workload,
            rng,
            session: None,
            holding: BTreeSet::new(),
            unacknowledged: BTreeMap::new(),
            last_request: 0,
            running: BTreeMap::new(),
            heartbeat: Duration::from_secs(1),
            work_stealing: WorkStealing::new(number),
            unreachable: BTreeSet::new(),
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            let mut members = self.cluster.members();
            members.sort_by_key(|member| self.unreachable.contains(member));
            for member in members {
                let attached = self.attach(member).await;
                let was_attached = attached.is_some();
                if let Some((attached, welcome, inbox)) = attached {
                    self.unreachable.clear();
                    self.serve(member, attached, welcome, inbox).await;
                }
                if self.can_reach(member) {
                    self.unreachable.remove(&member);
                } else {
                    self.unreachable.insert(member);
                }
                if was_attached {
                    break;
                }
            }
            Runtime::sleep(RECONNECT_DELAY).await;
        }
    }

    fn can_reach(&self, member: u64) -> bool {
        self.cluster.network.is_connected(self.number, member) && !is_frozen(member)
    }

    /// Opens a stream and waits for `Welcome`, which tells the worker whether its session was resumed.
    async fn attach(&mut self, member: u64) -> Option<(Attached, v1::Welcome, Inbox)> {
        let process = self.cluster.process(member)?;
        let (to_worker, sent) = mpsc::channel(stream::BUFFER_SIZE);
        let stream =
            Stream { network: self.cluster.network.clone(), member, worker: self.number, rng: self.rng.fork() };
        let hello = v1::Hello {
            worker: format!("w{}", self.number),
            resume: self.session.map(Into::into),
            holding: self.holding.iter().map(|lease| (*lease).into()).collect(),
            piece_format: self.work_stealing.format(),
            capabilities: Some(self.workload.capabilities(self.number)),
            ..v1::Hello::default()
        };
        let hello = async {
            self.cluster.network.transmit(self.number, member).await;
            process.observations.record_worker_contact();
            if process.leader().is_some_and(|leader| self.unreachable.contains(&leader)) {
                process.observations.record_stranded_worker();
            }
            let registration = crate::leader::Registration { hello, tenant: None };
            let attached = process.handle.attach(registration, to_worker).await.ok()?;
            let mut inbox = stream.open(sent);
            let first = inbox.recv().await?;
            let Some(LeaderMessage::Welcome(welcome)) = first.message else { return None };
            Some((attached, welcome, inbox))
        };
        let is_hurried = !self.unreachable.is_empty() && !self.can_reach(member);
        Runtime::timeout(if is_hurried { HURRIED_TIMEOUT } else { WELCOME_TIMEOUT }, hello).await.ok()?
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
        let mut give_up_at = Instant::now() + SILENCE_TIMEOUT;
        loop {
            if self.can_reach(member) {
                give_up_at = Instant::now() + SILENCE_TIMEOUT;
            } else if Instant::now() >= give_up_at {
                return;
            }
            let next = self.running.keys().next().map_or(beat, |(at, _)| beat.min(*at)).min(give_up_at);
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
                let (lease, results) = first.remove();
                if !matches!(results[..], [Message::PieceDone(_)]) {
                    self.workload.finish(lease);
                }
                messages.extend(results);
            }
            for outgoing in &messages {
                if let Some(request) = request_id(outgoing) {
                    // Record every request before sending any, in case the stream breaks.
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
        let Some(process) = self.cluster.process(member) else { return false };
        let sent = async {
            self.cluster.network.transmit(self.number, member).await;
            process.observations.record_worker_contact();
            process.handle.send_worker_message(attached, message).await.is_ok()
        };
        Runtime::timeout(SILENCE_TIMEOUT, sent).await.unwrap_or(false) && !self.rng.one_in(400)
    }

    /// Handles the leader's `Welcome` as a real worker does: resends unacknowledged requests, and requests jobs for the
    /// free slots.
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
            LeaderMessage::SessionEnded(_) | LeaderMessage::Tick(_) => Vec::new(),
            LeaderMessage::Watches(_) => panic!("worker {} runs no watches", self.number),
            LeaderMessage::Revoke(revoke) => self.revoke(revoke.lease.unwrap().into()),
            message @ (LeaderMessage::AskForPiece(_)
            | LeaderMessage::Piece(_)
            | LeaderMessage::PieceDone(_)
            | LeaderMessage::DropPiece(_)) => self.handle_piece(message),
        }
    }

    /// Handles a revoked lease by dropping its job and requesting a new job. Some simulated workers ignore revocations,
    /// as earlier releases do.
    fn revoke(&mut self, lease: LeaseId) -> Vec<Message> {
        let is_running = self.holding.contains(&lease) && self.running.values().any(|(running, _)| *running == lease);
        if !is_running || self.number.is_multiple_of(2) {
            return Vec::new();
        }
        self.running.retain(|_, (running, _)| *running != lease);
        self.holding.remove(&lease);
        vec![Message::Ask(v1::Ask { jobs: 1 })]
    }

    fn handle_piece(&mut self, message: LeaderMessage) -> Vec<Message> {
        match self.work_stealing.handle(message, &self.holding, &mut self.rng) {
            // Delay the result, because scanning stolen work takes time.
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
        if let Message::Settle(v1::Settle { lease, .. })
        | Message::SettleListing(v1::SettleListing { lease, .. })
        | Message::SettleJob(v1::SettleJob { lease, .. }) = request
        {
            let lease = LeaseId::from(lease.unwrap());
            self.holding.remove(&lease);
            assert!(
                !response.refusal.is_empty() || self.cluster.is_settled(lease),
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
        let (worker, last_request, rng) = (self.number, &mut self.last_request, &mut self.rng);
        let mut context =
            JobContext { worker, capabilities: self.workload.capabilities(worker), lease, last_request, rng };
        let (duration, messages) = self.workload.start(grant.job.unwrap(), &mut context);
        self.running.insert((Instant::now() + duration, self.last_request), (lease, messages));
    }

    fn next_request(&mut self) -> u64 {
        self.last_request += 1;
        self.last_request
    }
}

/// Returns the request ID of a message that expects a response.
fn request_id(message: &Message) -> Option<u64> {
    match message {
        Message::Settle(settle) => Some(settle.request),
        Message::AppendSegments(append) => Some(append.request),
        Message::SettleListing(settle) => Some(settle.request),
        Message::SettleJob(settle) => Some(settle.request),
        _ => None,
    }
}
