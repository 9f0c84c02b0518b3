//! Gives live scans, and the jobs of other corpora, to a spare scanner while containers occupy all the others. Those can
//! take hours.
//!
//! The spare scanner's process starts with its first file.

use std::{
    collections::BTreeSet,
    sync::{Arc, PoisonError},
};

use super::{Batch, Next, Queue, QueueState, Task, next_batch};

/// The role of a scanner thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Regular,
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
            let batch = if is_needed { state.take_spare_batch(wait, weight) } else { None };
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

impl QueueState {
    /// Like [`next_batch`], for the spare scanner. Live scans go first, and then the corpora that do not occupy the other
    /// scanners. It takes an oversized container only from a live scan, and only as the corpus's first one.
    pub(super) fn take_spare_batch(&mut self, is_idle: bool, weight: u64) -> Option<Batch> {
        let mut tasks = self.turns.order(&self.tasks).unwrap_or_else(|| self.tasks.clone());
        let mut occupying = BTreeSet::new();
        tasks.retain(|task| {
            if !has_oversized_file(task) {
                return true;
            }
            let is_first = occupying.insert(self.turns.group_of(task));
            is_first && self.priorities.includes(task)
        });
        // Large files within the size limit occupy scanners too, usually those of the oldest task.
        occupying.extend(self.tasks.first().map(|task| self.turns.group_of(task)));
        tasks.retain(|task| self.priorities.includes(task) || !occupying.contains(&self.turns.group_of(task)));
        tasks.sort_by_key(|task| !self.priorities.includes(task));
        next_batch(&tasks, is_idle, weight)
    }
}

fn has_oversized_file(task: &Task) -> bool {
    task.files.ordinals().any(|file| task.files.is_oversized(file) && task.files.is_opened(file))
}
