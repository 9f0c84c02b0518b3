//! Gives live scans to a spare scanner while containers, which can take hours, occupy all the others.
//!
//! The spare scanner's process starts with its first file.

use std::sync::{Arc, PoisonError};

use super::{Next, Queue};

/// The role of a scanner thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Regular { is_occupied: bool },
    Spare,
}

impl Queue {
    /// Records that a regular thread has started or finished a container.
    pub(super) fn occupancy_changed(&self, is_occupied: bool) {
        let mut state = self.lock();
        state.unoccupied = if is_occupied { state.unoccupied - 1 } else { state.unoccupied + 1 };
        self.ready.notify_all();
        self.occupied.notify_all();
    }

    /// Like [`Queue::next`], for the spare thread.
    pub(super) fn next_for_spare(self: &Arc<Self>, wait: bool, weight: u64) -> Next {
        let mut state = self.lock();
        while !state.stopping {
            let is_needed = state.unoccupied == 0;
            let batch = if is_needed { state.take_live_batch(wait, weight) } else { None };
            state.tasks.iter().for_each(|task| task.start_downloads(self));
            if batch.is_some() || !wait {
                return batch.map_or(Next::Nothing, Next::Batch);
            }
            // A finished download wakes only one thread, which must be able to take the file.
            let changed = if is_needed { &self.ready } else { &self.occupied };
            state = changed.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
        Next::Stop
    }
}
