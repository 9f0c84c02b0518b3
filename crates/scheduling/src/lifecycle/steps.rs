//! Extends chains with the steps that a scan reported, and plans their alerts.

use std::collections::BTreeMap;

use types::{
    Digest, Timestamp,
    lifecycle::{Chain, Change, Due, Facts, Link, Notify, Step, Transition, decide},
};

use super::Chains;
use crate::{Decision, Pin, ScanDone, Triage, TriageState, triage::Handover};

/// Returns the steps of a result, at most one per finding and sorted by it. Only a new findings object has steps.
pub(crate) fn steps_of(done: &ScanDone) -> Vec<Step> {
    let Some(comparison) = done.comparison.as_deref().filter(|_| done.findings > 0 && !done.unchanged) else {
        return Vec::new();
    };
    let change = Change::SameContent;
    let returned = comparison.returned.iter().map(|&id| Step {
        id,
        earlier: id,
        earlier_shared: None,
        earlier_found: None,
        change,
        has_returned: true,
    });
    let steps: BTreeMap<_, _> = returned.chain(comparison.steps.iter().copied()).map(|step| (step.id, step)).collect();
    steps.into_values().collect()
}

impl Chains {
    /// Returns the findings whose triage a step reads or changes: the new one, its chain's head and the shared ID.
    pub(crate) fn findings_of(&self, step: &Step) -> [u128; 3] {
        [step.id, self.chain_of(step).map_or(step.earlier, Chain::head), step.earlier_shared.unwrap_or(step.id)]
    }

    /// Applies the steps of the findings in `object`, and returns their alerts in the same order.
    ///
    /// `triage` may be `None` if it has no decision or history for [any of their findings](Self::findings_of).
    pub(crate) fn advance(
        &mut self,
        steps: &[Step],
        triage: Option<&mut Triage>,
        object: &Pin,
        now: Timestamp,
    ) -> Vec<Due> {
        let mut untriaged = Triage::new(now);
        let mut handover = Handover::new(triage.unwrap_or(&mut untriaged), object, now);
        // This comes first, because another member's step may replace the shared decision.
        for step in steps {
            if let Some(shared) = step.earlier_shared
                && self.chain_of(step).is_none_or(|chain| chain.head() == step.earlier)
            {
                handover.copy_shared(shared, step.earlier);
            }
        }
        let due = steps.iter().filter_map(|step| self.apply_step(step, &mut handover, now)).collect();
        handover.finish();
        due
    }

    fn chain_of(&self, step: &Step) -> Option<&Chain> {
        self.get(step.id).or_else(|| self.get(step.earlier))
    }

    fn apply_step(&mut self, step: &Step, handover: &mut Handover<'_>, now: Timestamp) -> Option<Due> {
        let chain = self.chain_of(step).cloned().unwrap_or_else(|| first_version(step));
        if is_repeated(step, &chain, handover.triage()) {
            let (alert, item, earlier_found) = (chain.alert(), chain.item(), step.earlier_found);
            let (transition, notify) = (Transition::Continued, Notify::IfUndelivered);
            return Some(Due { finding: step.id, alert, item, transition, notify, earlier_found });
        }
        let (id, head, triage) = (step.id, chain.head(), handover.triage());
        // Pruning a closed item removes its chain and leaves a reset, but receivers still know its alert ID.
        let was_pruned = step.has_returned
            && self.chain_of(step).is_none()
            && triage.get(head).is_some_and(Decision::is_reset)
            && triage.history(head).next().is_none();
        let (transition, notify) = decide(Facts {
            change: if step.earlier == head { step.change } else { Change::Other },
            has_returned: step.has_returned,
            is_closed: was_pruned || [head, id].into_iter().any(|it| triage.get(it).is_some_and(Decision::is_closed)),
            is_false_positive: triage.get(id).is_some_and(|it| it.state == TriageState::FalsePositive),
        })?;
        let new_alert = (notify == Notify::New).then(|| unused_alert_id(&chain, id, triage, now));
        let (alert, item) = (new_alert.unwrap_or_else(|| chain.alert()), chain.item());
        if new_alert.is_some() || id != head {
            let has_moved = handover.move_triage(head, id);
            // A derived alert ID needs its link to open a finding, even if the triage is full.
            if has_moved || new_alert.is_some_and(|alert| alert != id) {
                self.append(chain, Link { finding: id, alert: new_alert, transition, at: Some(now) });
            }
        }
        Some(Due { finding: id, alert, item, transition, notify, earlier_found: step.earlier_found })
    }
}

/// Returns whether the chain already has this step, as it does after a rule is removed and restored.
///
/// A false positive can return without becoming the head, so a step from one may be a new change of the file.
fn is_repeated(step: &Step, chain: &Chain, triage: &Triage) -> bool {
    !step.has_returned
        && step.id == chain.head()
        && step.id != step.earlier
        && chain.links.iter().any(|link| link.finding == step.earlier)
        && triage.get(step.earlier).is_none_or(|it| it.state != TriageState::FalsePositive)
}

/// Returns the chain of an earlier finding that has none stored.
fn first_version(&Step { earlier, earlier_found, .. }: &Step) -> Chain {
    let link = Link { finding: earlier, alert: Some(earlier), transition: Transition::Opened, at: earlier_found };
    Chain { links: vec![link], is_trimmed: false }
}

/// Returns the ID of a new alert: that of the finding, unless receivers may have seen it.
fn unused_alert_id(chain: &Chain, id: u128, triage: &Triage, now: Timestamp) -> u128 {
    if !chain.is_trimmed && chain.links.iter().all(|link| link.finding != id) && triage.get(id).is_none() {
        return id;
    }
    let (id, latest, now) = (id.to_be_bytes(), chain.alert().to_be_bytes(), now.0.to_be_bytes());
    let digest = Digest::of_parts(["reopened".as_bytes(), &id[..], &latest[..], &now[..]]);
    u128::from_be_bytes(std::array::from_fn(|at| digest.as_bytes()[at]))
}
