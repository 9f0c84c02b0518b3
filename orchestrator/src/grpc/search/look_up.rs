//! Runs one page of a look-up by hash, path or name. One worker does all of it, because it reads no corpus files.

use std::collections::HashSet;

use protocol::{
    look_up::Query,
    v1::{self, OrderKind, scan_done_report::Result as Report, scan_order::Part},
};
use tonic::Status;
use types::{ContentHashes, Tenant};

use super::{
    page::Page,
    reports::{Position, start_of},
    workers::{PAGE_TIME, WORKER_TIMEOUT},
};
use crate::{leader::orders, node::Node};

const PLAIN_NAMES: &str = "the workers' release finds no names of streams or Prefetch files; upgrade the workers";

/// Looks up `query` in `page`, which must include gone files. Adds the page's gaps to `gaps`.
pub(super) async fn run(
    node: &Node,
    tenant: &Tenant,
    query: &Query,
    page: &Page,
    gaps: &mut v1::AnswerCoverage,
) -> Result<v1::LookUpFilesResponse, Status> {
    let Some(mut corpus) = page.corpus.clone() else {
        gaps.add(page.suspended_gap());
        return Ok(skip_suspended(page));
    };
    let supports = |kind: OrderKind| node.on_demand.supports(tenant, kind);
    let kind = if !matches!(query, Query::Names(_)) {
        adapt_to_workers(OrderKind::LookUpFiles, &mut corpus, supports)
    } else if has_only_plain_names(supports) {
        gaps.add(
            v1::CoverageGap::new(v1::CoverageGapKind::NotSearched, page.name.as_str(), 0).with_detail(PLAIN_NAMES),
        );
        adapt_to_workers(OrderKind::LookUpNames, &mut corpus, supports)
    } else {
        OrderKind::NameEvidence
    };
    let store = &node.storage.store;
    let order = Part::LookUpFiles(v1::LookUpFilesOrder {
        storage_url: store.url().to_owned(),
        storage_marker: store.marker().unwrap_or_default().to_owned(),
        corpus: Some(corpus),
        query: Some(query.into()),
        segments: page.segments.clone(),
        time_limit_ms: u64::try_from(PAGE_TIME.as_millis()).unwrap_or(u64::MAX),
    });
    let (worker, report) = orders::run(&node.on_demand, tenant, kind, order, WORKER_TIMEOUT).await?;
    let Report::LookedUp(report) = report else { return Err(orders::unexpected_result(&worker)) };
    let next = (report.next_segment, report.next_file);
    let covered = files_before(&page.segments, next).ok_or_else(|| orders::unexpected_result(&worker))?;
    let (cursor, remaining_files) = page.continue_at(next, covered);
    let response = v1::LookUpFilesResponse { cursor, remaining_files, ..report.page.unwrap_or_default() };
    gaps.add_look_up(page.name.as_str(), &response, &query.kinds());
    gaps.add_ignored_members(page.name.as_str(), &response, query);
    Ok(response)
}

/// Returns whether the connected workers look up names, but not in those of streams and Prefetch files.
fn has_only_plain_names(supports: impl Fn(OrderKind) -> bool) -> bool {
    supports(OrderKind::LookUpNames) && !supports(OrderKind::NameEvidence)
}

/// Returns the kind of order for a look-up in `corpus`, given the kinds that the connected workers support.
///
/// An older worker reports an unhashed container as too large, which is a permanent gap. If there is no other worker,
/// this raises the order's size limit for files, so that the gap is open. A corpus that scans large files has no such
/// fallback, because an older worker cannot tell which of its archives will be rescanned.
fn adapt_to_workers(kind: OrderKind, corpus: &mut v1::CorpusRef, supports: impl Fn(OrderKind) -> bool) -> OrderKind {
    if orders::needs_large_files(corpus) {
        return OrderKind::LargeFiles;
    }
    let limit = corpus.archives.map_or(0, |limits| limits.max_container_bytes);
    let newer = orders::kind_for_containers(kind, limit);
    if supports(newer) || !supports(kind) {
        return newer;
    }
    corpus.max_file_bytes = corpus.max_file_bytes.max(limit);
    kind
}

/// Returns whether `places` answer every part of `query`, so that no gap can make an answer unknown.
pub(super) fn finds_everything(query: &Query, places: &[v1::FilePlace]) -> bool {
    let Query::Hashes(wanted) = query else { return !places.is_empty() && !matches!(query, Query::Names(_)) };
    let hashes = places.iter().filter_map(|place| place.hashes().ok().flatten());
    let found: HashSet<_> = hashes.flat_map(ContentHashes::known).collect();
    wanted.iter().all(|hash| found.contains(hash))
}

/// Describes a query for the audit log, without its content.
pub(super) fn describe(query: &Query) -> String {
    match query {
        Query::Hashes(hashes) if hashes.len() == 1 => "1 hash".to_owned(),
        Query::Hashes(hashes) => format!("{} hashes", hashes.len()),
        Query::Path(_) | Query::PathOrMember(_) => "path".to_owned(),
        Query::Names(names) if names.len() == 1 => "1 file name".to_owned(),
        Query::Names(names) => format!("{} file names", names.len()),
    }
}

/// Returns a response that skips a suspended corpus and counts its remaining files as unreadable.
fn skip_suspended(page: &Page) -> v1::LookUpFilesResponse {
    let files = page.corpus_files;
    let coverage = Some(v1::HashCoverage { files, unreadable_files: files, ..Default::default() });
    let (cursor, remaining_files) = page.continue_at_next_corpus();
    let errors = vec![page.suspended_error()];
    v1::LookUpFilesResponse { coverage, cursor, remaining_files, errors, ..Default::default() }
}

/// Counts the files of `segments` that lie before `next`.
///
/// Returns `None` if a look-up that continued at `next` would make no progress, or skip segments beyond these.
fn files_before(segments: &[v1::SearchSegment], next: Position) -> Option<u64> {
    let (start, (last, _)) = (start_of(segments.first()?), start_of(segments.last()?));
    let count = |segment: &v1::SearchSegment| {
        let (ordinal, first_file) = start_of(segment);
        let files = segment.segment.as_ref().map_or(0, |segment| segment.files);
        let (_, end) = next.clamp((ordinal, 0), (ordinal, files));
        u64::from(end.saturating_sub(first_file))
    };
    (start < next && next <= (last.saturating_add(1), 0)).then(|| segments.iter().map(count).sum())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::search::reports::tests::segments;

    #[test]
    fn older_worker_gets_the_container_limit_as_its_file_limit() {
        let (old, new) = (OrderKind::LookUpFiles, OrderKind::Preview);
        for (max_container_bytes, kinds, expected) in
            [(0, vec![old], (old, 1)), (9, vec![old], (old, 9)), (9, vec![old, new], (new, 1)), (9, vec![], (new, 1))]
        {
            let archives = Some(v1::ArchiveLimits { max_container_bytes, ..Default::default() });
            let mut corpus = v1::CorpusRef { max_file_bytes: 1, archives, ..Default::default() };
            let kind = adapt_to_workers(old, &mut corpus, |kind| kinds.contains(&kind));
            assert_eq!((kind, corpus.max_file_bytes), expected);
        }
    }

    #[test]
    fn older_worker_looks_up_names_only_if_there_is_no_other() {
        let old = OrderKind::LookUpNames;
        for (kinds, expected) in [(vec![old], true), (vec![old, OrderKind::NameEvidence], false), (vec![], false)] {
            assert_eq!(has_only_plain_names(|kind| kinds.contains(&kind)), expected, "{kinds:?}");
        }
    }

    #[test]
    fn look_up_in_large_files_has_no_fallback_to_an_older_worker() {
        let limits = v1::ArchiveLimits { max_container_bytes: 9, scan_large_files: true, ..Default::default() };
        let mut corpus = v1::CorpusRef { max_file_bytes: 1, archives: Some(limits), ..Default::default() };
        let kind = adapt_to_workers(OrderKind::LookUpFiles, &mut corpus, |kind| kind != OrderKind::LargeFiles);
        assert_eq!((kind, corpus.max_file_bytes), (OrderKind::LargeFiles, 1));
    }

    #[test]
    fn page_covers_the_files_before_the_next_position() {
        let all = segments(&[(1, 4), (5, 0)]);
        let counts = [(1, 4), (1, 5), (2, 0), (5, 3), (6, 0), (7, 0)].map(|next| files_before(&all, next));
        assert_eq!(counts, [None, Some(1), Some(6), Some(9), Some(16), None]);
    }
}
