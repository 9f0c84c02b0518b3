//! Lets the scans of new files overtake the other tasks in the queue.

use std::{collections::BTreeSet, sync::Arc};

use types::{LeaseId, Lock as _};

use super::{Batch, Handle, Queue, QueueState, Task, next_batch};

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
        self.queue.state.locked().priorities.leases.insert(lease);
        Priority { queue: Arc::clone(&self.queue), lease }
    }

    /// Returns whether the job under `lease` has priority.
    pub fn is_prioritized(&self, lease: LeaseId) -> bool {
        self.queue.state.locked().priorities.leases.contains(&lease)
    }
}

impl Drop for Priority {
    fn drop(&mut self) {
        self.queue.state.locked().priorities.leases.remove(&self.lease);
    }
}

impl QueueState {
    /// Like [`next_batch`], but prefers the tasks that have priority, and then the corpus whose turn it is.
    pub(super) fn take_batch(&mut self, is_idle: bool, weight: u64) -> Option<Batch> {
        let ordered = self.turns.order(&self.tasks);
        let tasks = ordered.as_deref().unwrap_or(&self.tasks);
        if let Some(batch) = self.priorities.overtake(tasks, weight) {
            return Some(batch);
        }
        next_batch(tasks, is_idle, weight).inspect(|_| self.priorities.end_streak())
    }

    /// Takes a batch only if its task has priority.
    pub(super) fn take_live_batch(&mut self, weight: u64) -> Option<Batch> {
        let ordered = self.turns.order(&self.tasks);
        self.priorities.overtake(ordered.as_deref().unwrap_or(&self.tasks), weight)
    }
}

impl Priorities {
    /// Takes a batch of those `tasks` that have priority, unless too many have been taken in a row.
    fn overtake(&mut self, tasks: &[Arc<Task>], weight: u64) -> Option<Batch> {
        if self.streak >= MAX_OVERTAKING_BATCHES {
            return None;
        }
        let batch = next_batch(&self.select(tasks), false, weight)?;
        self.streak += 1;
        Some(batch)
    }

    /// Records that work without priority has had its turn.
    pub(super) fn end_streak(&mut self) {
        self.streak = 0;
    }

    pub(super) fn includes(&self, task: &Task) -> bool {
        task.owner.job.is_some_and(|lease| self.leases.contains(&lease))
    }

    fn select(&self, tasks: &[Arc<Task>]) -> Vec<Arc<Task>> {
        tasks.iter().filter(|task| self.includes(task)).cloned().collect()
    }
}
