//! The session task: finds the leader, sends heartbeats, and relays requests and events.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    ops::ControlFlow,
    pin::pin,
    sync::Arc,
    time::Duration,
};

use protocol::{
    client::LeaderClient,
    dialer::Dialer,
    v1::{self, WorkerMessage, leader_message, worker_message::Message},
};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};
use tracing::{debug, info, warn};
use types::{LeaseId, Unpacker};

use crate::{
    metrics::{JobEnd, Metrics},
    passwords::{self, CurrentPasswords},
    pool::Meter,
};

use super::{
    clock,
    connect::{Stream, connect, wait_until_silent},
    ledger::{Ledger, Request},
    light_jobs::{LightJobs, Needs},
};

/// Delay between rounds of connection attempts. An election takes a few hundred milliseconds.
const RECONNECT_DELAY: Duration = Duration::from_millis(200);
/// Time without a message after which the worker checks that the leader is alive. The leader sends one every second.
const MAX_SILENCE: Duration = Duration::from_millis(2_500);
/// Timeout for sending a message, after which the stream is considered broken.
const SEND_TIMEOUT: Duration = Duration::from_secs(10);
/// Timeout for the leader to close the stream after `Goodbye`.
const GOODBYE_TIMEOUT: Duration = Duration::from_secs(2);
/// Time for which a worker with leases looks for a leader to send `Goodbye` to. The leader may be restarting too.
const GOODBYE_RECONNECT_TIMEOUT: Duration = Duration::from_millis(2_500);
/// Capacity of the queue that carries requests from jobs to the session task.
///
/// A small queue is enough, because jobs wait for their responses: a scan has about one request queued, and a listing a
/// few. If the queue does fill up, senders of work-stealing messages wait for room.
const COMMAND_QUEUE_CAPACITY: usize = 64;

#[derive(Clone, Debug)]
pub struct Config {
    /// Member addresses as `HOST:PORT`. Any member can redirect to the leader.
    pub addresses: Vec<String>,
    /// Opens connections to the members.
    pub dialer: Dialer,
    /// The client for the worker's other calls. The session tells it the leader and the members.
    pub client: Arc<LeaderClient>,
    /// Receives the leader's address after each handshake.
    pub connected_to: watch::Sender<String>,
    pub worker: String,
    /// Version of the work-stealing format. Empty if work stealing is disabled.
    pub piece_format: String,
    /// Number of slots for jobs.
    pub capacity: u32,
    pub metrics: Metrics,
    /// Dataset status to report to the leader.
    pub dataset_report: watch::Receiver<v1::SurveyedDatasets>,
    /// The archive passwords, whose ID is reported to the leader.
    pub passwords: CurrentPasswords,
}

/// An event from the session to the worker.
#[derive(Debug)]
pub enum Event {
    /// A new session was opened, with the URL of its object storage.
    Opened {
        storage_url: String,
    },
    /// The key of the marker object, whose presence shows that the storage is mounted.
    ///
    /// Sent after every reconnect rather than once per session, because the leader may have been upgraded from a
    /// release without markers.
    StorageMarker(String),
    Granted(Box<v1::Grant>),
    /// The lease was revoked, so its job must stop.
    Revoked(LeaseId),
    Steal(StealEvent),
    /// All event sources (SQS queues and directories) that the worker should watch. Empty after the stream to the
    /// leader has ended.
    Watches(Vec<v1::Watch>),
    /// The session ended, and all its leases are lost.
    Ended,
}

/// A work-stealing message from the leader.
#[derive(Debug)]
pub enum StealEvent {
    OfferRequested(v1::AskForPiece),
    Completed(v1::PieceDone),
    Assigned(Box<v1::Piece>),
    Cancelled,
}

/// The outcome of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RequestOutcome {
    Accepted,
    /// The request was rejected because it was already applied or the lease is lost. Either way, the job is over.
    Rejected(String),
    /// The session ended before the response arrived.
    SessionEnded,
}

impl From<RequestOutcome> for JobEnd {
    fn from(outcome: RequestOutcome) -> Self {
        match outcome {
            RequestOutcome::Accepted => Self::Settled,
            RequestOutcome::Rejected(_) => Self::Refused,
            RequestOutcome::SessionEnded => Self::Dropped,
        }
    }
}

#[derive(Debug)]
enum Command {
    Request(Request, oneshot::Sender<RequestOutcome>),
    /// A best-effort message, dropped while disconnected.
    Send(Message),
    ShareSlot(LeaseId),
    Release(LeaseId),
    Drain,
    Goodbye(oneshot::Sender<()>),
}

/// A handle for sending messages to the leader through the session.
#[derive(Clone, Debug)]
pub struct Handle {
    commands: mpsc::Sender<Command>,
}

impl Handle {
    /// Commits the results of a scan job that ran for `elapsed`.
    pub async fn settle(
        &self,
        lease: LeaseId,
        results: Vec<v1::RulesetResult>,
        meter: &Meter,
        elapsed: Duration,
    ) -> RequestOutcome {
        let needs = Needs::of_completed(&results, meter);
        self.request(Request::Settle { lease, results, cost: meter.cost(elapsed), needs }).await
    }

    /// Commits a listing's new segments and gone files. Sets the message's lease and request number.
    pub async fn append(&self, lease: LeaseId, message: v1::AppendSegments) -> RequestOutcome {
        self.request(Request::Append { lease, message }).await
    }

    pub async fn settle_listing(&self, lease: LeaseId, result: v1::settle_listing::Result) -> RequestOutcome {
        self.request(Request::SettleListing { lease, result, mounts: Vec::new(), unreadable: Vec::new() }).await
    }

    /// Commits the result of listing a corpus or key ranges, with the mounts and the unreadable paths that it found.
    pub async fn complete_listing(
        &self,
        lease: LeaseId,
        result: v1::settle_listing::Result,
        mounts: Vec<v1::Mount>,
        unreadable: Vec<v1::UnreadablePath>,
    ) -> RequestOutcome {
        self.request(Request::SettleListing { lease, result, mounts, unreadable }).await
    }

    /// Commits the result of a compaction or an index job.
    pub async fn settle_job(&self, lease: LeaseId, result: v1::settle_job::Result) -> RequestOutcome {
        self.request(Request::SettleJob { lease, result }).await
    }

    /// Tells the leader which files may have changed. Waits until a look-up job has checked the files and its result is
    /// committed. If the stream to the leader ends before then, the request is rejected.
    pub async fn send_hints(&self, corpus_id: u32, changes: v1::Changes) -> RequestOutcome {
        self.request(Request::Hints { corpus_id, changes }).await
    }

    pub async fn report_watch(&self, status: v1::WatchStatus) {
        let _ = self.commands.send(Command::Send(Message::WatchStatus(status))).await;
    }

    /// Reports the progress of running jobs. Drops the report if the queue is full, because the next one replaces it.
    pub fn report_progress(&self, progress: v1::Progress) {
        let _ = self.commands.try_send(Command::Send(Message::Progress(progress)));
    }

    /// Like [`Self::report_progress`], for the activity of all jobs.
    pub fn report_activity(&self, activity: v1::Activity) {
        let _ = self.commands.try_send(Command::Send(Message::Activity(activity)));
    }

    /// Announces that a job has stalled. Its result must follow.
    pub async fn report_stall(&self, lease: LeaseId, reason: String) {
        let stalled = v1::JobStalled { lease: Some(lease.into()), reason };
        let _ = self.commands.send(Command::Send(Message::JobStalled(stalled))).await;
    }

    pub async fn offer_piece(&self, offer: v1::PieceOffer) {
        let _ = self.commands.send(Command::Send(Message::PieceOffer(offer))).await;
    }

    pub async fn piece_done(&self, done: v1::PieceDone) {
        let _ = self.commands.send(Command::Send(Message::PieceDone(done))).await;
    }

    /// Lets a scan that waits only for hashes share its slot with other jobs.
    ///
    /// Drops the request if the queue is full. The scan then keeps its whole slot, which costs only speed.
    pub fn share_slot(&self, lease: LeaseId) {
        let _ = self.commands.try_send(Command::ShareSlot(lease));
    }

    /// Frees the slot of a job that lost its lease and ended without a result.
    pub async fn release(&self, lease: LeaseId) {
        let _ = self.commands.send(Command::Release(lease)).await;
    }

    /// Stops requesting jobs.
    pub async fn drain(&self) {
        let _ = self.commands.send(Command::Drain).await;
    }

    /// Ends the session and releases its leases. Returns when the leader has closed the stream, or after a timeout.
    pub async fn goodbye(&self) {
        let (done, ack) = oneshot::channel();
        if self.commands.send(Command::Goodbye(done)).await.is_ok() {
            let _ = ack.await;
        }
    }

    async fn request(&self, request: Request) -> RequestOutcome {
        if !matches!(request, Request::Append { .. } | Request::Hints { .. }) {
            crate::stall::begin_settling();
        }
        let (reply, outcome) = oneshot::channel();
        // The session task exits only after `Goodbye`, which released all leases.
        if self.commands.send(Command::Request(request, reply)).await.is_err() {
            return RequestOutcome::SessionEnded;
        }
        outcome.await.unwrap_or(RequestOutcome::SessionEnded)
    }
}

/// The task that owns the stream.
#[derive(Debug)]
pub struct Session {
    addresses: Vec<String>,
    dialer: Dialer,
    client: Arc<LeaderClient>,
    connected_to: watch::Sender<String>,
    leader: Option<String>,
    /// The members' addresses according to the last leader.
    members: Vec<String>,
    /// The addresses that could not be reached since the last handshake.
    unreachable: BTreeSet<String>,
    ledger: Ledger,
    light_jobs: LightJobs,
    waiting: BTreeMap<u64, oneshot::Sender<RequestOutcome>>,
    commands: mpsc::Receiver<Command>,
    events: mpsc::Sender<Event>,
    metrics: Metrics,
    dataset_report: watch::Receiver<v1::SurveyedDatasets>,
    passwords: CurrentPasswords,
    /// The salt for deriving the password list's ID. The storage marker's key serves as the salt, so this is `None`
    /// before the first `Welcome`.
    salt: Option<String>,
    /// The object storage that the session's jobs use.
    storage_url: String,
    /// The archive capabilities that were last announced on the current stream.
    announced: Option<Unpacker>,
    /// A `Goodbye` that waits for a stream, with its deadline.
    goodbye: Option<(oneshot::Sender<()>, Instant)>,
}

/// The reason for leaving a stream.
enum Disconnect {
    Broken(String),
    SessionEnded,
    /// The leader uses another object storage than the session's jobs.
    StorageChanged,
    Goodbye(oneshot::Sender<()>),
}

impl Session {
    /// Creates a session. Its event queue has room for one event per slot, plus two events about the session
    /// itself.
    pub fn new(config: Config) -> (Self, Handle, mpsc::Receiver<Event>) {
        let Config {
            addresses,
            dialer,
            client,
            connected_to,
            worker,
            piece_format,
            capacity,
            metrics,
            dataset_report,
            passwords,
        } = config;
        let (command_tx, commands) = mpsc::channel(COMMAND_QUEUE_CAPACITY);
        let (events, event_rx) = mpsc::channel(capacity as usize + 2);
        let ledger = Ledger::new(worker, piece_format, capacity);
        let waiting = BTreeMap::new();
        let session = Self {
            addresses,
            dialer,
            client,
            connected_to,
            leader: None,
            members: Vec::new(),
            unreachable: BTreeSet::new(),
            ledger,
            light_jobs: LightJobs::default(),
            waiting,
            commands,
            events,
            metrics,
            dataset_report,
            passwords,
            salt: None,
            storage_url: String::new(),
            announced: None,
            goodbye: None,
        };
        (session, Handle { commands: command_tx }, event_rx)
    }

    /// Runs until `Goodbye`, or until all handles are dropped.
    pub async fn run(mut self) {
        loop {
            let stream = match self.connect().await {
                ControlFlow::Continue(stream) => stream,
                ControlFlow::Break(()) => return,
            };
            if let Some((ack, _)) = self.goodbye.take() {
                send_goodbye(stream.outbox, stream.inbox).await;
                let _ = ack.send(());
                return;
            }
            self.metrics.set_connected(true);
            let disconnect = self.serve(stream).await;
            self.metrics.set_connected(false);
            match disconnect {
                Disconnect::Broken(reason) => {
                    warn!(reason, "lost the connection to the leader; reconnecting while jobs continue");
                    self.end_watches().await;
                    // Back off, in case the leader drops every stream immediately.
                    if self.wait_to_reconnect().await.is_break() {
                        return;
                    }
                }
                Disconnect::SessionEnded => {
                    warn!("the leader ended the session; cancelling its jobs and opening a new one");
                    self.end_watches().await;
                    self.end_session().await;
                }
                Disconnect::StorageChanged => {} // `serve` has ended the session
                Disconnect::Goodbye(ack) => {
                    let _ = ack.send(());
                    return;
                }
            }
        }
    }

    /// Connects to the leader by trying each member in turn. Stops trying if the session receives a `Goodbye` command.
    async fn connect(&mut self) -> ControlFlow<(), Stream> {
        let mut has_warned = false;
        loop {
            let mut candidates = self.candidates();
            let mut hints = 0;
            let mut last_error = None;
            while let Some(address) = candidates.pop_front() {
                self.announced = self.unpacker().await;
                let datasets = self.dataset_report.borrow().states.clone();
                let hello = self.ledger.hello(self.announced, self.unreachable.iter().cloned().collect(), datasets);
                let is_hurried = !self.members.is_empty() && !self.unreachable.is_empty();
                match connect(&self.dialer, &address, hello, is_hurried).await {
                    Ok(stream) => {
                        info!(leader = address, "connected");
                        self.client.set_leader(address.clone()).await;
                        self.connected_to.send_replace(address.clone());
                        self.leader = Some(address);
                        self.unreachable.clear();
                        return ControlFlow::Continue(stream);
                    }
                    Err(error) => {
                        debug!(address, %error, "not the leader");
                        if error.is_unreachable() {
                            self.unreachable.insert(address);
                        } else {
                            self.unreachable.remove(&address);
                        }
                        // Limit redirects, so that the other members are still tried if two members redirect to each
                        // other.
                        if let Some(hint) = error.leader_hint().filter(|_| hints < 2) {
                            hints += 1;
                            candidates.push_front(hint);
                        }
                        last_error = Some(error);
                    }
                }
            }
            if let (false, Some(error)) = (has_warned, last_error) {
                has_warned = true;
                warn!(addresses = self.addresses.join(","), %error, "found no leader; retrying");
            }
            self.wait_to_reconnect().await?;
        }
    }

    /// Returns the addresses for one round of connection attempts. Those that were unreachable come last.
    fn candidates(&mut self) -> VecDeque<String> {
        let learned = self.members.iter().filter(|member| !self.addresses.contains(member));
        let known = self.addresses.iter().chain(learned).cloned();
        let mut candidates: Vec<String> = self.leader.take().into_iter().chain(known).collect();
        candidates.sort_by_key(|address| self.unreachable.contains(address));
        candidates.into()
    }

    async fn set_members(&mut self, members: Vec<String>) {
        self.client.set_members(&members).await;
        self.members = members;
    }

    /// Waits for the next round of connection attempts. Keeps accepting commands, so that jobs do not block.
    async fn wait_to_reconnect(&mut self) -> ControlFlow<()> {
        if let Some((ack, _)) = self.goodbye.take_if(|(_, deadline)| *deadline <= Instant::now()) {
            let _ = ack.send(());
            return ControlFlow::Break(());
        }
        let delay = sleep(RECONNECT_DELAY);
        tokio::pin!(delay);
        loop {
            tokio::select! {
                () = &mut delay => return ControlFlow::Continue(()),
                command = self.commands.recv() => match command {
                    Some(Command::Request(Request::Hints { .. }, reply)) => drop(reply.send(disconnected())),
                    Some(Command::Request(request, reply)) => {
                        let (number, _) = self.ledger.request(request);
                        self.waiting.insert(number, reply);
                    }
                    Some(Command::Send(_) | Command::ShareSlot(_)) => {}
                    Some(Command::Release(lease)) => drop(self.ledger.release(lease)), // the next stream requests jobs
                    Some(Command::Drain) => self.ledger.drain(),
                    Some(Command::Goodbye(ack)) if self.ledger.has_leases() => {
                        self.goodbye = Some((ack, Instant::now() + GOODBYE_RECONNECT_TIMEOUT));
                    }
                    Some(Command::Goodbye(ack)) => {
                        let _ = ack.send(());
                        return ControlFlow::Break(());
                    }
                    None => return ControlFlow::Break(()),
                },
            }
        }
    }

    async fn serve(&mut self, stream: Stream) -> Disconnect {
        let Stream { welcome, outbox, mut inbox, channel } = stream;
        let v1::Welcome { session, heartbeat_ms, storage_url, storage_marker, cluster_time_ms, members, .. } = welcome;
        let sends_ticks = cluster_time_ms > 0;
        clock::set(cluster_time_ms);
        self.set_members(members).await;
        let session = session.expect("checked by connect").into();
        let (is_new, messages) = self.ledger.welcome(session);
        if !is_new && storage_url != self.storage_url {
            // The results of running jobs refer to objects that the new storage lacks, so none of them may be reported.
            warn!(from = self.storage_url, to = storage_url, "the object storage changed; opening a new session");
            self.end_session().await;
            send_goodbye(outbox, inbox).await;
            return Disconnect::StorageChanged;
        }
        if is_new {
            self.storage_url.clone_from(&storage_url);
            self.fail_waiting();
            self.light_jobs = LightJobs::new(&storage_url);
            info!(%session, storage_url, "session opened");
            let _ = self.events.send(Event::Opened { storage_url }).await;
        }
        // A leader from an older release sends an empty marker. If it takes over during a session, keep the previous
        // marker, as the jobs do.
        if is_new || !storage_marker.is_empty() {
            self.salt = Some(storage_marker.clone());
        }
        let _ = self.events.send(Event::StorageMarker(storage_marker)).await;
        // Announce the worker's archive capabilities first, because the leader needs them to assign jobs.
        for message in self.announcement().await.into_iter().chain(messages) {
            if let Err(disconnect) = send(&outbox, message).await {
                return disconnect;
            }
        }
        self.dataset_report.mark_changed(); // resend it on each new stream
        let mut heartbeat = interval(Duration::from_millis(heartbeat_ms.max(10)));
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut silence = pin!(wait_until_silent(&channel, MAX_SILENCE));
        loop {
            if let Some(ask) = self.ledger.ask_live()
                && let Err(disconnect) = send(&outbox, ask).await
            {
                return disconnect;
            }
            let sent = tokio::select! {
                () = &mut silence, if sends_ticks => {
                    self.unreachable.extend(self.leader.take());
                    Err(Disconnect::Broken("the leader does not respond".to_owned()))
                }
                message = inbox.message() => match message {
                    Ok(Some(message)) => {
                        let handled = self.handle_message(message, &outbox).await;
                        silence.set(wait_until_silent(&channel, MAX_SILENCE));
                        handled
                    }
                    Ok(None) => Err(Disconnect::Broken("the leader closed the stream".to_owned())),
                    Err(status) => {
                        if let Some(hint) = protocol::client::leader_hint(&status) {
                            self.leader = Some(hint);
                        }
                        Err(Disconnect::Broken(status.message().to_owned()))
                    }
                },
                _ = heartbeat.tick() => send(&outbox, Message::Heartbeat(v1::Heartbeat {})).await,
                Ok(()) = self.dataset_report.changed() => {
                    let dataset_report = self.dataset_report.borrow_and_update().clone();
                    send(&outbox, Message::SurveyedDatasets(dataset_report)).await
                }
                Ok(()) = self.passwords.changed() => match self.announcement().await {
                    Some(message) => send(&outbox, message).await,
                    None => Ok(()),
                },
                command = self.commands.recv() => match command {
                    Some(Command::Request(request, reply)) => {
                        if let Request::Settle { lease, cost, needs, .. } = &request {
                            self.light_jobs.record_scan(*lease, *cost, *needs, Instant::now());
                        }
                        let (number, message) = self.ledger.request(request);
                        self.waiting.insert(number, reply);
                        heartbeat.reset(); // any message counts as a heartbeat
                        send(&outbox, message).await
                    }
                    Some(Command::Send(message)) => send(&outbox, message).await,
                    Some(Command::ShareSlot(lease)) => {
                        let shares = self.light_jobs.shares_after_scans(lease, Instant::now());
                        match shares.and_then(|shares| self.ledger.share_slot(lease, shares)) {
                            Some(ask) => send(&outbox, ask).await,
                            None => Ok(()),
                        }
                    }
                    Some(Command::Release(lease)) => match self.ledger.release(lease) {
                        Some(message) => send(&outbox, message).await,
                        None => Ok(()),
                    },
                    Some(Command::Drain) => {
                        self.ledger.drain();
                        Ok(())
                    }
                    Some(Command::Goodbye(ack)) => {
                        send_goodbye(outbox, inbox).await;
                        return Disconnect::Goodbye(ack);
                    }
                    None => Err(Disconnect::Goodbye(oneshot::channel().0)),
                },
            };
            if let Err(disconnect) = sent {
                return disconnect;
            }
        }
    }

    /// Returns the worker's archive capabilities, or `None` while it is waiting for the leader's salt. The salt is
    /// needed to compute the ID of the worker's password list.
    async fn unpacker(&mut self) -> Option<Unpacker> {
        let list = Arc::clone(&self.passwords.borrow_and_update());
        let id = match &self.salt {
            Some(salt) => list.id(salt).await,
            None => list.unsalted_id()?,
        };
        Some(passwords::unpacker(id))
    }

    /// Returns a message that announces the worker's archive capabilities, or `None` if this stream has already
    /// announced them.
    async fn announcement(&mut self) -> Option<Message> {
        let unpacker = self.unpacker().await?;
        (self.announced.replace(unpacker) != Some(unpacker)).then(|| Message::Unpacker(unpacker.into()))
    }

    async fn handle_message(
        &mut self,
        message: v1::LeaderMessage,
        outbox: &mpsc::Sender<WorkerMessage>,
    ) -> Result<(), Disconnect> {
        match message.message {
            Some(leader_message::Message::Tick(v1::Tick { cluster_time_ms, members, report })) => {
                clock::set(cluster_time_ms);
                self.set_members(members).await;
                send(outbox, Message::Clock(clock::reading())).await?;
                if let Some(report) = super::self_report::build(report) {
                    send(outbox, Message::Report(report)).await?;
                }
            }
            Some(leader_message::Message::Grant(grant)) => {
                if let Some(ask) = self.handle_grant(grant).await {
                    send(outbox, ask).await?;
                }
            }
            Some(leader_message::Message::Answer(v1::Answer { request, refusal: reason })) => {
                if self.ledger.on_response(request)
                    && let Some(waiting) = self.waiting.remove(&request)
                {
                    let outcome =
                        if reason.is_empty() { RequestOutcome::Accepted } else { RequestOutcome::Rejected(reason) };
                    let _ = waiting.send(outcome);
                }
            }
            Some(leader_message::Message::AskForPiece(ask)) => self.forward(StealEvent::OfferRequested(ask)).await,
            Some(leader_message::Message::PieceDone(done)) => self.forward(StealEvent::Completed(done)).await,
            Some(leader_message::Message::Piece(piece)) => self.forward(StealEvent::Assigned(Box::new(piece))).await,
            Some(leader_message::Message::DropPiece(_)) => self.forward(StealEvent::Cancelled).await,
            Some(leader_message::Message::Revoke(v1::Revoke { lease })) => {
                if let Some(lease) = lease {
                    let _ = self.events.send(Event::Revoked(lease.into())).await;
                }
            }
            Some(leader_message::Message::Watches(v1::Watches { watches })) => {
                let _ = self.events.send(Event::Watches(watches)).await;
            }
            Some(leader_message::Message::SessionEnded(_)) => return Err(Disconnect::SessionEnded),
            Some(leader_message::Message::Welcome(_)) | None => debug!("ignoring unexpected message from the leader"),
        }
        Ok(())
    }

    async fn forward(&mut self, event: StealEvent) {
        let _ = self.events.send(Event::Steal(event)).await;
    }

    /// Starts a granted job. Returns a request for another one if it leaves its slot free.
    async fn handle_grant(&mut self, grant: v1::Grant) -> Option<Message> {
        let Some(lease) = grant.lease else {
            warn!("ignoring grant without a lease");
            return None;
        };
        if !self.ledger.on_grant(lease.into(), grant.in_live_slot) {
            return None;
        }
        self.light_jobs.record_grant(lease.into(), &grant, Instant::now());
        let shares = self.light_jobs.shares(&grant, Instant::now());
        let _ = self.events.send(Event::Granted(Box::new(grant))).await;
        self.ledger.share_slot(lease.into(), shares?)
    }

    /// Stops watching event sources after the stream to the leader has ended. The leader may now assign those sources
    /// to other workers.
    async fn end_watches(&mut self) {
        for number in self.ledger.abandon_hints() {
            if let Some(waiting) = self.waiting.remove(&number) {
                let _ = waiting.send(disconnected());
            }
        }
        let _ = self.events.send(Event::Watches(Vec::new())).await;
    }

    async fn end_session(&mut self) {
        self.ledger.session_ended();
        self.fail_waiting();
        let _ = self.events.send(Event::Ended).await;
    }

    fn fail_waiting(&mut self) {
        for (_, waiting) in std::mem::take(&mut self.waiting) {
            let _ = waiting.send(RequestOutcome::SessionEnded);
        }
    }
}

fn disconnected() -> RequestOutcome {
    RequestOutcome::Rejected("the connection to the leader was lost".to_owned())
}

async fn send(outbox: &mpsc::Sender<WorkerMessage>, message: Message) -> Result<(), Disconnect> {
    match timeout(SEND_TIMEOUT, outbox.send(WorkerMessage { message: Some(message) })).await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(_)) => Err(Disconnect::Broken("the stream is closed".to_owned())),
        Err(_) => Err(Disconnect::Broken(format!("sending to the leader timed out after {SEND_TIMEOUT:?}"))),
    }
}

/// Sends `Goodbye`, half-closes the stream and waits for the leader to close its side.
async fn send_goodbye(outbox: mpsc::Sender<WorkerMessage>, mut inbox: tonic::Streaming<v1::LeaderMessage>) {
    if send(&outbox, Message::Goodbye(v1::Goodbye {})).await.is_ok() {
        drop(outbox);
        let closed = async { while let Ok(Some(_)) = inbox.message().await {} };
        if timeout(GOODBYE_TIMEOUT, closed).await.is_err() {
            debug!("the leader did not close the stream after the goodbye");
        }
    }
}
