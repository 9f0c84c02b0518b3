//! Bounds the total size of the objects that are being downloaded or are waiting for a scanner.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use rustix::process::{Resource, getrlimit};
use tokio::sync::Notify;

/// Default buffer size per scanner. It holds about a third of a second of work at the highest scan speed.
const BYTES_PER_SCANNER: u64 = 128 << 20;
/// The default buffer takes at most 1 / `MEMORY_DIVISOR` of the memory limit.
const MEMORY_DIVISOR: u64 = 8;
/// The memory charged for each object in addition to its content. It stands for the connection's buffers.
const OBJECT_OVERHEAD: u64 = 128 << 10;
/// Each object needs a file and a socket. Together they may use half of the process's descriptors.
const DESCRIPTORS_PER_OBJECT: u64 = 4;

/// A budget of bytes that all downloads of a process share. Clones refer to the same budget.
#[derive(Clone, Debug)]
pub struct Buffer(Arc<Budget>);

#[derive(Debug)]
struct Budget {
    capacity: u64,
    overhead: u64,
    used: AtomicU64,
    released: Notify,
}

/// One job's part of a [`Buffer`].
///
/// A share may grow to 3/4 of the room that the other shares leave. A job whose bucket has stalled therefore cannot
/// take the whole buffer.
#[derive(Clone, Debug)]
pub struct Share {
    budget: Arc<Budget>,
    used: Arc<AtomicU64>,
}

/// The room for one object, which is released on drop.
#[derive(Debug)]
pub struct Reservation {
    share: Share,
    bytes: u64,
}

impl Buffer {
    /// Creates a buffer of `bytes` bytes. Raise the limit on open files first, because it also bounds the downloads.
    pub fn new(bytes: u64) -> Self {
        let max_objects = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX) / DESCRIPTORS_PER_OBJECT;
        let overhead = OBJECT_OVERHEAD.max(bytes / max_objects.max(1));
        Self(Arc::new(Budget { capacity: bytes, overhead, used: AtomicU64::new(0), released: Notify::new() }))
    }

    /// Returns a size that keeps `scanners` busy and fits the memory limit of the container or machine.
    pub fn default_bytes(scanners: u32) -> u64 {
        let limit = service::memory::limit().unwrap_or(u64::MAX);
        (BYTES_PER_SCANNER * u64::from(scanners)).min(limit / MEMORY_DIVISOR)
    }

    pub fn share(&self) -> Share {
        Share { budget: Arc::clone(&self.0), used: Arc::default() }
    }

    /// Returns whether objects that were admitted without room have made the buffer exceed its size.
    pub fn is_overdrawn(&self) -> bool {
        self.used() > self.0.capacity
    }

    /// Returns the number of bytes that are reserved.
    pub fn used(&self) -> u64 {
        self.0.used.load(Relaxed)
    }
}

impl Share {
    /// Reserves room for an object of `size` bytes, if there is enough.
    pub fn try_reserve(&self, size: u64) -> Option<Reservation> {
        let (bytes, own) = (size.saturating_add(self.budget.overhead), self.used.load(Relaxed));
        let admit = |used: u64| {
            let room = self.budget.capacity.saturating_sub(used.saturating_sub(own));
            (own.saturating_add(bytes) <= room / 4 * 3).then(|| used + bytes)
        };
        self.budget.used.try_update(Relaxed, Relaxed, admit).ok().map(|_| self.record(bytes))
    }

    /// Reserves room even if the buffer is full. Use it for the one object without which a job cannot continue.
    pub fn force(&self, size: u64) -> Reservation {
        let bytes = size.saturating_add(self.budget.overhead).min(self.budget.capacity);
        self.budget.used.fetch_add(bytes, Relaxed);
        self.record(bytes)
    }

    /// Waits until there is room for an object of `size` bytes. An empty share admits an object of any size.
    pub async fn reserve(&self, size: u64) -> Reservation {
        loop {
            let released = self.budget.released.notified();
            if self.used.load(Relaxed) == 0 {
                return self.force(size);
            }
            if let Some(reservation) = self.try_reserve(size) {
                return reservation;
            }
            released.await;
        }
    }

    fn record(&self, bytes: u64) -> Reservation {
        self.used.fetch_add(bytes, Relaxed);
        Reservation { share: self.clone(), bytes }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.share.used.fetch_sub(self.bytes, Relaxed);
        self.share.budget.used.fetch_sub(self.bytes, Relaxed);
        self.share.budget.released.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    const MIB: u64 = 1 << 20;

    /// Reserves objects that count as 1 MiB each until the share is full.
    fn fill(share: &Share) -> Vec<Reservation> {
        std::iter::from_fn(|| share.try_reserve(MIB - OBJECT_OVERHEAD)).collect()
    }

    #[test]
    fn stalled_job_leaves_room_for_others() {
        let buffer = Buffer::new(16 * MIB);
        let (stalled, second, third) = (fill(&buffer.share()), fill(&buffer.share()), fill(&buffer.share()));
        assert_eq!([stalled.len(), second.len(), third.len()], [12, 3, 0]);
        drop((stalled, second));
        assert_eq!(buffer.used(), 0);
    }

    #[test]
    fn object_larger_than_the_buffer_waits_for_an_empty_share() {
        let share = Buffer::new(16 * MIB).share();
        let small = share.try_reserve(1);
        let mut large = Box::pin(share.reserve(u64::MAX));
        assert!(large.as_mut().now_or_never().is_none());
        drop(small);
        let large = large.now_or_never();
        assert!(large.is_some() && share.try_reserve(1).is_none());
    }
}
