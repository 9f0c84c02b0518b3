//! Grants index jobs and tracks content indexes. Records when a job writes an index or reports one as unusable.

use std::sync::Arc;

use types::{CorpusId, IdentityLevel, LeaseId, SegmentOrdinal};

use super::{State, truncate_error};
use crate::{Event, IDENTITIES_FORMAT, IndexReport, IndexResult, IndexState, Rejection, Work};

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
        self.remove_lease(lease, events);
        let causes = self.indexed_causes(corpus, segment).filter(|_| matches!(result, IndexResult::Done { .. }));
        match result {
            IndexResult::Done { format, identity_level } => {
                self.finish_index(corpus, segment, *format, *identity_level)
            }
            IndexResult::Failed { reason } => self.fail_index(corpus, segment, reason),
            IndexResult::MergePrepared => {}
        }
        self.uncover_after_job(corpus, segment, causes);
        Ok(())
    }

    /// Records what an index job wrote.
    ///
    /// From log format 12, a job that adds nothing counts as failed. The planner would otherwise repeat it at once.
    fn finish_index(&mut self, id: CorpusId, segment: SegmentOrdinal, format: u32, level: Option<IdentityLevel>) {
        let Some(corpus) = self.corpus(id) else { return };
        let before = corpus.identities.level_of(segment);
        let adds_identities = level.is_some_and(|level| level != before && level.contains(before));
        let adds_index = corpus.spec.index.is_some() && format > corpus.index.format_of(segment).unwrap_or(0);
        self.record_index(id, segment, IndexReport::Written { format });
        self.record_identities(id, segment, level);
        if self.format < IDENTITIES_FORMAT {
            if format == 0 {
                self.fail_index(id, segment, "the worker reported no index format");
            }
        } else if !adds_index && !adds_identities {
            self.fail_index(id, segment, "the job added neither an index nor identities");
        } else if let Some(index) = self.index_of(id, segment) {
            index.forget_failures(segment);
        }
    }

    pub(super) fn record_index(&mut self, id: CorpusId, segment: SegmentOrdinal, report: IndexReport) {
        if self.corpus(id).is_some_and(|corpus| corpus.spec.index.is_some())
            && let Some(index) = self.index_of(id, segment)
        {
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

    /// Returns the state of a corpus's index jobs, or `None` if the segment does not exist or cannot have such a job.
    fn index_of(&mut self, id: CorpusId, segment: SegmentOrdinal) -> Option<&mut IndexState> {
        let has_backfill = self.format >= IDENTITIES_FORMAT;
        let corpus = self.corpus_mut(id)?;
        let has_jobs = has_backfill || corpus.spec.index.is_some();
        (has_jobs && corpus.segment(segment).is_some()).then_some(&mut corpus.index)
    }
}
