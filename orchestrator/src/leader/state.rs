//! The leader's in-memory state for one term: sessions, planning, and the queue for the next log entry.

use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use openraft::Instant as _;
use protocol::v1::{self, leader_message, worker_message};
use scheduling::{
    Advance, AuditAction, Command, Event, Grant, ListingResult, Rejection, Session, State, WorkerDatasets,
};
use tokio::sync::oneshot;
use types::{CorpusId, LeaseId, Name, SessionId, Timestamp};

use super::{
    Attached, Config, Error, FollowUp, KeyCheck, Registration, ToWorker, archives,
    changes::ChangedFiles,
    events::{Events, HintReply, Notice, Sender, has_look_ups},
    hints::{Changes, HintError},
    job,
    moves::StalledMoves,
    planning::Planning,
    proposal::{Batch, Origin, Proposal},
    sessions::Sessions,
    stalls::StallReporter,
    unverified::Check,
    wire::{self, refusal},
    work_stealing::StealCoordinator,
};
use crate::{
    cluster::log_version::NegotiatedVersion,
    metrics::{Metrics, WorkerFeature},
    raft::{Applied, Instant, LogEntry, Term, machine::StateView},
};

/// Maximum number of queued commands. When the queue is full, callers get an overload error.
const MAX_QUEUE: usize = 65_536;
/// Maximum number of commands per entry. Amortizes the cost of consensus while keeping entries quick to send.
const MAX_COMMANDS: usize = 1024;
/// Maximum encoded size of the queued commands in one Raft log entry, unless it has only one. Grants and audit records
/// come on top. An entry must fit in one replication message.
const MAX_ENTRY_BYTES: usize = 8 << 20;
/// Maximum encoded size of a single command, so that its log entry fits in one replication message.
const MAX_COMMAND_BYTES: usize = 24 << 20;

pub(crate) struct LeaderState {
    pub(crate) term: Term,
    sessions: Sessions,
    planning: Planning,
    events: Events,
    changed: ChangedFiles,
    work_stealing: StealCoordinator,
    stalled_moves: StalledMoves,
    stalls: StallReporter,
    /// See [`Config::is_disk_full`].
    is_disk_full: bool,
    /// See [`Config::backup_urls`].
    backup_urls: Vec<String>,
    queue: VecDeque<(Command, Origin)>,
    metrics: Arc<Metrics>,
}

impl LeaderState {
    /// Creates the state for a new term. `view` must include all entries of previous leaders.
    pub(crate) fn new(term: Term, view: &StateView, format: Arc<NegotiatedVersion>, metrics: Arc<Metrics>) -> Self {
        let (sessions, planning) =
            view.read(|state| (Sessions::new(state, Instant::now()), Planning::new(state, format)));
        let (work_stealing, stalled_moves, queue) = Default::default();
        let stalls = StallReporter::default();
        let (events, changed) = (view.read(Events::new), ChangedFiles::default());
        Self {
            term,
            stalls,
            sessions,
            planning,
            events,
            changed,
            work_stealing,
            stalled_moves,
            is_disk_full: false,
            backup_urls: Vec::new(),
            queue,
            metrics,
        }
    }

    /// Applies the settings that the planner needs.
    pub(crate) fn configured(mut self, config: &Config) -> Self {
        self.planning.set_ruleset_wait(u64::try_from(config.ruleset_wait.as_millis()).unwrap_or(u64::MAX));
        self.planning.advance_look_ups.clone_from(&config.advance_look_ups);
        self.backup_urls.clone_from(&config.backup_urls);
        self
    }

    pub(crate) fn enqueue_caller(
        &mut self,
        command: Command,
        action: Option<Box<AuditAction>>,
        follow_ups: Vec<FollowUp>,
        reply: oneshot::Sender<Result<Vec<Event>, Error>>,
    ) {
        if self.queue.len() >= MAX_QUEUE {
            drop(reply.send(Err(Error::Overloaded))); // the caller may have disconnected
            return;
        }
        if command.encoded_size() > MAX_COMMAND_BYTES {
            drop(reply.send(Err(Error::TooLarge)));
            return;
        }
        self.queue.push_back((command, Origin::Caller { action, reply }));
        for FollowUp { command, action } in follow_ups {
            let (reply, _) = oneshot::channel();
            self.queue.push_back((command, Origin::Caller { action: action.map(Box::new), reply }));
        }
    }

    /// Handles the result of the look-up for an advance.
    pub(crate) fn finish_advance(&mut self, view: &StateView, advance: Advance) {
        let command = view.read(|state| self.planning.finish_advance(state, advance));
        self.queue.extend(command.map(|command| (command, Origin::Driver)));
    }

    /// Handles a call from the receiver of a corpus's webhook.
    pub(crate) fn on_notice(&mut self, view: &StateView, corpus: CorpusId, notice: Notice, reply: HintReply) {
        let waits = !matches!(notice, Notice::Queue { .. });
        let changes = self.events.receive(corpus, notice, view.time());
        if waits {
            return self.enqueue_changes(view, corpus, changes, Sender::Caller(reply));
        }
        // A refusal is immediate. Otherwise the request stays queued as a caller's, so its failure causes a listing.
        let (queued, mut answer) = oneshot::channel();
        self.enqueue_changes(view, corpus, changes, Sender::Caller(queued));
        self.events.flush(&mut self.sessions);
        drop(reply.send(answer.try_recv().unwrap_or(Ok(Ok(())))));
    }

    /// See [`Handle::want_key`](super::Handle::want_key).
    pub(crate) fn want_key(&mut self, view: &StateView, corpus: CorpusId, key: &[u8]) -> Option<KeyCheck> {
        let now = view.time();
        if view.read(|state| self.events.want(state, corpus, key, now)) {
            self.planning.wake();
        }
        self.events.last_check(corpus, key)
    }

    /// Queues file change events from a webhook or from a worker that watches the corpus.
    fn enqueue_changes(&mut self, view: &StateView, corpus: CorpusId, changes: Changes, sender: Sender) {
        let Changes { keys, relist } = changes;
        if !relist {
            view.read(|state| self.events.push(state, corpus, keys, sender));
            self.planning.wake();
        } else if self.queue.len() < MAX_QUEUE {
            self.queue.push_back((Command::Relist { corpus }, Origin::Relist { corpus, keys, sender }));
        } else {
            self.events.record_loss(corpus);
            sender.answer(&mut self.sessions, Err(HintError::QueueFull));
        }
    }

    pub(crate) fn attach(
        &mut self,
        view: &StateView,
        config: &Config,
        stream: u64,
        registration: Registration,
        to_worker: ToWorker,
        reply: oneshot::Sender<Result<Attached, Error>>,
    ) {
        let v1::Hello { worker, resume, holding, .. } = &registration.hello;
        let resumed = resume.map(SessionId::from).filter(|session| !self.sessions.is_ending(*session));
        // Check the name too: after a restore, the same session ID may have been issued to another worker.
        let is_owned = |session: &&Session| session.worker == *worker;
        let leases = |state: &State, id| Some(state.session(id).filter(is_owned)?.leases.clone());
        let leases = resumed.and_then(|id| view.read(|state| leases(state, id)));
        let (Some(session), Some(leases)) = (resumed, leases) else {
            let command = Command::OpenSession { worker: worker.clone() };
            let worker = Box::new(registration);
            self.queue.push_back((command, Origin::OpenSession { stream, worker, to_worker, reply }));
            return;
        };
        tracing::info!(%session, worker, "session resumed");
        // A leader of an older release may have assigned other tenants' jobs to this worker.
        let tenant = registration.tenant.as_ref();
        let may_keep = |lease: &LeaseId| view.read(|state| job::is_allowed_for(state, *lease, tenant));
        let holding: BTreeSet<LeaseId> = holding.iter().copied().map(LeaseId::from).filter(may_keep).collect();
        for lease in leases.difference(&holding) {
            // Either the grant was lost with the previous stream, or the worker may not keep the lease.
            self.release_lease(view, *lease, "the grant was lost with the worker's connection");
        }
        self.start_stream(config, Attached { session, stream }, registration, to_worker, reply);
    }

    fn release_lease(&mut self, view: &StateView, lease: LeaseId, reason: &str) {
        let command = view.read(|state| job::give_back(state, lease, reason));
        self.queue.push_back((command, Origin::Driver));
    }

    /// Stops or resumes granting jobs. Takes back the running jobs when the disk becomes full.
    pub(crate) fn set_disk_full(&mut self, view: &StateView, is_full: bool) {
        let was_full = std::mem::replace(&mut self.is_disk_full, is_full);
        if was_full || !is_full {
            return;
        }
        let jobs: Vec<_> = view.read(|state| state.leases().map(|(lease, job)| (lease, job.session)).collect());
        for (lease, session) in jobs {
            self.take_back(view, lease, session, "the cluster's disk is full");
        }
    }

    fn take_back(&mut self, view: &StateView, lease: LeaseId, session: SessionId, reason: &str) {
        self.release_lease(view, lease, reason);
        let revoke = v1::Revoke { lease: Some(lease.into()) };
        self.sessions.send(session, leader_message::Message::Revoke(revoke));
    }

    /// Takes back the jobs that hang, or that keep short jobs from a worker's live slots.
    pub(crate) fn take_back_jobs(&mut self, view: &StateView) {
        let now = view.time();
        for (lease, reason) in view.read(|state| self.planning.jobs_to_take_back(state, now)) {
            let Some(job) = view.read(|state| state.lease(lease).cloned()) else { continue };
            let worker = view.read(|state| state.session(job.session).map(|session| session.worker.clone()));
            tracing::warn!(%lease, corpus = %job.work.corpus(), worker, reason, "taking back a job");
            self.take_back(view, lease, job.session, reason);
        }
    }

    /// Ends the session of a worker that shuts down, and returns its jobs.
    fn close_session(&mut self, view: &StateView, session: SessionId) {
        if self.sessions.mark_ending(session) {
            let commands = view.read(|state| job::give_back_all(state, session));
            self.queue.extend(commands.into_iter().map(|command| (command, Origin::Driver)));
        }
    }

    /// Attaches a stream to its session, sends `Welcome`, and replies to the gRPC service.
    fn start_stream(
        &mut self,
        config: &Config,
        attached: Attached,
        Registration { hello, tenant }: Registration,
        to_worker: ToWorker,
        reply: oneshot::Sender<Result<Attached, Error>>,
    ) {
        let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let welcome = leader_message::Message::Welcome(v1::Welcome {
            session: Some(attached.session.into()),
            heartbeat_ms: ms(config.heartbeat),
            session_ttl_ms: ms(config.session_ttl),
            storage_url: config.storage_url.clone(),
            storage_marker: config.storage_marker.clone(),
            ..v1::Welcome::default() // the gRPC service adds the time and the members
        });
        self.work_stealing.attach(attached.session, hello.piece_format, tenant.clone());
        self.metrics.sessions.set_tenant(attached.session, tenant.clone());
        let archive_formats = hello.unpacker.map_or(0, |unpacker| unpacker.formats_version);
        self.metrics.sessions.set_archive_formats(attached.session, archive_formats);
        let capabilities = hello.capabilities.unwrap_or_default();
        self.metrics.sessions.set_feature(
            attached.session,
            WorkerFeature::IncrementalListing,
            capabilities.incremental,
        );
        self.metrics.sessions.set_feature(attached.session, WorkerFeature::YaraX, capabilities.yara_x);
        self.metrics.sessions.set_feature(attached.session, WorkerFeature::Conventions, capabilities.conventions);
        self.metrics.sessions.set_feature(attached.session, WorkerFeature::DatasetValues, capabilities.dataset_values);
        self.metrics.sessions.set_feature(attached.session, WorkerFeature::Containers, capabilities.containers);
        self.metrics.sessions.set_feature(attached.session, WorkerFeature::LargeFiles, capabilities.large_files);
        self.metrics.sessions.set_feature(
            attached.session,
            WorkerFeature::ScopedManifests,
            capabilities.scoped_manifests,
        );
        self.events.watches.attach(attached.session, tenant.clone(), capabilities.watches);
        self.planning.attach(attached.session, tenant, hello.unpacker.map(Into::into), capabilities);
        self.set_datasets(attached.session, hello.datasets);
        self.sessions.attach(attached, to_worker, Instant::now());
        self.sessions.send(attached.session, welcome);
        drop(reply.send(Ok(attached))); // if the stream broke, the worker resumes later
    }

    /// Records the datasets of a session's worker. Invalid names are skipped, because no corpus can use them.
    fn set_datasets(&mut self, session: SessionId, states: Option<v1::DatasetStates>) {
        let parse = |names: Vec<String>| names.into_iter().filter_map(|name| Name::new(name).ok()).collect();
        let datasets = states.map(|it| WorkerDatasets { ready: parse(it.ready), starting: parse(it.starting) });
        self.metrics.sessions.set_datasets(session, datasets.clone());
        self.work_stealing.set_datasets(session, datasets.clone());
        self.planning.set_datasets(session, datasets);
    }

    /// Handles a message from a worker.
    pub(crate) fn on_worker_message(&mut self, view: &StateView, from: Attached, message: worker_message::Message) {
        if !self.sessions.record_contact(from, Instant::now()) {
            return;
        }
        self.stalls.on_message(view, from.session, &message);
        match message {
            worker_message::Message::Ask(v1::Ask { jobs }) => self.add_credits(from.session, jobs),
            worker_message::Message::AskLive(v1::AskLive { jobs, withdraw }) => {
                let jobs = if withdraw { i32::MIN } else { i32::try_from(jobs).unwrap_or(i32::MAX) };
                self.sessions.add_live_credits(from.session, jobs);
                self.planning.wake();
            }
            worker_message::Message::Goodbye(v1::Goodbye {}) => self.close_session(view, from.session),
            worker_message::Message::JobStalled(stall) => {
                let now = view.time();
                view.read(|state| self.planning.record_stall(state, from.session, stall, now));
            }
            worker_message::Message::Activity(activity) => {
                view.read(|state| self.planning.record_activity(state, from.session, &activity));
            }
            worker_message::Message::Unpacker(unpacker) => {
                self.metrics.sessions.set_archive_formats(from.session, unpacker.formats_version);
                self.planning.announce(from.session, unpacker.into());
            }
            worker_message::Message::SurveyedDatasets(surveyed) => self.set_datasets(from.session, surveyed.states),
            worker_message::Message::Progress(report) => {
                view.read(|state| self.planning.record_progress(state, from.session, &report));
                view.read(|state| self.metrics.sessions.progress.report(state, from.session, &report));
            }
            worker_message::Message::PieceOffer(offer) => {
                let now = view.time();
                view.read(|state| self.work_stealing.on_offer(state, now, &mut self.sessions, from.session, offer));
            }
            worker_message::Message::PieceDone(done) => {
                let now = view.time();
                view.read(|state| self.work_stealing.on_done(state, now, &mut self.sessions, from.session, done));
            }
            worker_message::Message::Hints(hints) => {
                let (corpus, sender) =
                    (CorpusId(hints.corpus_id), Sender::Watch { stream: from, request: hints.request });
                let now = view.time();
                match view.read(|state| self.events.parse(state, now, from.session, hints)) {
                    Ok(changes) => self.enqueue_changes(view, corpus, changes, sender),
                    Err(error) => sender.answer(&mut self.sessions, Err(error)),
                }
            }
            worker_message::Message::WatchStatus(v1::WatchStatus { corpus_id, error }) => {
                self.events.watches.report(from.session, CorpusId(corpus_id), wire::truncate(error), view.time());
            }
            mut message => {
                if let worker_message::Message::AppendSegments(append) = &mut message {
                    let now = view.time();
                    let has_postponed = append.changes.as_ref().is_some_and(|changes| !changes.postponed.is_empty());
                    let lost = view.read(|state| {
                        append.is_tracked &= state.has_lifecycle();
                        let lost = self.changed.record(state, from.session, append, now);
                        lost.filter(|command| self.planning.is_readable(state, command))
                    });
                    self.queue.extend(lost.map(|command| (command, Origin::Driver)));
                    // The job may end before the next tick, and answers must have the count by then.
                    if has_postponed {
                        self.metrics.changing_files.replace(self.changed.backoff.count_postponed());
                    }
                }
                if let worker_message::Message::SettleListing(settle) = &message {
                    view.read(|state| self.events.record_result(state, from.session, settle));
                    let record = view.read(|state| self.planning.record_paths(state, from.session, settle));
                    self.queue.extend(record.map(|command| (command, Origin::Driver)));
                }
                let uncover = view.read(|state| super::hash_index::uncover_changed(state, from.session, &message));
                self.queue.extend(uncover.map(|command| (command, Origin::Driver)));
                if let Some(request) = wire::request(message) {
                    self.add_credits(from.session, request.credits);
                    self.enqueue_request(view, from, request);
                }
            }
        }
    }

    fn add_credits(&mut self, session: SessionId, jobs: u32) {
        if jobs > 0 {
            self.sessions.add_credits(session, jobs);
            self.planning.wake();
        }
    }

    fn enqueue_request(&mut self, view: &StateView, from: Attached, request: wire::Request) {
        let wire::Request { number, credits: _, cost_ms, command } = request;
        let applied = view.last_applied().map_or(0, |id| id.index);
        let checked = command.and_then(|(lease, mut command)| {
            let bytes = archives::limit_results(&mut command, MAX_COMMAND_BYTES);
            // Reject leases that do not exist yet. Lease IDs are predictable, and this ID could be granted to another
            // worker before the command is applied.
            if lease.index > view.read(|state| state.lease_index(applied)) {
                return Err(Rejection::LeaseNotLive.to_string());
            }
            view.read(|state| match state.lease(lease).map(|lease| lease.session) {
                Some(owner) if owner != from.session => Err(format!("lease {lease} belongs to session {owner}")),
                _ if bytes > MAX_COMMAND_BYTES => Err(Error::TooLarge.to_string()),
                _ if self.planning.is_premature(state, &command) => Err(Rejection::WrongWork.to_string()),
                // If the lease has ended, the state machine rejects the command when it is applied.
                _ => {
                    self.planning.record_cost(lease, cost_ms);
                    Ok(self.planning.accept(state, lease, command))
                }
            })
        });
        match checked {
            Ok(command) => {
                let looked_up = match command {
                    Command::SettleListing { lease, result: ListingResult::LookedUp } => Some(lease),
                    _ => None,
                };
                let enable = view.read(|state| self.planning.enable_gone_times(state, &command));
                self.queue.extend(enable.map(|enable| (enable, Origin::Driver)));
                self.queue.push_back((command, Origin::WorkerRequest { to: from, request: number, looked_up }));
            }
            Err(refusal) => self.respond(from, number, refusal),
        }
    }

    fn respond(&mut self, to: Attached, request: u64, refusal: String) {
        if self.sessions.is_attached(to) {
            self.sessions.send(to.session, leader_message::Message::Answer(v1::Answer { request, refusal }));
        }
    }

    /// Sends the queued messages to workers.
    pub(crate) fn flush(&mut self) {
        self.events.flush(&mut self.sessions);
        self.sessions.flush();
    }

    fn end_sessions(&mut self, sessions: impl IntoIterator<Item = SessionId>) {
        let sessions: Vec<_> = sessions.into_iter().filter(|id| self.sessions.mark_ending(*id)).collect();
        if !sessions.is_empty() {
            self.queue.push_back((Command::EndSessions { sessions }, Origin::Driver));
        }
    }

    /// Ends expired worker sessions, but only if a majority of voters has responded recently. Without that check, a
    /// stalled former leader could take work away from live workers.
    pub(crate) fn tick(&mut self, config: &Config, quorum_is_fresh: bool) {
        self.planning.wake(); // listings fall due and back-offs end with time alone
        if quorum_is_fresh {
            let expired = self.sessions.expired(Instant::now(), config.session_ttl);
            for session in &expired {
                tracing::warn!(%session, "session expired");
            }
            self.end_sessions(expired);
        }
    }

    /// Starts work stealing for idle workers.
    pub(crate) fn split_jobs(&mut self, view: &StateView) {
        let now = view.time();
        view.read(|state| self.work_stealing.tick(state, now, &mut self.sessions));
    }

    /// Queues commands to recheck missing files by listing or scanning them. Also queues the archive rescans and the
    /// versions for disabled rules that are due.
    pub(crate) fn recheck(&mut self, view: &StateView) {
        let now = view.time();
        if let Some(command) = view.read(|state| self.planning.recheck(state, now)) {
            self.queue.push_back((command, Origin::Driver));
        }
        let rescans = view.read(|state| self.planning.archive_rescans(state));
        self.queue.extend(rescans.into_iter().map(|command| (command, Origin::Driver)));
        let skips = view.read(|state| self.planning.skip_disabled_rules(state));
        self.queue.extend(skips.into_iter().map(|command| (command, Origin::Driver)));
    }

    /// Queues look-ups for the changed files whose backoff has ended, and for the unverified files whose jobs have
    /// ended. Corpora without events or verdicts wait for their next listing instead, which is requested if the backoff
    /// forgets a file first.
    pub(crate) fn look_up_postponed(&mut self, view: &StateView) {
        for corpus in self.changed.backoff.forget_unchanged(view.time()) {
            if view.read(|state| state.corpus(corpus).is_some_and(|corpus| !has_look_ups(corpus))) {
                self.queue.push_back((Command::Relist { corpus }, Origin::Driver));
            }
        }
        self.metrics.changing_files.replace(self.changed.backoff.count_postponed());
        let mut due = Vec::new();
        for (corpus, keys) in self.changed.backoff.take_due(view.time()) {
            // The postponed change may be an event's retry of an unreadable file. Storing the file ends these look-ups,
            // so one retry cannot cause the next.
            due.push((corpus, Check::LookUp { keys, is_event: true }));
        }
        due.extend(view.read(|state| self.changed.unverified.take_due(state)));
        for (corpus, check) in due {
            match check {
                Check::LookUp { keys, is_event } => {
                    if view.read(|state| state.corpus(corpus).is_some_and(has_look_ups)) {
                        let changes = Changes { keys, relist: false };
                        self.enqueue_changes(view, corpus, changes, Sender::Leader { is_event });
                    }
                }
                Check::List => self.events.record_loss(corpus),
            }
        }
    }

    /// Assigns workers to watch corpora for file changes, and updates the status of each corpus that has an event
    /// source. Also queues the listings that are due ahead of schedule.
    pub(crate) fn update_watches(&mut self, view: &StateView) {
        let now = view.time();
        let relists = view.read(|state| self.events.tick(state, now, &mut self.sessions, &self.metrics.events));
        self.queue.extend(relists.into_iter().map(|command| (command, Origin::Driver)));
    }

    /// Finds the work that is due and has not advanced.
    pub(crate) fn report_stalls(&mut self, view: &StateView) {
        self.stalls.tick(view, self.events.ready(), &self.metrics.sessions.stalls);
    }

    /// Aborts the moves that have kept a tenant frozen or draining for too long.
    pub(crate) fn abort_stalled_moves(&mut self, view: &StateView) {
        let now = view.time();
        for (command, action) in view.read(|state| self.stalled_moves.take_due(state, now)) {
            let (reply, _) = oneshot::channel(); // if a handoff is committed first, the abort is rejected
            self.queue.push_back((command, Origin::Caller { action: Some(Box::new(action)), reply }));
        }
    }

    /// Builds the next log entry. It contains queued commands, and grants that assign jobs to free worker slots.
    pub(crate) fn next_proposal(&mut self, view: &StateView) -> Option<Proposal> {
        let mut batch = Batch::default();
        let mut bytes = 0;
        while batch.commands.len() < MAX_COMMANDS
            && let Some((command, origin)) = self.queue.pop_front_if(|(command, _)| {
                bytes += command.encoded_size();
                // The first command always fits, or one above the entry's limit would block the queue.
                bytes <= MAX_ENTRY_BYTES || batch.commands.is_empty()
            })
        {
            batch.push(command, origin);
        }
        let at = view.time();
        if let Some(command) = view.read(|state| self.planning.enable_identities(state)) {
            batch.push(command, Origin::Driver);
        }
        if let Some(command) = view.read(|state| self.planning.enable_lifecycle(state)) {
            batch.push(command, Origin::Driver);
        }
        if let Some(command) = view.read(|state| self.planning.enable_effects(state)) {
            batch.push(command, Origin::Driver);
        }
        if let Some(command) = view.read(|state| self.planning.enable_verdict_times(state)) {
            batch.push(command, Origin::Driver);
        }
        if let Some(command) = view.read(|state| self.planning.enable_large_merges(state)) {
            batch.push(command, Origin::Driver);
        }
        if !self.is_disk_full {
            self.plan_jobs(view, at, &mut batch);
        }
        if batch.commands.is_empty() {
            return None;
        }
        let actions = batch.take_actions();
        let entry = LogEntry { at, commands: batch.commands, actions };
        Some(Proposal { term: self.term, entry, origins: batch.origins })
    }

    /// Adds the grants to `batch`, after the commands that decide which jobs are needed.
    fn plan_jobs(&mut self, view: &StateView, at: Timestamp, batch: &mut Batch) {
        for command in view.read(|state| self.planning.raise_formats(state, at)) {
            batch.push(command, Origin::Driver);
        }
        for command in view.read(|state| self.planning.start_advances(state, at)) {
            batch.push(command, Origin::Driver);
        }
        self.planning.want_look_ups(self.events.ready());
        for (command, grants) in view.read(|state| self.planning.plan(state, at, &mut self.sessions)) {
            if let Some(enable) = view.read(|state| self.planning.enable_live_lane(state, &grants)) {
                batch.push(enable, Origin::Driver);
            }
            batch.push(command, Origin::Grants(grants));
        }
    }

    /// Handles the events from an applied log entry that this leader proposed in the current term.
    pub(crate) fn on_applied(
        &mut self,
        view: &StateView,
        config: &Config,
        origins: Vec<Origin>,
        applied: Applied,
        submitted_at: Instant,
    ) {
        self.planning.wake();
        view.read(|state| applied.events.iter().flatten().for_each(|event| self.planning.on_event(state, event)));
        self.stalls.on_events(view, applied.events.iter().flatten());
        let grants = origins.iter().any(|origin| matches!(origin, Origin::Grants(_)));
        self.metrics.record_applied(submitted_at.elapsed(), grants);
        for (origin, events) in origins.into_iter().zip(applied.events) {
            // Record the look-up's success before handling the events. They end the lease, which would mark a look-up
            // that is still running as failed.
            if let Origin::WorkerRequest { looked_up: Some(lease), .. } = origin
                && refusal(&events).is_empty()
            {
                view.read(|state| self.events.end_look_up(state, lease, true));
            }
            for event in &events {
                self.on_event(view, event);
            }
            let moves_tenants = matches!(origin, Origin::Caller { .. }) && view.read(|state| state.site().is_some());
            let ends_jobs = |event: &Event| {
                matches!(event, Event::RulesetPut { .. } | Event::CorpusDeleted { .. } | Event::CorpusSuspended { .. })
            };
            if moves_tenants || events.iter().any(ends_jobs) {
                self.revoke_ended_leases(&events);
            }
            match origin {
                Origin::Caller { reply, .. } => {
                    drop(reply.send(Ok(events))); // the caller may have disconnected
                }
                Origin::Relist { corpus, keys, sender } => match refusal(&events).is_empty() {
                    true => self.enqueue_changes(view, corpus, Changes { keys, relist: false }, sender),
                    false => sender.answer(&mut self.sessions, Err(HintError::Inactive)),
                },
                Origin::WorkerRequest { to, request, .. } => {
                    self.record_throughput(view, to.session, &events);
                    self.respond(to, request, refusal(&events));
                }
                Origin::OpenSession { stream, worker: registration, to_worker, reply } => match opened_session(&events)
                {
                    Some(session) => {
                        let v1::Hello { worker, program_version, .. } = &registration.hello;
                        tracing::info!(%session, worker, program_version, "session opened");
                        self.start_stream(config, Attached { session, stream }, *registration, to_worker, reply);
                    }
                    None => drop(reply.send(Err(Error::Interrupted))), // invalid name, which the service already checks
                },
                Origin::Grants(grants) => self.deliver(view, &grants, &events),
                Origin::Driver => {}
            }
        }
    }

    /// Asks workers to cancel the jobs whose leases were ended by a client's command or a new ruleset version. If a
    /// worker misses the message, it finishes the job and its result is rejected.
    fn revoke_ended_leases(&mut self, events: &[Event]) {
        for event in events {
            if let Event::LeaseEnded { lease, session } = event {
                let revoke = v1::Revoke { lease: Some((*lease).into()) };
                self.sessions.send(*session, leader_message::Message::Revoke(revoke));
            }
        }
    }

    /// Sends job assignments (grants) to workers.
    ///
    /// If the state machine rejected a grant, restores the worker's request for a job, because the worker will not ask
    /// again. The same applies to a scan that has just come to need an engine, archive formats or a dataset that the
    /// worker lacks. Its lease is released.
    fn deliver(&mut self, view: &StateView, grants: &[Grant], events: &[Event]) {
        // There is one event per grant, or a single rejection of all.
        for (position, grant) in grants.iter().enumerate() {
            let lease = match events.get(position) {
                Some(Event::LeaseGranted { lease, .. }) => Some(*lease),
                _ => None,
            };
            let in_live_slot = self.planning.is_for_live_slot(grant);
            let message = view.read(|state| {
                self.planning.on_grant_applied(state, grant, lease);
                let lease = lease?;
                if self.planning.is_unfit_for(state, lease) {
                    self.queue.push_back((Command::SettleAttempt { lease, results: Vec::new() }, Origin::Driver));
                    return None;
                }
                self.grant_message(state, grant.work.corpus(), lease)
            });
            match message {
                Some(message) => {
                    self.sessions
                        .send(grant.session, leader_message::Message::Grant(v1::Grant { in_live_slot, ..message }));
                }
                None if in_live_slot => self.sessions.add_live_credits(grant.session, 1),
                None => self.add_credits(grant.session, 1),
            }
        }
    }

    /// Builds the grant message for a lease, including data from the leader's in-memory state. Returns `None` if the
    /// lease has just ended.
    fn grant_message(&mut self, state: &State, corpus: CorpusId, lease: LeaseId) -> Option<v1::Grant> {
        let mut message = job::grant(state, lease)?;
        let prepare_discovery = |reference: &mut v1::CorpusRef, is_listing| {
            reference.backoff = self.changed.backoff.for_job(state, corpus, is_listing, state.now());
            reference.backup_urls.clone_from(&self.backup_urls);
        };
        match message.job.as_mut()? {
            v1::grant::Job::List(job) => {
                prepare_discovery(job.corpus.as_mut()?, true);
                job.confirm_only = self.planning.is_confirm_only(corpus);
                job.may_split = self.planning.supports_scale(state);
            }
            v1::grant::Job::ListRange(job) => {
                prepare_discovery(job.corpus.as_mut()?, true);
                job.confirm_only = self.planning.is_confirm_only(corpus);
            }
            v1::grant::Job::LookUp(job) => {
                prepare_discovery(job.corpus.as_mut()?, false);
                self.events.start_look_up(state, corpus, lease, job);
            }
            v1::grant::Job::Index(job) => self.planning.restrict_index_job(state, lease, job),
            v1::grant::Job::Scan(job) => {
                self.planning.start_scan(state, lease);
                self.planning.restrict_scan_job(state, job);
                self.changed.add_earlier_findings(state, lease, job);
            }
            v1::grant::Job::Compact(_) => {}
        }
        Some(message)
    }

    /// Adds a scanned segment to the session's throughput metrics. The segment counts once, even if several rulesets
    /// scanned it.
    fn record_throughput(&self, view: &StateView, session: SessionId, events: &[Event]) {
        let done = events.iter().find_map(|event| match event {
            Event::SegmentDone { corpus, segment, .. } => Some((*corpus, *segment)),
            _ => None,
        });
        let size = |state: &State| {
            let (corpus, segment) = done?;
            let segment = state.corpus(corpus)?.segment(segment)?;
            Some((u64::from(segment.files), segment.bytes))
        };
        if let Some((files, bytes)) = view.read(size) {
            self.metrics.sessions.record(session, files, bytes);
        }
    }

    /// Logs an event, updates metrics, and cleans up after an ended session.
    fn on_event(&mut self, view: &StateView, event: &Event) {
        self.metrics.record_event(event);
        if matches!(event, Event::AttemptFailed { .. } | Event::SessionEnded { .. }) {
            let protect = view.read(|state| self.planning.protect_findings(state));
            self.queue.extend(protect.map(|command| (command, Origin::Driver)));
        }
        match event {
            Event::SessionEnded { session } => {
                self.sessions.remove(*session);
                self.work_stealing.remove(*session);
                self.metrics.sessions.remove(*session);
            }
            Event::LeaseEnded { lease, .. } if self.events.is_look_up(*lease) => {
                view.read(|state| self.events.end_look_up(state, *lease, false));
            }
            Event::SegmentsMerged { corpus, segment, sources, omitted } => {
                tracing::info!(%corpus, %segment, sources, omitted, "segments merged");
            }
            Event::SegmentsDropped { corpus, segments, files } => {
                tracing::info!(%corpus, segments, files, "expired segments dropped");
            }
            Event::SegmentsAdvanced { corpus, ruleset, from, to, segments } => {
                tracing::info!(%corpus, %ruleset, %from, %to, segments, "segments advanced without jobs");
            }
            Event::CompactionFailed { corpus } => {
                let reason = view.read(|state| state.corpus(*corpus)?.compaction.last_error.clone());
                tracing::warn!(%corpus, reason, "compaction failed");
            }
            Event::AttemptFailed { corpus, segment, ruleset, .. } => {
                let attempts = view.read(|state| Some(state.coverage(*corpus, *ruleset)?.attempts_of(*segment)));
                let reason = attempts.and_then(|attempts| attempts.last_error).unwrap_or_default();
                tracing::warn!(%corpus, %segment, %ruleset, reason, "scan attempt failed");
            }
            Event::SegmentAbandoned { corpus, segment, ruleset, version } => {
                tracing::error!(%corpus, %segment, %ruleset, %version, "segment abandoned after repeated failures");
            }
            Event::RulesetPut { ruleset, version, created: true } => {
                tracing::info!(%ruleset, %version, "ruleset version created");
            }
            Event::CorpusPut { corpus, created: true } => tracing::info!(%corpus, "corpus created"),
            Event::RescanScheduled { corpus, ruleset, segments: segments @ 1.. } => {
                tracing::info!(%corpus, %ruleset, segments, "rescan scheduled");
            }
            Event::HuntDeleted { corpus, ruleset } => {
                tracing::info!(%corpus, %ruleset, "hunt deleted")
            }
            Event::VersionDeleted { ruleset, version } => {
                tracing::info!(%ruleset, %version, "expired ruleset version deleted")
            }
            Event::CorpusSuspended { corpus } => {
                tracing::warn!(%corpus, "corpus suspended: its location is not approved")
            }
            Event::CorpusResumed { corpus } => tracing::info!(%corpus, "corpus resumed"),
            Event::CorpusDeleted { corpus } => tracing::info!(%corpus, "corpus deleted"),
            Event::ShareSet { tenant } => tracing::info!(%tenant, "fair share changed"),
            Event::TenancyChanged { tenant } => {
                if let Some(tenancy) = view.read(|state| state.tenancy(tenant).cloned()) {
                    let (epoch, move_epoch) = (tenancy.epoch, tenancy.move_epoch);
                    tracing::info!(%tenant, phase = %tenancy.phase, epoch, move_epoch, "tenancy changed");
                }
            }
            Event::CorpusPut { .. }
            | Event::RulesetPut { .. }
            | Event::RulesetStateSet { .. }
            | Event::SessionOpened { .. }
            | Event::LeaseGranted { .. }
            | Event::LeaseEnded { .. }
            | Event::SegmentDone { .. }
            | Event::SegmentsAppended { .. }
            | Event::ListingSettled { .. }
            | Event::NodeAllocated { .. }
            | Event::RescanScheduled { .. }
            | Event::DatasetsUpdated { .. }
            | Event::ReplayQueued { .. }
            | Event::Rejected { .. } => {}
        }
    }
}

fn opened_session(events: &[Event]) -> Option<SessionId> {
    events.iter().find_map(|event| match event {
        Event::SessionOpened { session } => Some(*session),
        _ => None,
    })
}
