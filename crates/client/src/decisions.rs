//! Applies a tenant's triage decisions and chains to listed findings.

use std::collections::HashMap;

use findings::{Chains, Finding, FindingId, Presence};

use crate::triage::{Decision, TriageChanges};

/// One tenant's decisions and chains at one point in time.
#[derive(Debug, Default)]
pub struct Decisions {
    decisions: Vec<Decision>,
    /// The position of each finding's decision in `decisions`.
    positions: HashMap<FindingId, usize>,
    chains: Chains,
}

impl Decisions {
    /// Collects the result of a read without a cursor.
    pub fn new(changes: TriageChanges) -> Self {
        let mut all = Self::default();
        for (position, (decision, ids)) in changes.decisions.into_iter().enumerate() {
            all.positions.extend(ids.into_iter().map(|id| (id, position)));
            all.decisions.push(decision);
        }
        all.chains.apply(true, changes.chains);
        all
    }

    pub fn chains(&self) -> &Chains {
        &self.chains
    }

    /// Returns the decision that lists show for the finding with these [IDs](ids_of).
    pub fn get(&self, id: FindingId, shared: FindingId) -> Option<&Decision> {
        let stored = |id: FindingId| self.positions.get(&id).map(|position| &self.decisions[*position]);
        stored(triage_id(id, shared, stored))
    }
}

/// Returns a finding's ID and its [shared ID](Finding::shared_id). Hashes only once if they are equal.
pub fn ids_of(finding: &Finding) -> (FindingId, FindingId) {
    let id = finding.id();
    (id, if finding.base_namespace() == finding.namespace_in_id() { id } else { finding.shared_id() })
}

/// Returns the ID whose triage a finding shows. `stored` looks up the decision under an ID.
///
/// A decision that is not [exact](Decision::is_exact) may be about any member with the same name, so it shows on each
/// that has none of its own.
#[inline]
pub fn triage_id<'a>(
    id: FindingId,
    shared: FindingId,
    stored: impl Fn(FindingId) -> Option<&'a Decision>,
) -> FindingId {
    if shared != id && stored(id).is_none() && stored(shared).is_some_and(|it| !it.is_exact) { shared } else { id }
}

/// Returns whether a finding that shows `decision` is an open item, ignoring suppressions.
pub fn in_inbox(chains: &Chains, id: FindingId, presence: Presence, decision: Option<&Decision>) -> bool {
    let is_open = decision.is_none_or(|it| it.state.is_open());
    chains.in_inbox(id, presence, is_open, decision.is_some_and(Decision::is_started))
}

/// Returns whether a finding is an open or a closed item. An earlier version that passed its triage on is neither.
pub fn is_item(chains: &Chains, id: FindingId, presence: Presence, decision: Option<&Decision>) -> bool {
    let is_closed = decision.is_some_and(|it| !it.state.is_open());
    if is_closed { presence != Presence::Kept } else { in_inbox(chains, id, presence, decision) }
}
