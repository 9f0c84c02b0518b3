//! Decides when a corpus's next full listing is due.

use types::Timestamp;

use crate::Corpus;

/// Ratio of the adaptive listing interval to the total job time of the last listing. A listing that took 1 minute
/// repeats after 20.
///
/// Listings therefore use at most 5% of one job slot, or 0.05% with `COST_FACTOR_WITH_EVENTS`.
const COST_FACTOR: u64 = 20;
const COST_FACTOR_WITH_EVENTS: u64 = 2_000;
const MIN_INTERVAL_WITH_EVENTS_MS: u64 = 3_600_000;
const MAX_ADAPTIVE_INTERVAL_MS: u64 = 7 * 24 * 3_600_000;
/// Triggers a listing when more than this many files, and more than 1% of the corpus, are not yet in a catalog. Workers
/// must track such files in memory until a listing catalogs them.
const MAX_TAIL_FILES: u64 = 200_000;

impl Corpus {
    /// Returns the time between the end of one full listing and the start of the next, in milliseconds.
    pub fn listing_interval_ms(&self) -> u64 {
        self.interval_after_ms(self.discovery.cost_ms)
    }

    /// Returns the interval that follows a listing with this total job time.
    pub(super) fn interval_after_ms(&self, cost_ms: u64) -> u64 {
        let adaptive_ms = match (self.spec.adaptive_listing, &self.spec.events) {
            (false, _) => 0,
            (true, None) => cost_ms.saturating_mul(COST_FACTOR),
            (true, Some(_)) => cost_ms.saturating_mul(COST_FACTOR_WITH_EVENTS).max(MIN_INTERVAL_WITH_EVENTS_MS),
        };
        adaptive_ms.min(MAX_ADAPTIVE_INTERVAL_MS).max(self.spec.listing_interval_ms)
    }

    /// Returns whether a full listing is in progress. For a corpus with key ranges, this is also true between jobs,
    /// while ranges are still pending.
    pub fn is_listing(&self) -> bool {
        self.listing.lease.is_some() || self.discovery.pending > 0
    }

    /// Makes a full listing due now. A listing that is in progress may already have passed the changed files, so
    /// another is scheduled to follow it.
    pub(crate) fn request_listing(&mut self, now: Timestamp) {
        if self.is_listing() {
            self.discovery.relist = true;
        } else {
            self.listing.due_at = self.listing.due_at.min(now);
        }
    }

    /// Adds `files` to the count of files that are not in a catalog yet. Requests a listing if the count exceeds its
    /// limit.
    pub(crate) fn grow_tail(&mut self, files: u64, now: Timestamp) {
        if !self.discovery.has_ranges() {
            return;
        }
        self.discovery.tail_files = self.discovery.tail_files.saturating_add(files);
        if self.discovery.tail_files > MAX_TAIL_FILES.max((self.files - self.gone_files) / 100) {
            self.request_listing(now);
        }
    }
}
