//! Converts the triage entries of an outbox into numbered events.
//!
//! An entry names its findings only by ID, so they are read from storage to apply the filter. As for results, events
//! are numbered before any filtering.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
};

use findings::{Finding, FindingId, Lifecycle};
use formats::{Alert, Subject};
use scheduling::{Cursor, TriageChange, TriageEntry, TriageState};
use types::{AlertFilter, Tenant};

use super::{Content, Item, ReadError, ReadPlan, selection::lifecycle_of};
use crate::{Host, blocking};

/// Maximum number of changes in one request that a chat destination receives one by one.
const MAX_CHAT_CHANGES: usize = 10;

/// Returns the events of the plan's triage entries, in order.
pub(super) async fn read(host: &dyn Host, plan: ReadPlan) -> Result<Vec<Item>, ReadError> {
    let changes = plan.triage.iter().flat_map(|(_, entry)| &entry.changes);
    let ids: BTreeSet<u128> = changes.flat_map(|change| change.findings.iter().copied()).collect();
    let lifecycles = lifecycles(host, &plan.tenant, &ids);
    let failed = |reason| ReadError { key: "the triaged findings".to_owned(), reason };
    let found = host.find_findings(plan.tenant.clone(), ids).await.map_err(failed)?;
    let hidden = hidden_rulesets(host, &plan.tenant);
    let convert = move || {
        let selected = |finding: Finding| select(&plan, finding).filter(|finding| !hidden.contains(&finding.ruleset));
        let by_id = |finding: Finding| {
            let id = finding.id();
            (id, selected(Finding { lifecycle: lifecycles.get(&id).copied(), ..finding }))
        };
        let found: HashMap<_, _> = found.into_iter().map(by_id).collect();
        let items = plan.triage.iter().flat_map(|(sequence, entry)| of_entry(&plan, *sequence, entry, &found));
        items.filter(|item| item.position >= plan.from).collect()
    };
    Ok(blocking(convert).await)
}

/// Returns the life cycles of those of `ids` that have a chain.
fn lifecycles(host: &dyn Host, tenant: &Tenant, ids: &BTreeSet<u128>) -> HashMap<FindingId, Lifecycle> {
    let mut found = HashMap::new();
    host.with_state(&mut |state| {
        let ids = ids.iter().copied().map(FindingId::from);
        found.extend(ids.filter_map(|id| Some((id, lifecycle_of(state, tenant, id)?))));
    });
    found
}

/// Returns the names of the tenant's reports that have never been active, and so must send nothing.
fn hidden_rulesets(host: &dyn Host, tenant: &Tenant) -> HashSet<String> {
    let mut names = HashSet::new();
    host.with_state(&mut |state| {
        let hidden = state.rulesets().filter(|(_, ruleset)| ruleset.key.tenant == *tenant && ruleset.is_hidden());
        names.extend(hidden.map(|(_, ruleset)| ruleset.key.name.to_string()));
    });
    names
}

/// Applies the tenant's policy to a finding. Returns `None` if the destination's filter excludes it.
///
/// The severity that the rule states passes too. Otherwise lowering a noisy rule's severity would leave the tickets of
/// its earlier findings open.
fn select(plan: &ReadPlan, mut finding: Finding) -> Option<Finding> {
    plan.matcher.override_severity(&mut finding);
    plan.hosts.set_host(&mut finding);
    let severity = findings::severity_level(&finding).max(findings::stated_severity_level(&finding));
    let is_selected = plan.filter.selects_hunt(&finding.ruleset.parse().ok()?, &finding.corpus.parse().ok()?)
        && plan.filter.selects_finding(&finding.rule, &finding.tags, severity);
    is_selected.then_some(finding)
}

/// Returns the events of one entry.
///
/// A filter cannot be applied to a finding that is not in `found`. Its event is still sent, because it may close a
/// ticket, but without the note, which may describe a finding that the filter excludes. Chat has no tickets to close.
fn of_entry(
    plan: &ReadPlan,
    sequence: u64,
    entry: &TriageEntry,
    found: &HashMap<FindingId, Option<Finding>>,
) -> Vec<Item> {
    let all = entry.changes.iter().flat_map(|change| {
        change.findings.iter().map(move |finding| (change, FindingId::from_bytes(finding.to_be_bytes())))
    });
    let has_filter = *plan.filter != AlertFilter::default();
    let is_selected = |id: &FindingId| found.get(id).map_or(!(has_filter && plan.summarizes), Option::is_some);
    let mut selected: Vec<_> = all.zip(0_u32..).filter(|((_, id), _)| is_selected(id)).collect();
    let others = if plan.summarizes && selected.len() > MAX_CHAT_CHANGES { selected.len() - 1 } else { 0 };
    selected.truncate(selected.len() - others);
    let others = others as u64;
    // A receiver knows an item by the ID of its alert.
    let alert_ids: HashMap<u128, u128> = entry.changes.iter().flat_map(|change| &change.alerts).copied().collect();
    let items = selected.into_iter().map(|((change, id), offset)| {
        let finding = found.get(&id).cloned().flatten();
        let has_note = finding.is_some() || !has_filter;
        let id = alert_ids.get(&u128::from(id)).copied().map_or(id, FindingId::from);
        let alert = Arc::new(event(change, id, finding, others, has_note));
        Item { position: Cursor { sequence, offset }, content: Content::Triage { alert, others } }
    });
    items.collect()
}

fn event(change: &TriageChange, finding_id: FindingId, finding: Option<Finding>, others: u64, has_note: bool) -> Alert {
    let scheduling::Decision { state, note, user, at, assignee, .. } = change.decision.clone();
    let state = match state {
        TriageState::New => formats::TriageState::New,
        TriageState::InProgress => formats::TriageState::InProgress,
        TriageState::Resolved => formats::TriageState::Resolved,
        TriageState::FalsePositive => formats::TriageState::FalsePositive,
    };
    let (revision, note) = (change.revision, if has_note { note } else { String::new() });
    let change = formats::TriageChange { finding_id, finding, revision, state, note, assignee, user, others };
    Alert { at, subject: Subject::Triage(Box::new(change)) }
}
