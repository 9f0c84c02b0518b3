//! Rescans, and automatic retries of files that failed for a possibly transient reason.

use std::{collections::BTreeSet, sync::Arc};

use types::{CorpusId, Exception, FileOrdinal, RulesetId, SegmentOrdinal, Timestamp};

use super::State;
use crate::{Event, Lease, RescanScope, Target, Work};

/// The kinds of scan failure that are retried automatically. Other failures are caused by the file or the rules, so a
/// retry would fail again.
pub(crate) const TRANSIENT_EXCEPTIONS: [Exception; 2] = [Exception::Unreadable, Exception::Abandoned];
/// Maximum number of times that the retry delay doubles.
const MAX_DOUBLINGS: u32 = 5;

/// Returns the delay before the next automatic retry, given the initial delay and the number of earlier retries.
pub(crate) fn retry_delay_ms(wait_ms: u64, retries: u32) -> u64 {
    wait_ms.saturating_mul(1 << retries.min(MAX_DOUBLINGS))
}

impl State {
    /// Returns the caught-up hunts whose automatic retry is due, and the scope of that retry.
    ///
    /// `wait_ms` is the delay between catching up and the first retry. It doubles with each consecutive retry. Runs in
    /// O(hunts), plus O(exceptions) for hunts with unreadable, abandoned or partly scanned files.
    pub fn due_retries(&self, now: Timestamp, wait_ms: u64) -> (Vec<(CorpusId, RulesetId)>, RescanScope) {
        let mut due = Vec::new();
        for (corpus_id, corpus) in self.corpora().filter(|(id, _)| self.is_corpus_writable(*id)) {
            for (ruleset_id, coverage) in self.coverage_of(corpus_id) {
                let Some(ruleset) = self.ruleset(ruleset_id).filter(|ruleset| self.hunts_in(ruleset, corpus)) else {
                    continue;
                };
                let Some(hunt) = coverage.hunt(ruleset.current().number) else { continue };
                // The totals alone are not enough: they also count encrypted or damaged archives, which a retry would
                // not fix.
                let is_retryable = || {
                    (hunt.partly_scanned > 0 || TRANSIENT_EXCEPTIONS.iter().any(|kind| hunt.outcomes.count(*kind) > 0))
                        && coverage.segments_with(&TRANSIENT_EXCEPTIONS).next().is_some()
                };
                let wait = retry_delay_ms(wait_ms, coverage.automatic_retries());
                if hunt.caught_up_at.is_some_and(|at| at.plus_ms(wait) <= now) && is_retryable() {
                    due.push((corpus_id, ruleset_id));
                }
            }
        }
        (due, RescanScope::Exceptions { kinds: TRANSIENT_EXCEPTIONS.to_vec(), automatic: true })
    }

    /// Returns the files of a corpus that have the outcome `too_large` in an active hunt, by ruleset and segment. Omits
    /// files that are gone, segments that are pending, and segments that `is_wanted` rejects.
    pub fn too_large_files(
        &self,
        id: CorpusId,
        is_wanted: impl Fn(RulesetId, SegmentOrdinal) -> bool,
    ) -> Vec<(RulesetId, SegmentOrdinal, Vec<FileOrdinal>)> {
        let Some(corpus) = self.corpus(id) else { return Vec::new() };
        let mut found = Vec::new();
        for (ruleset, version, coverage) in self.active_hunts(id) {
            if coverage.hunt(version).is_none_or(|hunt| hunt.outcomes.count(Exception::TooLarge) == 0) {
                continue;
            }
            let segments = coverage.excepted().map(|(segment, _)| segment);
            for segment in segments.filter(|it| is_wanted(ruleset, *it) && !coverage.is_pending(*it, version)) {
                let files = coverage.plain_exceptions_of(segment).filter(|(_, kind)| *kind == Exception::TooLarge);
                let files: Vec<_> =
                    files.map(|(file, _)| file).filter(|file| !corpus.is_gone(segment, *file)).collect();
                found.extend((!files.is_empty()).then_some((ruleset, segment, files)));
            }
        }
        found
    }

    /// Returns the files of a segment that have the outcome `unreadable` in an active hunt.
    pub fn unreadable_files(&self, id: CorpusId, segment: SegmentOrdinal) -> BTreeSet<FileOrdinal> {
        let mut files = BTreeSet::new();
        for (_, _, coverage) in self.active_hunts(id) {
            let unreadable = coverage.plain_exceptions_of(segment).filter(|(_, kind)| *kind == Exception::Unreadable);
            files.extend(unreadable.map(|(file, _)| file));
        }
        files
    }

    pub(super) fn rescan(&mut self, hunts: &[(CorpusId, RulesetId)], scope: &RescanScope, events: &mut Vec<Event>) {
        for (corpus, ruleset) in hunts.iter().copied() {
            let Some(coverage) = self.coverage(corpus, ruleset) else { continue };
            if *scope == RescanScope::Datasets {
                let segments = self.request_check(corpus, ruleset);
                events.push(Event::RescanScheduled { corpus, ruleset, segments });
                continue;
            }
            if let RescanScope::Everything { before } = scope {
                if coverage.results_since() >= *before {
                    continue;
                }
                self.end_scans(corpus, ruleset, events);
                self.remember_exceptions(corpus, ruleset);
                self.uncover_lacking(corpus);
            }
            let (now, running) = (self.now, self.running_scans((corpus, ruleset)));
            let (Some(stored), Some(version)) =
                (self.corpora.get(&corpus), self.rulesets.get(&ruleset).map(|ruleset| ruleset.current().number))
            else {
                continue;
            };
            let Some(coverage) = self.coverage.get_mut(&(corpus, ruleset)).map(Arc::make_mut) else { continue };
            let segments = match scope {
                // A `before` in the future is recorded as the reset time, so that a repeated request from a caller with
                // a fast clock is recognized as a duplicate. The exception is `u64::MAX`, which means "always rescan".
                RescanScope::Everything { before: Timestamp(u64::MAX) } => {
                    coverage.discard_results(version, stored, now, now)
                }
                RescanScope::Everything { before } => coverage.discard_results(version, stored, now, now.max(*before)),
                RescanScope::Exceptions { kinds, automatic } => {
                    coverage.record_rescan(*automatic);
                    coverage.rescan_excepted(version, stored, kinds)
                }
                RescanScope::Missing => coverage.rescan_missing(version, stored),
                RescanScope::Datasets => 0, // handled above
                RescanScope::Incomplete => {
                    coverage.record_rescan(false);
                    coverage.rescan_incomplete(version, stored)
                }
            };
            coverage.update_progress(version, stored, now);
            self.end_widened_scans((corpus, ruleset), &running, events);
            events.push(Event::RescanScheduled { corpus, ruleset, segments });
        }
    }

    /// Ends the hunt's running scans, because they may build on earlier results that have just been discarded.
    pub(super) fn end_scans(&mut self, wanted: CorpusId, ruleset: RulesetId, events: &mut Vec<Event>) {
        let is_affected = |lease: &Lease| match &lease.work {
            Work::Scan { corpus, targets, .. } => {
                *corpus == wanted && targets.iter().any(|target| target.ruleset == ruleset)
            }
            _ => false,
        };
        let leases: Vec<_> = self.leases.iter().filter(|(_, lease)| is_affected(lease)).map(|(id, _)| *id).collect();
        for lease in leases {
            self.take_lease(lease, events);
        }
    }

    /// Cancels a segment's rescan and restores its previous result. Returns `false` if the segment is not marked for a
    /// rescan, or has no result for this ruleset version.
    pub(super) fn cancel_rescan(&mut self, corpus: CorpusId, segment: SegmentOrdinal, target: Target) -> bool {
        let now = self.now;
        let (Some(stored), Some(coverage)) =
            (self.corpora.get(&corpus), self.coverage.get_mut(&(corpus, target.ruleset)))
        else {
            return false;
        };
        if !coverage.is_marked_for_rescan(segment) || coverage.done_version(segment) != Some(target.to) {
            return false;
        }
        let coverage = Arc::make_mut(coverage);
        coverage.cancel_rescan(segment, target.to, stored);
        coverage.update_progress(target.to, stored, now);
        true
    }
}
