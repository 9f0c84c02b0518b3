//! Limits how many jobs work on large segments, or fill a findings budget, at once.
//!
//! A job holds its segment's content index and findings in memory, and both grow with the files that it reads. With
//! 4 GiB of files, building or merging a content index of 4% takes about 350 MB.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use types::SegmentDescriptor;

use crate::stall::Queueing;

/// A worker's memory for the segments of its jobs.
#[derive(Clone, Debug)]
pub struct SegmentMemory {
    /// Room for large segments, in units of their [scale](SegmentDescriptor::scale).
    large: Arc<Semaphore>,
    /// Room for one more large segment, which overtakes those of other corpora.
    spare: Arc<Semaphore>,
    /// One findings budget for each of the worker's slots.
    findings: Arc<Semaphore>,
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
        let large = Arc::new(Semaphore::new(segments * SegmentDescriptor::MAX_SCALE));
        Self { large, spare: Arc::new(Semaphore::new(1)), findings: Arc::new(Semaphore::new(scanners as usize + 1)) }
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
