//! Finds the findings in the files that a search found.

use authoring::{
    related::{FindingPlace, FindingsJoin, MatchFinding},
    search::SearchMatch,
};
use findings_index::{Entry, Filter};

use super::{
    types::FindingsCoverage,
    view::{View, query},
};
use crate::{ApiError, Scope};

/// Number of findings that one pass over a partition of the index selects.
const PASS_FINDINGS: usize = 100_000;

/// Sets the findings of each match. Returns the coverage of the findings in `corpora`, or in all if it is empty.
pub(crate) async fn attach_to_matches(
    scope: &Scope,
    corpora: Vec<String>,
    matches: &mut [SearchMatch],
) -> Result<FindingsCoverage, ApiError> {
    let (mut join, filter) = (FindingsJoin::new(matches.iter()), Filter { corpora, ..Filter::default() });
    let (join, coverage) = query(scope, move |view| {
        for sha256 in join.stored_files() {
            add_findings(view, &Filter { file_sha256: Some(sha256.into()), ..filter.clone() }, &mut join)?;
        }
        Ok((join, view.coverage(&filter)))
    })
    .await?;
    join.attach_to(matches);
    Ok(coverage)
}

fn add_findings(view: &View, filter: &Filter, join: &mut FindingsJoin) -> findings_index::Result<()> {
    let mut cursor = None;
    loop {
        let page = view.snapshot.page(filter, &view.triage, cursor, PASS_FINDINGS)?;
        for hit in &page.items {
            let entry = view.snapshot.entry(hit)?;
            let (corpus, member) = (entry.corpus(), entry.member.as_ref());
            join.add(FindingPlace { corpus, path: &entry.path, sha256: entry.sha256, member }, || {
                describe(view, &entry)
            });
        }
        cursor = page.next;
        if cursor.is_none() {
            return Ok(());
        }
    }
}

fn describe(view: &View, entry: &Entry) -> MatchFinding {
    let verdict = view.triage.verdict(entry);
    MatchFinding {
        id: entry.id.to_string(),
        ruleset: entry.rule.ruleset.clone(),
        rule: entry.rule.name.clone(),
        indicator: entry.rule.indicator.clone(),
        severity_level: verdict.severities.level(entry.rule.severity_level),
        suppressed: verdict.suppression.is_some(),
    }
}
