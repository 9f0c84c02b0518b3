//! Downloads a task's queued objects ahead of the scanners, as far as the worker's buffer allows.
//!
//! A file stays in the task's queue while it is downloaded, and a scanner takes it once it has arrived. A file that is
//! queued again, for example after a crash, is downloaded again.

use std::{
    collections::VecDeque,
    fs::File,
    mem,
    panic::AssertUnwindSafe,
    sync::{Arc, Weak},
    time::Duration,
};

use download::{Allocation, Reservation, Share};
use futures::FutureExt as _;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use types::FileOrdinal;

use super::{State, Task, Work};
use crate::{
    origin::{Bucket, OpenError, Origin},
    pool::{Queue, SegmentFiles},
};

/// Time that a downloaded file must have waited for a scanner before another worker may steal it. The other worker
/// downloads it again, which pays only if scanning is much slower than downloading.
const MIN_WAIT_BEFORE_STEAL: Duration = Duration::from_secs(2);

/// The downloads of one task.
#[derive(Debug, Default)]
pub(super) struct Downloads {
    /// The state of each file, by ordinal. Empty unless the corpus is a bucket.
    slots: Vec<Slot>,
    share: Option<Share>,
    /// The number of slots that are [`Slot::Arrived`].
    arrived: usize,
    /// The number of files at the front of the queue that are known not to be [`Slot::NotStarted`]. Any change to the
    /// queue must lower it accordingly, or reset it to 0.
    pub(super) started_prefix: usize,
}

#[derive(Debug)]
enum Slot {
    /// The file is not read, because it is gone or too large.
    Unneeded,
    NotStarted,
    /// Dropping the handle cancels the download.
    Running(AbortOnDropHandle<()>),
    Arrived(Box<Downloaded>),
}

/// The result of a download. It occupies the buffer until it is dropped.
#[derive(Debug)]
pub(in crate::pool) struct Downloaded {
    pub(in crate::pool) file: Result<File, OpenError>,
    /// The temporary space of an oversized file, which must be held until the file has been scanned.
    pub(in crate::pool) allocation: Option<Allocation>,
    at: Instant,
    _reservation: Reservation,
}

impl Downloads {
    pub(super) fn new(files: &SegmentFiles) -> Self {
        let slot = |file| if files.is_opened(file) { Slot::NotStarted } else { Slot::Unneeded };
        let slots = files.ordinals().filter(|_| matches!(files.source, Origin::Bucket(_))).map(slot).collect();
        Self { slots, ..Self::default() }
    }

    pub(super) fn is_used(&self) -> bool {
        !self.slots.is_empty()
    }

    /// Returns files that a scanner thread can open without waiting for a download, with their positions in `files`.
    ///
    /// Stops at the first pending file after the last arrived one, so that the cost does not grow with the segment.
    pub(super) fn ready(&self, files: impl Iterator<Item = FileOrdinal>) -> impl Iterator<Item = (usize, FileOrdinal)> {
        let mut unseen = self.arrived;
        let check = move |(position, file): (usize, FileOrdinal)| match self.slots.get(file.0 as usize) {
            None | Some(Slot::Unneeded) => Some(Some((position, file))),
            Some(Slot::Arrived(_)) => {
                unseen = unseen.saturating_sub(1);
                Some(Some((position, file)))
            }
            Some(Slot::NotStarted | Slot::Running(_)) => (unseen > 0).then_some(None),
        };
        files.enumerate().map_while(check).flatten()
    }

    pub(super) fn may_be_stolen(&self, file: FileOrdinal) -> bool {
        match self.slots.get(file.0 as usize) {
            None | Some(Slot::Unneeded | Slot::NotStarted) => true,
            Some(Slot::Running(_)) => false,
            Some(Slot::Arrived(downloaded)) => downloaded.at.elapsed() >= MIN_WAIT_BEFORE_STEAL,
        }
    }

    /// Returns the file's finished download, or cancels a running one. Call this when the file leaves the queue.
    pub(super) fn take(&mut self, file: FileOrdinal) -> Option<Downloaded> {
        self.started_prefix = 0;
        let slot = self.slots.get_mut(file.0 as usize).filter(|slot| !matches!(slot, Slot::Unneeded))?;
        match mem::replace(slot, Slot::NotStarted) {
            Slot::Arrived(downloaded) => {
                self.arrived -= 1;
                Some(*downloaded)
            }
            Slot::Running(handle) => {
                handle.abort();
                None
            }
            Slot::Unneeded | Slot::NotStarted => None,
        }
    }

    /// Stores the result of a download, unless it has been cancelled.
    fn finish(&mut self, file: FileOrdinal, downloaded: Downloaded) {
        if let slot @ Slot::Running(_) = &mut self.slots[file.0 as usize] {
            *slot = Slot::Arrived(Box::new(downloaded));
            self.arrived += 1;
        }
    }

    /// Releases the downloads of all files that are no longer in `queue`.
    pub(super) fn retain_queued(&mut self, queue: &VecDeque<Work>) {
        self.started_prefix = 0;
        let mut is_queued = vec![false; self.slots.len()];
        for file in queue.iter().flat_map(Work::files).filter(|_| self.is_used()) {
            is_queued[file.0 as usize] = true;
        }
        for (file, _) in (0..).zip(is_queued).filter(|(_, is_queued)| !is_queued) {
            self.take(FileOrdinal(file));
        }
    }
}

impl Task {
    /// Starts downloads in queue order until the task's share of the buffer is full.
    ///
    /// The first queued file is always downloaded, so every task makes progress, however large its files are.
    pub(in crate::pool) fn start_downloads(self: &Arc<Self>, pool: &Arc<Queue>) {
        let Origin::Bucket(bucket) = &self.files.source else { return };
        let State { queue, downloads: Downloads { slots, share, started_prefix, .. }, .. } = &mut *self.lock();
        let share = share.get_or_insert_with(|| pool.buffer.share());
        for (position, file) in queue.iter().flat_map(Work::files).enumerate().skip(*started_prefix) {
            let slot = &mut slots[file.0 as usize];
            if matches!(slot, Slot::NotStarted) {
                // An oversized file waits for temporary space instead.
                let size = if self.files.is_oversized(file) { 0 } else { self.files.size(file) };
                let reserved = if position == 0 { Some(share.force(size)) } else { share.try_reserve(size) };
                let Some(reservation) = reserved else { return };
                let download = Arc::clone(self).download(bucket.clone(), file, reservation, Arc::downgrade(pool));
                *slot = Slot::Running(AbortOnDropHandle::new(bucket.runtime.spawn(download)));
            }
            *started_prefix = position + 1;
        }
    }

    async fn download(self: Arc<Self>, bucket: Bucket, file: FileOrdinal, reservation: Reservation, pool: Weak<Queue>) {
        // Nothing joins this task, so a panic would leave the job waiting forever.
        let download = AssertUnwindSafe(Box::pin(self.fetch(&bucket, file))).catch_unwind();
        let mut opened = download.await.unwrap_or_else(|_| Err(OpenError::Transient("a download panicked".to_owned())));
        if let Err(OpenError::Transient(reason)) = &opened {
            self.fail_transient(format!("failed to read the corpus: {reason}"));
        }
        let allocation = opened.as_mut().ok().and_then(|(_, allocation)| allocation.take());
        let opened = opened.map(|(file, _)| file);
        let downloaded = Downloaded { file: opened, allocation, at: Instant::now(), _reservation: reservation };
        self.lock().downloads.finish(file, downloaded);
        if let Some(pool) = pool.upgrade() {
            pool.download_ended(&self);
        }
    }

    async fn fetch(&self, bucket: &Bucket, file: FileOrdinal) -> Result<(File, Option<Allocation>), OpenError> {
        let entry = &self.files.manifest.files[file.0 as usize];
        if self.files.is_oversized(file) {
            return bucket.download_container(entry).await.map(|(file, allocation)| (file, Some(allocation)));
        }
        Box::pin(bucket.download(entry, self.files.max_file_bytes)).await.map(|file| (file, None))
    }
}
