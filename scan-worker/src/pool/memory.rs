//! Limits how many jobs work on large segments, read much of a content index, or fill a findings budget, at once.
//!
//! A job holds its segment's content index and findings in memory, and both grow with the files that it reads. With
//! 4 GiB of files, building or merging a content index of 4% takes about 350 MB.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::SegmentDescriptor;

use crate::stall::Queueing;

/// A query may read 1 byte of a content index for this many bytes of files without a reservation. Most need no more.
pub const FILE_BYTES_PER_INDEX_BYTE: u64 = 256;
/// Room in each slot for queries that read more of an index, in MiB. A larger query takes all of one slot's room.
const INDEX_MIB_PER_SLOT: u32 = 64;
/// Room for each scanner's scans without a findings budget, in KiB. It leaves most of the download buffer to live scans.
const SHORT_SCAN_KIB_PER_SCANNER: usize = 8 << 10;
/// The part of that room which a file takes in addition to its size. It limits the files, and so their findings.
const KIB_PER_FILE: u64 = 128;

/// A worker's memory for the segments of its jobs.
#[derive(Clone, Debug)]
pub struct SegmentMemory {
    /// Room for large segments, in units of their [scale](SegmentDescriptor::scale).
    large: Arc<Semaphore>,
    /// Room for one more large segment, which overtakes those of other corpora.
    spare: Arc<Semaphore>,
    /// One findings budget for each of the worker's slots.
    findings: Arc<Semaphore>,
    /// Room for the rows of content indexes, in MiB.
    index_rows: Arc<Semaphore>,
    /// Room for scans without a findings budget, in KiB.
    short_scans: Arc<Semaphore>,
}

/// A share of [`SegmentMemory`], which is released when this is dropped.
#[derive(Debug)]
pub struct MemoryPermit {
    _permit: Option<OwnedSemaphorePermit>,
}

impl SegmentMemory {
    /// Makes room for 1 segment of the largest size with up to 2 `scanners`, and for another with every 8 more. The
    /// scanners then work on one segment while the index of another is written.
    pub fn new(scanners: u32) -> Self {
        let segments = 1 + (scanners as usize).saturating_sub(2).div_ceil(8);
        let slots = scanners as usize + 1;
        let room = |units| Arc::new(Semaphore::new(units));
        Self {
            large: room(segments * SegmentDescriptor::MAX_SCALE),
            spare: room(1),
            findings: room(slots),
            index_rows: room(slots * INDEX_MIB_PER_SLOT as usize),
            short_scans: room(scanners as usize * SHORT_SCAN_KIB_PER_SCANNER),
        }
    }

    /// Waits until a query may read all of a content index that has this size.
    ///
    /// A job must hold no other permit meanwhile.
    pub async fn reserve_index(&self, index_bytes: u64) -> MemoryPermit {
        // The rows are in memory twice: in the responses and in the index.
        let mib = u32::try_from(index_bytes.saturating_mul(2).div_ceil(1 << 20)).unwrap_or(u32::MAX);
        let _queueing = Queueing::start();
        let permit = Arc::clone(&self.index_rows).acquire_many_owned(mib.min(INDEX_MIB_PER_SLOT)).await;
        MemoryPermit { _permit: permit.ok() }
    }

    /// Returns room to scan this many files and bytes without a findings budget, if it is free.
    pub fn try_reserve_short_scan(&self, files: usize, bytes: u64) -> Option<MemoryPermit> {
        let kib = u32::try_from(files as u64 * KIB_PER_FILE + bytes.div_ceil(1 << 10)).ok()?;
        let permit = Arc::clone(&self.short_scans).try_acquire_many_owned(kib).ok()?;
        Some(MemoryPermit { _permit: Some(permit) })
    }

    /// Waits until a job may fill its findings budget. That takes time only while jobs share slots.
    ///
    /// Call this before [`Self::reserve`] and before claiming contents, or two jobs could wait for each other.
    pub async fn reserve_findings(&self) -> MemoryPermit {
        let _queueing = Queueing::start();
        MemoryPermit { _permit: Arc::clone(&self.findings).acquire_owned().await.ok() }
    }

    /// Like [`Self::reserve_findings`], but returns `None` instead of waiting.
    pub fn try_reserve_findings(&self) -> Option<MemoryPermit> {
        let permit = Arc::clone(&self.findings).try_acquire_owned().ok()?;
        Some(MemoryPermit { _permit: Some(permit) })
    }

    /// Waits until there is room for a segment of this `scale`. A segment that is not large never waits.
    ///
    /// A job must hold at most one such permit, or two jobs could wait for each other.
    pub async fn reserve(&self, scale: usize) -> MemoryPermit {
        let Ok(units @ 2..) = u32::try_from(scale.min(SegmentDescriptor::MAX_SCALE)) else {
            return MemoryPermit { _permit: None };
        };
        let _queueing = Queueing::start();
        MemoryPermit { _permit: Arc::clone(&self.large).acquire_many_owned(units).await.ok() }
    }

    /// Like [`Self::reserve`], but takes the spare room if that is free first.
    pub(super) async fn reserve_overtaking(&self, scale: usize) -> MemoryPermit {
        tokio::select! {
            biased;
            permit = self.reserve(scale) => permit,
            permit = Arc::clone(&self.spare).acquire_owned() => MemoryPermit { _permit: permit.ok() },
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn each_slot_has_one_findings_budget() {
        let memory = SegmentMemory::new(2);
        let reserve = || memory.reserve_findings().now_or_never();
        let mut held: Vec<_> = std::iter::from_fn(reserve).take(9).collect();
        assert_eq!(held.len(), 3);
        held.pop();
        assert!(reserve().is_some());
    }

    #[test]
    fn queries_of_whole_indexes_share_the_room_of_the_slots() {
        for (index_mib, queries) in [(1, 96), (10, 9), (164, 3)] {
            let memory = SegmentMemory::new(2);
            let reserve = || memory.reserve_index(index_mib << 20).now_or_never();
            let held: Vec<_> = std::iter::from_fn(reserve).take(999).collect();
            assert_eq!(held.len(), queries, "{index_mib} MiB");
        }
    }

    #[test]
    fn short_scans_are_limited_by_their_files_and_bytes() {
        for (files, bytes, scans) in [(1, 0, 128), (16, 0, 8), (16, 4 << 20, 2)] {
            let memory = SegmentMemory::new(2);
            let reserve = || memory.try_reserve_short_scan(files, bytes);
            let held: Vec<_> = std::iter::from_fn(reserve).take(999).collect();
            assert_eq!(held.len(), scans, "{files} files, {bytes} bytes");
        }
    }

    #[test]
    fn only_large_segments_wait_for_memory() {
        for (scanners, segments) in [(1, 1), (2, 1), (3, 2), (10, 2), (11, 3)] {
            let memory = SegmentMemory::new(scanners);
            let reserve = |scale| memory.reserve(scale).now_or_never();
            let mut held: Vec<_> = std::iter::from_fn(|| reserve(SegmentDescriptor::MAX_SCALE)).collect();
            assert_eq!((held.len(), reserve(2).is_some(), reserve(1).is_some()), (segments, false, true));
            held.pop();
            assert!(reserve(2).is_some());
        }
    }
}
