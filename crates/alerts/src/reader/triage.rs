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
use scheduling::{Cursor, EventOrigin, EventReason, TriageChange, TriageState};
use types::{AlertFilter, Tenant};

use super::{Content, Item, ReadError, ReadPlan, Reader, ended, selection::lifecycle_of};
use crate::{Host, blocking};

/// Maximum number of changes with one cause that a chat destination receives one by one.
const MAX_CHAT_CHANGES: usize = 10;

/// Each finding that is in storage, or `None` if the filter excludes it. The key has the sequence number of an entry
/// with an origin, because such an entry names its own object.
type Found = HashMap<(Option<u64>, FindingId), Option<Finding>>;

/// One finding of one change.
#[derive(Clone, Copy)]
struct Change<'a> {
    position: Cursor,
    origin: Option<&'a EventOrigin>,
    change: &'a TriageChange,
    id: FindingId,
}

/// Returns the events of the plan's triage entries, in order.
pub(super) async fn read(reader: &Reader, host: &dyn Host, plan: ReadPlan) -> Result<Vec<Item>, ReadError> {
    let ids: BTreeSet<u128> = changes(&plan).map(|change| change.id.into()).collect();
    let lifecycles = lifecycles(host, &plan.tenant, &ids);
    let triaged = changes(&plan).filter(|change| change.origin.is_none()).map(|change| change.id.into());
    let triaged: BTreeSet<u128> = triaged.collect();
    let failed = |reason| ReadError { key: "the triaged findings".to_owned(), reason };
    let triaged = match triaged.is_empty() {
        true => Vec::new(),
        false => host.find_findings(plan.tenant.clone(), triaged).await.map_err(failed)?,
    };
    let ended = Box::pin(ended::read(reader, &plan)).await?;
    let hidden = hidden_rulesets(host, &plan.tenant);
    let convert = move || {
        let triaged = triaged.into_iter().map(|finding| (None, finding));
        let mut found = Found::new();
        for (sequence, finding) in triaged.chain(ended.into_iter().map(|(sequence, finding)| (Some(sequence), finding)))
        {
            let id = finding.id();
            let selected = select(&plan, Finding { lifecycle: lifecycles.get(&id).copied(), ..finding });
            found.insert((sequence, id), selected.filter(|finding| !hidden.contains(&finding.ruleset)));
        }
        items(&plan, &found)
    };
    Ok(blocking(convert).await)
}

/// Returns the changes of the plan's entries from its start on, before any filtering.
fn changes(plan: &ReadPlan) -> impl Iterator<Item = Change<'_>> {
    let all = plan.triage.iter().flat_map(|(sequence, entry)| {
        let findings = entry.changes.iter().flat_map(|change| change.findings.iter().map(move |id| (change, *id)));
        findings.zip(0_u32..).map(move |((change, id), offset)| Change {
            position: Cursor { sequence: *sequence, offset },
            origin: entry.origin.as_ref(),
            change,
            id: id.into(),
        })
    });
    all.filter(|change| change.position >= plan.from)
}

impl Change<'_> {
    fn key(&self) -> (Option<u64>, FindingId) {
        (self.origin.map(|_| self.position.sequence), self.id)
    }

    fn is_return(&self) -> bool {
        self.origin.is_some_and(|origin| origin.reason == EventReason::Returned)
    }

    /// Returns whether both changes come from one request, or from one cause in any number of segments.
    fn has_same_cause(&self, other: &Self) -> bool {
        let cause = |it: &Self| it.origin.map(|origin| (origin.reason, origin.version, origin.object.ruleset.clone()));
        self.position.sequence == other.position.sequence || (self.origin.is_some() && cause(self) == cause(other))
    }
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

/// Returns the names of the tenant's queries and never active reports, which must send nothing.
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
/// The severity that the rule has without its override passes too. Otherwise lowering a noisy rule's severity would
/// leave the tickets of its earlier findings open.
fn select(plan: &ReadPlan, mut finding: Finding) -> Option<Finding> {
    plan.matcher.override_severity(&mut finding);
    plan.hosts.set_host(&mut finding);
    let severities = plan.matcher.severities(&finding.ruleset, &finding.namespace, &finding.rule);
    let original = findings::Severities { overridden: None, ..severities };
    let severity = findings::severity_level(&finding).max(original.level(findings::stated_severity_level(&finding)));
    let is_selected = plan.filter.selects_hunt(&finding.ruleset.parse().ok()?, &finding.corpus.parse().ok()?)
        && plan.filter.selects_finding(&finding.rule, &finding.tags, severity);
    is_selected.then_some(finding)
}

/// Returns the events of the plan's entries.
///
/// A filter cannot be applied to a finding that is not in `found`. Its event is still sent, because it may close a
/// ticket, but without the note, which may describe a finding that the filter excludes. Chat has no tickets to close.
fn items(plan: &ReadPlan, found: &Found) -> Vec<Item> {
    let has_filter = *plan.filter != AlertFilter::default();
    let is_selected = |change: &Change<'_>| match found.get(&change.key()) {
        // A suppression neither closes a ticket nor keeps it closed, because nothing is sent when it ends. In chat, a
        // return is only another alert.
        Some(Some(finding)) if plan.summarizes && change.is_return() => {
            plan.matcher.verdict(finding).suppression.is_none()
        }
        Some(selected) => selected.is_some(),
        None => !(has_filter && plan.summarizes),
    };
    let selected: Vec<_> = changes(plan).filter(is_selected).collect();
    let mut items = Vec::new();
    for group in selected.chunk_by(Change::has_same_cause) {
        let others = if plan.summarizes && group.len() > MAX_CHAT_CHANGES { group.len() - 1 } else { 0 };
        for change in &group[..group.len() - others] {
            let finding = found.get(&change.key()).cloned().flatten();
            let (has_note, others) = (finding.is_some() || !has_filter, others as u64);
            let alert = Arc::new(event(change, finding, others, has_note));
            items.push(Item { position: change.position, content: Content::Triage { alert, others } });
        }
    }
    items
}

fn event(
    &Change { origin, change, id, .. }: &Change<'_>,
    finding: Option<Finding>,
    others: u64,
    has_note: bool,
) -> Alert {
    let scheduling::Decision { state, note, user, at, assignee, .. } = change.decision.clone();
    let state = match state {
        TriageState::New => formats::TriageState::New,
        TriageState::InProgress => formats::TriageState::InProgress,
        TriageState::Resolved => formats::TriageState::Resolved,
        TriageState::FalsePositive => formats::TriageState::FalsePositive,
    };
    // A receiver knows an item by the ID of its alert.
    let alert = change.alerts.binary_search_by_key(&u128::from(id), |(finding, _)| *finding);
    let finding_id = alert.map_or(id, |index| change.alerts[index].1.into());
    let note = origin.map_or_else(|| if has_note { note } else { String::new() }, ended::note);
    let (revision, reason) = (change.revision, origin.map(|origin| origin.reason.as_str()));
    let change = formats::TriageChange { finding_id, finding, revision, state, note, assignee, user, others, reason };
    Alert { at, subject: Subject::Triage(Box::new(change)) }
}
