//! Summarizes the inbox for the overview.

use std::collections::{BTreeMap, BTreeSet};

use client::{names::key_name, text::plural};
use findings_index::{DayCounts, Filter, Snapshot, Summary};
use jiff::Timestamp;
use protocol::v1;
use serde::Serialize;
use types::{OutcomeCounts, Severity};
use utoipa::ToSchema;

use super::{
    types::{FacetValue, FindingSummary, FindingsCoverage},
    view::query,
};
use crate::{ApiError, Json, Scope, Time};

const TREND_DAYS: u64 = 30;
const LEVELS: [Option<Severity>; 6] = [
    Some(Severity::Critical),
    Some(Severity::High),
    Some(Severity::Medium),
    Some(Severity::Low),
    Some(Severity::Informational),
    None,
];

/// The numbers of the overview. Suppressed findings are not counted.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct InboxSummary {
    /// Number of open findings, which the filter `state=new&state=in_progress&suppressed=false` selects.
    open: u64,
    /// The open findings of all 5 severity levels, highest first, followed by `none`.
    severities: Vec<FacetValue>,
    /// Number of open findings that are assigned to the caller, or to the owner of the caller's token.
    assigned_to_me: u64,
    /// The last 30 days in UTC, oldest first.
    trend: Vec<InboxDay>,
    /// The 5 newest open findings.
    newest: Vec<FindingSummary>,
    /// Its warnings also cover the files that could not be scanned, and the corpora that no ruleset scans.
    coverage: FindingsCoverage,
}

/// The findings that first matched on one day, by their current state.
#[derive(Debug, Serialize, ToSchema)]
struct InboxDay {
    since: Time,
    until: Time,
    open: u64,
    /// Number of findings that are resolved or false positives, including those in deleted files.
    closed: u64,
}

/// Summarize the inbox
///
/// Counts the open findings by severity, those that are assigned to the caller, and the findings of each of the last
/// 30 days.
#[utoipa::path(get, path = "/tenants/{tenant}/findings/summary", operation_id = "get_inbox_summary", tag = "findings",
    responses((status = 200, description = "The counts.", body = InboxSummary)))]
pub(super) async fn get_inbox_summary(scope: Scope) -> Result<Json<InboxSummary>, ApiError> {
    scope.require("Scan/ListFindings")?;
    let cache = scope.state().features.findings.tenant(scope.tenant());
    let (user, corpora) = (scope.identity().name.to_string(), scope.cluster().corpora().await?);
    let summary = query(&scope, move |view| {
        let summary = cache.summary.get(&view.snapshot, &view.triage, Snapshot::summary)?;
        let severities = LEVELS.map(|level| FacetValue {
            value: level.map_or("none", Severity::as_str).to_owned(),
            count: summary.severities.get(&level).copied().unwrap_or(0),
        });
        let mut coverage = view.coverage(&Filter::open());
        coverage.warnings.extend(unscanned(&view.hunts, &corpora));
        Ok(InboxSummary {
            open: summary.open(),
            severities: severities.into(),
            assigned_to_me: summary.assignees.get(&user).copied().unwrap_or(0),
            trend: trend(&summary, Time(Timestamp::now())),
            newest: summary.newest.iter().map(|hit| view.summarize_hit(hit)).collect::<Result<_, _>>()?,
            coverage,
        })
    });
    summary.await.map(Json)
}

fn trend(summary: &Summary, now: Time) -> Vec<InboxDay> {
    let end = now.as_ms() / Summary::DAY_MS + 1;
    let start_of = |day| Time::from_ms(day * Summary::DAY_MS);
    let counts = |day| {
        let DayCounts { open, closed } = summary.days.get(&day).copied().unwrap_or_default();
        InboxDay { since: start_of(day), until: start_of(day + 1), open, closed }
    };
    (end.saturating_sub(TREND_DAYS)..end).map(counts).collect()
}

/// Describes the files that have no result and are not pending.
fn unscanned(hunts: &[v1::Hunt], corpora: &[v1::Corpus]) -> Vec<String> {
    let hunted: BTreeSet<_> = hunts.iter().map(|hunt| key_name(hunt.corpus.as_ref())).collect();
    let names = corpora.iter().map(|corpus| key_name(corpus.key.as_ref()));
    let mut warnings: Vec<_> =
        names.filter(|name| !hunted.contains(name)).map(|name| format!("no ruleset scans corpus {name}")).collect();
    // The hunts of a corpus mostly fail on the same files, so a sum would count each file once per ruleset.
    let mut worst: BTreeMap<&str, u64> = BTreeMap::new();
    let mut may_overlap = false;
    for hunt in hunts {
        let files = OutcomeCounts::from(hunt.outcomes.unwrap_or_default()).excepted();
        let most = worst.entry(key_name(hunt.corpus.as_ref())).or_default();
        may_overlap |= *most > 0 && files > 0;
        *most = files.max(*most);
    }
    let files: u64 = worst.values().sum();
    if files > 0 {
        let bound = if may_overlap { "at least " } else { "" };
        warnings.push(format!("{bound}{} could not be scanned", plural(files, "file")));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unscanned_files_are_not_counted_once_per_ruleset() {
        let hunt = |corpus: &str, timed_out: u64| v1::Hunt {
            corpus: Some(v1::Key { tenant: "default".to_owned(), name: corpus.to_owned() }),
            outcomes: Some(v1::OutcomeCounts { timed_out, ..Default::default() }),
            ..Default::default()
        };
        assert!(unscanned(&[hunt("a", 0)], &[]).is_empty());
        assert_eq!(unscanned(&[hunt("a", 2), hunt("a", 0), hunt("b", 1)], &[]), ["3 files could not be scanned"]);
        let overlapping = [hunt("a", 2), hunt("a", 3), hunt("b", 1)];
        assert_eq!(unscanned(&overlapping, &[]), ["at least 4 files could not be scanned"]);
    }
}
