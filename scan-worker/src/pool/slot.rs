//! A slot: the thread that sends batches to a scanner process, collects its results and handles its failures.

use std::{
    collections::{BTreeSet, VecDeque},
    fs::File,
    mem,
    sync::Arc,
    time::Duration,
};

use scanner::{
    Launcher, Process,
    wire::{self, FileToScan, LoadPart, ProgramId, Received, Reply, Request, ScanOutcome},
};
use supervision::{Action, Event, ExitCause, Limits, RetryDecision, retry_decisions};
use tokio::time::Instant;
use tracing::{debug, error, info, warn};
use types::{Digest, Exception, FileOrdinal};

use super::{
    Costs, Next, Queue,
    meter::BillingInterval,
    plan::PassTarget,
    program::Program,
    scanners::{IdleScanners, LoadedPrograms, Scanner},
    task::{Batch, FileOutcome, FileResult, Task},
};
use crate::{
    metrics::{Metrics, RestartReason},
    origin::OpenError,
};

/// Maximum number of batches in flight. Pipelining keeps the scanner from waiting for its next batch.
const MAX_BATCHES_IN_FLIGHT: usize = 3;
/// Limit on the bytes in flight, so that large files do not queue up here while another slot is idle.
const MAX_BYTES_IN_FLIGHT: u64 = 6 << 20;
/// Target duration of a batch, estimated from the previous one. Files in flight cannot move to another scanner or
/// worker, and with slow rules a full batch would take minutes.
const TARGET_BATCH_US: u64 = 50_000;
/// Weight of the first batch, in scanned bytes, while the speed of the rules is unknown.
const FIRST_BATCH_WEIGHT: u64 = 256 << 10;
/// Interval at which a busy slot checks its scanner's progress and whether it should stop.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Number of consecutive scanner deaths, with no file to blame, after which the slot fails its tasks.
const MAX_CONSECUTIVE_FAILURES: u32 = 5;

/// A thread and its scanners, one per tenant. It feeds one scanner at a time.
pub(super) struct Slot {
    queue: Arc<Queue>,
    launcher: Launcher,
    metrics: Metrics,
    costs: Arc<Costs>,
    limits: Limits,
    born: Instant,
    /// The active scanner.
    scanner: Scanner,
    idle: IdleScanners,
    /// Files in flight, in the order sent.
    flight: VecDeque<InFlight>,
    /// A batch that was taken from the queue but cannot be sent yet.
    waiting: Option<Batch>,
    /// The program that is being compiled for `waiting`.
    loading: Option<ProgramId>,
    /// Maximum weight of the next batch.
    batch_weight: u64,
    billing: BillingInterval,
}

struct InFlight {
    sequence: u64,
    task: Arc<Task>,
    pass: usize,
    pass_targets: Arc<[PassTarget]>,
    program: Arc<Program>,
    file: FileOrdinal,
    open: Arc<File>,
    suspect: bool,
    /// Whether this is the first file of its batch.
    begins_batch: bool,
}

impl Slot {
    pub(super) fn new(
        queue: Arc<Queue>,
        launcher: Launcher,
        limits: Limits,
        metrics: Metrics,
        costs: Arc<Costs>,
    ) -> Self {
        Self {
            queue,
            launcher,
            metrics,
            costs,
            limits,
            born: Instant::now(),
            scanner: Scanner::new(None, limits),
            idle: IdleScanners::default(),
            flight: VecDeque::new(),
            waiting: None,
            loading: None,
            batch_weight: FIRST_BATCH_WEIGHT,
            billing: BillingInterval::default(),
        }
    }

    pub(super) fn run(mut self) {
        while !self.queue.is_stopping() {
            self.take_work();
            if self.waiting.is_some() && self.scanner.process.is_none() {
                self.start_scanner();
            } else if self.scanner.process.is_some() {
                self.exchange();
            }
        }
        if let Some(process) = self.scanner.process.take() {
            self.scanner.life.on_event(self.born.elapsed(), Event::StopRequested);
            // The results of running scans are no longer needed.
            process.stop(if self.is_idle() { self.limits.stop_timeout } else { Duration::ZERO });
        }
        self.idle.stop();
    }

    fn is_idle(&self) -> bool {
        self.flight.is_empty() && self.loading.is_none()
    }

    /// Charges the time since the last call, then starts charging the task whose files are next. Call it after every
    /// wait, before results can finish that task.
    fn charge(&mut self) {
        let task = self.flight.front().map(|file| &file.task).or(self.waiting.as_ref().map(|batch| &batch.task));
        self.billing.switch_to(task.map(|task| &task.owner.meter), Instant::now());
    }

    /// Fills the scanner's pipeline with available work. Blocks for work if the slot is idle.
    fn take_work(&mut self) {
        self.charge();
        loop {
            if self.waiting.is_none() {
                if !self.has_capacity() {
                    return;
                }
                match self.queue.next(self.is_idle(), self.batch_weight) {
                    Next::Batch(batch) => self.waiting = Some(batch),
                    Next::Nothing | Next::Stop => return,
                }
                self.charge();
            }
            if !self.switch_tenant() || self.scanner.process.is_none() || !self.send_waiting() {
                return;
            }
        }
    }

    /// Switches to the scanner of the waiting batch's tenant. Returns `false` if another tenant's scanner is still
    /// busy.
    fn switch_tenant(&mut self) -> bool {
        let Some(tenant) = self.waiting.as_ref().map(|batch| batch.task.owner.tenant.clone()) else { return true };
        if self.scanner.tenant.as_ref() == Some(&tenant) {
            return true;
        }
        if !self.is_idle() {
            return false;
        }
        let next = self.idle.take(&tenant).unwrap_or_else(|| Scanner::new(Some(tenant), self.limits));
        self.idle.park(mem::replace(&mut self.scanner, next), self.launcher.sandbox.memory_limit_bytes);
        true
    }

    fn has_capacity(&self) -> bool {
        let alone = self.flight.front().is_some_and(|file| file.suspect);
        let batches = self.flight.iter().filter(|file| file.begins_batch).count();
        let bytes: u64 = self.flight.iter().map(|file| file.task.files.size(file.file)).sum();
        self.is_idle() || (!alone && batches < MAX_BATCHES_IN_FLIGHT && bytes < MAX_BYTES_IN_FLIGHT)
    }

    /// Sends the waiting batch, or its rules if they are not loaded. Returns `false` if the slot must wait for a reply.
    fn send_waiting(&mut self) -> bool {
        if self.loading.is_some() {
            return false;
        }
        let Some(batch) = self.waiting.take() else { return true };
        let Some(program) = self.scanner.loaded.find(&batch.program.key()) else {
            // Compile with no files in flight, so that a crash can be attributed to the rules.
            if self.flight.is_empty() {
                self.send_rules(&batch.program);
            }
            self.waiting = Some(batch);
            return false;
        };
        if batch.isolated && !self.flight.is_empty() {
            self.waiting = Some(batch);
            return false;
        }
        let alone = batch.isolated;
        self.send_files(program, batch);
        !alone
    }

    fn send_rules(&mut self, program: &Program) {
        let (id, dropped) = self.scanner.loaded.insert(program);
        let part = |part: &Arc<super::Part>| LoadPart { name: part.name.clone(), units: part.units.snapshot().1 };
        let parts = program.parts.iter().map(part).collect();
        for program in dropped {
            self.queue_request(&Request::Unload { program }, Vec::new());
        }
        self.queue_request(&Request::Load { program: id, parts, prefilter: self.launcher.prefilter }, Vec::new());
        self.loading = Some(id);
        self.batch_weight = FIRST_BATCH_WEIGHT;
        self.scanner.life.on_event(self.born.elapsed(), Event::SentRules);
    }

    fn send_files(&mut self, program: ProgramId, batch: Batch) {
        let Batch { task, pass, pass_targets, program: scanned_with, files, isolated } = batch;
        let mut wanted = Vec::with_capacity(files.len());
        let mut descriptors = Vec::with_capacity(files.len());
        let mut answers = Vec::new();
        let (mut transient_failure, mut unopened) = (None, Vec::new());
        let mut open = task.files.opener(&files);
        for file in files {
            if transient_failure.is_some() {
                unopened.push(file);
                continue;
            }
            match open(file) {
                Ok(open) => {
                    let open = Arc::new(open);
                    self.scanner.last_sequence += 1;
                    let sequence = self.scanner.last_sequence;
                    wanted.push(FileToScan {
                        sequence,
                        size: task.files.size(file),
                        hash: task.files.hash_policy(file),
                        enrichment: task.files.enrichment(file),
                        owner: wire::owner_of(&open),
                        path: task.files.path(file),
                    });
                    descriptors.push(Arc::clone(&open));
                    let (task, pass_targets) = (Arc::clone(&task), Arc::clone(&pass_targets));
                    let begins_batch = wanted.len() == 1;
                    self.flight.push_back(InFlight {
                        sequence,
                        task,
                        pass,
                        pass_targets,
                        program: Arc::clone(&scanned_with),
                        file,
                        open,
                        suspect: isolated,
                        begins_batch,
                    });
                }
                Err(OpenError::Transient(reason)) => {
                    transient_failure = Some(reason);
                    unopened.push(file);
                }
                Err(OpenError::Outcome(exception)) => {
                    answers.push(FileResult {
                        file,
                        pass_targets: Arc::clone(&pass_targets),
                        outcome: FileOutcome::Excepted(exception),
                    });
                }
            }
        }
        drop(open);
        if !wanted.is_empty() {
            self.queue_request(&Request::Scan { program, files: wanted }, descriptors);
            self.scanner.life.on_event(self.born.elapsed(), Event::SentFiles);
        }
        self.charge();
        if let Some(reason) = transient_failure {
            task.fail_transient(format!("the corpus cannot be read: {reason}"));
            task.requeue(pass, unopened);
            self.queue.task_changed(&task);
        }
        if !answers.is_empty() {
            task.record_results(pass, answers);
            self.queue.task_changed(&task);
        }
    }

    fn queue_request(&mut self, request: &Request, descriptors: Vec<Arc<File>>) {
        let Some(process) = &mut self.scanner.process else { return };
        if let Err(error) = process.connection.queue(request, descriptors) {
            // Should be unreachable. The scanner would miss a frame, so it must be killed.
            error!(%error, "a request to a scanner cannot be written");
            process.kill();
        }
    }

    /// Starts the scanner, or sleeps if its restart backoff has not elapsed.
    fn start_scanner(&mut self) {
        let now = self.born.elapsed();
        if !self.scanner.life.on_event(now, Event::WorkAvailable).contains(&Action::Start) {
            let pause = self.scanner.life.deadline().map_or(POLL_INTERVAL, |deadline| deadline.saturating_sub(now));
            std::thread::sleep(pause.min(POLL_INTERVAL));
            return;
        }
        match Process::start(&self.launcher) {
            Ok(process) => {
                debug!(scanner = process.id(), "scanner started");
                self.scanner.process = Some(process);
                self.scanner.loaded = LoadedPrograms::default();
                (self.scanner.last_sequence, self.scanner.seen_progress) = (0, 0);
                self.scanner.life.on_event(self.born.elapsed(), Event::Started);
            }
            Err(error) => {
                let cause = std::error::Error::source(&error).map(ToString::to_string).unwrap_or_default();
                let reason = format!("{error}: {cause}");
                self.scanner.life.on_event(self.born.elapsed(), Event::StartFailed);
                self.metrics.record_restart(RestartReason::Failed);
                let tasks: Vec<_> = self.waiting.iter().map(|batch| Arc::clone(&batch.task)).collect();
                self.hinder_if_hopeless(&tasks, &reason);
            }
        }
    }

    /// Flushes requests, waits briefly, handles replies and checks for timeouts.
    fn exchange(&mut self) {
        let now = self.born.elapsed();
        let Some(process) = &mut self.scanner.process else { return };
        let deadline = self.scanner.life.deadline().map_or(POLL_INTERVAL, |deadline| deadline.saturating_sub(now));
        let waited = process.connection.flush().and_then(|()| {
            // With nothing in flight there is no reply to wait for; the next work comes from the queue.
            if self.flight.is_empty() && self.loading.is_none() {
                Ok(())
            } else {
                process.wait(deadline.min(POLL_INTERVAL))
            }
        });
        self.charge();
        let mut alive = waited.is_ok();
        loop {
            let Some(process) = &mut self.scanner.process else { return };
            match process.connection.receive::<Reply>() {
                Ok(Received::Frame(Reply::Scanned { results, engine_us, false_negatives, costs })) => {
                    self.metrics.record_engine_time(Duration::from_micros(engine_us));
                    let weights = self.flight.iter().take(results.len()).map(|file| file.task.files.weight(file.file));
                    self.batch_weight =
                        weights.fold(0, u64::saturating_add).saturating_mul(TARGET_BATCH_US) / engine_us.max(1);
                    // Costs are recorded only with the prefilter. Without it, every rule runs on every file.
                    if let (Some(first), true) = (self.flight.front(), self.launcher.prefilter) {
                        self.costs.record(&first.program, results.len(), &costs);
                    }
                    false_negatives.iter().for_each(|missed| self.take_missed(missed));
                    self.take_answers(results);
                }
                Ok(Received::Frame(Reply::Loaded { program, failures })) => self.take_loaded(program, &failures),
                Ok(Received::Nothing) => break,
                Ok(Received::Closed) => {
                    alive = false;
                    break;
                }
                Err(error) => {
                    warn!(error = %error, "a scanner answers nonsense");
                    alive = false;
                    break;
                }
            }
        }
        if alive {
            self.look();
        } else {
            self.bury();
        }
    }

    /// Checks the scanner's progress and kills it if it hangs.
    fn look(&mut self) {
        let now = self.born.elapsed();
        let Some(process) = &mut self.scanner.process else { return };
        let progress = process.progress.last();
        if progress != self.scanner.seen_progress {
            self.scanner.seen_progress = progress;
            if !self.flight.is_empty() {
                self.scanner.life.on_event(now, Event::Progressed);
            }
        }
        if self.scanner.life.tick(now).contains(&Action::Kill) {
            process.kill();
            self.bury();
        }
    }

    fn take_loaded(&mut self, program: ProgramId, failures: &[wire::CompileFailure]) {
        if self.loading != Some(program) {
            return;
        }
        self.loading = None;
        self.scanner.life.on_event(self.born.elapsed(), Event::Progressed);
        self.scanner.life.on_event(self.born.elapsed(), Event::Drained);
        if failures.is_empty() {
            return;
        }
        self.scanner.loaded.remove(program);
        if let Some(batch) = self.waiting.take() {
            let task = Arc::clone(&batch.task);
            task.rules_failed(batch, failures);
            self.queue.task_changed(&task);
        }
    }

    /// Handles a prefilter false negative. The unit now runs on every file here, and `job::false_negatives` informs the other
    /// workers.
    fn take_missed(&self, missed: &wire::FalseNegative) {
        let wire::FalseNegative { part, unit, rule, sequence } = missed;
        let Some(file) = self.flight.iter().find(|file| file.sequence == *sequence) else { return };
        let path = file.task.files.path(file.file);
        let Some(part) = file.program.parts.get(*part) else { return };
        error!(
            ruleset = part.name, rule, %unit, file = %String::from_utf8_lossy(&path),
            "the proof that this rule cannot match this file is wrong; the rule runs on every file now"
        );
        self.metrics.record_false_negative();
        part.units.disable_prefilter(&BTreeSet::from([*unit]));
    }

    fn take_answers(&mut self, answers: Vec<wire::FileResult>) {
        let mut grouped: Vec<(Arc<Task>, usize, Vec<FileResult>)> = Vec::new();
        for wire::FileResult { sequence, outcome: verdict } in answers {
            let Some(file) = self.flight.pop_front_if(|file| file.sequence == sequence) else {
                warn!(sequence, "an answer that nobody waits for");
                continue;
            };
            let InFlight { task, pass, pass_targets, file, open, .. } = file;
            let fate = judge(&task, file, &open, verdict);
            let answer = FileResult { file, pass_targets, outcome: fate };
            match grouped.last_mut() {
                Some((last_task, last_pass, answers)) if *last_pass == pass && Arc::ptr_eq(last_task, &task) => {
                    answers.push(answer);
                }
                _ => grouped.push((task, pass, vec![answer])),
            }
        }
        let seen = if self.flight.is_empty() { Event::Drained } else { Event::Progressed };
        self.scanner.life.on_event(self.born.elapsed(), Event::Progressed);
        self.scanner.life.on_event(self.born.elapsed(), seen);
        for (task, pass, answers) in grouped {
            task.record_results(pass, answers);
            self.queue.task_changed(&task);
        }
    }

    /// Reaps a dead scanner and decides what to do with its unfinished work.
    fn bury(&mut self) {
        let Some(mut process) = self.scanner.process.take() else { return };
        let at = process.progress.last();
        let scanner = process.id();
        process.kill(); // it may only have closed its socket
        let how = process.reap();
        let actions = self.scanner.life.on_event(self.born.elapsed(), Event::Exited);
        let death = if actions.contains(&Action::Died(ExitCause::Hung)) { ExitCause::Hung } else { ExitCause::Crashed };
        self.metrics.record_restart(match death {
            ExitCause::Hung => RestartReason::Hung,
            ExitCause::Crashed => RestartReason::Crashed,
        });
        let flight = mem::take(&mut self.flight);
        let in_flight: Vec<_> = flight
            .iter()
            .map(|file| supervision::InFlight { sequence: file.sequence, suspect: file.suspect })
            .collect();
        let tasks: Vec<_> = flight.iter().map(|file| Arc::clone(&file.task)).collect();
        for (file, outcome) in flight.into_iter().zip(retry_decisions(death, at, &in_flight)) {
            self.decide(scanner, &how, file, outcome);
        }
        if self.loading.take().is_some() {
            let how = match death {
                ExitCause::Hung => "it takes too long".to_owned(),
                ExitCause::Crashed => format!("the scanner died, {how}"),
            };
            warn!(scanner, how, "scanner died compiling rules");
            if let Some(batch) = self.waiting.take() {
                let task = Arc::clone(&batch.task);
                task.load_crashed(batch, &how);
                self.queue.task_changed(&task);
            }
        } else if !in_flight.iter().any(|file| file.sequence == at) {
            info!(scanner, how, "scanner died at no file");
            self.hinder_if_hopeless(&tasks, &format!("scanners die before they begin: {how}"));
        }
    }

    fn decide(&self, scanner: u32, how: &str, file: InFlight, outcome: RetryDecision) {
        let InFlight { task, pass, pass_targets, file, open, .. } = file;
        let path = || String::from_utf8_lossy(&task.files.path(file)).into_owned();
        match outcome {
            RetryDecision::Resend => task.requeue(pass, vec![file]),
            // Truncating a mapped file crashes the scanner. Such a file counts as gone, not as crashed.
            RetryDecision::RetryIsolated | RetryDecision::Excepted(_) if !task.files.is_unchanged(file, &open) => {
                let outcome = FileOutcome::Excepted(Exception::Gone);
                task.record_results(pass, vec![FileResult { file, pass_targets, outcome }]);
            }
            RetryDecision::RetryIsolated => {
                info!(scanner, how, path = path(), "scanner died at a file; it is tried once more alone");
                task.retry_isolated(pass, file);
            }
            RetryDecision::Excepted(exception) => {
                warn!(scanner, how, path = path(), %exception, "file has no answer");
                task.record_results(
                    pass,
                    vec![FileResult { file, pass_targets, outcome: FileOutcome::Excepted(exception) }],
                );
            }
        }
        self.queue.task_changed(&task);
    }

    /// Ends the slot's tasks with a transient failure if its scanners keep dying with no file to blame.
    fn hinder_if_hopeless(&mut self, tasks: &[Arc<Task>], reason: &str) {
        if self.scanner.life.consecutive_failures() < MAX_CONSECUTIVE_FAILURES {
            return;
        }
        error!(deaths = self.scanner.life.consecutive_failures(), reason, "scanners do not work here");
        for task in tasks {
            task.fail_transient(reason.to_owned());
            self.queue.task_changed(task);
        }
        if let Some(Batch { task, pass, files, .. }) = self.waiting.take() {
            task.requeue(pass, files);
            self.queue.task_changed(&task);
        }
    }
}

/// Converts a scanner's verdict to an outcome. The file is `gone` if it has changed since it was listed.
fn judge(task: &Task, file: FileOrdinal, open: &File, verdict: ScanOutcome) -> FileOutcome {
    if !task.files.is_unchanged(file, open) {
        return FileOutcome::Excepted(Exception::Gone);
    }
    match verdict {
        // Use the listed size, because receipts sum those.
        ScanOutcome::Scanned { size: _, sha256, hits, rule_failures, output: _ } => {
            let (bytes, sha256) = (task.files.size(file), sha256.map(Digest::from_bytes));
            FileOutcome::Scanned { bytes, sha256, hits, rule_failures }
        }
        ScanOutcome::TimedOut => FileOutcome::Excepted(Exception::TimedOut),
        ScanOutcome::Unreadable => FileOutcome::Excepted(Exception::Unreadable),
        ScanOutcome::Failed { message } => {
            let path = task.files.path(file);
            warn!(path = %String::from_utf8_lossy(&path), reason = message, "the engine gave up on a file");
            FileOutcome::Excepted(Exception::Crashed)
        }
    }
}
