//! Tracks which file a scanner is working on.

use std::os::fd::OwnedFd;

use rustix::{
    event::{EventfdFlags, eventfd},
    io::{Errno, fcntl_dupfd_cloexec, read, write},
};

/// A shared counter of the files that a scanner has started. After a crash, the supervisor reads the counter to
/// identify the file that was being scanned.
///
/// The counter is an `eventfd`, so it costs one system call per file and causes no wakeups. Reporting over the socket
/// would either wake the supervisor for every file or identify only the batch.
#[derive(Debug)]
pub struct Progress {
    counter: OwnedFd,
    /// Sequence number of the most recently started file, as far as this process knows. Initially 0.
    last: u64,
}

impl Progress {
    pub fn new() -> Result<Self, Errno> {
        eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK).map(Self::from_fd)
    }

    pub fn from_fd(counter: OwnedFd) -> Self {
        Self { counter, last: 0 }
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

    /// Returns the sequence number of the last file started. Called by the supervisor.
    pub fn last(&mut self) -> u64 {
        let mut delta = [0; size_of::<u64>()];
        // `EAGAIN` means no change. A compromised scanner can report any number, which is harmless.
        if read(&self.counter, &mut delta) == Ok(delta.len()) {
            self.last = self.last.saturating_add(u64::from_ne_bytes(delta));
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
        scanner.record(7).unwrap();
        drop(scanner);
        assert_eq!([supervisor.last(), supervisor.last()], [7, 7]);
    }
}
