//! The read pool: threads for requests that may block on the disk.
//!
//! ```text
//! event loops ──► reads ──► any thread ─────────────► back, with the replies
//!        │                   │ the next request is a scan
//!        └──────► scans ◄────┘
//!                   └─────► at most 25% of the threads at a time
//! ```
//!
//! A connection moves here with all its buffered input and returns with its replies. Scans over many keys can
//! take seconds, so they have their own queue and always leave some threads for reads. With only one thread, reads and
//! scans alternate. The queues are implicitly bounded, because a connection has at most one job.

use std::{
    collections::VecDeque,
    sync::{Arc, Condvar, Mutex, PoisonError, atomic::Ordering},
};

use tokio::time::Instant;
use types::Lock as _;

use super::{Mailbox, Message, connection::ConnectionState};
use crate::{
    command::{Executor, Lane, Outcome, Stop},
    metrics::Stats,
    shared::Shared,
};

/// A job for the read pool. It is created when the event loop cannot run a request itself. The job holds that request
/// and all later requests buffered on the same connection.
pub(super) struct Job {
    pub(super) token: usize,
    pub(super) state: Box<ConnectionState>,
    /// Replies produced so far.
    pub(super) output: Vec<u8>,
    /// Time at which the event loop noticed the requests.
    pub(super) received_at: Instant,
    pub(super) mailbox: Arc<Mailbox>,
}

/// A finished job: the connection's state and its replies.
pub struct JobResult {
    pub(super) token: usize,
    pub(super) state: Box<ConnectionState>,
    pub(super) output: Vec<u8>,
    pub(super) stop: Stop,
}

/// The read pool.
pub struct Pool {
    queue: Mutex<Queue<Job>>,
    job_available: Condvar,
}

struct Queue<J> {
    reads: VecDeque<J>,
    scans: VecDeque<J>,
    /// Number of threads running a scan.
    running_scans: usize,
    /// Maximum number of concurrent scans.
    max_scans: usize,
    /// Whether the last job taken was a scan.
    last_was_scan: bool,
    stopped: bool,
}

impl<J> Queue<J> {
    fn new(threads: usize) -> Self {
        let (reads, scans) = (VecDeque::new(), VecDeque::new());
        Self { reads, scans, running_scans: 0, max_scans: (threads / 4).max(1), last_was_scan: false, stopped: false }
    }

    fn put(&mut self, job: J, lane: Lane) {
        let jobs = if lane == Lane::ScanPool { &mut self.scans } else { &mut self.reads };
        jobs.push_back(job);
    }

    /// Returns the next job that may start, and whether the job is a read or a scan. Reads and scans alternate when
    /// both are waiting.
    fn take(&mut self) -> Option<(J, Lane)> {
        let may_scan = self.running_scans < self.max_scans && (self.reads.is_empty() || !self.last_was_scan);
        self.last_was_scan = may_scan && !self.scans.is_empty();
        match self.last_was_scan {
            true => {
                self.running_scans += 1;
                self.scans.pop_front().map(|job| (job, Lane::ScanPool))
            }
            false => self.reads.pop_front().map(|job| (job, Lane::ReadPool)),
        }
    }
}

impl Pool {
    /// Creates a pool and one closure per thread. The caller must run each closure on its own thread. The closures
    /// return after [`Pool::stop`], once the queue is empty.
    pub fn new(threads: usize, shared: &Arc<Shared>) -> (Arc<Self>, Vec<impl FnOnce() + Send + use<>>) {
        let pool = Arc::new(Self { queue: Mutex::new(Queue::new(threads)), job_available: Condvar::new() });
        let work = (0..threads).map(|_| {
            let (pool, shared, stats) = (pool.clone(), shared.clone(), shared.metrics.register_thread());
            move || pool.work(shared, stats)
        });
        let work = work.collect();
        (pool, work)
    }

    pub(super) fn submit(&self, job: Job, lane: Lane) {
        self.queue.locked().put(job, lane);
        self.job_available.notify_one();
    }

    pub fn stop(&self) {
        self.queue.locked().stopped = true;
        self.job_available.notify_all();
    }

    fn work(&self, shared: Arc<Shared>, stats: Arc<Stats>) {
        let mut executor = Executor::new(shared.clone(), stats);
        let mut previous_lane = None;
        loop {
            executor.release();
            let Some((job, lane)) = self.next(previous_lane) else { return };
            previous_lane = Some(lane);
            let Job { token, mut state, mut output, received_at, mailbox } = job;
            executor.refresh();
            let started = Instant::now();
            let ConnectionState { session, decoder, input } = &mut *state;
            let Outcome { consumed, stop } = executor.run(lane, session, decoder, input, &mut output);
            input.drain(..consumed);
            executor.end_batch(session, received_at, started, Instant::now());
            if matches!(stop, Stop::NeedsScan) {
                self.submit(Job { token, state, output, received_at, mailbox }, Lane::ScanPool);
                continue;
            }
            shared.metrics.waiting.fetch_sub(1, Ordering::Relaxed);
            // This fails only if the event loop has exited, and the connection with it.
            let _ = mailbox.send(Message::JobFinished(JobResult { token, state, output, stop }));
        }
    }

    /// Waits for the next job. Pass the lane of the job that this thread just finished, so that a finished scan no
    /// longer counts towards the limit on concurrent scans.
    fn next(&self, previous_lane: Option<Lane>) -> Option<(Job, Lane)> {
        let mut queue = self.queue.locked();
        queue.running_scans -= usize::from(previous_lane == Some(Lane::ScanPool));
        loop {
            if let Some(job) = queue.take() {
                return Some(job);
            }
            if queue.stopped {
                return None; // threads that are running scans finish the remaining ones
            }
            queue = self.job_available.wait(queue).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes all jobs that the queue allows to start. Does not mark any job as finished.
    fn taken(queue: &mut Queue<u32>) -> Vec<u32> {
        std::iter::from_fn(|| queue.take()).map(|(job, _)| job).collect()
    }

    #[test]
    fn scans_leave_most_threads_to_reads() {
        let mut queue = Queue::new(16);
        (0..100).for_each(|job| queue.put(job, Lane::ScanPool));
        assert_eq!(taken(&mut queue), [0, 1, 2, 3]);
        queue.put(1000, Lane::ReadPool);
        assert_eq!(queue.take(), Some((1000, Lane::ReadPool)));
        queue.running_scans -= 1;
        assert_eq!(queue.take(), Some((4, Lane::ScanPool)));
    }

    #[test]
    fn reads_and_scans_alternate() {
        let mut queue = Queue::new(16);
        (0..10).for_each(|job| queue.put(job, Lane::ReadPool));
        (100..110).for_each(|job| queue.put(job, Lane::ScanPool));
        assert_eq!(taken(&mut queue)[..6], [100, 0, 101, 1, 102, 2]);
    }

    #[test]
    fn single_thread_runs_both_reads_and_scans() {
        let mut queue = Queue::new(1);
        queue.put(1, Lane::ScanPool);
        queue.put(2, Lane::ReadPool);
        queue.put(3, Lane::ScanPool);
        assert_eq!(queue.take(), Some((1, Lane::ScanPool)));
        queue.running_scans -= 1;
        assert_eq!(taken(&mut queue), [2, 3]);
    }
}
