//! Selects the findings of an outbox entry that are due, and the IDs under which they alert.
//!
//! The state machine has already compared the versions of changed files. This module only applies its plan.

use std::{collections::HashSet, sync::Arc};

use findings::{Chains, Finding, FindingId, Lifecycle};
use scheduling::{OutboxEntry, Ruleset, State};
use types::{
    RulesetKey, Tenant,
    lifecycle::{AlertPlan, Due, IDENTITY_NAMESPACE, Notify, QuietRules},
};

use crate::alerted::Previous;

/// The rule that selects an entry's findings.
pub(super) enum Selection {
    /// A scan result. `known` has the findings of earlier results.
    Result { known: HashSet<FindingId>, state: Option<Arc<State>>, tenant: Tenant },
    /// A replay. Its findings take their alert IDs from the chains in `state`.
    Replay { state: Arc<State>, tenant: Tenant },
}

/// A finding that is due. By default it alerts under its own ID.
#[derive(Default)]
pub(super) struct Selected {
    pub(super) lifecycle: Option<Lifecycle>,
    pub(super) previous: Option<Previous>,
}

impl Selection {
    /// Returns whether an earlier result has the finding with this ID, and nothing makes it due again.
    pub(super) fn is_known(&self, entry: &OutboxEntry, id: FindingId) -> bool {
        match self {
            Self::Result { known, .. } => {
                known.contains(&id) && entry.plan.as_deref().is_none_or(|plan| find_due(plan, id).is_none())
            }
            Self::Replay { .. } => false,
        }
    }

    /// Returns how the finding with this `offset` and `id` alerts, or `None` if it does not.
    pub(super) fn select(
        &self,
        entry: &OutboxEntry,
        offset: u32,
        id: FindingId,
        finding: &Finding,
    ) -> Option<Selected> {
        let plan = entry.plan.as_deref();
        if plan.is_some_and(|plan| plan.carried.binary_search(&finding.file).is_ok()) {
            return None;
        }
        match self {
            Self::Result { known, state, tenant } => {
                if let (Some(plan), Some(state)) = (plan, state)
                    && is_quiet(plan, || ruleset_of(state, tenant, entry), entry, finding)
                {
                    return None;
                }
                if let Some(due) = plan.and_then(|plan| find_due(plan, id)) {
                    let ruleset = state.as_deref().and_then(|state| ruleset_of(state, tenant, entry));
                    return Some(Selected::of(due, ruleset.is_none_or(Ruleset::may_have_quiet_findings)));
                }
                let is_skipped =
                    known.contains(&id) || plan.is_some_and(|plan| skips(plan, offset, &finding.namespace));
                let lifecycle = || silent_continuation(state.as_deref()?, tenant, id);
                (!is_skipped).then(|| Selected { lifecycle: lifecycle(), previous: None })
            }
            Self::Replay { state, tenant } => {
                if let Some(plan) = plan
                    && (finding.first_found < plan.found_since
                        || is_quiet(plan, || ruleset_of(state, tenant, entry), entry, finding))
                {
                    return None;
                }
                Some(Selected { lifecycle: lifecycle_of(state, tenant, id), previous: None })
            }
        }
    }
}

impl Selected {
    fn of(due: &Due, may_follow_quiet_finding: bool) -> Self {
        // A receipt does not count quiet findings, so a finding's age does not prove that it has alerted.
        let first_found = if may_follow_quiet_finding { None } else { due.earlier_found };
        let [item_id, alert_id, latest_id] = [due.item, due.alert, due.finding].map(FindingId::from);
        let previous = match due.notify {
            Notify::IfUndelivered => Some(Previous { id: alert_id.into(), first_found }),
            Notify::Again | Notify::New => None,
        };
        Self { lifecycle: Some(Lifecycle { item_id, alert_id, latest_id, transition: due.transition }), previous }
    }
}

/// Returns a finding's place in its chain, or `None` if it has no chain.
pub(super) fn lifecycle_of(state: &State, tenant: &Tenant, id: FindingId) -> Option<Lifecycle> {
    let chain = state.chain(tenant, id.into())?.clone();
    let mut chains = Chains::default();
    chains.apply(true, vec![chain]);
    Some(chains.lifecycle(id))
}

/// Returns the place of a chain's head that never alerted under its own ID. If a restored rule or corpus reports it
/// again, receivers would take that ID for a new item.
fn silent_continuation(state: &State, tenant: &Tenant, id: FindingId) -> Option<Lifecycle> {
    let finding = u128::from(id);
    let chain = state.chain(tenant, finding)?;
    let is_silent = chain.head() == finding && chain.links.iter().all(|link| link.alert != Some(finding));
    if is_silent { lifecycle_of(state, tenant, id) } else { None }
}

fn ruleset_of<'s>(state: &'s State, tenant: &Tenant, entry: &OutboxEntry) -> Option<&'s Ruleset> {
    state.ruleset(state.ruleset_id(&RulesetKey { tenant: tenant.clone(), name: entry.ruleset.clone() })?)
}

/// Returns whether a quiet version, a quietly deployed query or a report's answer covers a finding.
fn is_quiet<'s>(
    plan: &AlertPlan,
    ruleset: impl Fn() -> Option<&'s Ruleset>,
    entry: &OutboxEntry,
    finding: &Finding,
) -> bool {
    if plan.skips_query_rules
        && let Some(deployment) = ruleset().and_then(|ruleset| ruleset.quiet_deployment.as_ref())
        && deployment.rules.contains(&finding.rule)
    {
        return true;
    }
    plan.quiet.iter().filter(|scope| scope.covers_file(finding.file)).any(|scope| match scope.rules {
        QuietRules::All => true,
        QuietRules::Identities => finding.namespace == IDENTITY_NAMESPACE,
        QuietRules::AddedOrChanged(_) | QuietRules::Added(_) | QuietRules::Unsearched(_) => {
            ruleset().is_some_and(|ruleset| ruleset.quiet_versions.covers(scope.rules, &finding.rule, entry.version))
        }
    })
}

fn find_due(plan: &AlertPlan, id: FindingId) -> Option<&Due> {
    plan.due.get(plan.due.binary_search_by_key(&u128::from(id), |due| due.finding).ok()?)
}

/// Returns whether a finding's file was only touched, or its report has already shown it.
fn skips(plan: &AlertPlan, offset: u32, namespace: &str) -> bool {
    let is_unchanged = plan.unchanged.get(offset as usize / 8).is_some_and(|bits| *bits & (1 << (offset % 8)) != 0);
    is_unchanged || (plan.skips_identities && namespace == IDENTITY_NAMESPACE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plan_skips_only_unchanged_offsets_and_shown_identities() {
        let mut plan = AlertPlan { unchanged: vec![0b1, 0b10], ..AlertPlan::default() };
        let skipped: Vec<u32> = (0..24).filter(|offset| skips(&plan, *offset, IDENTITY_NAMESPACE)).collect();
        assert_eq!(skipped, [0, 9]);
        plan.skips_identities = true;
        assert_eq!([IDENTITY_NAMESPACE, "other"].map(|namespace| skips(&plan, 1, namespace)), [true, false]);
    }
}
