//! The thread that feeds batches from the queue to a scanner, and records the results in their tasks.
//!
//! [`scanner::driver`] talks to the process and detects crashes and hangs.

mod restarts;
mod results;
mod sending;

use std::{mem, sync::Arc, time::Duration};

use scanner::{
    Launcher,
    driver::{Event, Limits, ScannedFile},
    wire::{self, ProgramId, ScanOutcome},
};
use tokio::time::Instant;

use super::{
    Next, Queue,
    costs::Costs,
    directory_use::DirectoryUse,
    meter::BillingInterval,
    scanners::{IdleScanners, InFlight, Scanner},
    spare::Role,
    task::Batch,
    threads::{Seat, Settings, Status},
};
use crate::{metrics::Metrics, stopwatch::Stopwatch};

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
}
