//! Applies the results of listings, the jobs that find a corpus's files.

use std::sync::Arc;

use types::{CorpusId, FileOrdinal, LeaseId, MAX_SEGMENT_FILES, SegmentDescriptor, SegmentOrdinal};

use super::{State, malformed, truncate_error};
use crate::{Event, ListingResult, Rejection, Work};

/// Backoff after a failed listing. It doubles with each consecutive failure, up to 32 s. The corpus's interval applies
/// only after success, so that a brief outage does not delay the next listing by a day.
const BACKOFF_MS: u64 = 1_000;

impl State {
    pub(super) fn append_segments(
        &mut self,
        lease: LeaseId,
        segments: Vec<SegmentDescriptor>,
        gone: Vec<(SegmentOrdinal, Vec<FileOrdinal>)>,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let id = self.listed_corpus(lease)?;
        if segments.iter().any(|segment| segment.files == 0 || segment.files as usize > MAX_SEGMENT_FILES) {
            return Err(malformed(format!("a segment has 1 to {MAX_SEGMENT_FILES} files")));
        }
        let corpus = self.corpus_mut(id).ok_or(Rejection::UnknownCorpus)?;
        let first = corpus.next_ordinal();
        let count = segments.into_iter().filter(|segment| corpus.append(*segment)).count();
        for (segment, files) in &gone {
            for file in files {
                corpus.mark_gone(*segment, *file);
            }
        }
        for (segment, _) in gone {
            self.confirm_gone(id, segment);
        }
        if count > 0 {
            self.update_progress(id);
        }
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        events.push(Event::SegmentsAppended { corpus: id, first, count });
        Ok(())
    }

    pub(super) fn settle_listing(
        &mut self,
        lease: LeaseId,
        result: ListingResult,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let id = self.listed_corpus(lease)?;
        self.take_lease(lease, events);
        let now = self.now;
        let corpus = self.corpus_mut(id).ok_or(Rejection::UnknownCorpus)?;
        let listing = &mut corpus.listing;
        match result {
            ListingResult::Done { skipped } => listing.complete(skipped, now, corpus.spec.listing_interval_ms),
            ListingResult::DoneWithMounts { skipped, mounts } => {
                listing.complete(skipped, now, corpus.spec.listing_interval_ms);
                listing.mounts = mounts;
            }
            ListingResult::Failed { reason } => {
                listing.due_at = now.plus_ms(BACKOFF_MS << listing.failed.min(5));
                listing.failed = listing.failed.saturating_add(1);
                listing.last_error = Some(truncate_error(&reason));
            }
        }
        self.update_progress(id);
        events.push(Event::ListingSettled { corpus: id });
        Ok(())
    }

    fn listed_corpus(&self, lease: LeaseId) -> Result<CorpusId, Rejection> {
        match self.lease(lease).map(|lease| &lease.work) {
            Some(Work::List { corpus }) => Ok(*corpus),
            Some(Work::Scan { .. }) => Err(Rejection::WrongWork),
            None => Err(Rejection::LeaseNotLive),
        }
    }

    /// Updates whether the corpus's hunts are caught up: new files make them fall behind, and an empty corpus catches
    /// up once listed.
    fn update_progress(&mut self, id: CorpusId) {
        let now = self.now;
        let Some(corpus) = self.corpora.get(&id) else {
            return;
        };
        for (ruleset_id, ruleset) in &self.rulesets {
            let version = ruleset.current().number;
            if let Some(coverage) = self.coverage.get_mut(&(id, *ruleset_id))
                && coverage.progress_changed(version, corpus)
            {
                Arc::make_mut(coverage).update_progress(version, corpus, now);
            }
        }
    }
}
