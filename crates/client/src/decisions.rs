//! Applies a tenant's triage decisions and chains to listed findings.

use std::collections::HashMap;

use findings::{Chains, Finding, FindingId, Presence};

use crate::{
    Cluster, Result,
    findings::{Filter, Pass},
    triage::{Decision, TriageChanges},
};

/// One tenant's decisions and chains at one point in time.
#[derive(Clone, Debug, Default)]
pub struct Decisions {
    decisions: Vec<Decision>,
    /// The position of each finding's decision in `decisions`.
    positions: HashMap<FindingId, usize>,
    chains: Chains,
    cursor: String,
}

impl Decisions {
    /// Collects the result of a read without a cursor.
    pub fn new(changes: TriageChanges) -> Self {
        let mut all = Self::default();
        all.apply(changes);
        all
    }

    /// Starts a pass over the findings of the client's tenant, and returns the decisions that apply to them.
    pub async fn with_pass<'a>(cluster: &Cluster, filter: &'a Filter) -> Result<(Self, Pass<'a>)> {
        let mut decisions = Self::new(cluster.triage_changes("").await?);
        let pass = Pass::start(cluster, filter).await?;
        let changes = cluster.triage_changes(decisions.cursor()).await?;
        decisions.apply_after_listing(changes);
        Ok((decisions, pass))
    }

    /// Returns the position from which to read changes.
    pub fn cursor(&self) -> &str {
        &self.cursor
    }

    /// Applies the changes that were made while findings were listed.
    ///
    /// Older decisions would hide a finding that has reopened, and newer chains one whose successor is not listed.
    /// With both reads, a concurrent commit can add an item's earlier versions, but cannot hide the item.
    pub fn apply_after_listing(&mut self, changes: TriageChanges) {
        self.chains.mark_unsettled(&changes.chains);
        self.apply(changes);
    }

    fn apply(&mut self, changes: TriageChanges) {
        if changes.is_full {
            self.decisions.clear();
            self.positions.clear();
        }
        for (decision, ids) in changes.decisions {
            let position = self.decisions.len();
            self.positions.extend(ids.into_iter().map(|id| (id, position)));
            self.decisions.push(decision);
        }
        self.chains.apply(changes.is_full, changes.chains);
        self.cursor = changes.cursor;
    }

    /// Returns whether a finding is an open item, ignoring suppressions.
    pub fn in_inbox(&self, id: FindingId, shared: FindingId, presence: Presence) -> bool {
        in_inbox(&self.chains, id, presence, self.get(id, shared))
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

#[cfg(test)]
mod tests {
    use types::{
        Timestamp,
        lifecycle::{Chain, Link, Transition},
    };

    use super::*;
    use crate::triage::TriageState;

    fn chain(findings: [u128; 2]) -> Chain {
        let links = findings.map(|finding| Link { finding, alert: None, transition: Transition::Continued, at: None });
        Chain { links: links.to_vec(), is_trimmed: false }
    }

    /// Returns changes that give finding 5 a state.
    fn changes(state: TriageState, chains: Vec<Chain>) -> TriageChanges {
        let (note, user, assignee) = Default::default();
        let decision = Decision { state, note, user, at: Timestamp(0), assignee, is_exact: true };
        TriageChanges { decisions: vec![(decision, vec![5_u128.into()])], chains, ..TriageChanges::default() }
    }

    #[test]
    fn commit_during_a_listing_hides_no_open_item() {
        for (is_full, chains) in [(false, vec![chain([3, 4])]), (true, vec![chain([1, 2]), chain([3, 4])])] {
            let mut decisions = Decisions::new(changes(TriageState::Resolved, vec![chain([1, 2])]));
            decisions.apply_after_listing(TriageChanges { is_full, ..changes(TriageState::New, chains) });
            let is_listed = |id: u128, presence| decisions.in_inbox(id.into(), id.into(), presence);
            assert_eq!([1, 2, 3, 4, 5].map(|id| is_listed(id, Presence::Gone)), [false, true, true, true, true]);
            assert!(!is_listed(3, Presence::Carried));
        }
    }
}
