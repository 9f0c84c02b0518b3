//! Lets the scans of new files overtake the other tasks in the queue.

use std::{collections::BTreeSet, sync::Arc};

use types::LeaseId;

use super::{Batch, Handle, Queue, QueueState, next_batch};

/// Maximum number of consecutive batches that overtake older tasks, so that a flood of new files cannot starve them.
const MAX_OVERTAKING_BATCHES: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Priorities {
    leases: BTreeSet<LeaseId>,
    /// Number of consecutive batches that were taken by priority.
    streak: u32,
}

/// A guard that gives a job's tasks priority until it is dropped.
#[derive(Debug)]
pub struct Priority {
    queue: Arc<Queue>,
    lease: LeaseId,
}

impl Handle {
    /// Gives priority to the current and future tasks of the job under `lease`.
    pub fn prioritize(&self, lease: LeaseId) -> Priority {
        self.queue.lock().priorities.leases.insert(lease);
        Priority { queue: Arc::clone(&self.queue), lease }
    }

    /// Returns whether the job under `lease` has priority.
    pub fn is_prioritized(&self, lease: LeaseId) -> bool {
        self.queue.lock().priorities.leases.contains(&lease)
    }
}

impl Drop for Priority {
    fn drop(&mut self) {
        self.queue.lock().priorities.leases.remove(&self.lease);
    }
}

impl QueueState {
    /// Like [`next_batch`], but prefers the tasks that have priority.
    pub(super) fn take_batch(&mut self, is_idle: bool, weight: u64) -> Option<Batch> {
        if self.priorities.streak < MAX_OVERTAKING_BATCHES
            && let Some(batch) = self.take_live_batch(false, weight)
        {
            self.priorities.streak += 1;
            return Some(batch);
        }
        next_batch(&self.tasks, is_idle, weight).inspect(|_| self.priorities.streak = 0)
    }

    /// Like [`next_batch`], but only for the tasks that have priority.
    pub(super) fn take_live_batch(&self, is_idle: bool, weight: u64) -> Option<Batch> {
        let leases = &self.priorities.leases;
        let live = self.tasks.iter().filter(|task| task.owner.job.is_some_and(|it| leases.contains(&it)));
        next_batch(&live.cloned().collect::<Vec<_>>(), is_idle, weight)
    }
}
