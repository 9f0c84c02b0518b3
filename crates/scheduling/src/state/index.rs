//! Grants index jobs and tracks content indexes. Records when a job writes an index or reports one as unusable.

use std::sync::Arc;

use types::{CorpusId, LeaseId, SegmentOrdinal};

use super::{State, truncate_error};
use crate::{Event, IndexReport, IndexResult, IndexState, Rejection, Work};

/// Maximum number of times that the backoff doubles after failed index jobs. The longest backoff is about 4.5 hours.
const MAX_DOUBLINGS: u32 = 14;

impl State {
    /// Starts an index job and returns its attempt number. The job conflicts only with other index jobs for the same
    /// segment, so it never delays a scan.
    pub(super) fn grant_index(&mut self, id: CorpusId, segment: SegmentOrdinal) -> Result<u32, Rejection> {
        self.corpus(id).ok_or(Rejection::UnknownCorpus)?;
        let is_suspended = self.is_suspended(id);
        let index = self.index_of(id, segment).filter(|_| !is_suspended).ok_or(Rejection::NotPending)?;
        if index.running.insert(segment.0) {
            Ok(index.backoff_of(segment).attempt())
        } else {
            Err(Rejection::NotPending)
        }
    }

    pub(super) fn settle_index(
        &mut self,
        lease: LeaseId,
        result: &IndexResult,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let Work::Index { corpus, segment } = self.lease(lease).ok_or(Rejection::LeaseNotLive)?.work else {
            return Err(Rejection::WrongWork);
        };
        self.take_lease(lease, events);
        match result {
            IndexResult::Done { format: 0 } => self.fail_index(corpus, segment, "the worker reported no index format"),
            IndexResult::Done { format } => {
                self.record_index(corpus, segment, IndexReport::Written { format: *format })
            }
            IndexResult::Failed { reason } => self.fail_index(corpus, segment, reason),
        }
        Ok(())
    }

    pub(super) fn record_index(&mut self, id: CorpusId, segment: SegmentOrdinal, report: IndexReport) {
        if let Some(index) = self.index_of(id, segment) {
            index.record(segment, report);
        }
    }

    pub(super) fn fail_index(&mut self, id: CorpusId, segment: SegmentOrdinal, reason: &str) {
        let now = self.now;
        if let Some(index) = self.index_of(id, segment) {
            Arc::make_mut(&mut index.backoffs).entry(segment).or_default().fail(now, MAX_DOUBLINGS);
            index.last_error = Some(truncate_error(reason));
        }
    }

    /// Returns the state of a corpus's content indexes. Returns `None` if indexing is disabled or the segment does not
    /// exist.
    fn index_of(&mut self, id: CorpusId, segment: SegmentOrdinal) -> Option<&mut IndexState> {
        let corpus = self.corpus_mut(id)?;
        (corpus.spec.index.is_some() && corpus.segment(segment).is_some()).then_some(&mut corpus.index)
    }
}
