//! Runs the search of `file related` or `file similar` to its end, and adds the findings of its matches.

use std::{collections::BTreeSet, num::NonZeroU64, sync::Arc};

use anyhow::Result;
use authoring::{
    related::{FindingPlace, FindingsJoin, MatchFinding, MatchFindings},
    search::{SearchCounts, SearchMatch, SearchPage},
    search_export::SeenMatches,
    test_report::RuleTestUnscanned,
};
use client::{
    Cluster,
    coverage::{Coverage, Verdict},
    findings::{Filter, Interest},
};
use findings::{Finding, Presence};
use protocol::v1;
use serde::Serialize;
use types::{Digest, MEMBER_SEPARATOR, Name};

use crate::{
    commands::findings::for_each_finding,
    dirs,
    render::{count, coverage, one_line, plural},
    report::notify,
};

/// Maximum number of rules to name beside a file. This limit does not apply to `--json`.
const MAX_NAMED_RULES: usize = 3;

/// The result of all pages of a search.
#[derive(Serialize)]
pub(super) struct Matches {
    pub(super) verdict: Verdict,
    pub(super) files: Vec<SearchMatch>,
    pub(super) counts: SearchCounts,
    /// Whether the search stopped at `--limit`.
    pub(super) limited: bool,
    pub(super) gaps: Coverage,
    /// Some of the files that `counts.unreadable_files` counts.
    pub(super) unreadable: Vec<RuleTestUnscanned>,
}

pub(super) async fn search(
    cluster: &Cluster,
    pattern: v1::SearchPattern,
    corpora: &[Name],
    limit: Option<NonZeroU64>,
) -> Result<Matches> {
    let mut request = v1::SearchRequest {
        tenant: cluster.tenant().to_string(),
        pattern: Some(pattern),
        corpora: corpora.iter().map(ToString::to_string).collect(),
        ..v1::SearchRequest::default()
    };
    let limit = limit.and_then(|limit| usize::try_from(limit.get()).ok()).unwrap_or(usize::MAX);
    let mut files = Vec::new();
    let mut unreadable = Vec::new();
    let mut counts = SearchCounts::default();
    let mut seen = SeenMatches::default();
    loop {
        let mut page = SearchPage::from(cluster.search(request.clone()).await?);
        seen.remove_repeats(&mut page);
        counts.include(&page.counts);
        files.append(&mut page.items);
        unreadable.append(&mut page.unreadable);
        match page.next_cursor {
            Some(cursor) if files.len() < limit => request.cursor = cursor,
            cursor => {
                let limited = cursor.is_some() || files.len() > limit;
                files.truncate(limit);
                return Ok(Matches { verdict: page.verdict, files, counts, limited, gaps: page.gaps, unreadable });
            }
        }
    }
}

/// Wants the findings in the stored files with these hashes.
struct InFiles(BTreeSet<Digest>);

impl Interest for InFiles {
    fn wants_any(&self, outlines: Vec<Finding>, _: Presence) -> bool {
        outlines.iter().any(|finding| self.0.contains(&finding.sha256))
    }
}

/// Sets the findings of all `files`, in one pass over the findings.
pub(super) async fn add_findings(cluster: &Cluster, files: Vec<&mut SearchMatch>) -> Result<()> {
    let mut join = FindingsJoin::new(files.iter().map(|file| &**file));
    let filter = Filter {
        matcher: cluster.policy().await?.matcher,
        outlines: dirs::outlines(false),
        interest: Some(Arc::new(InFiles(join.stored_files().into_iter().collect()))),
        ..Filter::default()
    };
    let read = for_each_finding(cluster, &filter, |finding| {
        let member = finding.member.as_ref();
        let place = FindingPlace { corpus: &finding.corpus, path: &finding.path, sha256: finding.sha256, member };
        join.add(place, || MatchFinding {
            id: finding.id().to_string(),
            ruleset: finding.ruleset.clone(),
            rule: finding.rule.clone(),
            indicator: findings::indicator(finding).map(|(value, _)| value),
            severity_level: findings::severity_level(finding),
            suppressed: filter.matcher.verdict(finding).suppression.is_some(),
        });
    })
    .await;
    join.attach_to(files);
    read
}

/// Returns the table cells for a match's host, findings and path.
pub(super) fn cells(file: &SearchMatch) -> [String; 3] {
    let member = file.member.as_ref().map_or(String::new(), |member| format!("{MEMBER_SEPARATOR}{member}"));
    [
        file.host.clone().unwrap_or_else(|| "-".to_owned()),
        file.findings.as_ref().map_or_else(|| "unknown".to_owned(), describe_findings),
        format!("{}{member}", file.path),
    ]
}

/// Completes `headline` with the hosts of `files` and the coverage of the search.
pub(super) fn summarize<'f>(
    headline: &str,
    files: impl IntoIterator<Item = &'f SearchMatch>,
    counts: &SearchCounts,
    gaps: &Coverage,
) -> String {
    let hosts = files.into_iter().filter_map(|file| file.host.as_ref()).collect::<BTreeSet<_>>().len() as u64;
    let line = format!(
        "{headline}{}; {} searched, {} of them excluded by the index",
        if hosts == 0 { String::new() } else { format!(" on {}", plural(hosts, "host")) },
        plural(counts.files(), "file"),
        count(counts.excluded_files),
    );
    one_line(&gaps.summarize(line, None))
}

/// Reports the archives that have more matching members than a search lists.
pub(super) fn notify_omitted<'f>(files: impl IntoIterator<Item = &'f SearchMatch>) {
    for file in files.into_iter().filter(|file| file.omitted_members > 0) {
        notify(one_line(&format!("not listed: {} of {}", plural(file.omitted_members, "more member"), file.path)));
    }
}

/// Reports the files that a search could not read or has skipped.
pub(super) fn notify_unread(unreadable: &[RuleTestUnscanned], gaps: &Coverage) {
    for file in unreadable.iter().take(coverage::MAX_UNREADABLE_LINES) {
        coverage::notify_unreadable(file);
    }
    coverage::notify_skipped(gaps);
}

fn describe_findings(MatchFindings { items, total }: &MatchFindings) -> String {
    let name = |finding: &MatchFinding| {
        if finding.suppressed { format!("{} (suppressed)", finding.rule) } else { finding.rule.clone() }
    };
    let names: Vec<_> = items.iter().take(MAX_NAMED_RULES).map(name).collect();
    match total.saturating_sub(names.len() as u64) {
        0 if names.is_empty() => "none".to_owned(),
        0 => names.join(", "),
        more => format!("{} and {} more", names.join(", "), count(more)),
    }
}
