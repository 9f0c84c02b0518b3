//! Keeps a journal of the findings objects of each tenant whose clients list changes.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher as _, RandomState},
    sync::Mutex,
};

use scheduling::{FindingsJournal, State};
use types::{CorpusId, Lock as _, RulesetId, SegmentOrdinal, Tenant};

/// The journals of this process, each with a random ID. A cursor includes that ID, so it is invalid in any other
/// member, cell or restored cluster.
#[derive(Default)]
pub(crate) struct FindingsJournals(Mutex<BTreeMap<Tenant, (u64, FindingsJournal)>>);

/// The changes to a tenant's findings objects between a cursor and a state.
pub(crate) struct FindingsChanges {
    /// The cursor for that state.
    pub(crate) cursor: String,
    /// The changed results, or `None` if the earlier cursor is invalid or too old.
    pub(crate) results: Option<Vec<(CorpusId, SegmentOrdinal, RulesetId)>>,
}

impl FindingsJournals {
    /// Returns the changes between `cursor` and `state`. Blocks for a time in proportion to the changes.
    pub(crate) fn changes(&self, state: &State, tenant: &Tenant, cursor: &str) -> FindingsChanges {
        let mut journals = self.0.locked();
        if !journals.contains_key(tenant) {
            let existing = state.tenants();
            journals.retain(|tenant, _| existing.contains(tenant));
        }
        let new = || (RandomState::new().hash_one(tenant), FindingsJournal::new(state, tenant.clone()));
        let (id, journal) = journals.entry(tenant.clone()).or_insert_with(new);
        let (prefix, end) = (format!("{id:016x}-"), journal.update(state));
        let position = cursor.strip_prefix(&prefix).and_then(|position| position.parse().ok());
        let results = position.and_then(|position| journal.changes_after(position));
        FindingsChanges { cursor: format!("{prefix}{end}"), results }
    }
}
