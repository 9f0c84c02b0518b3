//! Records what a triage change replaces, and decides which findings an undo may restore.
//!
//! The cluster keeps no earlier states, so the caller holds the steps. An undo is an ordinary change back to them.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use client::{
    Cluster,
    text::plural,
    triage::{Decision, MAX_FINDINGS_PER_CALL, TriageState, TriageUpdate},
};
use findings::FindingId;
use serde::{Deserialize, Serialize};
use types::Timestamp;

use crate::Triage;

/// The parts of a finding's triage that a user sets.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TriageValues {
    pub state: TriageState,
    pub note: String,
    pub assignee: String,
}

/// The effect of a change on up to [`MAX_FINDINGS_PER_CALL`] findings that had the same triage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UndoStep {
    pub ids: Vec<FindingId>,
    /// The untriaged earlier versions of these findings that the change named, and so resolved too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub earlier: Vec<FindingId>,
    pub before: TriageValues,
    pub after: TriageValues,
    /// The user who made the change, if that is known.
    pub user: Option<String>,
}

/// The writes that undo a change, and the findings that they leave alone.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct UndoPlan<'a> {
    pub updates: Vec<(TriageUpdate<'a>, Vec<FindingId>)>,
    /// The earlier versions whose triage is removed afterwards. An update would reach their latest versions instead.
    pub resets: Vec<FindingId>,
    /// The number of findings that have their earlier triage after the updates.
    pub restored: u64,
    /// The findings that have a later decision, each with its user if that is known.
    pub skipped: Vec<(FindingId, Option<String>)>,
    /// The findings that stay open, because their files have changed and the undo would resolve the new versions.
    pub changed: Vec<FindingId>,
}

impl TriageValues {
    fn are_those_of(&self, decision: Option<&Decision>) -> bool {
        (self.state, self.note.as_str(), self.assignee.as_str()) == values_of(decision)
    }
}

impl UndoStep {
    /// Returns the update that changes only what the step changed.
    fn reversal(&self) -> TriageUpdate<'_> {
        let Self { before, after, .. } = self;
        TriageUpdate {
            state: (before.state != after.state).then_some(before.state),
            note: (before.note != after.note).then_some(before.note.as_str()),
            assignee: (before.assignee != after.assignee).then_some(before.assignee.as_str()),
            object_hints: &[],
        }
    }
}

impl UndoPlan<'_> {
    /// Sends the writes. A failed undo is safe to plan and execute again.
    pub async fn execute(&self, cluster: &Cluster) -> client::Result<()> {
        for (update, ids) in &self.updates {
            cluster.update_triage(ids, *update).await?;
        }
        cluster.forget_triage(&self.resets).await
    }

    /// Returns a warning for each reason why the undo leaves findings alone.
    pub fn warnings(&self) -> Vec<String> {
        self.later_decisions_warning().into_iter().chain(self.changed_files_warning()).collect()
    }

    fn changed_files_warning(&self) -> Option<String> {
        let id = self.changed.first()?;
        Some(match self.changed.len() as u64 {
            1 => format!("{id} stays open, because its file has changed since"),
            all => {
                format!("{} stay open, such as {id}, because their files have changed since", plural(all, "finding"))
            }
        })
    }

    fn later_decisions_warning(&self) -> Option<String> {
        let (id, user) = self.skipped.first()?;
        let by = user.as_ref().map(|user| format!(" by {user}")).unwrap_or_default();
        Some(match self.skipped.len() as u64 {
            1 => format!("kept the later decision{by} on {id}"),
            all => format!("kept later decisions on {}, such as the one{by} on {id}", plural(all, "finding")),
        })
    }
}

impl Triage {
    /// Returns the steps that will undo `update`. Call this before the change, and [`Self::set_undo_user`] after it.
    pub fn undo_steps(&self, ids: &[FindingId], update: TriageUpdate<'_>) -> Vec<UndoStep> {
        let mut groups: BTreeMap<_, BTreeSet<FindingId>> = BTreeMap::new();
        let mut earlier_by_target: BTreeMap<FindingId, BTreeSet<FindingId>> = BTreeMap::new();
        for id in ids {
            let target = self.target(*id, update.state);
            let named = self.chains().resolve(*id);
            let is_untriaged = self.decision(&named).is_none_or(Decision::is_reset);
            if update.state == Some(TriageState::Resolved) && named != target && is_untriaged {
                earlier_by_target.entry(target).or_default().insert(named);
            }
            groups.entry(values_of(self.decision(&target))).or_default().insert(target);
        }
        let mut steps = Vec::new();
        for ((state, note, assignee), targets) in groups {
            let before = TriageValues { state, note: note.to_owned(), assignee: assignee.to_owned() };
            let after = TriageValues {
                state: update.state.unwrap_or(state),
                note: update.note.unwrap_or(note).to_owned(),
                assignee: update.assignee.map_or(assignee, str::trim).to_owned(),
            };
            if before == after {
                continue;
            }
            for ids in Vec::from_iter(targets).chunks(MAX_FINDINGS_PER_CALL) {
                let earlier = ids.iter().filter_map(|id| earlier_by_target.get(id)).flatten().copied().collect();
                steps.push(UndoStep {
                    ids: ids.to_vec(),
                    earlier,
                    before: before.clone(),
                    after: after.clone(),
                    user: None,
                });
            }
        }
        steps
    }

    /// Stores the user of a change that was just made. A client does not know the name that the cluster records.
    pub fn set_undo_user(&self, steps: &mut [UndoStep]) {
        for step in steps {
            let mut decisions = step.ids.iter().filter_map(|id| self.decision(id));
            let made = decisions.find(|decision| step.after.are_those_of(Some(*decision)));
            step.user = made.map(|decision| decision.user.clone());
        }
    }

    /// Plans an undo. It restores only the findings whose current decision is still that of their step.
    pub fn plan_undo<'a>(&self, steps: &'a [UndoStep]) -> UndoPlan<'a> {
        let mut plan = UndoPlan::default();
        for step in steps {
            let update = step.reversal();
            let mut ids = Vec::new();
            let mut restored = BTreeSet::new();
            for &id in &step.ids {
                let target = self.target(id, update.state);
                let current = self.decision_to_undo(id, target);
                let user = current.map(|decision| &decision.user);
                let is_same_user = step.user.is_none() || user == step.user.as_ref();
                if step.before.are_those_of(current) {
                    // An earlier attempt may have restored it.
                    restored.insert(target);
                } else if !step.after.are_those_of(current) || !is_same_user {
                    plan.skipped.push((id, user.cloned()));
                } else if update.state == Some(TriageState::Resolved) && target != self.chains().resolve(id) {
                    // The new version is unreviewed. It would have reopened the item if that had stayed resolved.
                    plan.changed.push(id);
                } else {
                    restored.insert(target);
                    ids.push(id);
                }
            }
            plan.restored += restored.len() as u64;
            for &id in &step.earlier {
                let owner = self.target(id, None);
                if owner != id && restored.contains(&owner) && self.state(&id) == TriageState::Resolved {
                    plan.resets.push(id);
                }
            }
            if !ids.is_empty() {
                plan.updates.push((update, ids));
            }
        }
        plan
    }

    /// Returns the false positives that were decided after the change with these `steps`, and so outlast its undo.
    ///
    /// `selected` has findings that the change named, each with a time just before it.
    pub fn later_false_positives(&self, steps: &[UndoStep], selected: &[(FindingId, Timestamp)]) -> HashSet<FindingId> {
        let Some(start) = selected.iter().map(|(_, at)| *at).min() else { return HashSet::new() };
        let plan = self.plan_undo(steps);
        // The steps omit the findings that already had the change's values, but one call gives all the same time.
        let mut own: HashSet<_> = selected.iter().map(|(id, _)| id).collect();
        own.extend(plan.updates.iter().flat_map(|(_, ids)| ids));
        for (id, _) in &plan.skipped {
            own.remove(id);
        }
        let own_times: BTreeSet<_> = own.into_iter().filter_map(|id| Some(self.decision(id)?.at)).collect();
        let later = self.false_positives().filter(|(_, at)| *at >= start && !own_times.contains(at));
        later.map(|(id, _)| id).collect()
    }

    /// Returns the decision that an undo of `id` must still find before it changes `target`.
    ///
    /// A false positive returns to its own version of a file, although the decision that replaced it has moved on to
    /// the version that continued the item. That version stays open.
    fn decision_to_undo(&self, id: FindingId, target: FindingId) -> Option<&Decision> {
        let own = self.decision(&target);
        if own.is_none_or(Decision::is_reset) { self.decision(&self.target(id, None)).or(own) } else { own }
    }

    /// Returns the finding whose triage the cluster changes if a request names `id` and sets `state`.
    fn target(&self, id: FindingId, state: Option<TriageState>) -> FindingId {
        let Some(chain) = self.chains().get(id) else { return id };
        let named = self.chains().resolve(id);
        // A false positive stays with its content.
        if state == Some(TriageState::FalsePositive) || self.state(&named) == TriageState::FalsePositive {
            named
        } else {
            FindingId::from(chain.owner(id.into()))
        }
    }
}

/// Returns the state, the note and the assignee of a finding with this decision.
fn values_of(decision: Option<&Decision>) -> (TriageState, &str, &str) {
    match decision {
        Some(decision) => (decision.state, decision.note.as_str(), decision.assignee.as_str()),
        None => (TriageState::New, "", ""),
    }
}

#[cfg(test)]
mod tests {
    use client::triage::TriageChanges;
    use types::lifecycle::{Chain, Link, Transition};

    use super::*;

    fn id(number: u128) -> FindingId {
        number.into()
    }

    fn set_state(state: TriageState) -> TriageUpdate<'static> {
        TriageUpdate { state: Some(state), ..TriageUpdate::default() }
    }

    fn decide(triage: &mut Triage, findings: &[u128], state: TriageState, user: &str) {
        decide_at(triage, findings, state, user, Timestamp(1));
    }

    fn decide_at(triage: &mut Triage, findings: &[u128], state: TriageState, user: &str, at: Timestamp) {
        let decision =
            Decision { state, note: String::new(), user: user.to_owned(), at, assignee: String::new(), is_exact: true };
        let decisions = vec![(decision, findings.iter().copied().map(id).collect())];
        triage.apply(TriageChanges { decisions, ..TriageChanges::default() });
    }

    #[test]
    fn undo_restores_each_earlier_state_and_keeps_later_decisions() {
        let mut triage = Triage::default();
        decide(&mut triage, &[2], TriageState::InProgress, "bob");
        decide(&mut triage, &[3], TriageState::Resolved, "bob");
        let mut steps = triage.undo_steps(&[1, 2, 3, 4, 5].map(id), set_state(TriageState::Resolved));
        decide(&mut triage, &[1, 2, 3, 4, 5], TriageState::Resolved, "ada");
        triage.set_undo_user(&mut steps);
        decide(&mut triage, &[4], TriageState::FalsePositive, "ada");
        decide(&mut triage, &[5], TriageState::Resolved, "bob");

        let plan = triage.plan_undo(&steps);
        let updates = [(set_state(TriageState::New), vec![id(1)]), (set_state(TriageState::InProgress), vec![id(2)])];
        assert_eq!(plan.updates, updates);
        assert_eq!(plan.restored, 2);
        assert_eq!(plan.skipped, [(id(4), Some("ada".to_owned())), (id(5), Some("bob".to_owned()))]);
    }

    #[test]
    fn later_false_positives_are_neither_earlier_ones_nor_those_of_the_change() {
        let state = TriageState::FalsePositive;
        let mut triage = Triage::default();
        decide(&mut triage, &[1, 2, 3], state, "ada");
        let mut steps = triage.undo_steps(&[2, 3, 4, 5].map(id), set_state(state));
        decide_at(&mut triage, &[2, 3, 4, 5], state, "ada", Timestamp(11));
        triage.set_undo_user(&mut steps);
        let selected = [(id(2), Timestamp(10))];
        assert!(triage.later_false_positives(&steps, &selected).is_empty());
        assert!(triage.later_false_positives(&[], &selected).is_empty());

        decide_at(&mut triage, &[5], state, "bob", Timestamp(12));
        decide_at(&mut triage, &[6], state, "ada", Timestamp(13));
        decide_at(&mut triage, &[7], TriageState::Resolved, "ada", Timestamp(14));
        assert_eq!(triage.later_false_positives(&steps, &selected), HashSet::from([id(5), id(6)]));
    }

    /// Records that finding 2 continues finding 1.
    fn continue_item(triage: &mut Triage) {
        let links = [(1, Transition::Opened), (2, Transition::Continued)];
        let links = links.map(|(finding, transition)| Link { finding, alert: None, transition, at: None }).to_vec();
        triage.apply(TriageChanges { chains: vec![Chain { links, is_trimmed: false }], ..TriageChanges::default() });
    }

    #[test]
    fn false_positive_returns_to_its_version_after_the_file_has_changed() {
        let mut triage = Triage::default();
        decide(&mut triage, &[1], TriageState::FalsePositive, "ada");
        let mut steps = triage.undo_steps(&[id(1)], set_state(TriageState::InProgress));
        decide(&mut triage, &[1], TriageState::InProgress, "ada");
        triage.set_undo_user(&mut steps);
        continue_item(&mut triage);
        decide(&mut triage, &[2], TriageState::InProgress, "ada");
        decide(&mut triage, &[1], TriageState::New, "dragnet");

        let plan = triage.plan_undo(&steps);
        assert_eq!(plan.updates, [(set_state(TriageState::FalsePositive), vec![id(1)])]);
        assert!(plan.warnings().is_empty());

        decide(&mut triage, &[2], TriageState::Resolved, "bob");
        assert_eq!(triage.plan_undo(&steps).skipped, [(id(1), Some("bob".to_owned()))]);
    }

    #[test]
    fn undo_does_not_resolve_a_later_version() {
        let mut triage = Triage::default();
        decide(&mut triage, &[1], TriageState::Resolved, "ada");
        let mut steps = triage.undo_steps(&[id(1)], set_state(TriageState::InProgress));
        decide(&mut triage, &[1], TriageState::InProgress, "ada");
        triage.set_undo_user(&mut steps);
        assert_eq!(triage.plan_undo(&steps).updates, [(set_state(TriageState::Resolved), vec![id(1)])]);

        continue_item(&mut triage);
        decide(&mut triage, &[2], TriageState::InProgress, "ada");
        let plan = triage.plan_undo(&steps);
        assert_eq!(plan, UndoPlan { changed: vec![id(1)], ..UndoPlan::default() });
        assert_eq!(plan.warnings(), [format!("{} stays open, because its file has changed since", id(1))]);
    }

    #[test]
    fn step_names_the_version_that_the_cluster_changes() {
        let mut triage = Triage::default();
        continue_item(&mut triage);
        let changed = |state: TriageState| triage.undo_steps(&[id(1)], set_state(state)).remove(0).ids;
        assert_eq!(changed(TriageState::Resolved), [id(2)]);
        assert_eq!(changed(TriageState::FalsePositive), [id(1)]);

        // The cluster also resolves the version that was named.
        let steps = triage.undo_steps(&[id(1)], set_state(TriageState::Resolved));
        decide(&mut triage, &[1, 2], TriageState::Resolved, "ada");
        let plan = triage.plan_undo(&steps);
        assert_eq!(plan.updates, [(set_state(TriageState::New), vec![id(2)])]);
        assert_eq!((plan.resets, plan.restored), (vec![id(1)], 1));
    }
}
