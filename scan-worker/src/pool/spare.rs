//! Gives live scans, and the jobs of other corpora, to a spare scanner while containers occupy all the others. Those can
//! take hours.
//!
//! A second spare scanner takes a container of a corpus that has none in progress, so that the first stays free for small
//! files. Each spare scanner's process starts with its first file.

use std::{
    collections::BTreeSet,
    sync::{Arc, PoisonError},
};

use types::Lock as _;

use super::{Batch, Next, Queue, QueueState, Task, next_batch};

/// The role of a scanner thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Regular,
    Spare,
    ContainerSpare,
}

impl Queue {
    /// Records that a regular thread has started or finished a container.
    pub(super) fn occupancy_changed(&self, is_occupied: bool) {
        let mut state = self.state.locked();
        state.unoccupied = if is_occupied { state.unoccupied - 1 } else { state.unoccupied + 1 };
        self.ready.notify_all();
        self.occupied.notify_all();
    }

    /// Like [`Queue::next`], for a spare thread.
    pub(super) fn next_for_spare(self: &Arc<Self>, role: Role, wait: bool, weight: u64) -> Next {
        let mut state = self.state.locked();
        while !state.stopping {
            let is_needed = state.unoccupied == 0;
            // Regular threads hash only between their files, so containers would delay that for hours.
            let overdue = if is_needed && role == Role::Spare { state.unhashed.overdue() } else { None };
            let batch = match role {
                Role::Spare if overdue.is_some() => state.take_spare_live_batch(weight),
                Role::Spare if is_needed => state.take_spare_batch(wait, weight),
                Role::ContainerSpare if is_needed => state.take_container_batch(weight),
                Role::Regular | Role::Spare | Role::ContainerSpare => None,
            };
            state.tasks.iter().for_each(|task| task.start_downloads(self));
            if batch.is_some() || !wait {
                return batch.map_or(Next::Nothing, Next::Batch);
            }
            if let Some(due) = overdue {
                match state.unhashed.take_turn(due) {
                    Some(turn) => return Next::Hash(turn),
                    None => continue,
                }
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
        next_batch(&self.spare_tasks(), is_idle, weight)
    }

    /// Like [`Self::take_spare_batch`], but only for live scans.
    fn take_spare_live_batch(&mut self, weight: u64) -> Option<Batch> {
        let mut tasks = self.spare_tasks();
        tasks.retain(|task| self.priorities.includes(task));
        next_batch(&tasks, false, weight)
    }

    fn spare_tasks(&mut self) -> Vec<Arc<Task>> {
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
        tasks
    }

    /// Takes a batch of the oldest scan job that has an oversized container, and whose corpus occupies no scanner.
    pub(super) fn take_container_batch(&self, weight: u64) -> Option<Batch> {
        let running = self.tasks.iter().filter(|task| task.has_files_in_flight() && has_large_file(task));
        let occupying: BTreeSet<_> = running.map(|task| self.turns.group_of(task)).collect();
        for task in &self.tasks {
            let group = self.turns.group_of(task);
            if group.is_some()
                && !occupying.contains(&group)
                && has_oversized_file(task)
                && let Some(batch) = task.take_batch(weight)
            {
                return Some(batch);
            }
        }
        None
    }

    /// Returns whether a task may use the spare memory and download slot, because other corpora could hold the rest for
    /// long. Only the first long task of a corpus may, and a segment of several files overtakes only containers.
    pub(super) fn is_overtaking(&self, task: &Task) -> bool {
        let group = self.turns.group_of(task);
        let is_long = |other: &Task| other.files.scale() > 1 || has_oversized_file(other);
        let first = self.all_tasks().find(|other| self.turns.group_of(other) == group && is_long(other));
        if group.is_none() || !first.is_some_and(|first| std::ptr::eq(Arc::as_ptr(first), task)) {
            return false;
        }
        let is_single_file = task.files.manifest.files.len() == 1;
        let mut others = self.tasks.iter().filter(|other| self.turns.group_of(other) != group);
        others.any(|other| if is_single_file { is_long(other) } else { has_oversized_file(other) })
    }
}

fn has_oversized_file(task: &Task) -> bool {
    task.files.ordinals().any(|file| task.files.is_oversized(file) && task.files.is_opened(file))
}

/// Returns whether a task has a file that counts as occupying its scanner, even within the size limit.
fn has_large_file(task: &Task) -> bool {
    let Some(unpack) = &task.files.unpack else { return false };
    task.files.ordinals().any(|file| unpack.is_large(task.files.size(file)) && task.files.is_opened(file))
}
