//! Applies the results of listings and look-ups, the jobs that find a corpus's files.

use std::sync::Arc;

use types::{
    CorpusId, FileOrdinal, LeaseId, MAX_SEGMENT_FILES, SegmentDescriptor, SegmentOrdinal, Skipped, Timestamp,
    lifecycle::Ended,
};

use super::{State, malformed, truncate_error};
use crate::{Corpus, Event, HOSTS_FORMAT, LIVE_LANE_FORMAT, ListingResult, Rejection, Work};

/// Initial backoff after a failed listing. The backoff doubles with each consecutive failure, up to 32 s.
///
/// The corpus's listing interval applies only after a success. Otherwise a brief outage could delay the next listing by
/// a day.
const BACKOFF_MS: u64 = 1_000;

impl State {
    pub(super) fn append_segments(
        &mut self,
        lease: LeaseId,
        segments: Vec<SegmentDescriptor>,
        gone: Vec<(SegmentOrdinal, Vec<FileOrdinal>)>,
        ended: Option<Vec<Ended>>,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let id = self.listed_corpus(lease)?;
        if segments.iter().any(|segment| segment.files == 0 || segment.files as usize > MAX_SEGMENT_FILES) {
            return Err(malformed(format!("a segment has 1 to {MAX_SEGMENT_FILES} files")));
        }
        let (now, is_backlog) = (self.now, self.format >= LIVE_LANE_FORMAT && self.is_listing_backlog(id));
        let gone_at = (self.format >= HOSTS_FORMAT).then_some(now);
        let corpus = self.corpus_mut(id).ok_or(Rejection::UnknownCorpus)?;
        let (first, files_before) = (corpus.next_ordinal(), corpus.files);
        let count = segments.into_iter().filter(|segment| corpus.append(*segment)).count();
        corpus.note_appended(lease, first, corpus.files - files_before, now);
        if is_backlog && corpus.discovery.look_up != Some(lease) {
            let appended = first.0..corpus.next_ordinal().0;
            Arc::make_mut(&mut corpus.discovery.first_listed).extend(appended);
        }
        for (segment, files) in &gone {
            for file in files {
                corpus.mark_gone(*segment, *file, gone_at);
            }
        }
        for (segment, _) in gone {
            self.confirm_gone(id, segment);
        }
        if let Some(ended) = ended {
            self.end_entries(id, first, ended);
        }
        if count > 0 {
            self.record_arrivals(id, first);
            self.update_progress(id);
        }
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        events.push(Event::SegmentsAppended { corpus: id, first, count });
        Ok(())
    }

    /// Returns whether a hunt has started in a corpus whose first listing is not complete. The files that this listing
    /// finds are new to the hunt, but must not delay those that arrive later.
    pub fn is_listing_backlog(&self, id: CorpusId) -> bool {
        let Some(Corpus { listing, discovery, .. }) = self.corpus(id) else { return false };
        // Restoring a backup of an older log format cannot set `was_listed`, but keeps the last listing's cost.
        let was_listed = listing.last_done_at.is_some() || discovery.was_listed || discovery.cost_ms > 0;
        !was_listed && self.coverage_of(id).next().is_some()
    }

    pub(super) fn settle_listing(
        &mut self,
        lease: LeaseId,
        result: ListingResult,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let id = self.listed_corpus(lease)?;
        let job = self.lease(lease).ok_or(Rejection::LeaseNotLive)?;
        if !result.suits(&job.work) {
            return Err(Rejection::WrongWork);
        }
        let (now, cost_ms) = (self.now, self.now.0.saturating_sub(job.granted_at.0));
        let corpus = self.corpus_mut(id).ok_or(Rejection::UnknownCorpus)?;
        let is_settled = corpus.settle(lease, result, cost_ms, now);
        if is_settled && corpus.listing.failed == 0 && corpus.listing.last_done_at == Some(now) {
            self.advance_successors(id);
        }
        self.take_lease(lease, events);
        if is_settled {
            self.update_progress(id);
            events.push(Event::ListingSettled { corpus: id });
        }
        Ok(())
    }

    /// Makes each corpus with events count as not yet listed, so that its hunts catch up only after a new listing.
    ///
    /// Call this on a state restored from a backup. Events that were acknowledged since the backup are not sent again.
    pub fn invalidate_listings(&mut self) {
        let with_events = self.corpora().filter(|(_, corpus)| corpus.spec.events.is_some());
        for id in with_events.map(|(id, _)| id).collect::<Vec<_>>() {
            self.invalidate_listing(id);
        }
    }

    /// Requests a listing of a corpus, and makes the corpus count as not yet listed until then.
    pub(super) fn invalidate_listing(&mut self, id: CorpusId) {
        let now = self.now;
        let has_format = self.format >= LIVE_LANE_FORMAT;
        if let Some(corpus) = self.corpus_mut(id) {
            corpus.request_listing(now);
            corpus.discovery.was_listed |= has_format && corpus.listing.last_done_at.is_some();
            corpus.listing.last_done_at = None;
        }
        self.update_progress(id);
    }

    fn listed_corpus(&self, lease: LeaseId) -> Result<CorpusId, Rejection> {
        match self.lease(lease).map(|lease| &lease.work) {
            Some(Work::List { corpus } | Work::ListRange { corpus, .. } | Work::LookUp { corpus }) => Ok(*corpus),
            Some(Work::Scan { .. } | Work::Compact { .. } | Work::Index { .. }) => Err(Rejection::WrongWork),
            None => Err(Rejection::LeaseNotLive),
        }
    }

    /// Recomputes whether each hunt on the corpus is caught up.
    ///
    /// A hunt falls behind when a listing finds new files. A hunt on an empty corpus is caught up as soon as the corpus
    /// has been listed.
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

impl ListingResult {
    fn suits(&self, work: &Work) -> bool {
        match self {
            Self::Done { .. } | Self::DoneWithMounts { .. } | Self::Split { .. } => matches!(work, Work::List { .. }),
            Self::Ranges { .. } => matches!(work, Work::ListRange { .. }),
            Self::LookedUp => matches!(work, Work::LookUp { .. }),
            Self::Failed { .. } => true,
        }
    }
}

impl Corpus {
    /// Records in the discovery state that the job holding `lease` has appended segments. `first` is the ordinal of the
    /// first new segment.
    fn note_appended(&mut self, lease: LeaseId, first: SegmentOrdinal, files: u64, now: Timestamp) {
        let next = self.next_ordinal();
        let discovery = &mut self.discovery;
        if discovery.look_up == Some(lease) {
            discovery.files_from_events = discovery.files_from_events.saturating_add(files);
            return self.grow_tail(files, now);
        }
        if let Some(job) = discovery.jobs.get_mut(&lease) {
            job.appended.extend(first.0..next.0);
        }
        if self.spec.events.is_some() && self.listing.last_done_at.is_some() {
            discovery.files_missed_by_events = discovery.files_missed_by_events.saturating_add(files);
        }
    }

    /// Applies the result of a listing or look-up job. The kind of result must match the kind of job.
    ///
    /// Returns `true` if the caller must emit `ListingSettled`: a full listing has completed, or one of its jobs has
    /// failed.
    fn settle(&mut self, lease: LeaseId, result: ListingResult, cost_ms: u64, now: Timestamp) -> bool {
        let checked = match result {
            ListingResult::Done { skipped } => return self.complete_listing(skipped, cost_ms, now),
            ListingResult::DoneWithMounts { skipped, mounts } => {
                self.listing.mounts = mounts;
                return self.complete_listing(skipped, cost_ms, now);
            }
            ListingResult::Failed { reason } => return self.fail_listing(lease, &reason, now),
            ListingResult::LookedUp => {
                self.settle_look_up(None, now);
                return false;
            }
            ListingResult::Split { boundaries } => self.discovery.split(boundaries),
            ListingResult::Ranges { ranges, mounts } => match self.discovery.jobs.get(&lease).cloned() {
                Some(job) => self.settle_ranges(&job, &ranges, mounts),
                None => Err("the job has no ranges"),
            },
        };
        if let Err(what) = checked {
            return self.fail_listing(lease, &format!("the worker's result was not accepted: {what}"), now);
        }
        self.discovery.running_cost_ms = self.discovery.running_cost_ms.saturating_add(cost_ms);
        if self.discovery.pending > 0 {
            return false;
        }
        let cost_ms = std::mem::take(&mut self.discovery.running_cost_ms);
        self.complete_listing(self.discovery.skipped(), cost_ms, now)
    }

    fn complete_listing(&mut self, skipped: Skipped, cost_ms: u64, now: Timestamp) -> bool {
        // Record the cost only if the corpus uses a feature of log format 11. Otherwise the cluster may have older
        // members, which would not record it and would diverge.
        if self.spec.adaptive_listing || self.discovery.has_ranges() {
            self.discovery.cost_ms = cost_ms;
        }
        let interval_ms = if std::mem::take(&mut self.discovery.relist) { 0 } else { self.listing_interval_ms() };
        let next = self.next_ordinal();
        self.predecessors.end_listing(next);
        self.gaps.record_count(skipped.unreadable);
        self.listing.complete(skipped, now, interval_ms);
        true
    }

    /// Records the failure of a listing or look-up job. Returns `true` if the job was part of a full listing.
    fn fail_listing(&mut self, lease: LeaseId, reason: &str, now: Timestamp) -> bool {
        if self.discovery.look_up == Some(lease) {
            self.settle_look_up(Some(reason), now);
            return false;
        }
        if let Some(job) = self.discovery.jobs.remove(&lease) {
            self.discovery.fail_job(&job, now);
            self.listing.failed = self.discovery.failures();
        } else {
            self.listing.due_at = now.plus_ms(BACKOFF_MS << self.listing.failed.min(5));
            self.listing.failed = self.listing.failed.saturating_add(1);
            self.discovery.relist = false; // the retry starts over
        }
        self.listing.last_error = Some(truncate_error(reason));
        true
    }
}
