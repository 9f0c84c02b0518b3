//! Tracks how far a scanner has got in a large archive.

use std::{fs::File, sync::Arc};

use rustix::{
    event::{EventfdFlags, eventfd},
    io::{Errno, read, write},
};

/// A report is `1 + offset + OFFSETS * (sequence % SEQUENCES)`. It is never 0, which an `eventfd` cannot deliver.
const OFFSETS: u64 = 1 << 44;
const SEQUENCES: u64 = 1 << 16;

/// A shared `eventfd` that holds the scanner's latest report.
#[derive(Debug)]
pub struct Position(pub Arc<File>);

impl Position {
    pub(crate) fn new() -> Result<Self, Errno> {
        Ok(Self(Arc::new(eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?.into())))
    }

    /// Reports an offset in the file with this sequence number. Replaces any unread report.
    pub fn report(&self, sequence: u64, offset: u64) {
        self.take();
        let report = 1 + offset.min(OFFSETS - 1) + OFFSETS * (sequence % SEQUENCES);
        let _ = write(&*self.0, &report.to_ne_bytes()); // without it, the scanner counts as hung
    }

    /// Removes and returns the latest report.
    pub(crate) fn take(&self) -> Option<Report> {
        let mut report = [0_u8; size_of::<u64>()];
        read(&*self.0, &mut report).ok()?;
        u64::from_ne_bytes(report).checked_sub(1).map(Report)
    }
}

/// An offset in one file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Report(u64);

impl Report {
    /// Returns the offset, if the report concerns the file with this sequence number.
    pub(crate) fn offset_in(self, sequence: u64) -> Option<u64> {
        (self.0 / OFFSETS == sequence % SEQUENCES).then_some(self.0 % OFFSETS)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_report_is_read_and_only_for_its_file() {
        let position = Position::new().unwrap();
        position.report(7, 5);
        position.report(8, 20 << 30);
        let report = position.take().unwrap();
        assert_eq!([report.offset_in(7), report.offset_in(8)], [None, Some(20 << 30)]);
        assert!(position.take().is_none());
    }
}
