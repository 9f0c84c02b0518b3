//! Interprets an ID that a user names, which may be that of an alert or of an earlier version of a finding.

use std::collections::BTreeSet;

use client::{
    text::count,
    triage::{Decision, TriageState},
};
use findings::FindingId;

use crate::Triage;

impl Triage {
    /// Returns the findings that a look-up of `id` tries, in order: the named version, and then the latest one.
    pub fn lookup_ids(&self, id: FindingId) -> Vec<FindingId> {
        let (named, latest) = (self.chains().resolve(id), self.chains().head(id));
        if named == latest { vec![named] } else { vec![named, latest] }
    }

    /// Returns the decision that a look-up of a finding shows, which is the one that triage of its ID changes.
    ///
    /// Work moves to the version that continues a finding, and a false positive stays with its content.
    pub fn lookup_decision(&self, id: FindingId, shared: FindingId) -> Option<&Decision> {
        let own = self.decision_of(id, shared);
        let owner = self.chains().get(id).map_or(id, |chain| FindingId::from(chain.owner(id.into())));
        let is_false_positive = own.is_some_and(|decision| decision.state == TriageState::FalsePositive);
        if owner == id || is_false_positive { own } else { self.decision(&owner) }
    }

    /// Returns a warning if findings that were just closed have newer versions that are still open.
    pub fn still_open_warning(&self, closed: &[FindingId]) -> Option<String> {
        let newer = closed.iter().filter_map(|id| self.lookup_ids(*id).get(1).copied());
        let open: BTreeSet<_> = newer.filter(|id| self.decision(id).is_none_or(|it| it.state.is_open())).collect();
        let first = open.first()?;
        Some(match open.len() as u64 {
            1 => format!("a newer version with other content is still open: {first}"),
            all => format!("{} newer versions with other content are still open, such as {first}", count(all)),
        })
    }
}

#[cfg(test)]
mod tests {
    use client::triage::TriageChanges;
    use types::{
        Timestamp,
        lifecycle::{Chain, Link, Transition},
    };

    use super::*;

    fn id(number: u128) -> FindingId {
        number.into()
    }

    /// Finding 1 is continued by 2, and reopened by 3 with the alert 30.
    fn triage(states: &[(u128, TriageState)]) -> Triage {
        let links =
            [(1, Some(1), Transition::Opened), (2, None, Transition::Continued), (3, Some(30), Transition::Reopened)];
        let links = links.map(|(finding, alert, transition)| Link { finding, alert, transition, at: None }).to_vec();
        let decisions = states.iter().map(|&(finding, state)| {
            let (note, user, assignee) = (String::new(), "ada".to_owned(), String::new());
            (Decision { state, note, user, at: Timestamp(1), assignee, is_exact: true }, vec![id(finding)])
        });
        let (chains, mut triage) = (vec![Chain { links, is_trimmed: false }], Triage::default());
        triage.apply(TriageChanges { decisions: decisions.collect(), chains, ..TriageChanges::default() });
        triage
    }

    #[test]
    fn lookup_tries_the_named_version_and_then_the_latest() {
        let triage = triage(&[]);
        assert_eq!(triage.lookup_ids(id(1)), [id(1), id(3)]);
        assert_eq!(triage.lookup_ids(id(30)), [id(3)]);
        assert_eq!(triage.lookup_ids(id(9)), [id(9)]);
    }

    #[test]
    fn lookup_follows_work_up_to_a_reopening_and_keeps_a_false_positive() {
        let state = |triage: Triage| triage.lookup_decision(id(1), id(1)).map(|decision| decision.state);
        let (resolved, false_positive) = (TriageState::Resolved, TriageState::FalsePositive);
        assert_eq!(state(triage(&[(2, resolved), (3, TriageState::InProgress)])), Some(resolved));
        assert_eq!(state(triage(&[(1, false_positive), (2, resolved)])), Some(false_positive));
    }

    #[test]
    fn closing_an_earlier_version_warns_while_the_latest_is_open() {
        let expected = format!("a newer version with other content is still open: {}", id(3));
        assert_eq!(triage(&[]).still_open_warning(&[id(1), id(2)]), Some(expected));
        assert_eq!(triage(&[]).still_open_warning(&[id(30), id(9)]), None);
        assert_eq!(triage(&[(3, TriageState::Resolved)]).still_open_warning(&[id(1)]), None);
    }
}
