//! The worker thread, which receives datagrams from one socket, filters their lines, and forwards the accepted lines in
//! new datagrams.
//!
//! Waking up for each datagram would cost more than processing it. While the worker has lines buffered, it therefore
//! sleeps until they are due, and then reads all queued datagrams at once.

#![expect(clippy::disallowed_types, reason = "this program has no async runtime, so it cannot use tokio's clock")]

use std::io::PipeReader;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, ppoll};
use nix::sys::time::TimeSpec;

use crate::filter::filter_datagram;
use crate::listener::Listener;
use crate::metrics::{Count, Counters, Tally};
use crate::pack::Packer;
use crate::receiver::BatchReceiver;
use crate::sender::BatchSender;
use crate::shared::{ActiveConfig, ResolveTrigger, Shared};

/// Maximum number of batches read during shutdown, so that continuing traffic cannot prevent an exit. The 32,768
/// datagrams are enough to drain a full receive buffer several times.
const MAX_SHUTDOWN_BATCHES: usize = 1024;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("failed to receive datagrams")]
    Receive(#[source] Errno),
    #[error("failed to wait for datagrams")]
    Wait(#[source] Errno),
}

pub(crate) struct Worker {
    pub(crate) listener: Listener,
    pub(crate) shared: Arc<Shared>,
    pub(crate) counters: Arc<Counters>,
    /// A pipe whose write end is closed at shutdown.
    pub(crate) stop: PipeReader,
}

/// A worker's mutable state.
struct WorkerState {
    generation: u64,
    current: ActiveConfig,
    receiver: BatchReceiver,
    packer: Packer,
    sender: BatchSender,
    tally: Tally,
    /// The time at which the oldest unsent line was received. May be slightly earlier than the true time, but never
    /// later.
    held_since: Option<Instant>,
}

impl Worker {
    /// Runs until shutdown, then forwards the datagrams already received.
    pub(crate) fn run(self) -> Result<(), Error> {
        let mut state = self.initial_state();
        while !self.shared.is_stopping() {
            let has_more = self.process_batch(&mut state)?;
            if !has_more {
                self.wait(&state)?;
            }
        }
        for _ in 0..MAX_SHUTDOWN_BATCHES {
            if !self.process_batch(&mut state)? {
                break;
            }
        }
        self.flush(&mut state);
        self.counters.publish(&state.tally);
        Ok(())
    }

    fn initial_state(&self) -> WorkerState {
        let (generation, current) = (self.shared.generation(), self.shared.current());
        WorkerState {
            generation,
            receiver: BatchReceiver::new(),
            packer: Packer::new(current.pack.max_datagram_bytes),
            sender: BatchSender::new(current.destination.clone()),
            current,
            tally: Tally::default(),
            held_since: None,
        }
    }

    /// Receives one batch of datagrams, and sends any buffered lines that are due. Returns whether the socket may have
    /// more datagrams.
    fn process_batch(&self, state: &mut WorkerState) -> Result<bool, Error> {
        if state.generation != self.shared.generation() {
            self.apply_changes(state);
        }
        let received_at = Instant::now();
        let WorkerState { generation, current, receiver, packer, sender, tally, .. } = state;
        let mut send = |packer: &mut Packer, tally: &mut Tally| {
            self.request_resolve(*generation, sender.send(packer, tally));
        };
        let received = receiver.receive(&self.listener, received_at, |datagram| {
            filter_datagram(&current.policy, datagram, packer, tally, &mut send);
        });
        let has_more = received.map_err(Error::Receive)?;
        let drops = receiver.kernel_drops - tally.get(Count::KernelDrops);
        tally.add(Count::KernelDrops, drops);

        if !state.packer.is_empty() {
            let held_since = *state.held_since.get_or_insert(received_at);
            if held_since.elapsed() >= state.current.pack.delay {
                self.flush(state);
            }
        }
        self.counters.publish(&state.tally);
        Ok(has_more)
    }

    fn apply_changes(&self, state: &mut WorkerState) {
        self.flush(state);
        // Read the generation first, so that a change between these two lines is picked up on the next iteration.
        state.generation = self.shared.generation();
        state.current = self.shared.current();
        state.packer = Packer::new(state.current.pack.max_datagram_bytes);
        state.sender.redirect(state.current.destination.clone());
    }

    fn flush(&self, state: &mut WorkerState) {
        state.held_since = None;
        if !state.packer.is_empty() {
            self.request_resolve(state.generation, state.sender.send(&mut state.packer, &mut state.tally));
        }
    }

    fn request_resolve(&self, generation: u64, trigger: ResolveTrigger) {
        if trigger != ResolveTrigger::None {
            self.shared.request_resolve(generation, trigger);
        }
    }

    /// Waits until a datagram arrives, buffered lines must be sent, or shutdown begins.
    fn wait(&self, state: &WorkerState) -> Result<(), Error> {
        let remaining = state.held_since.map(|since| state.current.pack.delay.saturating_sub(since.elapsed()));
        match remaining {
            Some(remaining) if remaining.is_zero() => Ok(()),
            Some(remaining) if !self.listener.max_sleep.is_zero() => {
                std::thread::sleep(remaining.min(self.listener.max_sleep));
                Ok(())
            }
            remaining => self.wait_for_input(remaining),
        }
    }

    fn wait_for_input(&self, timeout: Option<Duration>) -> Result<(), Error> {
        let mut watched =
            [PollFd::new(self.listener.as_fd(), PollFlags::POLLIN), PollFd::new(self.stop.as_fd(), PollFlags::POLLIN)];
        match ppoll(&mut watched, timeout.map(TimeSpec::from), None) {
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(errno) => Err(Error::Wait(errno)),
        }
    }
}
