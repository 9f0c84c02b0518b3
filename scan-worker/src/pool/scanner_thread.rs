//! The thread that feeds batches from the queue to a scanner, and records the results in their tasks.
//!
//! [`scanner::driver`] talks to the process and detects crashes and hangs.

use std::{collections::BTreeSet, mem, sync::Arc, time::Duration};

use download::{Reservation, Usage};
use scanner::{
    Launcher,
    driver::{Event, Exit, ExitCause, Limits, RetryDecision, ScanInput, ScannedFile, WatchedFile},
    wire::{self, HashPolicy, LoadPart, ProgramId, ScanOutcome},
};
use telemetry::chain;
use tokio::time::Instant;
use tracing::{error, info, warn};
use types::{Exception, FileOrdinal};

use super::{
    Next, Queue,
    costs::Costs,
    directory_use::{DirectoryUse, may_be_caused_by_storage},
    hashing::{Changed, Turn, Unhashed},
    meter::BillingInterval,
    plan::PassTarget,
    program::{AnalyzedRules, Program},
    reuse::{Mismatch, Reuse, ReusedFile},
    scanners::{IdleScanners, InFlight, LoadedPrograms, Scanner},
    spare::Role,
    task::{Batch, FileOutcome, FileResult, FileSpace, Task},
    threads::{Seat, Settings, Status},
};
use crate::{
    metrics::{Metrics, RestartReason},
    origin::{Copied, OpenError, watch},
    stopwatch::Stopwatch,
};

/// Maximum number of batches in flight. Pipelining keeps the scanner from waiting for its next batch.
const MAX_BATCHES_IN_FLIGHT: usize = 3;

/// Maximum total size of the files in flight to one scanner. Keeps large files from queueing for this scanner while
/// another scanner is idle.
const MAX_BYTES_IN_FLIGHT: u64 = 6 << 20;

/// Target scan time for one batch of files. Each batch is sized from the speed of the previous batch.
///
/// Batches must be short, because files in flight cannot move to another scanner or worker. With slow rules, a
/// full-size batch would take minutes.
const TARGET_BATCH_US: u64 = 50_000;

/// Maximum number of bytes to scan in the first batch of files. Applies until the scan speed has been measured.
const FIRST_BATCH_WEIGHT: u64 = 256 << 10;

/// Size from which hashing a file in a lane saves more time than reading it again takes.
const MIN_DEFERRED_BYTES: u64 = 1 << 10;

/// Time that a scanner may spend on the files of a cancelled job. Killing it sooner would usually cost more, because
/// its successor compiles the rules again.
const CANCEL_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// A thread that owns one scanner per tenant. The thread sends files to only one scanner at a time.
pub(super) struct ScannerThread {
    queue: Arc<Queue>,
    seat: Arc<Seat>,
    launcher: Launcher,
    metrics: Metrics,
    costs: Arc<Costs>,
    limits: Limits,
    /// The active scanner.
    scanner: Scanner,
    idle: IdleScanners,
    /// A batch that was taken from the queue but cannot be sent yet.
    waiting: Option<Batch>,
    /// Maximum estimated work in the next batch: the bytes to scan, plus an overhead per file.
    batch_weight: u64,
    billing: BillingInterval,
    /// Times the loading of the latest program.
    loading: Stopwatch,
    /// The time since which the active scanner has been busy with cancelled tasks.
    cancelled_since: Option<Instant>,
    /// Set while the thread has files of a directory open.
    directory: Option<DirectoryUse>,
}

impl ScannerThread {
    pub(super) fn new(Settings { queue, launcher, limits, metrics, costs }: Settings, seat: Arc<Seat>) -> Self {
        Self {
            queue,
            seat,
            launcher,
            metrics,
            costs,
            limits,
            scanner: Scanner::new(None, limits),
            idle: IdleScanners::default(),
            waiting: None,
            batch_weight: FIRST_BATCH_WEIGHT,
            billing: BillingInterval::default(),
            loading: Stopwatch::start(),
            cancelled_since: None,
            directory: None,
        }
    }

    pub(super) fn run(mut self) {
        while !self.queue.is_stopping() && !self.is_retired() {
            self.take_work();
            self.report_occupancy();
            if self.scanner.driver.is_running() {
                self.poll_scanner();
            } else if self.waiting.is_some() {
                self.start_scanner();
            }
        }
        if self.seat.status() != Status::Active {
            self.seat.return_parked();
            if let Some(batch) = self.waiting.take() {
                self.queue.give_back(batch);
            }
            self.abort_scanner();
        }
        // The results of running scans are no longer needed.
        let grace_period = if self.scanner.driver.is_idle() { self.limits.stop_timeout } else { Duration::ZERO };
        self.scanner.driver.stop(grace_period);
        self.idle.stop();
    }

    /// Returns whether the thread has been replaced, and has nothing left to finish.
    fn is_retired(&self) -> bool {
        match self.seat.status() {
            Status::Active => false,
            Status::Replaced => self.scanner.driver.is_idle() && self.waiting.is_none(),
            Status::Abandoned => true,
        }
    }

    /// Charges the time since the previous call to the task being timed, and starts timing the task that is scanned
    /// next.
    ///
    /// Call this after every wait. Also call it before recording a result, which may finish the task and make its cost
    /// final.
    fn charge(&mut self) {
        let scanning = self.scanner.driver.in_flight().next().map(|file| &file.task);
        let task = scanning.or(self.waiting.as_ref().map(|batch| &batch.task));
        self.billing.switch_to(task.map(|task| &task.owner.meter), Instant::now());
    }

    /// Fills the scanner's pipeline with available work. Blocks for work if the scanner is idle.
    fn take_work(&mut self) {
        self.report_occupancy();
        self.charge();
        loop {
            if self.scanner.driver.is_idle() {
                self.directory = None;
                if self.waiting.is_none() {
                    self.waiting = self.seat.take_parked();
                    self.charge();
                }
            }
            if self.waiting.is_none() {
                if !self.has_capacity() || self.seat.has_parked() || self.seat.status() != Status::Active {
                    return;
                }
                let is_idle = self.scanner.driver.is_idle();
                let next = if self.seat.role == Role::Regular {
                    self.queue.next(is_idle, self.batch_weight)
                } else {
                    self.queue.next_for_spare(self.seat.role, is_idle, self.batch_weight)
                };
                match next {
                    Next::Batch(batch) if self.may_pipeline(&batch) => self.waiting = Some(batch),
                    Next::Batch(batch) => return self.seat.park(batch),
                    Next::Hash(turn) => {
                        self.hash(turn);
                        continue;
                    }
                    Next::Waited(task, time) => {
                        self.metrics.record_data_wait(time);
                        task.owner.meter.add_scanner_time(time);
                        continue;
                    }
                    Next::Nothing | Next::Stop => return,
                }
                self.charge();
            }
            let is_ready = self.switch_tenant() && self.require_engines() && self.scanner.driver.is_running();
            if !is_ready || !self.send_waiting() {
                return;
            }
        }
    }

    /// Hashes scanned files, and records the results of those that it finishes.
    fn hash(&self, turn: Turn) {
        let meter = turn.task().owner.meter.clone();
        let started = Instant::now();
        let mut charged_until = started;
        let mut charge = || {
            let now = Instant::now();
            meter.add_scanner_time(now - mem::replace(&mut charged_until, now));
        };
        let bytes = turn.run(&self.seat, |context, outcome| {
            // The result may finish its task, which makes the task's cost final.
            charge();
            match outcome {
                // The second read has failed, which must not cost the scan's findings if the storage recovers.
                Ok(ScanOutcome::Unreadable) if context.task.retry_after_hang(context.pass, context.file) => {
                    context.task.files.close(context.file, context.open);
                    self.queue.task_changed(&context.task);
                }
                Ok(outcome) => {
                    let (task, pass, result) = self.complete(context, outcome);
                    task.record_results(pass, vec![result]);
                    if task.is_done() {
                        self.queue.task_changed(&task);
                    }
                }
                Err(Changed) => self.on_changed(context),
            }
        });
        charge();
        self.metrics.record_engine_time(started.elapsed());
        self.metrics.record_hashed_in_lanes(bytes);
        // Finished files may have been delaying their copies, or have been requeued.
        self.queue.wake();
    }

    /// Returns whether `batch` may follow the files in flight. Those of a directory never mix with another task's.
    fn may_pipeline(&self, batch: &Batch) -> bool {
        match &self.directory {
            Some(directory) => Arc::ptr_eq(&directory.task, &batch.task),
            None => self.scanner.driver.is_idle() || batch.task.directory_activity().is_none(),
        }
    }

    /// Switches to the scanner for the tenant that owns the next batch. Returns `false` if another tenant's scanner is
    /// still busy.
    fn switch_tenant(&mut self) -> bool {
        let Some(tenant) = self.waiting.as_ref().map(|batch| batch.task.owner.tenant.clone()) else { return true };
        if self.scanner.tenant.as_ref() == Some(&tenant) {
            return true;
        }
        if !self.scanner.driver.is_idle() {
            return false;
        }
        let next = self.idle.take(&tenant).unwrap_or_else(|| Scanner::new(Some(tenant), self.limits));
        self.idle.park(mem::replace(&mut self.scanner, next), self.launcher.sandbox.memory_limit_bytes);
        true
    }

    /// Makes the scanner accept the engines of the next batch, which may stop it. Returns `false` if the scanner must
    /// finish its files first.
    fn require_engines(&mut self) -> bool {
        let Some(batch) = &self.waiting else { return true };
        batch.program.parts.iter().all(|part| self.scanner.driver.require(part.engine))
    }

    fn has_capacity(&self) -> bool {
        let bytes: u64 = self.scanner.driver.in_flight().map(|file| file.task.files.size(file.file)).sum();
        self.scanner.driver.has_capacity(MAX_BATCHES_IN_FLIGHT) && bytes < MAX_BYTES_IN_FLIGHT && !self.has_container()
    }

    /// Returns whether a file in flight may take longer than its timeout.
    fn has_container(&self) -> bool {
        self.scanner.driver.in_flight().any(|InFlight { task, file, .. }| {
            task.files.unpack.as_ref().is_some_and(|unpack| unpack.is_large(task.files.size(*file)))
        })
    }

    fn report_occupancy(&mut self) {
        self.seat.set_occupied(self.has_container());
    }

    /// Sends the waiting batch. If the scanner has not loaded the batch's rules, sends the rules instead. Returns
    /// `false` if the thread must wait for a reply.
    fn send_waiting(&mut self) -> bool {
        if self.scanner.driver.is_loading() {
            return false;
        }
        let Some(batch) = self.waiting.take() else { return true };
        let (is_idle, is_isolated) = (self.scanner.driver.is_idle(), batch.isolated);
        match self.scanner.loaded.find(&batch.program) {
            Some(program) if is_idle || !is_isolated => {
                if self.directory.is_none() {
                    self.directory = DirectoryUse::start(&batch.task, &self.seat);
                }
                match batch.task.activity.clone() {
                    Some(activity) => activity.sync_scope(|| self.send_files(program, batch)),
                    None => self.send_files(program, batch),
                }
                return !is_isolated;
            }
            // Compile with no files in flight, so that a crash can be attributed to the rules.
            None if is_idle => self.send_rules(&batch.program),
            Some(_) | None => {}
        }
        self.waiting = Some(batch);
        false
    }

    fn send_rules(&mut self, program: &Program) {
        self.loading = Stopwatch::start();
        let (id, evicted) = self.scanner.loaded.insert(program);
        for program in evicted {
            log_send_error(self.scanner.driver.unload(program));
        }
        let part =
            |part: &Arc<AnalyzedRules>| LoadPart { name: part.name.clone(), units: part.units.snapshot().encode() };
        log_send_error(self.scanner.driver.load(id, program.parts.iter().map(part).collect(), self.launcher.prefilter));
        self.batch_weight = FIRST_BATCH_WEIGHT;
    }

    /// Opens and sends a batch's files. If a file cannot be opened, records its result without sending it.
    fn send_files(&mut self, program: ProgramId, mut batch: Batch) {
        let mut downloads = mem::take(&mut batch.downloads);
        let Batch { task, pass, pass_targets, files, isolated, .. } = &batch;
        let mut inputs = Vec::with_capacity(files.len());
        let mut results = Vec::new();
        let mut transient_failure = None;
        let (mut changed, files) = task.split_unstable(files);
        let reuse = task.files.reuse.as_deref().filter(|it| it.pass_targets == *pass_targets && it.is_trusted());
        let defers_hashes = self.seat.role == Role::Regular && self.queue.has_lanes_for(task);
        let mut open = task.files.opener();
        for (index, file) in files.iter().copied().enumerate() {
            let (opened, reservation) = match downloads.remove(&file) {
                Some(downloaded) => (downloaded.file.and_then(watch), Some(downloaded.reservation)),
                None => (open(file), None),
            };
            match opened {
                Ok(open) => {
                    let mut input = scan_input(&batch, file, open, None, reuse);
                    if defers_hashes {
                        defer_hashes(&mut input, reservation);
                    }
                    inputs.push(input);
                }
                Err(OpenError::Outcome(Exception::Gone)) if task.files.may_copy(file) => changed.push(file),
                Err(OpenError::Outcome(exception)) => results.push(excepted(file, pass_targets, exception)),
                Err(OpenError::Transient(reason)) => {
                    transient_failure = Some((reason, files[index..].to_vec()));
                    break;
                }
            }
        }
        drop(open);
        for (file, copy) in changed.iter().copied().zip(task.files.copy_current(&changed)) {
            match copy.and_then(|(copy, copied)| Some((WatchedFile::new(copy).ok()?, copied))) {
                Some((copy, copied)) => inputs.push(scan_input(&batch, file, copy, Some(copied), None)),
                None => results.push(excepted(file, pass_targets, Exception::Gone)),
            }
        }
        if let Some(directory) = &self.directory {
            directory.read_ahead(&inputs);
        }
        log_send_error(self.scanner.driver.scan(program, inputs, *isolated));
        if let Some((requests, bytes)) = task.files.source.usage().map(Usage::take_recent) {
            self.metrics.record_downloads(requests, bytes);
        }
        self.charge();
        if let Some((reason, unopened)) = transient_failure {
            task.fail_transient(format!("failed to read the corpus: {reason}"));
            task.requeue(*pass, unopened);
            self.queue.task_changed(task);
        }
        if !results.is_empty() {
            task.record_results(*pass, results);
            self.queue.task_changed(task);
        }
    }

    /// Starts the scanner, or sleeps if its restart backoff has not elapsed.
    fn start_scanner(&mut self) {
        match self.scanner.driver.start(&self.launcher) {
            Ok(true) => {
                self.scanner.loaded = LoadedPrograms::default();
                if let Some(scanner) = self.scanner.driver.kill_switch() {
                    self.seat.add_scanner(scanner);
                }
            }
            Ok(false) => {}
            Err(error) => {
                self.metrics.record_restart(RestartReason::Failed);
                let tasks: Vec<_> = self.waiting.iter().map(|batch| Arc::clone(&batch.task)).collect();
                self.fail_if_crash_looping(&tasks, &chain(&error));
            }
        }
    }

    /// Waits briefly for the scanner, and handles its events.
    fn poll_scanner(&mut self) {
        self.scanner.driver.wait();
        if self.seat.status() == Status::Abandoned {
            return; // the scanner was killed, which is neither a crash nor a file's fault
        }
        self.charge();
        while let Some(event) = self.scanner.driver.next_event() {
            match event {
                Event::Loaded { program, failures, compiled: _ } => self.on_loaded(program, &failures),
                Event::Scanned { files, engine_time, costs } => {
                    self.record_costs(&files, engine_time, &costs);
                    self.record_results(files);
                }
                Event::Exited(exit) => self.on_exit(exit),
            }
        }
        self.record_step();
        self.record_position();
        self.abort_cancelled();
    }

    /// Counts a working scanner as progress of its job. The driver ends one that works for too long.
    fn record_step(&mut self) {
        if let Some(directory) = &mut self.directory {
            return directory.check(&mut self.scanner.driver);
        }
        let scanning = self.scanner.driver.in_flight().next().map(|file| &file.task);
        let task = scanning.or(self.waiting.as_ref().map(|batch| &batch.task));
        if let Some(activity) = task.and_then(|task| task.activity.as_ref()) {
            activity.step();
        }
    }

    /// Requeues a file whose scan has failed, if it had to wait for its storage. Returns whether it did.
    fn retry_if_delayed(&self, InFlight { task, pass, file, .. }: &InFlight) -> bool {
        let was_delayed = self.directory.as_ref().is_some_and(|directory| directory.was_delayed(*file));
        let is_retried = was_delayed && task.retry_after_hang(*pass, *file);
        if is_retried {
            self.queue.task_changed(task);
        }
        is_retried
    }

    /// Reports how far the scanner has come in a large container.
    fn record_position(&mut self) {
        let bytes = self.scanner.driver.progress_bytes();
        // A file that is only hashed is scanned later.
        if bytes > 0
            && let Some(InFlight { task, file, pass_targets, .. }) = self.scanner.driver.current_file()
            && !pass_targets.is_empty()
        {
            task.owner.meter.record_position(*file, bytes.min(task.files.size(*file)));
        }
    }

    /// Kills the scanner if it is still busy with a rule test that has ended, or stays busy with a cancelled job. Slow
    /// rules could otherwise block the scanner until each file in flight has timed out.
    fn abort_cancelled(&mut self) {
        let cancelled = self.scanner.driver.in_flight().next().filter(|file| file.task.is_done());
        let Some(is_test) = cancelled.map(|file| file.program.draft_costs().is_some()) else {
            self.cancelled_since = None;
            return;
        };
        if !is_test && self.cancelled_since.get_or_insert_with(Instant::now).elapsed() < CANCEL_GRACE_PERIOD {
            return;
        }
        self.abort_scanner();
    }

    /// Kills the active scanner, and requeues its files.
    fn abort_scanner(&mut self) {
        self.cancelled_since = None;
        let replacement = Scanner::new(self.scanner.tenant.clone(), self.limits);
        let aborted = mem::replace(&mut self.scanner, replacement);
        for InFlight { task, pass, file, .. } in aborted.driver.in_flight() {
            task.requeue(*pass, vec![*file]);
            self.queue.task_changed(task);
        }
        if self.directory.as_ref().is_some_and(DirectoryUse::is_scanner_blocked) {
            aborted.driver.abort_and_wait();
        } else {
            aborted.driver.abort();
        }
    }

    fn on_loaded(&mut self, program: ProgramId, failures: &[wire::CompileFailure]) {
        self.loading.finish("load rules into a scanner");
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

    /// Records the cost of scanning `files`, and uses the measured speed to size the next batch.
    fn record_costs(&mut self, files: &[ScannedFile<InFlight>], engine_time: Duration, costs: &[wire::UnitCost]) {
        self.metrics.record_engine_time(engine_time);
        let weights = files.iter().map(|ScannedFile { context, .. }| context.task.files.weight(context.file));
        let engine_us = u64::try_from(engine_time.as_micros()).unwrap_or(u64::MAX);
        self.batch_weight = weights.fold(0, u64::saturating_add).saturating_mul(TARGET_BATCH_US) / engine_us.max(1);
        // Costs are recorded only with the prefilter. Without it, every rule runs on every file.
        let scanned = || files.iter().filter(|file| !matches!(file.outcome, ScanOutcome::Skipped { .. }));
        if let (Some(first), true) = (scanned().next(), self.launcher.prefilter) {
            match first.context.program.draft_costs() {
                Some(draft_costs) => draft_costs.record(costs),
                None => self.costs.record(&first.context.program, scanned().count(), costs),
            }
        }
    }

    fn record_results(&self, files: Vec<ScannedFile<InFlight>>) {
        let mut grouped: Vec<(Arc<Task>, usize, Vec<FileResult>)> = Vec::new();
        let mut unhashed = Vec::new();
        for ScannedFile { mut context, outcome, false_negatives } in files {
            if may_be_caused_by_storage(&outcome) && self.retry_if_delayed(&context) {
                continue;
            }
            if has_changed(&context) {
                self.on_changed(context);
                continue;
            }
            // Only now, because a file that changed between the two scans of a self-check can also give different results.
            false_negatives.iter().for_each(|false_negative| self.on_false_negative(&context, false_negative));
            if let Some(retry) = context.space.retry_after(&outcome) {
                let task = Arc::clone(&context.task);
                let pass = context.pass;
                let file = context.file;
                drop(context);
                let path = String::from_utf8_lossy(&task.files.path(file)).into_owned();
                info!(path, "a nested container lacks temporary space; retrying the file once there is more");
                task.retry_with_space(pass, file, retry);
                self.queue.task_changed(&task);
                continue;
            }
            if Unhashed::is_deferred(&context, &outcome) {
                context.space = FileSpace::default();
                unhashed.push(Unhashed::new(context, outcome));
                continue;
            }
            let (task, pass, result) = self.complete(context, outcome);
            match grouped.last_mut() {
                Some((last_task, last_pass, results)) if *last_pass == pass && Arc::ptr_eq(last_task, &task) => {
                    results.push(result);
                }
                _ => grouped.push((task, pass, vec![result])),
            }
        }
        for (task, pass, results) in grouped {
            task.record_results(pass, results);
            self.queue.task_changed(&task);
        }
        self.queue.add_unhashed(unhashed);
    }

    /// Closes a file whose outcome is final. Returns its task, its pass and its result.
    fn complete(&self, mut context: InFlight, outcome: ScanOutcome) -> (Arc<Task>, usize, FileResult) {
        let reused = self.consult_cache(&mut context, &outcome);
        let InFlight { task, pass, pass_targets, file, open, copied, .. } = context;
        task.files.close(file, open);
        let outcome = reused.map_or_else(|| file_outcome(&task, file, copied, outcome), |reused| task.reuse(reused));
        (task, pass, FileResult { file, pass_targets, outcome })
    }

    /// Returns the cached result for a file that the scanner skipped. Offers any other outcome to the cache.
    ///
    /// A cached result that proves wrong is handled like a prefilter false negative, so its hunts are scanned again.
    fn consult_cache(&self, context: &mut InFlight, outcome: &ScanOutcome) -> Option<ReusedFile> {
        let probe = context.probe.take()?;
        let (files, file) = (&context.task.files, context.file);
        let reuse = files.reuse.as_ref()?;
        if let ScanOutcome::Skipped { fingerprint } = outcome {
            return reuse.resolve(probe, files.size(file), *fingerprint).map(|result| ReusedFile { file, result });
        }
        for Mismatch { part, unit, rule } in reuse.record(probe, outcome) {
            error!(rule, %unit, "identical files have different results; scans with this rule no longer reuse any");
            self.on_false_negative(context, &wire::FalseNegative { part, unit, rule, sequence: 0 });
        }
        None
    }

    /// Handles a file that changed while it was scanned in place. The result of that scan is unusable.
    fn on_changed(&self, InFlight { task, pass, pass_targets, file, open, .. }: InFlight) {
        task.files.close(file, open);
        if task.files.may_copy(file) {
            task.retry_with_copy(pass, file);
        } else {
            task.record_results(pass, vec![excepted(file, &pass_targets, Exception::Gone)]);
        }
        self.queue.task_changed(&task);
    }

    /// Handles a prefilter false negative by disabling the prefilter for the affected rule unit on this worker.
    /// `job::false_negatives` informs the other workers.
    fn on_false_negative(&self, file: &InFlight, false_negative: &wire::FalseNegative) {
        let wire::FalseNegative { part, unit, rule, sequence: _ } = false_negative;
        let Some(part) = file.program.parts.get(*part) else { return };
        let path = file.task.files.path(file.file);
        error!(
            ruleset = part.name, rule, %unit, file = %String::from_utf8_lossy(&path),
            "prefilter false negative; the rule now runs on every file"
        );
        self.metrics.record_false_negative();
        part.units.disable_prefilter(&BTreeSet::from([*unit]));
    }

    /// Requeues or fails the unfinished work of a dead scanner.
    fn on_exit(&mut self, exit: Exit<InFlight>) {
        let Exit { pid, cause, status, was_loading, was_scanning, files } = exit;
        self.metrics.record_restart(match cause {
            ExitCause::Hung => RestartReason::Hung,
            ExitCause::Crashed => RestartReason::Crashed,
        });
        let tasks: Vec<_> = files.iter().map(|(file, _)| Arc::clone(&file.task)).collect();
        for (file, decision) in files {
            self.retry_or_fail(pid, &status, file, decision);
        }
        if was_loading {
            let reason = match cause {
                ExitCause::Hung => "timed out".to_owned(),
                ExitCause::Crashed => format!("the scanner crashed ({status})"),
            };
            warn!(scanner = pid, reason, "scanner died while compiling rules");
            if let Some(batch) = self.waiting.take() {
                let task = Arc::clone(&batch.task);
                task.load_crashed(batch, &reason);
                self.queue.task_changed(&task);
            }
        } else if !was_scanning {
            info!(scanner = pid, status, "scanner exited while not scanning a file");
            self.fail_if_crash_looping(&tasks, &format!("scanners keep exiting before scanning a file: {status}"));
        }
    }

    fn retry_or_fail(&self, scanner: u32, status: &str, file: InFlight, decision: RetryDecision) {
        if !matches!(decision, RetryDecision::Resend) && self.retry_if_delayed(&file) {
            return;
        }
        // Truncating a mapped file crashes the scanner. Such a file counts as changed, not as crashed.
        if !matches!(decision, RetryDecision::Resend) && has_changed(&file) {
            return self.on_changed(file);
        }
        let InFlight { task, pass, pass_targets, file, .. } = file;
        let path = || String::from_utf8_lossy(&task.files.path(file)).into_owned();
        match decision {
            RetryDecision::Resend => task.requeue(pass, vec![file]),
            RetryDecision::RetryIsolated => {
                info!(scanner, status, path = path(), "scanner crashed on a file; retrying it in isolation");
                task.retry_isolated(pass, file);
            }
            RetryDecision::Excepted(exception) => {
                warn!(scanner, status, path = path(), %exception, "failed to scan file");
                task.record_results(pass, vec![excepted(file, &pass_targets, exception)]);
            }
        }
        self.queue.task_changed(&task);
    }

    /// Ends `tasks` with a transient failure if the scanner is in a crash loop. Do not call this for a crash that a
    /// scanned file caused.
    fn fail_if_crash_looping(&mut self, tasks: &[Arc<Task>], reason: &str) {
        if !self.scanner.driver.is_crash_looping() {
            return;
        }
        error!(reason, "scanners fail repeatedly");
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

fn scan_input(
    batch: &Batch,
    file: FileOrdinal,
    open: WatchedFile,
    copied: Option<Copied>,
    reuse: Option<&Reuse>,
) -> ScanInput<InFlight> {
    let files = &batch.task.files;
    // The stored hash may not describe a file that has changed or was touched.
    let is_touched = copied.is_some() || files.is_touched(file, &open.opened);
    if is_touched {
        batch.task.record_touched(file);
    }
    let (path, owner) = (files.path(file), wire::owner_in(&open.opened));
    let hash = if is_touched { HashPolicy::Always } else { files.hash_policy(file) };
    let all_hashes = files.all_hashes_policy(file);
    let is_hashed = hash == HashPolicy::Always || all_hashes == HashPolicy::Always;
    let encoding = copied.map_or_else(|| files.object_reads(file).encoding, |copied| copied.encoding);
    // The cache's key covers only the bytes.
    let reuse = reuse.filter(|_| !(files.decodes_objects() && encoding.is_encoded()));
    let reuse = reuse.filter(|_| !files.is_oversized(file));
    let probe = reuse.and_then(|reuse| reuse.prepare(files, file, &path, owner, is_hashed));
    let known_contents = reuse.zip(probe.as_ref()).map(|(reuse, probe)| reuse.known_contents(probe));
    let hashed_content = if is_hashed { None } else { reuse.and_then(|reuse| reuse.hashed_content(files, file)) };
    let space = batch.space.of(file);
    let mut unpack = files.unpack(file, encoding).map(|unpack| space.restrict(unpack));
    if let Some(unpack) = &mut unpack {
        unpack.skips_own_hashes = !is_touched && files.keeps_stored_hashes(file);
        unpack.is_known_plain = unpack.skips_own_hashes && files.plain_files.contains(&file) && !encoding.is_encoded();
    }
    let context = InFlight {
        task: Arc::clone(&batch.task),
        pass: batch.pass,
        pass_targets: Arc::clone(&batch.pass_targets),
        program: Arc::clone(&batch.program),
        file,
        open: open.clone(),
        copied,
        probe,
        space,
        defers_hashes: false,
        reservation: None,
    };
    ScanInput {
        context,
        owner,
        file: open.file,
        size: copied.map_or(files.size(file), |copied| copied.size),
        path,
        hash: if known_contents.is_some() { HashPolicy::Always } else { hash },
        all_hashes,
        enrichment: files.enrichment(file),
        unpack,
        index_percent: files.signature_percent(file),
        known_contents,
        hashed_content,
    }
}

/// Lets the scanner leave a file's three hashes to the pool, which confirms the content by the cache's fingerprint.
fn defer_hashes(input: &mut ScanInput<InFlight>, reservation: Option<Reservation>) {
    if let Some(known) = &mut input.known_contents
        && input.all_hashes == HashPolicy::Always
        && input.size >= MIN_DEFERRED_BYTES
        && input.context.task.may_defer_hashes(input.context.file, &input.file)
    {
        known.defers_hashes = true;
        input.context.defers_hashes = true;
        input.context.reservation = reservation;
    }
}

fn excepted(file: FileOrdinal, pass_targets: &Arc<[PassTarget]>, exception: Exception) -> FileResult {
    FileResult { file, pass_targets: Arc::clone(pass_targets), outcome: FileOutcome::Excepted(exception) }
}

/// Logs a failure to encode a request to the scanner, which indicates a bug. No further handling is needed here: the
/// scanner driver has already killed the process and will report the exit.
fn log_send_error(result: Result<(), wire::Error>) {
    if let Err(error) = result {
        error!(%error, "failed to send request to scanner");
    }
}

/// Returns whether a file that was scanned in place has changed since it was opened.
fn has_changed(InFlight { task, file, open, copied, .. }: &InFlight) -> bool {
    task.files.set_accessed(Some(*file));
    let has_changed = copied.is_none() && open.has_changed();
    task.files.set_accessed(None);
    has_changed
}

/// Converts a scanner's result to a file outcome. Also records the file's content index signature or, if the scanner
/// read a private copy, that copy.
fn file_outcome(task: &Task, file: FileOrdinal, copied: Option<Copied>, outcome: ScanOutcome) -> FileOutcome {
    match outcome {
        // Use the listed size instead of the scanned size, because receipts add up listed sizes.
        ScanOutcome::Scanned {
            size: _,
            hashes,
            hits,
            rule_failures,
            unpacked,
            output: _,
            signature,
            cacheable: _,
            packed_programs,
        } => {
            match copied.zip(hashes) {
                Some((copied, hashes)) => task.record_copy(file, hashes.sha256, copied),
                None => task.record_signature(file, &signature),
            }
            let archive = unpacked.map(|unpacked| Box::new((*unpacked).into()));
            FileOutcome::Scanned { bytes: task.files.size(file), hashes, hits, rule_failures, archive, packed_programs }
        }
        // The scanner named a content that it was not offered.
        ScanOutcome::Skipped { .. } => FileOutcome::Excepted(Exception::Crashed),
        ScanOutcome::TimedOut => FileOutcome::Excepted(Exception::TimedOut),
        ScanOutcome::Unreadable => FileOutcome::Excepted(Exception::Unreadable),
        ScanOutcome::Failed { message } => {
            let path = task.files.path(file);
            warn!(path = %String::from_utf8_lossy(&path), reason = message, "engine failed on file");
            FileOutcome::Excepted(Exception::Crashed)
        }
    }
}
