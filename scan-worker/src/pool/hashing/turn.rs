//! One scanner thread's short turn at hashing the files of a corpus.
//!
//! Reading and closing a file can hang. The thread therefore holds only the file that it is accessing. The others stay
//! in its seat, from which the pool returns them to the backlog if the thread is blocked.

use std::sync::Arc;

use hashing::{LANES, Lanes};
use scanner::wire::ScanOutcome;
use types::Lock as _;

use super::{Changed, TURN_BYTES, Unhashed};
use crate::{
    pool::{Task, scanners::InFlight, threads::Seat},
    stall::Call,
};

/// The files that one thread hashes next, longest first.
#[derive(Debug)]
pub(in crate::pool) struct Turn {
    lanes: Lanes,
    files: Vec<Unhashed>,
    min_files: usize,
}

impl Turn {
    /// Creates a turn that ends when fewer than `min_files` are left. `files` must not be empty.
    pub(super) fn new(lanes: Lanes, files: Vec<Unhashed>, min_files: usize) -> Self {
        Self { lanes, min_files: min_files.min(files.len()), files }
    }

    /// Returns the task that pays for the turn. All of its tasks belong to one corpus.
    pub(in crate::pool) fn task(&self) -> &Arc<Task> {
        self.files[0].task()
    }

    /// Hashes the files, and passes each finished one to `record`, which may block on closing it. Returns the others to
    /// the backlog. The result is the number of bytes that were hashed in lanes.
    pub(in crate::pool) fn run(
        self,
        seat: &Seat,
        mut record: impl FnMut(InFlight, Result<ScanOutcome, Changed>),
    ) -> u64 {
        let Self { lanes, files, min_files } = self;
        *seat.hashing.locked() = files;
        let mut calls = Calls { seat, started: Vec::new() };
        let mut lane_bytes = 0;
        let mut total_bytes = 0;
        loop {
            let mut files = seat.hashing.locked();
            if let Some(lane) = files.iter().take(LANES).position(|file| !file.has_blocks()) {
                let file = files.remove(lane);
                drop(files);
                let task = Arc::clone(file.task());
                if let Some(file) = calls.run(&task, || read_or_finish(file, lanes, &mut record)) {
                    let mut files = seat.hashing.locked();
                    let lane = lane.min(files.len());
                    files.insert(lane, file);
                }
                continue;
            }
            if files.len() < min_files || lane_bytes >= TURN_BYTES {
                break;
            }
            let busy = files.len().min(LANES);
            let bytes = lanes.update(&mut files[..busy].iter_mut().map(Unhashed::lane).collect::<Vec<_>>());
            files[..busy].iter_mut().for_each(|file| file.consume(bytes));
            lane_bytes += bytes as u64;
            total_bytes += (bytes * busy) as u64;
        }
        seat.return_unhashed();
        total_bytes
    }
}

/// Reads a file's next blocks, and returns the file. Records its result instead if there are none.
fn read_or_finish(
    mut file: Unhashed,
    lanes: Lanes,
    record: impl FnOnce(InFlight, Result<ScanOutcome, Changed>),
) -> Option<Unhashed> {
    file.read();
    if file.has_blocks() {
        return Some(file);
    }
    file.finish(lanes, record);
    None
}

/// The watchdog's timers for a turn, one for each task that reads a directory.
struct Calls<'a> {
    seat: &'a Seat,
    started: Vec<(Arc<Task>, Call)>,
}

impl Calls<'_> {
    /// Runs `access`, and attributes a hang in it to `task` alone.
    fn run<T>(&mut self, task: &Arc<Task>, access: impl FnOnce() -> T) -> T {
        let Some(activity) = task.directory_activity() else {
            if let Some(activity) = &task.activity {
                activity.step();
            }
            return access();
        };
        let position = self.started.iter().position(|(other, _)| Arc::ptr_eq(other, task)).unwrap_or_else(|| {
            self.started.push((Arc::clone(task), Call::start(activity)));
            self.started.len() - 1
        });
        let call = &self.started[position].1;
        self.seat.set_call(Some(call.clone()));
        let output = call.run_then_pause(access);
        self.seat.set_call(None);
        output
    }
}
