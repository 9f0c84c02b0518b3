//! Resolves missing files: lists their corpus ahead of schedule, and rescans the files that still exist.
//!
//! ```text
//! scan: not found ──► missing ──► next listing ──┬─ not found either ──► gone
//!                        ▲                       └─ found ──► scanned again ──► result
//!                        └──────────── not found, with backoff ─────┘
//! ```
//!
//! This is leader policy and is not replicated. A new leader starts over from the missing files in the state.

use std::collections::{BTreeMap, BTreeSet};

use roaring::RoaringBitmap;
use types::{CorpusId, FileOrdinal, LeaseId, RulesetId, SegmentOrdinal, Timestamp};

use crate::{Event, State, Work};

/// Initial backoff for rechecking missing files. The backoff doubles up to 256 s.
const BACKOFF_MS: u64 = 1_000;
const MAX_DOUBLINGS: u32 = 8;

/// Tracks the corpora that have missing files.
#[derive(Debug, Default)]
pub struct Rechecks {
    /// The recheck state of each corpus. An entry is kept until all hunts in the corpus have caught up, so that the
    /// backoff keeps growing.
    corpora: BTreeMap<CorpusId, Recheck>,
    listings: BTreeMap<CorpusId, Listing>,
}

/// The listings and rescans that are due to resolve missing files.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct DueRechecks {
    /// Corpora to list ahead of their schedule.
    pub list: BTreeSet<CorpusId>,
    /// Hunts whose missing files need a rescan.
    pub retry: Vec<(CorpusId, RulesetId)>,
}

#[derive(Debug, Default)]
struct Recheck {
    /// Whether the missing files are due to be retried. Set when a listing completes without confirming that all of
    /// them were deleted or changed.
    is_retry_due: bool,
    /// Number of retries so far. Reset when a listing confirms that every missing file is gone.
    retries: u32,
    retry_at: Timestamp,
    /// Number of completed listings. A listing counts only if a hunt was waiting for it.
    listings: u32,
    list_at: Timestamp,
}

/// A full listing in progress. Records which segments had missing files when the listing started.
#[derive(Debug)]
struct Listing {
    /// The lease of the listing's first job. Listing a corpus with key ranges takes several jobs.
    lease: LeaseId,
    /// Segments that had missing files.
    missing: RoaringBitmap,
    is_awaited: bool,
    confirm_only: bool,
}

impl Rechecks {
    /// Handles an event. Call it for every event, in log order, after the state has applied it.
    pub fn on_event(&mut self, state: &State, event: &Event) {
        if let Event::LeaseGranted { lease, .. } = event
            && let Some(Work::List { corpus }) = state.lease(*lease).map(|lease| &lease.work)
        {
            self.listing_started(state, *corpus, *lease);
        } else if let Event::LeaseGranted { lease, .. } = event
            && let Some(Work::ListRange { corpus, .. }) = state.lease(*lease).map(|lease| &lease.work)
            && !self.listings.contains_key(corpus)
        {
            self.listing_started(state, *corpus, *lease);
        } else if let Event::ListingSettled { corpus } | Event::CorpusDeleted { corpus } = event
            && state.corpus(*corpus).is_none_or(|corpus| corpus.discovery.pending_ranges() == 0)
            && let Some(listing) = self.listings.remove(corpus)
            && state.corpus(*corpus).is_some_and(|corpus| corpus.listing.failed == 0)
        {
            self.listing_completed(state, *corpus, &listing);
        }
    }

    /// Returns the listings and retries that are due. Each retry is returned once.
    ///
    /// Runs in O(hunts).
    pub fn take_due(&mut self, state: &State, now: Timestamp) -> DueRechecks {
        self.corpora.retain(|corpus, _| is_unfinished(state, *corpus));
        let mut due = DueRechecks::default();
        for (id, corpus) in state.corpora().filter(|(id, _)| state.is_corpus_active(*id)) {
            if let Some(recheck) = self.corpora.get_mut(&id).filter(|recheck| recheck.is_retry_due) {
                if now >= recheck.retry_at {
                    recheck.record_retry(now);
                    let hunts = state.active_hunts(id);
                    let hunts = hunts.filter(|(_, version, coverage)| coverage.missing_at(*version).next().is_some());
                    due.retry.extend(hunts.map(|(ruleset, ..)| (id, ruleset)));
                }
                continue;
            }
            // A failed listing has its own retry backoff.
            let is_idle = !corpus.is_listing() && corpus.listing.failed == 0;
            let is_due = self.corpora.get(&id).is_none_or(|recheck| now >= recheck.list_at);
            if is_idle && is_due && state.awaits_confirmation(id) {
                due.list.insert(id);
            }
        }
        due
    }

    /// Returns whether the corpus's running listing should only confirm that missing files are gone, and add no new
    /// files.
    ///
    /// A constantly changing file, such as a log, could otherwise keep a hunt from ever catching up: each listing would
    /// add a version that is missing by the time it is scanned. Every other listing is therefore confirm-only while a
    /// hunt waits on missing files.
    pub fn is_confirm_only(&self, corpus: CorpusId) -> bool {
        self.listings.get(&corpus).is_some_and(|listing| listing.confirm_only)
    }

    /// Keeps a short outage from making files count as gone. If a scan found a file missing while this listing ran,
    /// both may have hit the same outage. The file is then removed from the listing's `gone` report, and the next
    /// listing decides.
    ///
    /// Has no effect on a range listing, whose new catalog already omits the reported files.
    pub fn defer_recent(&self, state: &State, lease: LeaseId, gone: &mut [(SegmentOrdinal, Vec<FileOrdinal>)]) {
        let Some(Work::List { corpus: id }) = state.lease(lease).map(|lease| &lease.work) else { return };
        let listing = self.listings.get(id).filter(|listing| listing.lease == lease);
        let (Some(listing), Some(corpus)) = (listing, state.corpus(*id)) else { return };
        let recent = state.segments_with_missing(*id) - &listing.missing;
        for (segment, files) in gone.iter_mut().filter(|(segment, _)| recent.contains(segment.0)) {
            let missing = state.active_hunts(*id).flat_map(|(.., coverage)| coverage.missing_of(*segment, corpus));
            let missing: BTreeSet<_> = missing.collect();
            files.retain(|file| !missing.contains(file));
        }
    }

    fn listing_started(&mut self, state: &State, corpus: CorpusId, lease: LeaseId) {
        let is_awaited = state.awaits_confirmation(corpus);
        let confirm_only = is_awaited && self.corpora.get(&corpus).is_some_and(|recheck| recheck.listings % 2 == 1);
        let missing = state.segments_with_missing(corpus);
        self.listings.insert(corpus, Listing { lease, missing, is_awaited, confirm_only });
    }

    fn listing_completed(&mut self, state: &State, corpus: CorpusId, listing: &Listing) {
        if listing.missing.is_empty() {
            return;
        }
        let recheck = self.corpora.entry(corpus).or_default();
        recheck.is_retry_due = !listing.missing.is_disjoint(&state.segments_with_missing(corpus));
        if !recheck.is_retry_due {
            recheck.retries = 0;
        }
        if listing.confirm_only {
            recheck.list_at = recheck.list_at.max(state.now().plus_ms(backoff_ms(recheck.listings / 2)));
        }
        recheck.listings = recheck.listings.wrapping_add(u32::from(listing.is_awaited));
    }
}

impl Recheck {
    fn record_retry(&mut self, now: Timestamp) {
        self.is_retry_due = false;
        self.retry_at = now.plus_ms(backoff_ms(self.retries));
        self.list_at = self.list_at.max(self.retry_at);
        self.retries = self.retries.saturating_add(1);
    }
}

fn backoff_ms(attempts: u32) -> u64 {
    BACKOFF_MS << attempts.min(MAX_DOUBLINGS)
}

/// Returns whether an active hunt in the corpus has pending or missing files.
fn is_unfinished(state: &State, corpus: CorpusId) -> bool {
    state.active_hunts(corpus).any(|(_, version, coverage)| {
        coverage.missing_at(version).next().is_some()
            || coverage.hunt(version).is_some_and(|hunt| hunt.caught_up_at.is_none())
    })
}
