//! Starts the scanner threads, and replaces those that a dead mount blocks.
//!
//! A blocked thread is replaced within seconds, so that other corpora keep all the scanners. If its storage answers
//! again, it finishes its files and exits. Once it is stuck, its job has ended, and its scanners are killed.

use std::{
    io,
    sync::{Arc, Mutex},
    thread::{self, JoinHandle},
    time::Duration,
};

use scanner::{KillSwitch, Launcher, driver::Limits};
use tokio::sync::mpsc;
use tracing::{debug, warn};
use types::Lock as _;

use super::{Batch, Costs, Queue, hashing::Unhashed, scanner_thread::ScannerThread, spare::Role};
use crate::{
    metrics::Metrics,
    stall::{Call, Phase},
};

/// Time to wait for the threads at shutdown. Those on a dead mount are left behind.
const STOP_TIMEOUT: Duration = Duration::from_secs(2);
const STOP_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// Everything that a scanner thread is started with.
#[derive(Clone, Debug)]
pub(super) struct Settings {
    pub(super) queue: Arc<Queue>,
    pub(super) launcher: Launcher,
    pub(super) limits: Limits,
    pub(super) metrics: Metrics,
    pub(super) costs: Arc<Costs>,
}

/// The running scanner threads, including the replaced ones.
#[derive(Debug)]
pub(super) struct Threads {
    settings: Settings,
    /// Receives a message when a thread exits that has not been replaced.
    exited: mpsc::Sender<()>,
    running: Vec<(Arc<Seat>, JoinHandle<()>)>,
    /// Maximum number of replaced threads that keep their scanners, and so their memory.
    max_replaced: usize,
}

/// The part of a scanner thread's state that the pool can reach while the thread is blocked.
#[derive(Debug)]
pub(super) struct Seat {
    pub(super) role: Role,
    queue: Arc<Queue>,
    state: Mutex<SeatState>,
    /// The files that the thread is hashing, except the one that it is accessing.
    pub(super) hashing: Mutex<Vec<Unhashed>>,
}

#[derive(Debug, Default)]
struct SeatState {
    status: Status,
    is_occupied: bool,
    call: Option<Call>,
    /// The thread's next batch, which must wait until its scanner is idle.
    parked: Option<Batch>,
    scanners: Vec<KillSwitch>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) enum Status {
    #[default]
    Active,
    /// The thread takes no more batches, and exits when it is idle.
    Replaced,
    /// The thread's scanners were killed, and it exits as soon as it can.
    Abandoned,
}

impl Threads {
    pub(super) fn new(settings: Settings, scanners: u32, exited: mpsc::Sender<()>) -> Self {
        Self { settings, exited, running: Vec::new(), max_replaced: scanners as usize + 2 }
    }

    pub(super) fn start(&mut self, role: Role) -> io::Result<()> {
        let seat = Arc::new(Seat::new(role, Arc::clone(&self.settings.queue)));
        let settings = self.settings.clone();
        let shared = Arc::clone(&seat);
        let exited = self.exited.clone();
        let thread = thread::Builder::new().name(format!("slot-{}", self.running.len())).spawn(move || {
            let _exit_guard = ExitGuard { seat: Arc::clone(&shared), exited };
            ScannerThread::new(settings, shared).run();
        })?;
        self.running.push((seat, thread));
        Ok(())
    }

    pub(super) fn replace_blocked(&mut self) {
        // A panic has been reported by the thread's `ExitGuard`.
        self.running.retain(|(_, thread)| !thread.is_finished());
        let seats: Vec<_> = self.running.iter().map(|(seat, _)| Arc::clone(seat)).collect();
        let mut replaced = seats.iter().filter(|seat| seat.status() == Status::Replaced).count();
        for seat in seats {
            let phase = seat.state.locked().call.as_ref().map_or(Phase::Answering, Call::phase);
            if phase == Phase::Answering {
                continue;
            }
            seat.return_parked();
            seat.return_unhashed();
            if seat.status() == Status::Active && (phase == Phase::Stuck || replaced < self.max_replaced) {
                if let Err(error) = self.start(seat.role) {
                    warn!(%error, "failed to replace a blocked scanner thread");
                    continue;
                }
                debug!("replaced a scanner thread that waits for storage");
                seat.mark_replaced();
                replaced += 1;
            }
            if seat.status() == Status::Replaced && phase == Phase::Stuck {
                seat.abandon();
                replaced -= 1;
            }
        }
    }

    /// Waits for the threads to exit, after the queue has been stopped.
    pub(super) fn join(self) {
        let is_awaited =
            |(seat, thread): &(Arc<Seat>, JoinHandle<()>)| seat.status() == Status::Active && !thread.is_finished();
        let mut waited = Duration::ZERO;
        while waited < STOP_TIMEOUT && self.running.iter().any(is_awaited) {
            thread::sleep(STOP_POLL_INTERVAL);
            waited += STOP_POLL_INTERVAL;
        }
    }
}

impl Seat {
    pub(super) fn new(role: Role, queue: Arc<Queue>) -> Self {
        Self { role, queue, state: Mutex::default(), hashing: Mutex::default() }
    }

    pub(super) fn status(&self) -> Status {
        self.state.locked().status
    }

    pub(super) fn set_call(&self, call: Option<Call>) {
        self.state.locked().call = call;
    }

    pub(super) fn add_scanner(&self, scanner: KillSwitch) {
        let mut state = self.state.locked();
        state.scanners.retain(KillSwitch::is_connected);
        state.scanners.push(scanner);
    }

    /// Records whether the thread is scanning a container.
    pub(super) fn set_occupied(&self, is_occupied: bool) {
        let mut state = self.state.locked();
        if self.role == Role::Regular && state.status == Status::Active && state.is_occupied != is_occupied {
            state.is_occupied = is_occupied;
            self.queue.occupancy_changed(is_occupied);
        }
    }

    pub(super) fn park(&self, batch: Batch) {
        self.state.locked().parked = Some(batch);
    }

    pub(super) fn has_parked(&self) -> bool {
        self.state.locked().parked.is_some()
    }

    pub(super) fn take_parked(&self) -> Option<Batch> {
        self.state.locked().parked.take()
    }

    pub(super) fn return_parked(&self) {
        if let Some(batch) = self.take_parked() {
            self.queue.give_back(batch);
        }
    }

    pub(super) fn return_unhashed(&self) {
        let files = std::mem::take(&mut *self.hashing.locked());
        self.queue.add_unhashed(files);
    }

    fn mark_replaced(&self) {
        let mut state = self.state.locked();
        state.status = Status::Replaced;
        // The replacement is counted in this thread's place, and starts without a container.
        if std::mem::take(&mut state.is_occupied) {
            self.queue.occupancy_changed(false);
        }
    }

    fn abandon(&self) {
        let mut state = self.state.locked();
        state.status = Status::Abandoned;
        state.scanners.drain(..).for_each(|scanner| scanner.kill());
    }
}

/// Guard that signals when a thread exits unexpectedly, even by a panic.
struct ExitGuard {
    seat: Arc<Seat>,
    exited: mpsc::Sender<()>,
}

impl Drop for ExitGuard {
    fn drop(&mut self) {
        if thread::panicking() || self.seat.status() == Status::Active {
            let _ = self.exited.try_send(());
        }
    }
}
