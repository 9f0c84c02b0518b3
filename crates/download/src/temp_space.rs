//! Allocates files in the temporary directory for objects that must never be held in memory.

use std::{
    env,
    fs::File,
    io,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::SeqCst},
    },
};

use rustix::{
    fs::{FallocateFlags, fallocate, fstatvfs},
    io::Errno,
};
use tokio::{
    sync::{Mutex, Notify, OwnedSemaphorePermit, Semaphore},
    task::spawn_blocking,
};

use crate::{Failure, memfd};

/// The temporary directory, with a limit on the number of large files in it. Clones share the limit.
#[derive(Clone, Debug)]
pub struct TempSpace {
    min_free_bytes: u64,
    slots: Arc<Semaphore>,
    disk: Arc<Disk>,
}

#[derive(Debug, Default)]
struct Disk {
    /// Held from the check of the free space to the allocation. It also keeps small files from starving a large one.
    turn: Mutex<()>,
    allocated_bytes: AtomicU64,
    released: Notify,
}

/// The right to keep one file. Drop it after closing the file.
#[derive(Debug)]
pub struct Allocation {
    disk: Arc<Disk>,
    bytes: u64,
    _slot: OwnedSemaphorePermit,
}

impl Default for TempSpace {
    fn default() -> Self {
        Self::new(0, 1)
    }
}

impl TempSpace {
    /// Allows `files` files at once, as long as they leave `min_free_bytes` free.
    pub fn new(min_free_bytes: u64, files: usize) -> Self {
        Self { min_free_bytes, slots: Arc::new(Semaphore::new(files)), disk: Arc::default() }
    }

    /// Returns the same space with a separate limit on the number of files.
    #[must_use]
    pub fn with_own_limit(&self, files: usize) -> Self {
        Self { slots: Arc::new(Semaphore::new(files)), ..self.clone() }
    }

    pub fn min_free_bytes(&self) -> u64 {
        self.min_free_bytes
    }

    /// Creates an anonymous file with room for `bytes` bytes. Waits while other allocations may hold that room.
    pub async fn allocate(&self, bytes: u64) -> Result<(File, Allocation), Failure> {
        let slot = Arc::clone(&self.slots).acquire_owned().await.expect("the semaphore is never closed");
        let _turn = self.disk.turn.lock().await;
        let needed = bytes.saturating_add(self.min_free_bytes);
        loop {
            let released = self.disk.released.notified();
            let others = self.disk.allocated_bytes.load(SeqCst);
            let created = spawn_blocking(move || create(bytes, needed, others)).await;
            match created.map_err(|error| Failure::Transient(error.to_string()))? {
                Ok(file) => {
                    self.disk.allocated_bytes.fetch_add(bytes, SeqCst);
                    return Ok((file, Allocation { disk: Arc::clone(&self.disk), bytes, _slot: slot }));
                }
                Err(error) if others > 0 && is_full(&error) => released.await,
                Err(error) => return Err(Failure::Unreadable(describe(&error, needed))),
            }
        }
    }
}

impl Drop for Allocation {
    fn drop(&mut self) {
        self.disk.allocated_bytes.fetch_sub(self.bytes, SeqCst);
        self.disk.released.notify_waiters();
    }
}

/// Creates a file of `bytes` bytes if `needed` bytes are free. The other allocations total `others` bytes.
fn create(bytes: u64, needed: u64, others: u64) -> io::Result<File> {
    let file = memfd::create_on_disk()?;
    let stats = fstatvfs(&file)?;
    let free = stats.f_bavail.saturating_mul(stats.f_frsize);
    if free < needed {
        return Err(io::ErrorKind::StorageFull.into());
    }
    match fallocate(&file, FallocateFlags::empty(), 0, bytes) {
        // The other files have reserved nothing either, and may still grow.
        Err(Errno::OPNOTSUPP) if free - needed < others => Err(io::ErrorKind::StorageFull.into()),
        Ok(()) | Err(Errno::OPNOTSUPP) => Ok(file),
        Err(error) => Err(error.into()),
    }
}

pub(crate) fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

pub(crate) fn describe(error: &io::Error, needed: u64) -> String {
    let dir = env::temp_dir();
    if is_full(error) {
        format!("not enough temporary space in {}: needs {} MiB", dir.display(), needed.div_ceil(1 << 20))
    } else {
        format!("failed to create a temporary file in {}: {error}", dir.display())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn file_that_never_fits_fails_once_the_others_are_released() {
        let space = TempSpace::new(0, 1);
        let first = space.allocate(1).await.unwrap();
        assert_eq!(space.slots.available_permits(), 0);
        let other = space.with_own_limit(1);
        let (huge, ()) = tokio::join!(other.allocate(1 << 60), async move { drop(first) });
        assert!(matches!(huge, Err(Failure::Unreadable(reason)) if reason.ends_with("needs 1099511627776 MiB")));
        assert!(space.allocate(1).await.is_ok());
    }
}
