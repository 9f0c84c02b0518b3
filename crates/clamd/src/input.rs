//! Receives a client's bytes and file descriptors, within time limits.

use std::{
    io::{self, ErrorKind, IoSliceMut, Read},
    mem::MaybeUninit,
    os::fd::OwnedFd,
    time::Duration,
};

use rustix::{
    io::Errno,
    net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg},
};
use tokio::time::Instant;

const CONTROL_BYTES: usize = rustix::cmsg_space!(ScmRights(1));

/// The time that a series of reads may wait for the client.
pub(crate) struct TimeBudget {
    left: Duration,
    max: Duration,
    /// Number of received bytes that restore 1 s, or `None` if nothing is restored.
    min_rate: Option<u64>,
}

impl TimeBudget {
    /// Returns a budget that the client cannot extend.
    pub(crate) fn fixed(timeout: Duration) -> Self {
        Self { left: timeout, max: timeout, min_rate: None }
    }

    /// Returns a budget that lasts until the client pauses for `timeout`, or falls that far behind `min_rate`.
    pub(crate) fn for_stream(timeout: Duration, min_rate: u64) -> Self {
        Self { min_rate: Some(min_rate), ..Self::fixed(timeout) }
    }

    fn record(&mut self, waited: Duration, bytes: usize) {
        self.left = self.left.saturating_sub(waited);
        if let Some(rate) = self.min_rate.filter(|_| bytes > 0 && !self.is_spent()) {
            let nanos = (bytes as u64).saturating_mul(1_000_000_000).checked_div(rate);
            self.left = self.left.saturating_add(nanos.map_or(self.max, Duration::from_nanos)).min(self.max);
        }
    }

    fn is_spent(&self) -> bool {
        self.left.is_zero()
    }
}

/// The receiving half of a socket. The socket's own timeout sets how often the budget is checked.
pub(crate) struct Input<'s> {
    pub(crate) socket: &'s OwnedFd,
    pub(crate) budget: TimeBudget,
    /// The first descriptor that came with the last read. The next read closes it.
    ///
    /// One is enough, because Linux ends a read after a message that has descriptors.
    pub(crate) descriptor: Option<OwnedFd>,
}

impl Input<'_> {
    fn receive(&mut self, buffer: &mut [u8]) -> Result<usize, Errno> {
        let mut space = [MaybeUninit::uninit(); CONTROL_BYTES];
        let mut control = RecvAncillaryBuffer::new(&mut space);
        let received = recvmsg(self.socket, &mut [IoSliceMut::new(buffer)], &mut control, RecvFlags::CMSG_CLOEXEC);
        self.descriptor = control.drain().find_map(|message| match message {
            RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
            _ => None,
        });
        received.map(|message| message.bytes)
    }
}

impl Read for Input<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.budget.is_spent() {
            let start = Instant::now();
            let received = self.receive(buffer);
            self.budget.record(start.elapsed(), received.unwrap_or(0));
            if !matches!(received, Err(Errno::AGAIN | Errno::INTR)) {
                return Ok(received?);
            }
        }
        Err(ErrorKind::TimedOut.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the second in which the budget is spent, if that is within an hour.
    fn expiry(mut budget: TimeBudget, bytes_in_second: fn(u32) -> usize) -> Option<u32> {
        (1..3600).find(|second| {
            budget.record(Duration::from_secs(1), bytes_in_second(*second));
            budget.is_spent()
        })
    }

    #[test]
    fn stream_times_out_only_if_it_pauses_or_is_too_slow() {
        let timeout = Duration::from_secs(10);
        let stream = |min_rate| TimeBudget::for_stream(timeout, min_rate);
        assert_eq!(expiry(stream(1000), |_| 1000), None);
        assert_eq!(expiry(stream(1000), |second| if second.is_multiple_of(9) { 9000 } else { 0 }), None);
        assert_eq!(expiry(stream(1000), |second| if second <= 50 { 1 << 20 } else { 0 }), Some(60));
        assert_eq!(expiry(stream(1000), |_| 500), Some(19));
        assert_eq!([expiry(stream(0), |_| 1), expiry(stream(0), |_| 0)], [None, Some(10)]);
        assert_eq!(expiry(TimeBudget::fixed(timeout), |_| 1 << 20), Some(10));
    }
}
