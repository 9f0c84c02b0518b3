//! Records the changes to a tenant's list of findings objects, so that clients can fetch only those.
//!
//! The journal is not replicated. It compares states instead of following commands, so no command can bypass it.

use std::collections::VecDeque;

use types::Tenant;

use crate::{
    State,
    findings_list::{FindingsList, ResultId},
};

/// Minimum number of changes to keep. A tenant with more objects keeps one change per object, at 12 bytes each, because
/// a full listing is no longer than that.
const MIN_CHANGES: usize = if cfg!(test) { 4 } else { 4_096 };

/// The recent changes to one tenant's findings objects. A position counts the changes since the journal was created.
#[derive(Debug)]
pub struct FindingsJournal {
    tenant: Tenant,
    latest: FindingsList,
    /// Oldest first.
    changes: VecDeque<ResultId>,
    end: u64,
}

impl FindingsJournal {
    pub fn new(state: &State, tenant: Tenant) -> Self {
        Self { latest: FindingsList::new(state, &tenant), tenant, changes: VecDeque::new(), end: 0 }
    }

    /// Records the differences between `state` and the previous one, and returns the new position.
    pub fn update(&mut self, state: &State) -> u64 {
        let list = FindingsList::new(state, &self.tenant);
        let changes = list.changes_since(&self.latest);
        self.end += changes.len() as u64;
        self.changes.extend(changes);
        self.changes.drain(..self.changes.len().saturating_sub(list.objects().max(MIN_CHANGES)));
        self.latest = list;
        self.end
    }

    /// Returns the corpus, segment and ruleset of each result that changed after `position`, sorted. Returns `None` if
    /// the position is too old or invalid.
    pub fn changes_after(&self, position: u64) -> Option<Vec<ResultId>> {
        let count = usize::try_from(self.end.checked_sub(position)?).ok()?;
        let mut changes: Vec<_> = self.changes.range(self.changes.len().checked_sub(count)?..).copied().collect();
        changes.sort_unstable();
        changes.dedup();
        Some(changes)
    }
}
