//! Request and connection metrics for Prometheus.
//!
//! Each thread updates its own counters, without locks or shared cache lines. A scrape sums the counters.
//!
//! Requests are not timed individually, because 2 clock reads would cost more than a lookup. Instead, the execution
//! time of a batch of pipelined requests is divided evenly among them. This average shows the cost of a command, not
//! its latency.
//!
//! Latency is measured per batch, from when the server notices the batch until the server replies. Latency includes the
//! time in queues and in the read pool.

mod exposition;
mod histogram;
mod process;

use std::{
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use types::Lock as _;

pub use exposition::register;
pub use histogram::Histogram;
pub use process::{cpu_seconds, resident_bytes};

use crate::command;

/// A counter with one writer thread and any number of readers.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `extra` with a plain load and store. This is safe with one writer and avoids the cost of a locked
    /// instruction.
    #[inline]
    pub fn add(&self, extra: u64) {
        self.0.store(self.0.load(Ordering::Relaxed).wrapping_add(extra), Ordering::Relaxed);
    }

    pub fn value(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The reason that the server closed a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseReason {
    /// The client violated the protocol.
    Malformed,
    /// The connection was idle for `--idle-timeout`.
    Idle,
    /// A request, a reply or authentication exceeded `--stall-timeout`.
    Stalled,
    /// A reply exceeded `--output-limit`.
    Output,
    /// A request exceeded the size limit.
    Query,
    /// The memory budget shared by all connections was exceeded, and this connection was the largest consumer.
    Memory,
}

impl CloseReason {
    pub const ALL: [Self; 6] = [Self::Malformed, Self::Idle, Self::Stalled, Self::Output, Self::Query, Self::Memory];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Malformed => "malformed",
            Self::Idle => "idle",
            Self::Stalled => "stalled",
            Self::Output => "output",
            Self::Query => "query",
            Self::Memory => "memory",
        }
    }
}

/// One thread's counters, aligned so that threads do not share cache lines.
#[derive(Debug)]
#[repr(align(128))]
pub struct Stats {
    pub(crate) errors: Counter,
    pub(crate) refused: Counter,
    pub(crate) read_errors: Counter,
    pub(crate) wrong_passwords: Counter,
    pub(crate) bytes_in: Counter,
    pub(crate) bytes_out: Counter,
    pub(crate) connections: Counter,
    pub(crate) rejected: Counter,
    pub(crate) waits: Counter,
    hits: Counter,
    misses: Counter,
    closed: [Counter; CloseReason::ALL.len()],
    commands: Box<[Histogram]>,
    batches: Histogram,
}

impl Default for Stats {
    fn default() -> Self {
        let commands = command::names().iter().map(|_| Histogram::default()).collect();
        Self {
            errors: Counter::default(),
            refused: Counter::default(),
            read_errors: Counter::default(),
            wrong_passwords: Counter::default(),
            bytes_in: Counter::default(),
            bytes_out: Counter::default(),
            connections: Counter::default(),
            rejected: Counter::default(),
            waits: Counter::default(),
            hits: Counter::default(),
            misses: Counter::default(),
            closed: Default::default(),
            commands,
            batches: Histogram::default(),
        }
    }
}

impl Stats {
    pub(crate) fn closed(&self, reason: CloseReason) {
        self.closed[reason as usize].add(1);
    }

    /// Records the metrics of a batch of pipelined requests. `work` is the time spent executing it, and `wait` is the
    /// total time since it was received.
    pub(crate) fn record(&self, tally: &mut Tally, work: Duration, wait: Duration) {
        let requests: u64 = tally.runs.iter().map(|(_, count)| count).sum();
        let nanos = |time: Duration| u64::try_from(time.as_nanos()).unwrap_or(u64::MAX);
        self.batches.record(nanos(wait), 1);
        let each = nanos(work) / requests.max(1);
        for (command, count) in tally.runs.drain(..) {
            self.commands[command].record(each, count);
        }
        self.hits.add(std::mem::take(&mut tally.hits));
        self.misses.add(std::mem::take(&mut tally.misses));
    }
}

/// Command, hit and miss counts for the batch of requests that is being executed.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    /// The executed commands in run-length encoding. Each pair holds a command's index and the number of times in a row
    /// that the command ran.
    runs: Vec<(usize, u64)>,
    hits: u64,
    misses: u64,
}

impl Tally {
    #[inline]
    pub(crate) fn count(&mut self, command: usize) {
        self.count_many(command, 1);
    }

    #[inline]
    pub(crate) fn count_many(&mut self, command: usize, times: usize) {
        match self.runs.last_mut() {
            Some((last, count)) if *last == command => *count += times as u64,
            _other => self.runs.push((command, times as u64)),
        }
    }

    pub(crate) fn checkpoint(&self) -> Checkpoint {
        let last = self.runs.last().map_or(0, |(_, count)| *count);
        Checkpoint { runs: self.runs.len(), last, hits: self.hits, misses: self.misses }
    }

    /// Resets the counts to `checkpoint`. Used when a request will be retried on another thread, so that the request is
    /// not counted twice.
    pub(crate) fn restore(&mut self, checkpoint: Checkpoint) {
        self.runs.truncate(checkpoint.runs);
        if let Some((_, count)) = self.runs.last_mut() {
            *count = checkpoint.last;
        }
        (self.hits, self.misses) = (checkpoint.hits, checkpoint.misses);
    }

    pub(crate) fn last(&self) -> Option<usize> {
        self.runs.last().map(|(command, _)| *command)
    }

    #[inline]
    pub(crate) fn record_lookup(&mut self, hit: bool) {
        self.hits += u64::from(hit);
        self.misses += u64::from(!hit);
    }

    pub(crate) fn record_lookups(&mut self, hits: usize, misses: usize) {
        self.hits += hits as u64;
        self.misses += misses as u64;
    }
}

/// A checkpoint of a `Tally`, taken before a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Checkpoint {
    runs: usize,
    last: u64,
    hits: u64,
    misses: u64,
}

/// The counters of all threads.
#[derive(Debug, Default)]
pub struct Metrics {
    threads: Mutex<Vec<Arc<Stats>>>,
    /// Number of batches in the read pool or its queue. Updated by several threads.
    pub(crate) waiting: AtomicU64,
    /// Number of open connections. Updated by several threads.
    pub(crate) open: AtomicU64,
}

/// Sums over all threads.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    pub requests: u64,
    pub hits: u64,
    pub misses: u64,
    pub errors: u64,
    pub refused: u64,
    pub read_errors: u64,
    pub wrong_passwords: u64,
    pub bytes_in: u64,
    pub bytes_out: u64,
    pub connections: u64,
    pub rejected: u64,
    pub waits: u64,
    pub closed: [u64; CloseReason::ALL.len()],
}

impl Metrics {
    /// Registers and returns the counters for a new thread.
    pub fn register_thread(&self) -> Arc<Stats> {
        let stats = Arc::new(Stats::default());
        self.threads.locked().push(stats.clone());
        stats
    }

    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for stats in self.threads.locked().iter() {
            totals.requests += stats.commands.iter().map(Histogram::count).sum::<u64>();
            totals.hits += stats.hits.value();
            totals.misses += stats.misses.value();
            totals.errors += stats.errors.value();
            totals.refused += stats.refused.value();
            totals.read_errors += stats.read_errors.value();
            totals.wrong_passwords += stats.wrong_passwords.value();
            totals.bytes_in += stats.bytes_in.value();
            totals.bytes_out += stats.bytes_out.value();
            totals.connections += stats.connections.value();
            totals.rejected += stats.rejected.value();
            totals.waits += stats.waits.value();
            for (total, counter) in totals.closed.iter_mut().zip(&stats.closed) {
                *total += counter.value();
            }
        }
        totals
    }

    /// Returns the name, call count and total seconds of each command that has been called.
    pub fn by_command(&self) -> Vec<(&'static str, u64, f64)> {
        let called = self.histograms().into_iter();
        called.map(|(name, histogram)| (name, histogram.count(), histogram.seconds())).collect()
    }

    /// Returns the histogram of batch latencies across all threads.
    pub fn batches(&self) -> Histogram {
        let sum = Histogram::default();
        self.threads.locked().iter().for_each(|stats| sum.add(&stats.batches));
        sum
    }

    fn histograms(&self) -> Vec<(&'static str, Histogram)> {
        let threads = self.threads.locked();
        let names = command::names().iter().enumerate();
        names
            .map(|(number, name)| {
                let sum = Histogram::default();
                threads.iter().for_each(|stats| sum.add(&stats.commands[number]));
                (*name, sum)
            })
            .filter(|(_, histogram)| histogram.count() > 0)
            .collect()
    }
}
