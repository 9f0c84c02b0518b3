//! The worker's scanner processes, and the threads that feed them.
//!
//! ```text
//!  job ── Handle::submit ──► Queue of Tasks ◄── take a batch, give back ── ScannerThread ──fds──► scanner process
//!      ◄── TaskResult ─────── Task ◄── results ─────────────────────────────┘
//! ```
//!
//! Each thread keeps a scanner for each recently seen tenant, and feeds one at a time.
//!
//! The objects of all queued tasks are downloaded in the background, within one buffer, and scanned as they arrive.
//!
//! While its scanner is idle, a thread also hashes scanned files, several at a time.
//!
//! All threads work on the oldest task that has files ready, so segments finish as early as possible and a few large
//! segments keep all cores busy. Small scans of new files overtake the others, and corpora take turns.
//! Threads use blocking I/O: opening a
//! file, sending a message and checking the file afterwards are short system calls, and each scanner is fed by only one
//! thread.

mod archives;
mod costs;
mod directory_use;
mod draft_costs;
mod files;
mod findings_budget;
mod hashing;
mod memory;
mod meter;
pub mod plan;
mod priority;
mod program;
mod reuse;
mod scanner_thread;
mod scanners;
mod spare;
mod task;
mod threads;
mod turns;

pub use archives::ScannedArchive;
pub use costs::Costs;
pub use draft_costs::DraftCosts;
pub use files::SegmentFiles;
pub use findings_budget::FindingsBudget;
pub use memory::{FILE_BYTES_PER_INDEX_BYTE, MemoryPermit, SegmentMemory};
pub use meter::Meter;
pub use program::{AnalyzedRules, Program, ProgramKey};
pub use reuse::{Reuse, ReusedFile, Round};
pub use task::{
    Batch, FileOutcome, FileResult, StealOffer, StolenFileResult, TargetRules, Task, TaskOwner, TaskResult, TempAccess,
};

use std::{
    sync::{Arc, Condvar, Mutex, PoisonError},
    time::Duration,
};

use ::hashing::Lanes;
use download::Buffer;
use scanner::{Launcher, driver::Limits};
use tokio::{
    sync::mpsc,
    time::{Instant, Interval, MissedTickBehavior, interval},
};
use types::{LeaseId, Lock as _};

use crate::metrics::Metrics;
use spare::Role;
use threads::{Settings, Threads};

/// Another worker steals `1 / STEAL_DIVISOR` of the remaining work at a time. The amount shrinks as jobs near their
/// end, so all workers finish at about the same time.
const STEAL_DIVISOR: u64 = 8;
/// Minimum amount of work for another worker to steal, in bytes to scan. A smaller amount costs more to transfer than
/// to scan locally.
const MIN_STEAL_WEIGHT: u64 = 512 << 10;
/// Time between checks for blocked threads.
const SUPERVISION_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Debug, thiserror::Error)]
#[error("failed to start a thread for a scanner")]
pub struct Error(#[from] std::io::Error);

/// The threads that feed the scanner processes. The pool must be shut down with [`Pool::stop`].
#[derive(Debug)]
pub struct Pool {
    handle: Handle,
    threads: Threads,
    checks: Interval,
    exited: mpsc::Receiver<()>,
}

/// A handle for submitting tasks to the pool.
#[derive(Clone, Debug)]
pub struct Handle {
    queue: Arc<Queue>,
    prefilter: bool,
    memory: SegmentMemory,
}

impl Pool {
    pub fn start(
        scanners: u32,
        launcher: &Launcher,
        limits: Limits,
        metrics: &Metrics,
        costs: &Arc<Costs>,
        buffer: &Buffer,
        lanes: Option<Lanes>,
    ) -> Result<Self, Error> {
        let queue = Arc::new(Queue::new(buffer.clone()));
        queue.state.locked().unhashed.lanes = lanes;
        let (exit_sender, exited) = mpsc::channel(1);
        let metrics = metrics.clone();
        let costs = Arc::clone(costs);
        let settings = Settings { queue: Arc::clone(&queue), launcher: launcher.clone(), limits, metrics, costs };
        let mut threads = Threads::new(settings, scanners, exit_sender);
        queue.state.locked().unoccupied = scanners;
        for role in std::iter::repeat_n(Role::Regular, scanners as usize).chain([Role::Spare, Role::ContainerSpare]) {
            threads.start(role).inspect_err(|_| queue.stop())?;
        }
        let mut checks = interval(SUPERVISION_INTERVAL);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let handle = Handle { queue, prefilter: launcher.prefilter, memory: SegmentMemory::new(scanners) };
        Ok(Self { handle, threads, checks, exited })
    }

    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Replaces blocked threads until a thread exits unexpectedly, which indicates a bug. Cancel-safe.
    pub async fn supervise(&mut self) {
        loop {
            tokio::select! {
                _ = self.exited.recv() => return,
                _ = self.checks.tick() => {
                    self.threads.replace_blocked();
                    self.handle.queue.wake_if_queued();
                }
            }
        }
    }

    /// Kills running scans, and waits briefly for the threads.
    pub fn stop(self) {
        self.handle.queue.stop();
        self.threads.join();
    }
}

impl Handle {
    /// Returns whether the scanners use the prefilter.
    pub fn uses_prefilter(&self) -> bool {
        self.prefilter
    }

    pub fn memory(&self) -> &SegmentMemory {
        &self.memory
    }

    /// Lets other workers steal from a task that waits for memory. No local scanner works on it until it is submitted.
    pub fn park(&self, task: Arc<Task>) {
        self.queue.state.locked().parked.push(task);
    }

    /// Waits until there is room for a parked task's segment of this `scale`.
    pub async fn reserve_memory(&self, task: &Task, scale: usize) -> MemoryPermit {
        let is_overtaking = self.queue.state.locked().is_overtaking(task);
        if is_overtaking { self.memory.reserve_overtaking(scale).await } else { self.memory.reserve(scale).await }
    }

    /// Returns the task that is running for a lease.
    pub fn task_of(&self, lease: LeaseId) -> Option<Arc<Task>> {
        self.queue.state.locked().all_tasks().rfind(|task| task.owner.lease == Some(lease)).cloned()
    }

    /// Appends a task to the queue, which holds at most one task per job in flight.
    pub fn submit(&self, task: Arc<Task>) {
        if self.queue.state.locked().priorities.includes(&task) {
            task.set_live();
        }
        self.queue.state.locked().tasks.push(Arc::clone(&task));
        self.queue.state.locked().parked.retain(|parked| !Arc::ptr_eq(parked, &task));
        task.start_downloads(&self.queue);
        self.queue.ready.notify_all();
    }

    /// Reserves files for another worker to steal. Takes them from whichever job in `leases` would finish last. Returns
    /// `None` if too little work remains.
    pub fn offer_steal(&self, leases: &[LeaseId]) -> Option<StealOffer> {
        let mut state = self.queue.state.locked();
        state.last_steal_id += 1;
        let tasks = || state.all_tasks().filter(|task| task.owner.lease.is_some_and(|lease| leases.contains(&lease)));
        let spare = tasks().map(|task| task.queued_weight()).fold(0, u64::saturating_add);
        let weight = (spare / STEAL_DIVISOR).max(MIN_STEAL_WEIGHT);
        tasks()
            .rev()
            .filter(|_| spare >= MIN_STEAL_WEIGHT)
            .find_map(|task| task.offer_steal(state.last_steal_id, weight))
    }

    /// Records the results for files that another worker stole, and charges that worker's scan time, `cost`, to the
    /// job. Returns the number of results that were still needed.
    pub fn complete_steal(
        &self,
        lease: LeaseId,
        steal_id: u64,
        results: Vec<StolenFileResult>,
        cost: Duration,
    ) -> usize {
        let Some(task) = self.task_of(lease) else { return 0 };
        task.owner.meter.add_scanner_time(cost);
        let files = task.complete_steal(steal_id, results);
        self.queue.task_changed(&task);
        files
    }

    /// Cancels a task. The results of its files in flight are ignored, and a scanner that stays busy with them is
    /// killed.
    pub fn cancel(&self, task: &Arc<Task>) {
        task.cancel();
        self.queue.remove_done();
    }
}

#[derive(Debug)]
struct Queue {
    buffer: Buffer,
    results: Arc<Mutex<reuse::ResultCache>>,
    state: Mutex<QueueState>,
    ready: Condvar,
    /// Wakes the spare threads when [`QueueState::unoccupied`] changes.
    occupied: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    /// Oldest first.
    tasks: Vec<Arc<Task>>,
    /// The tasks that wait for [`SegmentMemory`], oldest first.
    parked: Vec<Arc<Task>>,
    /// The ID of the latest work stealing offer. An offer is a set of files that another worker may scan.
    last_steal_id: u64,
    priorities: priority::Priorities,
    turns: turns::Turns,
    unhashed: hashing::Backlog,
    /// Number of regular threads that are not scanning a container.
    unoccupied: u32,
    stopping: bool,
}

impl QueueState {
    /// Returns the tasks in the order in which the scanners reach them.
    fn all_tasks(&self) -> impl DoubleEndedIterator<Item = &Arc<Task>> {
        self.tasks.iter().chain(&self.parked)
    }
}

/// The result of a scanner thread's request for work.
enum Next {
    Batch(Batch),
    /// Files to hash. Only a thread whose scanner is idle gets them.
    Hash(hashing::Turn),
    /// The thread has waited this long for downloads, which the oldest of the downloading tasks pays for.
    Waited(Arc<Task>, Duration),
    Nothing,
    Stop,
}

impl Queue {
    fn new(buffer: Buffer) -> Self {
        Self {
            buffer,
            results: Arc::default(),
            state: Mutex::default(),
            ready: Condvar::new(),
            occupied: Condvar::new(),
        }
    }

    /// Takes the next batch of files. `weight` limits the batch's estimated work, in bytes to scan. If `wait` is true,
    /// blocks until a batch is available or a download has ended.
    ///
    /// Hashing that is due goes before all batches but those of live scans. A thread gets it only with `wait`.
    fn next(self: &Arc<Self>, wait: bool, weight: u64) -> Next {
        let mut state = self.state.locked();
        loop {
            if state.stopping {
                return Next::Stop;
            }
            let due = state.due_hashes(&self.buffer);
            let batch = if due.is_some() { state.take_live_batch(weight) } else { state.take_batch(wait, weight) };
            // Since the last call, this thread may have released part of the buffer or requeued files.
            state.tasks.iter().for_each(|task| task.start_downloads(self));
            if let Some(batch) = batch {
                return Next::Batch(batch);
            }
            if !wait {
                return Next::Nothing;
            }
            if let Some(due) = due {
                state.priorities.end_streak();
                match state.unhashed.take_turn(due) {
                    Some(turn) => return Next::Hash(turn),
                    None => continue,
                }
            }
            let downloading = state.tasks.iter().find(|task| task.awaits_downloads() && task.may_start()).cloned();
            let since = Instant::now();
            state = self.ready.wait(state).unwrap_or_else(PoisonError::into_inner);
            if let Some(task) = downloading {
                return Next::Waited(task, since.elapsed());
            }
        }
    }

    /// Wakes the scanner threads, or removes `task` from the queue if the task has finished. Call this after requeueing
    /// files or adding results.
    fn task_changed(&self, task: &Task) {
        if task.is_done() {
            self.remove_done();
        } else {
            self.wake();
        }
    }

    /// Wakes the scanner threads.
    fn wake(&self) {
        drop(self.state.locked()); // ensures that a thread that just found no work is already waiting
        self.ready.notify_all();
    }

    /// Like [`Queue::task_changed`], but wakes only one thread if any thread can take the file.
    fn download_ended(&self, task: &Task) {
        if task.is_done() {
            self.remove_done();
            return;
        }
        // The spare threads wait for downloads only while no other is free, and each takes only some files.
        let are_spares_waiting = self.state.locked().unoccupied == 0;
        if are_spares_waiting {
            self.ready.notify_all();
        } else {
            self.ready.notify_one();
        }
    }

    /// Wakes the threads if files of a directory are queued, because its storage may answer again. Also wakes them if
    /// files wait for their hashes, which may have become overdue.
    fn wake_if_queued(&self) {
        let state = self.state.locked();
        let is_queued = state.tasks.iter().any(|task| task.directory_activity().is_some() && task.has_queued_files());
        if is_queued || !state.unhashed.is_empty() {
            self.ready.notify_all();
        }
    }

    /// Requeues a batch that was not sent to a scanner.
    fn give_back(&self, Batch { task, pass, files, isolated, .. }: Batch) {
        match files[..] {
            [file] if isolated => task.retry_isolated(pass, file),
            _ => task.requeue(pass, files),
        }
        self.task_changed(&task);
    }

    fn remove_done(&self) {
        self.state.locked().tasks.retain(|task| !task.is_done());
        self.state.locked().parked.retain(|task| !task.is_done());
        self.state.locked().unhashed.discard(Task::is_done);
        self.ready.notify_all(); // threads may be waiting for the downloads of a removed task
    }

    fn is_stopping(&self) -> bool {
        self.state.locked().stopping
    }

    fn stop(&self) {
        self.state.locked().stopping = true;
        self.state.locked().unhashed.discard(|_| true);
        self.occupied.notify_all();
        self.ready.notify_all();
    }
}

/// Takes a batch of files from the oldest task that has files ready.
///
/// Before starting on a task, takes back the unfinished files that other workers stole from older tasks. Otherwise,
/// files stolen by a worker that then failed would have to wait until this worker ran out of work.
///
/// When no files are queued at all, only an idle thread (`is_idle`) takes stolen files back.
fn next_batch(tasks: &[Arc<Task>], is_idle: bool, weight: u64) -> Option<Batch> {
    let reclaim = |tasks: &[Arc<Task>]| {
        tasks.iter().filter(|task| !task.has_queued_files()).find_map(|task| task.reclaim_batch(weight))
    };
    for (index, task) in tasks.iter().enumerate().filter(|(_, task)| task.has_queued_files()) {
        if let Some(batch) = reclaim(&tasks[..index]).or_else(|| task.take_batch(weight)) {
            return Some(batch);
        }
    }
    if is_idle { reclaim(tasks) } else { None }
}

#[cfg(test)]
mod tests;
