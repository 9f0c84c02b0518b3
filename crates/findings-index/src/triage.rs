//! A copy of a tenant's triage decisions.

use std::sync::Arc;

use client::triage::{Decision, TriageChanges, TriageState};
use findings::FindingId;

use crate::HashMap;

/// The latest decision about each triaged finding, kept in memory.
#[derive(Clone, Debug, Default)]
pub struct Triage {
    /// The state is repeated next to the pointer, so that a scan does not have to follow it.
    decisions: HashMap<FindingId, (TriageState, Arc<Decision>)>,
}

impl Triage {
    /// Applies the changes that the leader reported.
    pub fn apply(&mut self, changes: TriageChanges) {
        if changes.is_full {
            self.decisions = HashMap::default();
        }
        for (decision, ids) in changes.decisions {
            let decision = Arc::new(decision);
            self.decisions.extend(ids.into_iter().map(|id| (id, (decision.state, decision.clone()))));
        }
    }

    /// Returns whether no finding was ever triaged.
    pub fn is_empty(&self) -> bool {
        self.decisions.is_empty()
    }

    /// Returns the latest decision about a finding, or `None` if it was never triaged.
    pub fn decision(&self, id: &FindingId) -> Option<&Decision> {
        self.decisions.get(id).map(|(_, decision)| &**decision)
    }

    #[inline]
    pub fn state(&self, id: &FindingId) -> TriageState {
        self.decisions.get(id).map_or(TriageState::New, |(state, _)| *state)
    }
}
