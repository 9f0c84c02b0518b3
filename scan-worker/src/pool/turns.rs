//! Shares the scanners' time among corpora, so that one corpus's long jobs do not delay those of others.
//!
//! The tasks of one corpus keep their order. So do all tasks while no corpus is ahead by [`QUANTUM`].

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use types::{CorpusId, LeaseId, Lock as _};

use super::{Handle, Meter, Queue, Task};

/// Scanner time by which a corpus must be ahead before it yields. Each switch empties a scanner's pipeline.
const QUANTUM: Duration = Duration::from_secs(2);
/// Maximum lead that is remembered. A corpus also gains one while the others only wait for downloads.
const MAX_LEAD: Duration = Duration::from_secs(300);

/// The corpus of a task. `None` stands for all tasks that belong to no scan job of this worker.
pub(super) type Group = Option<CorpusId>;

#[derive(Debug, Default)]
pub(super) struct Turns {
    jobs: BTreeMap<LeaseId, Job>,
    /// The scanner time by which each group with queued tasks is ahead of the least served one.
    leads: BTreeMap<Group, Duration>,
    /// The tasks at the last call to [`Turns::order`].
    seen: Vec<Seen>,
}

#[derive(Clone, Copy, Debug)]
struct Job {
    corpus: CorpusId,
    in_live_slot: bool,
}

#[derive(Debug)]
struct Seen {
    task: Weak<Task>,
    group: Group,
    meter: Meter,
    /// The meter's scanner time.
    used: Duration,
}

/// A guard that assigns a job's tasks to its corpus until it is dropped.
#[derive(Debug)]
pub struct Registration {
    queue: Arc<Queue>,
    lease: LeaseId,
}

impl Handle {
    /// Records the corpus and the kind of slot of the scan job under `lease`.
    pub fn register(&self, lease: LeaseId, corpus: CorpusId, in_live_slot: bool) -> Registration {
        self.queue.state.locked().turns.jobs.insert(lease, Job { corpus, in_live_slot });
        Registration { queue: Arc::clone(&self.queue), lease }
    }

    pub fn is_in_live_slot(&self, lease: LeaseId) -> bool {
        self.queue.state.locked().turns.jobs.get(&lease).is_some_and(|job| job.in_live_slot)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.queue.state.locked().turns.jobs.remove(&self.lease);
    }
}

impl Turns {
    pub(super) fn group_of(&self, task: &Task) -> Group {
        Some(self.jobs.get(&task.owner.job?)?.corpus)
    }

    /// Returns `tasks` with the least served corpus first, or `None` if they all have the same corpus.
    pub(super) fn order(&mut self, tasks: &[Arc<Task>]) -> Option<Vec<Arc<Task>>> {
        if tasks.windows(2).all(|pair| self.group_of(&pair[0]) == self.group_of(&pair[1])) {
            self.leads.clear();
            self.seen.clear();
            return None;
        }
        self.update_leads(tasks);
        let mut ordered = tasks.to_vec();
        ordered.sort_by_key(|task| self.leads[&self.group_of(task)].as_millis() / QUANTUM.as_millis());
        Some(ordered)
    }

    /// Charges each group for the scanner time since the last call. A new group starts level with the least served one.
    fn update_leads(&mut self, tasks: &[Arc<Task>]) {
        for seen in &mut self.seen {
            let used = seen.meter.scanner_time();
            *self.leads.entry(seen.group).or_default() += used.saturating_sub(seen.used);
            seen.used = used;
        }
        self.seen.retain(|seen| tasks.iter().any(|task| seen.is_of(task)));
        for task in tasks {
            if !self.seen.iter().any(|seen| seen.is_of(task)) {
                let group = self.group_of(task);
                let meter = task.owner.meter.clone();
                self.seen.push(Seen { task: Arc::downgrade(task), group, used: meter.scanner_time(), meter });
            }
        }
        let groups: Vec<_> = tasks.iter().map(|task| self.group_of(task)).collect();
        let least = groups.iter().filter_map(|group| self.leads.get(group)).min().copied().unwrap_or_default();
        let lead_of = |group: &Group| self.leads.get(group).map_or(Duration::ZERO, |lead| *lead - least);
        self.leads = groups.iter().map(|group| (*group, lead_of(group).min(MAX_LEAD))).collect();
    }
}

impl Seen {
    fn is_of(&self, task: &Arc<Task>) -> bool {
        std::ptr::eq(self.task.as_ptr(), Arc::as_ptr(task))
    }
}
