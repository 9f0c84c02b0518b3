//! Counts the findings of all rules, for the list of rules.

use std::{sync::Arc, time::Duration};

use authoring::catalog::{FindingCounts, Tally};
use client::triage::TriageState;
use findings::Matcher;
use findings_index::{Filter, Snapshot, Triage};

use super::{types::FindingsCoverage, view::query_within};
use crate::{ApiError, Scope};

/// A search of rules must stay fast during a hunt, and the coverage reports the findings that are not counted yet.
const INDEXING_WAIT: Duration = Duration::from_millis(100);

/// Returns the counts and their coverage, and the policy that applies to them. Suppressed findings are not counted
/// separately.
pub(crate) async fn by_all_rules(
    scope: &Scope,
) -> Result<(Arc<FindingCounts>, Arc<Matcher>, FindingsCoverage), ApiError> {
    let cache = scope.state().features.findings.tenant(scope.tenant());
    query_within(scope, INDEXING_WAIT, move |view| {
        let counts = cache.rule_counts.get(&view.snapshot, &view.triage, count)?;
        Ok((counts, Arc::clone(&view.policy.matcher), view.coverage(&Filter::default())))
    })
    .await
}

fn count(snapshot: &Snapshot, triage: &Triage) -> findings_index::Result<FindingCounts> {
    let mut counts = FindingCounts::default();
    for (rule, found) in snapshot.by_rule(&Filter::default(), triage)? {
        let tally = Tally { states: TriageState::ALL.map(|state| found.get(state)), ..Tally::default() };
        counts.add(&rule.ruleset, &rule.namespace, &rule.name, &tally);
    }
    for (rule, open) in snapshot.by_rule(&Filter::open(), triage)? {
        counts.add(&rule.ruleset, &rule.namespace, &rule.name, &Tally { open: open.total(), ..Tally::default() });
    }
    Ok(counts)
}
