//! Tracks which file a scanner is working on.

use std::{os::fd::OwnedFd, sync::Arc};

use rustix::{
    event::{EventfdFlags, eventfd},
    io::{Errno, fcntl_dupfd_cloexec, read, write},
};

/// The amount that a heartbeat adds to the counter. The bits below it count files.
const HEARTBEAT: u64 = 1 << 40;

/// A shared counter of the files that a scanner has started. After a crash, the supervisor reads the counter to
/// identify the file that was being scanned.
///
/// The counter is an `eventfd`, so it costs one system call per file and causes no wakeups. Reporting over the socket
/// would either wake the supervisor for every file or identify only the batch.
#[derive(Debug)]
pub struct Progress {
    counter: Arc<OwnedFd>,
    /// Sequence number of the most recently started file, as far as this process knows. Initially 0.
    last: u64,
    /// Whether the supervisor has read a heartbeat that it has not yet taken.
    has_heartbeat: bool,
}

impl Progress {
    pub fn new() -> Result<Self, Errno> {
        eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK).map(Self::from_fd)
    }

    pub fn from_fd(counter: OwnedFd) -> Self {
        Self { counter: Arc::new(counter), last: 0, has_heartbeat: false }
    }

    /// Duplicates the counter's descriptor for the scanner.
    pub fn duplicate_fd(&self) -> Result<OwnedFd, Errno> {
        fcntl_dupfd_cloexec(&self.counter, 0)
    }

    /// Records that the scanner is starting a file. Sequence numbers must increase.
    pub fn record(&mut self, sequence: u64) -> Result<(), Errno> {
        let delta = sequence.saturating_sub(self.last);
        write(&self.counter, &delta.to_ne_bytes())?;
        self.last = sequence;
        Ok(())
    }

    /// Returns a function with which the scanner reports progress within one file.
    pub fn heartbeat(&self) -> impl Fn() + use<> {
        let counter = Arc::clone(&self.counter);
        move || {
            let _ = write(&counter, &HEARTBEAT.to_ne_bytes()); // without it, the scanner counts as hung
        }
    }

    /// Returns whether [`Self::last`] has seen a heartbeat since the previous call.
    pub fn take_heartbeat(&mut self) -> bool {
        std::mem::take(&mut self.has_heartbeat)
    }

    /// Returns the sequence number of the last file started. Called by the supervisor.
    pub fn last(&mut self) -> u64 {
        let mut delta = [0; size_of::<u64>()];
        // `EAGAIN` means no change. A compromised scanner can report any number, which is harmless.
        if read(&self.counter, &mut delta) == Ok(delta.len()) {
            let delta = u64::from_ne_bytes(delta);
            self.last = self.last.saturating_add(delta % HEARTBEAT);
            self.has_heartbeat |= delta >= HEARTBEAT;
        }
        self.last
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_started_file_survives_repeated_reads() {
        let mut supervisor = Progress::new().unwrap();
        let mut scanner = Progress::from_fd(supervisor.duplicate_fd().unwrap());
        assert_eq!(supervisor.last(), 0);
        scanner.record(1).unwrap();
        scanner.record(2).unwrap();
        assert_eq!([supervisor.last(), supervisor.last()], [2, 2]);
        scanner.record(7).unwrap();
        assert!(!supervisor.take_heartbeat());
        scanner.heartbeat()();
        scanner.record(7).unwrap();
        drop(scanner);
        assert_eq!([supervisor.last(), supervisor.last()], [7, 7]);
        assert_eq!([supervisor.take_heartbeat(), supervisor.take_heartbeat()], [true, false]);
    }
}
