//! Creates, lists and changes reports.

use std::time::Duration;

use client::{Cluster, names};
use protocol::v1::{self, ReportAction};
use tokio::task::spawn_blocking;
use types::{Name, lifecycle::IDENTITY_NAMESPACE};

use crate::{Error, Prepared, ReportProgress, ReportSummary, definition::Definition, generate, prepare, suppressions};

/// Stores a report and starts its search. If the same report exists, refreshes that one.
pub async fn create(cluster: &Cluster, prepared: Prepared) -> Result<ReportSummary, Error> {
    let Prepared { name, corpora, request } = prepared;
    for corpus in &corpora {
        names::ensure_exists(cluster, None, Some(corpus)).await?;
    }
    // A name ends in the report's digest. Before that, release 0.5 included any title.
    let same_title = cluster.reports().await?.into_iter().filter(|it| it.title == request.title);
    let stored =
        same_title.filter_map(|it| it.key).find(|it| it.name.rsplit('-').next() == name.as_str().rsplit('-').next());
    let key = stored.or_else(|| Some(cluster.key(&name)));
    summary(Some(cluster.put_report(v1::PutReportRequest { key, ..request }).await?))
}

/// Lists the tenant's reports, newest first. They have no verdicts if the records cannot be read.
pub async fn list(cluster: &Cluster) -> Result<Vec<ReportSummary>, Error> {
    let mut all = cluster.reports().await?.into_iter().map(Some).map(summary).collect::<Result<Vec<_>, _>>()?;
    if all.is_empty() {
        return Ok(all);
    }
    let records = cluster.report_hits(v1::ReadReportHitsRequest { without_hits: true, ..Default::default() }).await;
    for record in records.ok().flatten().unwrap_or_default() {
        if let Some(report) = all.iter_mut().find(|it| it.name.as_str() == record.report) {
            report.set_verdict(&record);
        }
    }
    Ok(all)
}

/// Returns the progress of a report's search. This reads no findings, so it is cheap to repeat.
pub async fn progress(cluster: &Cluster, name: &Name) -> Result<ReportProgress, Error> {
    progress_of(cluster, name, &cluster.report(name).await?).await
}

pub(crate) async fn progress_of(
    cluster: &Cluster,
    name: &Name,
    status: &v1::GetReportResponse,
) -> Result<ReportProgress, Error> {
    let needs_scan = status.report.as_ref().is_some_and(|report| report.needs_scan);
    let reads = if needs_scan { cluster.estimate_reads(name, Duration::ZERO).await?.corpora } else { Vec::new() };
    let &v1::GetReportResponse { searching, total_files, pending_files, scanning_bytes, findings, .. } = status;
    Ok(ReportProgress { searching, total_files, pending_files, scanning_bytes, findings, reads })
}

/// Searches the files that arrived since the last search, and those that it could not read.
pub async fn refresh(cluster: &Cluster, name: &Name) -> Result<ReportSummary, Error> {
    summary(cluster.change_report(name, ReportAction::Refresh, Vec::new()).await?)
}

/// Stops checking new files. The findings so far stay in the inbox.
pub async fn deactivate(cluster: &Cluster, name: &Name) -> Result<ReportSummary, Error> {
    summary(cluster.change_report(name, ReportAction::Deactivate, Vec::new()).await?)
}

/// Removes a report with its suppressions and its findings, except those on which work has started.
pub async fn delete(cluster: &Cluster, name: &Name) -> Result<(), Error> {
    cluster.change_report(name, ReportAction::Delete, Vec::new()).await?;
    suppressions::remove_all(cluster, name).await
}

/// Keeps a report active for new files. This adds the rules for its hashes and file names.
///
/// Possible hits cause alerts only with `alerts_on_possible`. Activating an active report changes just that.
pub async fn activate(cluster: &Cluster, name: &Name, alerts_on_possible: bool) -> Result<ReportSummary, Error> {
    let title = summary(cluster.report(name).await?.report)?.title;
    let (mut artifact, definition) = Definition::read(cluster, name).await?;
    if definition.has_possible_hits() {
        suppressions::set_alerts_on_possible(cluster, name, alerts_on_possible).await?;
    }
    let complete = move || {
        let has_them = artifact.sources.iter().any(|source| source.namespace == IDENTITY_NAMESPACE);
        if !has_them && let Some(source) = generate::identity_rules(&definition, &title) {
            prepare::append(&mut artifact, rules::split(vec![source]));
        }
        generate::check_size(artifact.source_bytes()).map(|()| authoring::push::encode(&artifact))
    };
    summary(cluster.change_report(name, ReportAction::Activate, spawn_blocking(complete).await??).await?)
}

pub(crate) fn summary(report: Option<v1::Report>) -> Result<ReportSummary, Error> {
    ReportSummary::from_wire(report).map_err(|error| client::Error::from(error).into())
}

#[cfg(test)]
mod tests {
    use client::coverage::Verdict;

    use super::*;

    #[test]
    fn list_has_no_verdict_that_the_answer_may_contradict() {
        for (verdict, grade, is_current, expected) in [
            ("unknown", "", true, Some(Verdict::Unknown)),
            ("unknown", "", false, None),
            ("", "", true, None),
            ("seen", "dismissed", false, None),
            ("seen", "strong", false, Some(Verdict::Seen)),
        ] {
            let key = Some(v1::Key { tenant: "default".to_owned(), name: "report-a".to_owned() });
            let mut report = summary(Some(v1::Report { key, ..Default::default() })).unwrap();
            let (verdict, grade) = (verdict.to_owned(), grade.to_owned());
            report.set_verdict(&v1::ReportHits { verdict, grade, is_current, ..Default::default() });
            assert_eq!(report.verdict, expected);
        }
    }
}
