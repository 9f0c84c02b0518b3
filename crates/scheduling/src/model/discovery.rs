//! File discovery in the reference model. Defines when a listing is due, and when listings, look-ups and merges may
//! start.

use std::collections::{BTreeMap, BTreeSet};

use types::{CorpusId, CorpusSpec, SegmentOrdinal, Timestamp};

use super::{CorpusRow, Model, ranges::Keys};
use crate::{Backoff, Discovery, Event, KeyRange, Rejection, Work};

type Result<T> = std::result::Result<T, Rejection>;

/// The discovery status of one corpus, apart from its running jobs.
#[derive(Debug, Default, PartialEq)]
pub(super) struct DiscoveryRow {
    pub(super) relist: bool,
    pub(super) tail_files: u64,
    pub(super) largest_range: u64,
    pub(super) running_cost_ms: u64,
    pub(super) cost_ms: u64,
    pub(super) files_from_events: u64,
    pub(super) files_missed_by_events: u64,
    pub(super) look_up_backoff: Backoff,
    pub(super) look_up_error: Option<String>,
    pub(super) catalogued: BTreeSet<SegmentOrdinal>,
    pub(super) first_listed: BTreeSet<SegmentOrdinal>,
    pub(super) was_listed: bool,
    pub(super) ranges: BTreeMap<Vec<u8>, KeyRange>,
}

impl DiscoveryRow {
    pub(super) fn of(discovery: &Discovery) -> Self {
        Self {
            relist: discovery.relist,
            tail_files: discovery.tail_files,
            largest_range: discovery.largest_range,
            running_cost_ms: discovery.running_cost_ms,
            cost_ms: discovery.cost_ms,
            files_from_events: discovery.files_from_events,
            files_missed_by_events: discovery.files_missed_by_events,
            look_up_backoff: discovery.look_up_backoff,
            look_up_error: discovery.look_up_error.clone(),
            catalogued: discovery.catalogued().iter().map(SegmentOrdinal).collect(),
            first_listed: discovery.first_listed.iter().map(SegmentOrdinal).collect(),
            was_listed: discovery.was_listed,
            ranges: discovery.ranges().map(|it| (it.start.to_vec(), it.range.clone())).collect(),
        }
    }
}

/// Returns `backoff` updated for one more failure. The delay starts at 1 s and doubles with each failure, up to
/// `max_seconds`.
pub(super) fn after_failure(backoff: Backoff, now: Timestamp, max_seconds: u64) -> Backoff {
    let seconds = 2_u64.saturating_pow(backoff.failures).min(max_seconds);
    Backoff { failures: backoff.failures + 1, until: now.plus_ms(seconds * 1_000) }
}

impl CorpusRow {
    pub(super) fn interval_ms(&self) -> u64 {
        const HOUR_MS: u64 = 3_600_000;
        let (factor, least_ms) = if self.spec.events.is_some() { (2_000, HOUR_MS) } else { (20, 0) };
        let adaptive_ms = self.discovery.cost_ms.saturating_mul(factor).clamp(least_ms, 7 * 24 * HOUR_MS);
        self.spec.listing_interval_ms.max(if self.spec.adaptive_listing { adaptive_ms } else { 0 })
    }
}

impl Model {
    /// Checks that `work` does not conflict with the jobs already running on its corpus. `work` is a listing, a range
    /// listing, a look-up or a merge.
    pub(crate) fn check_exclusions(&self, work: &Work) -> Result<()> {
        let corpus = work.corpus();
        let row = self.corpora.get(&corpus).ok_or(Rejection::UnknownCorpus)?;
        let excludes = |running: &Work| match (running, work) {
            (Work::Scan { .. } | Work::Index { .. }, _) | (Work::ListRange { .. }, Work::LookUp { .. }) => false,
            (Work::ListRange { start, end, .. }, Work::ListRange { start: wanted, end: wanted_end, .. }) => {
                Keys { start, end: end.as_deref() }.contains(wanted)
                    || Keys { start: wanted, end: wanted_end.as_deref() }.contains(start)
            }
            _ => true,
        };
        let is_outgrown = matches!(work, Work::List { .. }) && !row.discovery.ranges.is_empty();
        if is_outgrown || self.suspended.contains(&corpus) || self.leases_in(corpus).any(|(_, it)| excludes(it)) {
            return Err(Rejection::NotPending);
        }
        Ok(())
    }

    /// Starts listing the key ranges in `keys`, and returns the attempt number. If no full listing is in progress, also
    /// begins one by marking all ranges as pending.
    pub(super) fn start_ranges(&mut self, corpus: CorpusId, keys: Keys<'_>) -> Result<u32> {
        let row = self.corpus_row(corpus);
        let is_first = !row.has_pending_ranges();
        let ranges = &mut row.discovery.ranges;
        let own: Vec<_> = ranges.iter().filter(|(start, _)| keys.contains(start)).map(|(_, range)| range).collect();
        let is_aligned = ranges.contains_key(keys.start) && keys.end.is_none_or(|end| ranges.contains_key(end));
        let failures = own.iter().map(|range| range.backoff.failures).max();
        let failures = failures.filter(|_| is_aligned && (is_first || own.iter().all(|range| range.pending)));
        let attempt = failures.ok_or(Rejection::NotPending)? + 1;
        if is_first {
            ranges.values_mut().for_each(|range| range.pending = true);
            row.discovery.tail_files = 0;
        }
        Ok(attempt)
    }

    /// Starts a merge and returns its attempt number.
    ///
    /// No catalog will cover the merged segment, so the files being merged count as uncatalogued again.
    pub(super) fn start_merge(&mut self, corpus: CorpusId, sources: &[SegmentOrdinal]) -> Result<u32> {
        let attempt = self.check_merge(corpus, sources)?;
        let row = &self.corpora[&corpus];
        let first = row.first_uncovered();
        let described = sources.iter().filter(|it| **it < first || row.discovery.catalogued.contains(*it));
        let files = described.map(|source| u64::from(self.segments[&(corpus, *source)].files)).sum();
        self.grow_tail(corpus, files);
        Ok(attempt)
    }

    pub(super) fn grow_tail(&mut self, corpus: CorpusId, files: u64) {
        let row = &mut self.corpus_row(corpus).discovery;
        if row.ranges.is_empty() {
            return;
        }
        row.tail_files += files;
        let tail = row.tail_files;
        if tail > 200_000 && tail > (self.files(corpus) - self.gone_files(corpus)) / 100 {
            self.request_listing(corpus);
        }
    }

    pub(super) fn relist(&mut self, corpus: CorpusId) -> Result<Vec<Event>> {
        self.corpora.get(&corpus).ok_or(Rejection::UnknownCorpus)?;
        self.request_listing(corpus);
        Ok(Vec::new())
    }

    fn request_listing(&mut self, corpus: CorpusId) {
        let (now, is_running) = (self.now, self.listing_lease(corpus).is_some());
        let row = self.corpus_row(corpus);
        if is_running || row.has_pending_ranges() {
            row.discovery.relist = true;
        } else {
            row.due_at = row.due_at.min(now);
        }
    }

    pub(super) fn change_spec(&mut self, corpus: CorpusId, spec: CorpusSpec) {
        let now = self.now;
        let row = self.corpus_row(corpus);
        let old = std::mem::replace(&mut row.spec, spec);
        row.due_at = row.due_at.min(now.plus_ms(row.interval_ms()));
        if row.spec.index.is_none() {
            row.index = Default::default();
        }
        if !row.spec.is_gated() {
            row.releases.clear();
        }
        let starts_gating = row.spec.is_gated() && !old.is_gated();
        if row.spec.adaptive_listing
            && (starts_gating || old.include != row.spec.include || old.exclude != row.spec.exclude)
        {
            self.request_listing(corpus);
        }
    }
}
