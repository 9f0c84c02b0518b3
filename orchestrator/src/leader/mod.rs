//! The leader's event loop. Batches requests from clients and workers into log entries, plans grants ahead of commit,
//! and acts on committed entries.
//!
//! ```text
//!   gRPC services ──inputs──► Driver ──LogEntry──► Raft ──events──► Driver ──► callers, workers
//!                               ▲  few entries in flight; inputs that arrive meanwhile form the next one
//!                               └── ticks: due listings, expired backoffs, expired sessions, idle workers, stalled moves
//! ```
//!
//! Runs on every node and is idle on followers. The loop keeps its state only in memory. A new leader rebuilds that
//! state from the replicated state, and restarts every session's TTL.

mod archives;
mod changes;
mod compaction;
mod dataset_values;
pub(crate) mod dataset_warnings;
pub(crate) mod demand;
mod events;
pub(crate) mod hash_index;
pub(crate) mod hints;
mod identities;
pub(crate) mod job;
mod lane;
mod listing;
mod look_ups;
pub(crate) mod moves;
pub(crate) mod on_demand;
pub(crate) mod orders;
mod planning;
mod proposal;
mod replaced;
mod rescan_backoff;
pub(crate) mod served_datasets;
mod sessions;
mod stalls;
mod state;
#[cfg(test)]
mod tests;
mod unverified;
mod wanted_keys;
pub(crate) mod watches;
mod wire;
mod work_stealing;

use std::{
    pin::pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use openraft::async_runtime::{AsyncRuntime as _, WatchReceiver};
use protocol::v1;
use scheduling::{Advance, AuditAction, Command, Event, RECOVERY_FORMAT};
use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;
use types::{CorpusId, SessionId, Tenant};

use crate::{
    cluster::log_version::NegotiatedVersion,
    metrics::Metrics,
    raft::{
        AuditedCommand, LogEntry, Raft, Runtime, Term,
        machine::StateView,
        quorum::{is_isolated, quorum_is_fresh},
    },
};
use events::HintReply;
pub(crate) use events::Notice;
use hints::HintError;
pub use look_ups::LookUps;
use proposal::{Completed, Origin, Proposal};
use state::LeaderState;
pub(crate) use wanted_keys::KeyCheck;

/// Capacity of the event loop's input queue. This is enough for thousands of gRPC streams, because each has only a few
/// requests in flight. When the queue is full, backpressure propagates to the client's socket.
const INPUT_QUEUE: usize = 4096;
/// Maximum number of inputs per loop iteration, so that ticks and commits are not starved.
const MAX_INPUTS_PER_ITERATION: usize = 1024;
/// Maximum number of Raft log entries that are proposed but not yet applied. A few entries keep the disk and network
/// busy. With a higher limit, each entry would batch fewer commands.
const MAX_IN_FLIGHT: usize = 4;
const TICK: Duration = Duration::from_millis(100);

/// Configuration of the leader's event loop (the driver).
#[derive(Clone, Debug)]
pub struct Config {
    /// Time for which a new corpus waits for a ruleset before its files are hashed without one.
    pub ruleset_wait: Duration,
    pub session_ttl: Duration,
    pub heartbeat: Duration,
    pub storage_url: String,
    /// Key of the marker object that identifies the cluster's object storage. Workers use the storage only if the
    /// marker exists.
    pub storage_marker: String,
    /// The locations of backups, which listings skip.
    pub backup_urls: Vec<String>,
    /// The queue for the advances that add units, and so need a look-up. Without it, their segments get jobs.
    pub advance_look_ups: Option<Arc<LookUps>>,
    /// While this is set, no jobs run, because their results would use up the space that the log needs.
    pub is_disk_full: Arc<AtomicBool>,
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("this node is not the leader")]
    NotLeader,
    /// Leadership changed, so the command may or may not have been committed. Commands are safe to retry.
    #[error("leadership changed before the command was committed")]
    Interrupted,
    #[error("the leader is overloaded; try again in a second")]
    Overloaded,
    #[error("the command is too large for one Raft log entry; split it into smaller requests")]
    TooLarge,
    #[error("the orchestrator is stopping")]
    Stopping,
}

/// Sender for a worker's stream. Messages are boxed because each channel preallocates 32 slots.
pub(crate) type ToWorker = mpsc::Sender<Box<v1::LeaderMessage>>;

/// A worker's stream and its session. A newer stream for the same session replaces this stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attached {
    pub(crate) session: SessionId,
    stream: u64,
}

/// A worker's request to open or resume a session.
#[derive(Debug)]
pub(crate) struct Registration {
    pub(crate) hello: v1::Hello,
    /// The tenant in the worker's certificate, if any. The worker receives only that tenant's jobs.
    pub(crate) tenant: Option<Tenant>,
}

/// A channel that returns a command's resulting events to the caller that proposed the command.
type Reply = oneshot::Sender<Result<Vec<Event>, Error>>;

/// A command that directly follows a caller's own, with its audit record if it has one.
pub(crate) struct FollowUp {
    pub(crate) command: Command,
    pub(crate) action: Option<AuditAction>,
}

impl From<Command> for FollowUp {
    fn from(command: Command) -> Self {
        Self { command, action: None }
    }
}

pub(crate) enum Input {
    Propose { command: Command, action: Option<Box<AuditAction>>, follow_ups: Vec<FollowUp>, reply: Reply },
    Attach { worker: Registration, to_worker: ToWorker, reply: oneshot::Sender<Result<Attached, Error>> },
    Worker { from: Attached, message: v1::worker_message::Message },
    Notify { corpus: CorpusId, notice: Notice, reply: HintReply },
    WantKey { corpus: CorpusId, key: Vec<u8>, reply: oneshot::Sender<Option<KeyCheck>> },
    FinishAdvance(Advance),
}

/// A cheaply cloneable handle for sending requests to the leader's event loop (the driver).
#[derive(Clone, Debug)]
pub struct Handle {
    inputs: mpsc::Sender<Input>,
}

impl Handle {
    /// Proposes a command, waits until it is applied, and returns its events. `action` is its audit record.
    pub async fn propose(&self, command: Command, action: Option<AuditAction>) -> Result<Vec<Event>, Error> {
        self.propose_followed_by(command, action, Vec::new()).await
    }

    /// Like [`Handle::propose`], but also queues `follow_ups` directly after the command. No other caller's command can
    /// come in between.
    pub(crate) async fn propose_followed_by(
        &self,
        command: Command,
        action: Option<AuditAction>,
        follow_ups: Vec<FollowUp>,
    ) -> Result<Vec<Event>, Error> {
        let (reply, result) = oneshot::channel();
        self.send(Input::Propose { command, action: action.map(Box::new), follow_ups, reply }).await?;
        result.await.map_err(|_| Error::Stopping)?
    }

    /// Queues a corpus's changed files for a look-up job. Returns a future that waits until the job's result is
    /// committed. The files stay queued even if that future is dropped.
    pub(crate) async fn notify(
        &self,
        corpus: CorpusId,
        notice: Notice,
    ) -> Result<impl Future<Output = Result<Result<(), HintError>, Error>> + use<>, Error> {
        let (reply, result) = oneshot::channel();
        self.send(Input::Notify { corpus, notice, reply }).await?;
        Ok(async { result.await.map_err(|_| Error::Interrupted)? })
    }

    /// Requests a look-up of a key of a gated corpus, and does not wait for it. The request may be dropped. Returns
    /// the result of the key's recent look-up, if that succeeded.
    pub(crate) async fn want_key(&self, corpus: CorpusId, key: Vec<u8>) -> Option<KeyCheck> {
        let (reply, check) = oneshot::channel();
        self.send(Input::WantKey { corpus, key, reply }).await.ok()?;
        check.await.ok().flatten()
    }

    /// Answers a request from [`Config::advance_look_ups`] with the segments in which no added unit matches.
    pub(crate) async fn finish_advance(&self, advance: Advance) -> Result<(), Error> {
        self.send(Input::FinishAdvance(advance)).await
    }

    /// Opens or resumes a session for a worker's stream.
    pub(crate) async fn attach(&self, worker: Registration, to_worker: ToWorker) -> Result<Attached, Error> {
        let (reply, result) = oneshot::channel();
        self.send(Input::Attach { worker, to_worker, reply }).await?;
        result.await.map_err(|_| Error::Stopping)?
    }

    pub(crate) async fn send_worker_message(
        &self,
        from: Attached,
        message: v1::worker_message::Message,
    ) -> Result<(), Error> {
        self.send(Input::Worker { from, message }).await
    }

    async fn send(&self, input: Input) -> Result<(), Error> {
        self.inputs.send(input).await.map_err(|_| Error::Stopping)
    }
}

/// The leader's event loop, which turns requests into Raft log entries and acts on committed entries.
pub struct Driver {
    raft: Raft,
    view: StateView,
    config: Config,
    inputs: mpsc::Receiver<Input>,
    leader_state: Option<LeaderState>,
    /// The term in which this leader has paused, if any. It is cleared when the event loop resumes proposing entries.
    paused_in: Option<Term>,
    in_flight: FuturesUnordered<BoxFuture<'static, Completed>>,
    next_stream: u64,
    /// See [`Self::pulse`].
    pulse: Arc<AtomicU64>,
    /// The latest Raft term that was stored on disk when this process started. The process never acts as leader in that
    /// term.
    startup_term: Option<Term>,
    format: Arc<NegotiatedVersion>,
    metrics: Arc<Metrics>,
}

impl Driver {
    /// Creates the driver and its handle. `startup_term` is the last term on disk at process start.
    pub(crate) fn new(
        raft: Raft,
        view: StateView,
        config: Config,
        startup_term: Option<Term>,
        format: Arc<NegotiatedVersion>,
        metrics: Arc<Metrics>,
    ) -> (Self, Handle) {
        let (sender, inputs) = mpsc::channel(INPUT_QUEUE);
        let driver = Self {
            raft,
            view,
            config,
            inputs,
            leader_state: None,
            paused_in: None,
            in_flight: FuturesUnordered::new(),
            next_stream: 0,
            pulse: Arc::default(),
            startup_term,
            format,
            metrics,
        };
        (driver, Handle { inputs: sender })
    }

    /// Returns a counter that grows as long as the event loop advances. A leader's loop that waits for its log entries
    /// advances only when one completes. The counter is dropped when the loop ends.
    pub(crate) fn pulse(&self) -> Weak<AtomicU64> {
        Arc::downgrade(&self.pulse)
    }

    /// Runs until `stop` is cancelled. On exit, dropping the leader state closes all worker streams.
    pub async fn run(mut self, stop: CancellationToken) {
        let mut tick = pin!(Runtime::sleep(TICK));
        let mut server_metrics = self.raft.server_metrics();
        self.sync_leadership();
        loop {
            tokio::select! {
                biased; // inputs come last, because they would starve the other branches
                () = stop.cancelled() => return,
                Some(completed) = self.in_flight.next() => self.on_completed(completed),
                changed = server_metrics.changed() => {
                    if changed.is_err() {
                        return; // Raft has stopped, for example on a full disk, and the process will exit
                    }
                    self.sync_leadership();
                }
                () = &mut tick => {
                    tick.set(Runtime::sleep(TICK));
                    self.sync_leadership();
                    self.pause_if_isolated();
                    self.rewind_if_ahead().await;
                    if let Some(leader_state) = &mut self.leader_state {
                        leader_state.tick(&self.config, quorum_is_fresh(&self.raft, crate::raft::HEARTBEAT * 4));
                        leader_state.set_disk_full(&self.view, self.config.is_disk_full.load(Ordering::Relaxed));
                        leader_state.take_back_jobs(&self.view);
                        leader_state.split_jobs(&self.view);
                        leader_state.recheck(&self.view);
                        leader_state.look_up_postponed(&self.view);
                        leader_state.update_watches(&self.view);
                        leader_state.abort_stalled_moves(&self.view);
                        leader_state.report_stalls(&self.view);
                    }
                }
                Some(input) = self.inputs.recv() => {
                    self.handle_input(input);
                    for _ in 0..MAX_INPUTS_PER_ITERATION {
                        let Ok(input) = self.inputs.try_recv() else { break };
                        self.handle_input(input);
                    }
                }
            }
            if self.in_flight.is_empty() || self.leader_state.is_none() {
                self.pulse.fetch_add(1, Ordering::Relaxed);
            }
            self.propose().await; // propose before flushing, because the log is the critical path
            if let Some(leader_state) = &mut self.leader_state {
                leader_state.flush();
            }
        }
    }

    /// Creates or drops the leader's in-memory state when Raft leadership changes. Each term starts with fresh state.
    ///
    /// A new leader waits until an entry from its own term is applied. The replicated state then has every lease that
    /// previous leaders granted. Without this wait, a worker could resume its session just before a grant to that
    /// worker is applied. That lease would never complete.
    ///
    /// For the same reason, a leader that has paused waits until no entries are in flight. This node never acts as
    /// leader before it knows the cluster time, or in a term that began before the process started.
    fn sync_leadership(&mut self) {
        let term = self.raft.as_leader().ok().map(|leader| leader.to_committed_leader_id());
        let term = term.filter(|term| self.startup_term != Some(*term));
        let applied = self.view.last_applied().map(|id| id.leader_id);
        let term = term.filter(|term| applied == Some(*term) && self.view.clock().now().is_some());
        let may_start = |term: &Term| {
            let can_resume = || self.in_flight.is_empty() && quorum_is_fresh(&self.raft, crate::raft::HEARTBEAT * 4);
            self.paused_in != Some(*term) || can_resume()
        };
        let term = term.filter(may_start);
        let before = self.leader_state.as_ref().map(|leader_state| leader_state.term);
        if term == before {
            return;
        }
        match term {
            Some(term) => tracing::info!(%term, "became the leader"),
            None => tracing::info!("no longer the leader"),
        }
        if term.is_some() {
            self.paused_in = None;
        }
        self.metrics.sessions.clear();
        let leader_state = |term| {
            LeaderState::new(term, &self.view, Arc::clone(&self.format), Arc::clone(&self.metrics))
                .configured(&self.config)
        };
        self.leader_state = term.map(leader_state);
    }

    fn handle_input(&mut self, input: Input) {
        if self.leader_state.is_none() {
            self.sync_leadership(); // the term's first entry may have been applied since the last tick
        }
        let Some(leader_state) = &mut self.leader_state else {
            return reject(input);
        };
        match input {
            Input::Propose { command, action, follow_ups, reply } => {
                leader_state.enqueue_caller(command, action, follow_ups, reply);
            }
            Input::Attach { worker, to_worker, reply } => {
                self.next_stream += 1;
                leader_state.attach(&self.view, &self.config, self.next_stream, worker, to_worker, reply);
            }
            Input::Worker { from, message } => leader_state.on_worker_message(&self.view, from, message),
            Input::Notify { corpus, notice, reply } => leader_state.on_notice(&self.view, corpus, notice, reply),
            Input::WantKey { corpus, key, reply } => _ = reply.send(leader_state.want_key(&self.view, corpus, &key)),
            Input::FinishAdvance(advance) => leader_state.finish_advance(&self.view, advance),
        }
    }

    /// Proposes log entries until nothing is left to propose or the in-flight limit is reached.
    async fn propose(&mut self) {
        let Some(leader_state) = &mut self.leader_state else {
            return;
        };
        while self.in_flight.len() < MAX_IN_FLIGHT {
            let Some(proposal) = leader_state.next_proposal(&self.view) else {
                return;
            };
            self.metrics.record_proposal(proposal.entry.commands.len());
            let submitted = proposal.submit(&self.raft).await;
            self.in_flight.push(submitted);
        }
    }

    fn on_completed(&mut self, completed: Completed) {
        self.pulse.fetch_add(1, Ordering::Relaxed);
        let Some(leader_state) = self.leader_state.as_mut().filter(|leader_state| leader_state.term == completed.term)
        else {
            return completed.abandon();
        };
        let Completed { term, origins, applied, submitted_at } = completed;
        if let Some(applied) = applied {
            return leader_state.on_applied(&self.view, &self.config, origins, applied, submitted_at);
        }
        // The workers' requests in the entry are lost. Workers resend only on a new stream, so close all streams.
        tracing::warn!(%term, "Raft rejected a log entry; closing worker streams until a majority responds");
        origins.into_iter().for_each(Origin::interrupt);
        self.pause(term);
    }

    /// Drops the leader's in-memory state, which closes all worker streams. [`Self::sync_leadership`] rebuilds it once
    /// nothing is in flight and a majority responds.
    fn pause(&mut self, term: Term) {
        self.paused_in = Some(term);
        self.leader_state = None;
        self.metrics.sessions.clear();
    }

    /// Sends the workers away if this leader is cut off from the majority. Raft does not depose such a leader.
    fn pause_if_isolated(&mut self) {
        if let Some(term) = self.leader_state.as_ref().map(|leader_state| leader_state.term)
            && is_isolated(&self.raft)
        {
            tracing::warn!(%term, "lost contact with the majority; closing worker streams until it responds");
            self.pause(term);
        }
    }

    /// Sets the log's time back to cluster time if a wrong clock has advanced it.
    ///
    /// The leader pauses meanwhile. A later entry with the old time would undo the rewind, and the leader's in-memory
    /// state holds such times too.
    async fn rewind_if_ahead(&mut self) {
        let Some(term) = self.leader_state.as_ref().map(|leader_state| leader_state.term) else { return };
        let ahead_ms = self.view.log_ahead_ms();
        let is_due = ahead_ms > 0 && self.view.clock().timekeeper().is_confirmed();
        if !is_due || !self.view.read(|state| self.format.supports(state, RECOVERY_FORMAT)) {
            return;
        }
        tracing::warn!(ahead_ms, "the log's time is ahead of cluster time; rewinding it");
        self.pause(term);
        let to = self.view.cluster_time();
        let action = AuditAction::automatic("Cluster/Rewind").about_cluster("the log's time");
        let action = action.with_change(format!("set back by {} s; earlier records may be misdated", ahead_ms / 1_000));
        let commands = vec![Command::Rewind { from: to.plus_ms(ahead_ms), to }];
        let entry = LogEntry { at: to, commands, actions: vec![AuditedCommand { command: 0, action }] };
        let submitted = Proposal { term, entry, origins: vec![Origin::Driver] }.submit(&self.raft).await;
        self.in_flight.push(submitted);
    }
}

fn reject(input: Input) {
    match input {
        Input::Propose { reply, .. } => drop(reply.send(Err(Error::NotLeader))), // the caller may have disconnected
        Input::Attach { reply, .. } => drop(reply.send(Err(Error::NotLeader))),
        Input::Notify { reply, .. } => drop(reply.send(Err(Error::NotLeader))),
        // The next leader requests its own look-up.
        Input::WantKey { .. } | Input::FinishAdvance(_) => {}
        Input::Worker { .. } => {} // its stream closed when the leader state was dropped
    }
}
