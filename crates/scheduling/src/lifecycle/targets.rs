//! Maps the IDs in a triage command to the findings that it changes.

use std::collections::BTreeSet;

use types::lifecycle::Chain;

use super::Chains;
use crate::{TriageChange, TriageState, UpdateTriage};

/// Returns the stored triage state of a finding.
type StateOf<'a> = &'a dyn Fn(u128) -> Option<TriageState>;

impl Chains {
    /// Returns the finding that holds the triage of a finding or alert ID.
    pub(crate) fn owner(&self, id: u128, state_of: StateOf<'_>) -> u128 {
        let Some(chain) = self.get(id) else { return id };
        let named = chain.resolve(id);
        if state_of(named) == Some(TriageState::FalsePositive) { named } else { chain.owner(id) }
    }

    /// Replaces the IDs in `command` with the findings to change. Returns those that change without an event.
    pub(crate) fn retarget(&self, command: &mut UpdateTriage, state_of: StateOf<'_>) -> BTreeSet<u128> {
        let ids = std::mem::take(&mut command.findings);
        let named: BTreeSet<_> = ids.iter().map(|&id| self.get(id).map_or(id, |chain| chain.resolve(id))).collect();
        // A decision about content never reaches other content.
        if command.forget || command.state == Some(TriageState::FalsePositive) {
            command.findings.extend(named);
            return BTreeSet::new();
        }
        let owners: BTreeSet<_> = ids.iter().map(|&id| self.owner(id, state_of)).collect();
        // Lists show each finding's own decision, so an earlier version must be closed too.
        let silent = if command.state == Some(TriageState::Resolved) { &named - &owners } else { BTreeSet::new() };
        command.findings.extend(owners.union(&silent));
        silent
    }

    /// Prepares changes for delivery: leaves out the `silent` findings, and adds the IDs of the others' tickets.
    pub(crate) fn address(&self, changes: &mut Vec<TriageChange>, silent: &BTreeSet<u128>) {
        let ticket = |id: u128| self.get(id).map_or(Some(id), |chain| chain.ticket(id));
        changes.retain_mut(|change| {
            change.findings.retain(|finding| !silent.contains(finding) && ticket(*finding).is_some());
            let alerts = change.findings.iter().filter_map(|&id| Some((id, ticket(id)?)));
            change.alerts = alerts.filter(|(finding, alert)| finding != alert).collect();
            !change.findings.is_empty()
        });
    }

    /// Removes the chains whose heads are among `findings`. Returns their findings, each after its chain's head.
    pub(crate) fn forget(&mut self, findings: &[u128]) -> Vec<(u128, u128)> {
        let mut versions = Vec::new();
        for finding in findings {
            if let Some(chain) = self.with_head(*finding) {
                versions.extend(chain.links.iter().map(|link| (*finding, link.finding)));
                let item = chain.item();
                self.remove(item);
            }
        }
        versions
    }

    fn with_head(&self, finding: u128) -> Option<&Chain> {
        self.get(finding).filter(|chain| chain.head() == finding)
    }
}
