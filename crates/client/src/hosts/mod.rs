//! Lists hosts with their findings and their coverage.
//!
//! The leader counts each host's files in a [`Survey`]. The caller counts the findings, from its index or with
//! [`Cluster::findings_by_host`]. It must do so after the survey, so that a file never counts as scanned while its
//! findings are still missing.

mod hits;
mod preview;
mod report;
#[cfg(test)]
mod tests;
mod unscanned;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use corpus::display_key;
use futures::future::BoxFuture;
use protocol::{
    MAX_MESSAGE_BYTES,
    v1::{self, CoverageGapKind, search_client::SearchClient},
};
use tokio::time::{Instant, timeout_at};
use types::Cause;

pub use self::{
    hits::{HostReport, RecordedHits},
    preview::{HostPreview, PreviewedHost},
    report::{FindingsByHost, Host, HostDetail, HostFiles, HostFindings, HostList, HostStatus, HostUnscannedFile},
    unscanned::UnscannedPage,
};
use crate::{
    Cluster, Error, Result,
    call::{TIMEOUT, new_rpc_error},
    decisions::{Decisions, ids_of, is_item},
    findings::{Filter, ObjectReader},
    names::key_name,
    next_message,
    site::require_all_cells,
    text::count,
};

/// Maximum number of hosts in a list. They take about 50 MB.
pub const MAX_HOSTS: usize = 100_000;
/// Time after which a bounded survey stops. The leader keeps what it has read, so the next one gets further.
const MAX_BOUNDED_TIME: Duration = Duration::from_secs(20);

/// The existing files of one host or of all hosts, at one point in time.
#[derive(Debug, Default)]
pub struct Survey {
    /// The only host that was counted, escaped for display.
    host: Option<String>,
    corpora: Vec<v1::HostCorpus>,
    /// The files of each host, and its last segment in each corpus. The name is empty for files without a host.
    hosts: BTreeMap<String, (HostFiles, BTreeMap<String, u32>)>,
    /// The segments that have files of `host`, by corpus.
    segments: BTreeMap<String, BTreeSet<u32>>,
    /// The hosts that have files in a segment in which a rule failed on an unknown file.
    rule_failures: BTreeSet<String>,
    /// The hosts that have files which arrived after the search of a report.
    awaiting_reports: BTreeSet<String>,
    causes: BTreeMap<String, BTreeSet<Cause>>,
    /// The skipped contents of each host, summed over the corpora.
    skipped: BTreeMap<String, v1::AnswerCoverage>,
    unscanned: Vec<v1::HostUnscannedFile>,
    gaps: v1::AnswerCoverage,
    /// The reports that have hits on each host, best first. See [`Cluster::add_host_reports`].
    reports: BTreeMap<String, Vec<HostReport>>,
    report_notes: Vec<String>,
    unrecorded: hits::Unrecorded,
}

impl Survey {
    fn add(&mut self, message: v1::ListHostsResponse) -> Result<()> {
        self.corpora.extend(message.corpora);
        self.gaps.include(message.gaps.unwrap_or_default());
        self.unscanned.extend(message.unscanned);
        for v1::HostSkipped { host, skipped } in message.skipped {
            self.skipped.entry(display_key(&host)).or_default().add_skipped(skipped.unwrap_or_default());
        }
        for v1::HostFileCounts {
            corpus,
            segment,
            host,
            scanned,
            pending,
            unscanned,
            has_rule_failures,
            causes,
            awaits_report,
        } in message.counts
        {
            if awaits_report && !host.is_empty() {
                self.awaiting_reports.insert(display_key(&host));
            }
            self.rule_failures.extend(has_rule_failures.then(|| display_key(&host)));
            for cause in causes.iter().map(|it| Cause::from_code(it)).chain(has_rule_failures.then_some(Cause::Failed))
            {
                self.causes.entry(display_key(&host)).or_default().insert(cause);
            }
            if self.host.is_some() {
                self.segments.entry(corpus.clone()).or_default().insert(segment);
            }
            let (files, corpora) = self.hosts.entry(display_key(&host)).or_default();
            files.add(scanned.into(), pending.into(), unscanned.into());
            corpora.entry(corpus).and_modify(|last| *last = segment.max(*last)).or_insert(segment);
        }
        if self.hosts.len() - usize::from(self.hosts.contains_key("")) > MAX_HOSTS {
            return Err(Error::Conflict(format!(
                "there are more than {} hosts; check the host patterns of the corpora, or ask for one host by name",
                count(MAX_HOSTS as u64)
            )));
        }
        Ok(())
    }

    /// Returns whether a findings object can have findings of the surveyed hosts.
    fn may_concern(&self, object: &v1::FindingsObject) -> bool {
        let name = key_name(object.corpus.as_ref());
        let corpus = self.corpora.iter().find(|corpus| corpus.name == name && corpus.has_pattern);
        let Some(corpus) = corpus else { return false };
        let segment = object.segment.as_ref().map_or(0, |segment| segment.ordinal);
        // The survey covers only the files that existed, and compaction may since have moved them.
        let is_surveyed = object.gone.is_empty() && object.kept.is_empty() && segment < corpus.next_ordinal;
        self.host.is_none()
            || !is_surveyed
            || self.segments.get(name).is_some_and(|own| own.contains(&segment))
            || self.gaps.gaps.iter().any(|gap| gap.corpus == name && hides_stored_files(gap.kind()))
    }
}

const fn hides_stored_files(kind: CoverageGapKind) -> bool {
    matches!(kind, CoverageGapKind::NotSearched | CoverageGapKind::Suspended)
}

impl Cluster {
    /// Counts the files of `host`, which is escaped for display, or else of all hosts.
    ///
    /// A bounded survey stops after 20 s, and reports the rest as a gap. Servers must set `is_bounded`.
    pub fn survey_hosts<'a>(&'a self, host: Option<&'a str>, is_bounded: bool) -> BoxFuture<'a, Result<Survey>> {
        self.survey(host, is_bounded, v1::ListHostsRequest::default())
    }

    /// Like [`Self::survey_hosts`]. `page` selects the unscanned files to name.
    fn survey<'a>(
        &'a self,
        host: Option<&'a str>,
        is_bounded: bool,
        page: v1::ListHostsRequest,
    ) -> BoxFuture<'a, Result<Survey>> {
        Box::pin(async move {
            let name = host.map(corpus::parse_key);
            if name.as_ref().is_some_and(|name| name.is_empty() || name.len() > corpus::FileEntry::MAX_KEY_BYTES) {
                return Err(Error::InvalidInput("the name of a host must have 1 to 4,095 bytes".to_owned()));
            }
            let mut survey = Survey { host: name.as_deref().map(display_key), ..Survey::default() };
            survey.gaps.include(self.deleted_corpus_gaps(&[]).await?);
            let request =
                v1::ListHostsRequest { tenant: self.tenant().to_string(), host: name.unwrap_or_default(), ..page };
            let open = |channel| {
                let mut client = SearchClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES);
                let request = request.clone();
                async move { client.list_hosts(request).await }
            };
            let deadline = Instant::now() + MAX_BOUNDED_TIME;
            let response = self.call_with(TIMEOUT, open).await.map_err(new_rpc_error("list the hosts"))?;
            let mut messages = require_all_cells(response)?;
            loop {
                let next = next_message(&mut messages);
                let next = if is_bounded && !survey.corpora.is_empty() {
                    timeout_at(deadline, next).await
                } else {
                    Ok(next.await)
                };
                let Ok(message) = next else {
                    let detail = "the time limit was reached; try again, or use `dragnet host`, which has none";
                    survey.gaps.add(v1::CoverageGap::new(CoverageGapKind::NotSearched, "", 0).with_detail(detail));
                    return Ok(survey);
                };
                let message: v1::ListHostsResponse = message?.ok_or(Error::Interrupted { source: None })?;
                let is_last = message.is_last;
                survey.add(message)?;
                if is_last {
                    return Ok(survey);
                }
            }
        })
    }

    /// Returns the reasons why the findings of these hosts may be incomplete, such as a name that no file has. Empty
    /// names are ignored.
    pub fn host_warnings<'a>(&'a self, hosts: &'a [String], is_bounded: bool) -> BoxFuture<'a, Result<Vec<String>>> {
        Box::pin(async move {
            let names: Vec<_> = hosts.iter().map(String::as_str).filter(|name| !name.is_empty()).collect();
            let survey = match names[..] {
                [] => return Ok(Vec::new()),
                [name] => self.survey_hosts(Some(name), is_bounded).await?,
                _ => self.survey_hosts(None, is_bounded).await?,
            };
            Ok(names.into_iter().filter_map(|name| survey.warning(name)).collect())
        })
    }

    /// Counts the findings of the surveyed hosts. For one host, skips the findings objects that have only others.
    pub fn findings_by_host<'a>(&'a self, survey: &'a Survey) -> BoxFuture<'a, Result<FindingsByHost>> {
        Box::pin(async move {
            let policy = self.policy().await?;
            let filter = Filter { gone: true, kept: true, matcher: policy.matcher, ..Filter::default() };
            let (decisions, mut pass) = Box::pin(Decisions::with_pass(self, &filter)).await?;
            pass.retain(|object| survey.may_concern(object));
            let mut reader = ObjectReader::new(self);
            let mut counts = FindingsByHost::default();
            while let Some(batch) = pass.next(&mut reader).await? {
                for finding in batch.findings.iter().filter(|finding| policy.hosts.get(&finding.corpus).is_some()) {
                    let (id, shared) = ids_of(finding);
                    let decision = decisions.get(id, shared);
                    if !is_item(decisions.chains(), id, batch.presence, decision) {
                        continue;
                    }
                    let is_open = decision.is_none_or(|it| it.state.is_open())
                        && filter.matcher.verdict(finding).suppression.is_none();
                    let host = policy.hosts.of_key(&finding.corpus, &finding.key).unwrap_or_default();
                    let own = counts.hosts.entry(host).or_default();
                    own.add(is_open, findings::severity_level(finding), finding.first_found);
                }
            }
            counts.missing.extend(pass.finish(false).skipped.check().err().map(|error| error.to_string()));
            Ok(counts)
        })
    }
}
