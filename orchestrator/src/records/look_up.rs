//! Runs a look-up in some segments, one page at a time.

use std::time::Duration;

use protocol::{
    look_up::Query,
    v1::{self, OrderKind, scan_done_report::Result as Report, scan_order::Part},
};
use scheduling::{Corpus, State};
use tonic::Status;
use types::{CorpusId, SegmentOrdinal, Tenant};

use super::Records;
use crate::leader::{job, orders};

/// Time after which a worker ends a page, and so frees its slot.
const PAGE_TIME_MS: u64 = 1_000;
/// Pause before each page, in which a waiting user gets the slot.
const PAUSE: Duration = Duration::from_millis(5);
const WORKER_TIMEOUT: Duration = Duration::from_secs(100);

/// Returns the kind of order that a worker must support for these `queries` in `corpus` to be recorded.
///
/// Workers that look up names also report the ordinals of files, which hits need. Those that cannot open containers
/// report an unhashed one as too large, which is a permanent gap. Release 0.6 misses streams and Prefetch files.
pub(super) fn order_kind(corpus: &Corpus, queries: &[Query]) -> OrderKind {
    if queries.iter().any(|query| matches!(query, Query::Names(_))) {
        return OrderKind::NameEvidence;
    }
    orders::kind_for_corpus(OrderKind::LookUpNames, &corpus.spec)
}

pub(super) struct LookUp<'a> {
    records: &'a Records,
    tenant: &'a Tenant,
    kind: OrderKind,
    /// The order for the rest of the segments.
    order: v1::LookUpFilesOrder,
}

impl<'a> LookUp<'a> {
    pub(super) fn new(
        records: &'a Records,
        state: &State,
        (id, corpus): (CorpusId, &'a Corpus),
        ordinals: &[SegmentOrdinal],
        query: &Query,
    ) -> Self {
        let segments = ordinals.iter().filter_map(|&ordinal| {
            let mut segment = v1::SearchSegment {
                segment: Some(v1::Segment::new(ordinal, corpus.segment(ordinal)?)),
                gone: corpus.gone_of(ordinal).map(|file| file.0).collect(),
                ..Default::default()
            };
            orders::explain_missing_hashes(state, id, ordinal, &mut segment);
            Some(segment)
        });
        let identity_level = corpus.spec.identity_level().0;
        let order = v1::LookUpFilesOrder {
            storage_url: records.store.url().to_owned(),
            storage_marker: records.store.marker().unwrap_or_default().to_owned(),
            corpus: job::corpus_ref(state, id).map(|it| v1::CorpusRef { identity_level, ..it }),
            query: Some(query.into()),
            segments: segments.collect(),
            time_limit_ms: PAGE_TIME_MS,
        };
        Self { records, tenant: &corpus.key.tenant, kind: order_kind(corpus, std::slice::from_ref(query)), order }
    }

    pub(super) async fn next_page(&mut self) -> Result<Option<v1::LookUpFilesResponse>, Status> {
        let Some(start) = self.order.segments.first().map(|first| (ordinal_of(first), first.first_file)) else {
            return Ok(None);
        };
        tokio::time::sleep(PAUSE).await;
        let (dispatcher, order) = (&self.records.dispatcher, Part::LookUpFiles(self.order.clone()));
        // An order without a worker would start one.
        if !dispatcher.supports(self.tenant, self.kind) {
            return Err(Status::failed_precondition("no worker is connected"));
        }
        let (worker, report) = Box::pin(orders::run(dispatcher, self.tenant, self.kind, order, WORKER_TIMEOUT)).await?;
        let report = match report {
            Report::LookedUp(report) if (report.next_segment, report.next_file) > start => report,
            _ => return Err(orders::unexpected_result(&worker)),
        };
        self.order.segments.retain(|segment| ordinal_of(segment) >= report.next_segment);
        if let Some(first) = self.order.segments.first_mut().filter(|first| ordinal_of(first) == report.next_segment) {
            first.first_file = report.next_file;
        }
        Ok(Some(report.page.unwrap_or_default()))
    }
}

fn ordinal_of(segment: &v1::SearchSegment) -> u32 {
    segment.segment.as_ref().map_or(0, |segment| segment.ordinal)
}
