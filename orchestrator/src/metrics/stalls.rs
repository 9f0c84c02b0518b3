//! Holds the stalls that the leader last found, for responses and metrics.

use std::sync::{
    Mutex,
    atomic::{AtomicU64, Ordering},
};

use scheduling::Stall;
use types::{CorpusId, Lock as _};

#[derive(Debug, Default)]
pub(crate) struct Stalls {
    /// Sorted by corpus.
    current: Mutex<Vec<Stall>>,
    revision: AtomicU64,
}

impl Stalls {
    /// Replaces the stalls with a result of [`scheduling::StallDetector::update`].
    pub(crate) fn set(&self, stalls: Vec<Stall>) {
        let mut current = self.current.locked();
        if *current != stalls {
            *current = stalls;
            self.revision.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(crate) fn all(&self) -> Vec<Stall> {
        self.current.locked().clone()
    }

    pub(crate) fn of(&self, corpus: CorpusId) -> Vec<Stall> {
        let current = self.current.locked();
        let first = current.partition_point(|stall| stall.corpus < corpus);
        current[first..].iter().take_while(|stall| stall.corpus == corpus).cloned().collect()
    }

    /// Returns a number that changes with the stalls.
    pub(crate) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }
}
