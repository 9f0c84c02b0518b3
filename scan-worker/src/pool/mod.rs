//! The scanner processes of this worker, and the threads that feed them.
//!
//! ```text
//!  job ── Handle::submit ──► Queue of Tasks ◄── take a batch, give back ── Slot (thread) ──fds──► scanner process
//!      ◄── Scanned ────────── Task ◄── answers ─────────────────────────────┘
//! ```
//!
//! A slot has a scanner for each tenant that it saw lately, and feeds one at a time.
//!
//! All slots work on the oldest task that has files left, so a segment is done as early as can be and a few
//! large segments keep all cores busy. A slot is a thread that blocks: opening a file, a message and a check
//! after it are all short system calls, and a scanner is only ever fed by its own thread.

mod files;
mod memory;
mod meter;
mod program;
mod room;
mod scanners;
mod slot;
mod task;

pub use files::SegmentFiles;
pub use meter::Meter;
pub use program::{Part, Program, ProgramKey};
pub use room::Room;
pub use task::{Batch, BorrowedAnswer, FileAnswer, FileFate, Lent, Scanned, TargetParts, Task, Whose};

use std::{
    sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError},
    thread::JoinHandle,
    time::Duration,
};

use scanner::Launcher;
use supervision::Limits;
use tokio::sync::mpsc;
use types::LeaseId;

use crate::{costs::Costs, metrics::Metrics};
use slot::Slot;

/// A piece is this part of what is left. Pieces shrink as the jobs near their end, so all workers end at about the same time.
const PIECE_OF: u64 = 8;
/// A smaller piece costs more to pass around than to scan; in bytes of scanning.
const SMALLEST_PIECE: u64 = 512 << 10;

#[derive(Debug, thiserror::Error)]
#[error("failed to start a thread for a scanner")]
pub struct Error(#[from] std::io::Error);

/// The threads. To be ended with [`Pool::stop`].
#[derive(Debug)]
pub struct Pool {
    handle: Handle,
    threads: Vec<JoinHandle<()>>,
    ended: mpsc::Receiver<()>,
}

/// Gives scanners work.
#[derive(Clone, Debug)]
pub struct Handle {
    queue: Arc<Queue>,
}

impl Pool {
    pub fn start(
        scanners: u32,
        launcher: &Launcher,
        limits: Limits,
        metrics: &Metrics,
        costs: &Arc<Costs>,
    ) -> Result<Self, Error> {
        let queue = Arc::new(Queue::default());
        let (end, ended) = mpsc::channel(1);
        let mut threads = Vec::new();
        for number in 0..scanners {
            let slot = Slot::new(Arc::clone(&queue), launcher.clone(), limits, metrics.clone(), Arc::clone(costs));
            let end = End(end.clone());
            let thread = std::thread::Builder::new().name(format!("slot-{number}")).spawn(move || {
                let _end = end;
                slot.run();
            });
            match thread {
                Ok(thread) => threads.push(thread),
                Err(error) => {
                    queue.stop();
                    return Err(error.into());
                }
            }
        }
        Ok(Self { handle: Handle { queue }, threads, ended })
    }

    pub fn handle(&self) -> Handle {
        self.handle.clone()
    }

    /// Returns when a slot has ended by itself, which only a bug can cause.
    pub async fn damaged(&mut self) {
        self.ended.recv().await;
    }

    /// Kills what is being scanned and joins the threads.
    pub fn stop(self) {
        self.handle.queue.stop();
        for thread in self.threads {
            // A panic has been printed by its hook.
            let _ = thread.join();
        }
    }
}

/// Tells the end of a thread, a panic included.
struct End(mpsc::Sender<()>);

impl Drop for End {
    fn drop(&mut self) {
        let _ = self.0.try_send(());
    }
}

impl Handle {
    /// Queues a task behind the others. It is at most one per job in flight.
    pub fn submit(&self, task: Arc<Task>) {
        self.queue.lock().tasks.push(task);
        self.queue.ready.notify_all();
    }

    /// Sets files aside for another worker, from the job among `leases` that would end last. None: there is too little to spare.
    pub fn lend(&self, leases: &[LeaseId]) -> Option<Lent> {
        let mut state = self.queue.lock();
        state.loans += 1;
        let tasks = || state.tasks.iter().filter(|task| task.whose.lease.is_some_and(|lease| leases.contains(&lease)));
        let spare = tasks().map(|task| task.spare_weight()).fold(0, u64::saturating_add);
        let weight = (spare / PIECE_OF).max(SMALLEST_PIECE);
        tasks().rev().filter(|_| spare >= SMALLEST_PIECE).find_map(|task| task.lend(state.loans, weight))
    }

    /// Takes what a borrower found in the time `cost`. Returns the number of files that were still without an answer.
    pub fn repay(&self, lease: LeaseId, loan: u64, answers: Vec<BorrowedAnswer>, cost: Duration) -> usize {
        let task = self.queue.lock().tasks.iter().rfind(|task| task.whose.lease == Some(lease)).cloned();
        let Some(task) = task else { return 0 };
        task.whose.meter.add_scanner_time(cost);
        let files = task.repay(loan, answers);
        self.queue.task_changed(&task);
        files
    }

    /// Drops a task; files in flight are finished and their answers ignored.
    pub fn cancel(&self, task: &Arc<Task>) {
        task.cancel();
        self.queue.forget_done();
    }
}

#[derive(Debug, Default)]
struct Queue {
    state: Mutex<QueueState>,
    ready: Condvar,
}

#[derive(Debug, Default)]
struct QueueState {
    /// Oldest first.
    tasks: Vec<Arc<Task>>,
    /// The number of the last loan.
    loans: u64,
    stopping: bool,
}

/// What a slot gets when it asks for work.
enum Next {
    Batch(Batch),
    Nothing,
    Stop,
}

impl Queue {
    /// The next batch, of `weight` at most; `wait`: the slot is idle, and waits until there is one.
    fn next(&self, wait: bool, weight: u64) -> Next {
        let mut state = self.lock();
        loop {
            if state.stopping {
                return Next::Stop;
            }
            if let Some(batch) = next_batch(&state.tasks, wait, weight) {
                return Next::Batch(batch);
            }
            if !wait {
                return Next::Nothing;
            }
            state = self.ready.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// To be called after files were given back to a task, and after answers.
    fn task_changed(&self, task: &Task) {
        if task.is_done() {
            self.forget_done();
        } else {
            drop(self.lock()); // a slot that just found nothing is waiting by now
            self.ready.notify_all();
        }
    }

    fn forget_done(&self) {
        self.lock().tasks.retain(|task| !task.is_done());
    }

    fn is_stopping(&self) -> bool {
        self.lock().stopping
    }

    fn stop(&self) {
        self.lock().stopping = true;
        self.ready.notify_all();
    }

    fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Of the oldest task that has files left. Lent files are left to their borrower only while there is no younger work: a busy worker would else
/// never come to those that a borrower fails to answer. Without younger work an idle slot takes them.
fn next_batch(tasks: &[Arc<Task>], is_idle: bool, weight: u64) -> Option<Batch> {
    let lent = |tasks: &[Arc<Task>]| tasks.iter().find_map(|task| task.take_lent_batch(weight));
    for (place, task) in tasks.iter().enumerate().filter(|(_, task)| task.has_todo()) {
        if let Some(batch) = lent(&tasks[..place]).or_else(|| task.take_batch(weight)) {
            return Some(batch);
        }
    }
    if is_idle { lent(tasks) } else { None }
}

#[cfg(test)]
mod tests;
