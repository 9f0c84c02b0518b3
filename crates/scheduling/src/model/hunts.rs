//! Computes the model's receipts from scratch, and tracks when hunts catch up.

use std::collections::BTreeSet;

use types::{
    ArchiveTotals, CorpusId, Exception, FileOrdinal, Outcome, RuleFailures, RulesetId, SegmentDescriptor,
    SegmentOrdinal, Timestamp,
};

use super::{HuntKey, HuntRow, Model, ResultRow, Totals, Validity, all_hunts, all_segments};
use crate::{HuntState, HuntView, RulesetState, ScanDone};

impl Model {
    /// Returns all hunts, sorted by corpus, ruleset and version.
    pub(super) fn hunt_views(&self) -> impl Iterator<Item = HuntView> {
        self.hunts.iter().filter(|(_, row)| !row.is_deleted).map(|(key, row)| self.hunt_view(*key, row))
    }

    fn hunt_view(&self, key: HuntKey, hunt: &HuntRow) -> HuntView {
        let (corpus_id, ruleset_id, number) = key;
        let (corpus, ruleset) = (&self.corpora[&corpus_id], &self.rulesets[&ruleset_id]);
        let missing_files = if number == self.current(ruleset_id) { self.missing_files(key) } else { 0 };
        let mut totals = hunt.before.clone();
        for (segment, row) in self.results_of(key) {
            totals.add(row, &self.segments[&(corpus_id, segment)]);
        }
        let is_current = number == self.current(ruleset_id);
        let values: Vec<_> = if is_current { self.values_rows(corpus_id, ruleset_id).collect() } else { Vec::new() };
        let has_ended = self.has_ended(corpus_id, ruleset_id);
        let unchecked_segments = values.iter().filter(|row| row.is_unchecked && !has_ended).count() as u64;
        let has_assumed_values = values.iter().any(|row| row.is_assumed())
            || (is_current && corpus.datasets.recorded_assumed.contains(&ruleset_id));
        let caught_up_at =
            if missing_files + totals.held_files + unchecked_segments == 0 { hunt.caught_up_at } else { None };
        let state = if number != self.current(ruleset_id) {
            HuntState::Superseded
        } else if ruleset.state == RulesetState::Paused {
            HuntState::Paused
        } else if ruleset.state == RulesetState::Retired || !self.selects(ruleset_id, corpus_id) {
            HuntState::Retired
        } else if caught_up_at.is_some() && corpus.failed == 0 {
            HuntState::CaughtUp
        } else {
            HuntState::Running
        };
        let Totals {
            outcomes,
            held_files,
            partly_scanned,
            packed_programs,
            bytes: done_bytes,
            scanned_bytes,
            bucket_reads,
            reused_files,
            findings,
            rule_failures,
            index_excluded,
            archives,
        } = totals;
        HuntView {
            ruleset: ruleset.key.clone(),
            version: self.versions[&(ruleset_id, number)].version.clone(),
            corpus: corpus.key.clone(),
            corpus_id,
            ruleset_id,
            state,
            stored_files: self.files(corpus_id) + hunt.expired_files,
            stored_bytes: self.bytes(corpus_id).saturating_add(hunt.expired_bytes),
            outcomes,
            partly_scanned,
            packed_programs,
            pending_files: self.pending_files(key, hunt) + held_files,
            held_files,
            read_plan: hunt.read_plan.clone(),
            done_bytes,
            scanned_bytes: self
                .all_results_of(key)
                .fold(scanned_bytes, |sum, (_, row)| sum.saturating_add(row.done.scanned_bytes)),
            bucket_reads: self
                .all_results_of(key)
                .fold(bucket_reads, |sum, (_, row)| sum.saturating_add(row.done.bucket_reads)),
            reused_files: self
                .all_results_of(key)
                .fold(reused_files, |sum, (_, row)| sum.saturating_add(row.done.reused_files.into())),
            findings,
            rule_failures: RuleFailures { files: rule_failures, ..RuleFailures::default() },
            archives,
            archive_formats: self.archive_formats[&(corpus_id, ruleset_id)],
            rescans_formats: state != HuntState::Superseded
                && self.outdated.range(all_segments(corpus_id, ruleset_id)).next().is_some(),
            index_excluded,
            listed_once: corpus.last_done_at.is_some(),
            skipped: corpus.skipped,
            listing_error: corpus.last_error.clone(),
            started_at: hunt.started_at,
            caught_up_at,
            missing_files,
            unchecked_segments,
            has_assumed_values,
            results_since: self.results_since(corpus_id, ruleset_id),
        }
    }

    /// Returns the results that count toward the hunt's totals.
    fn results_of(&self, key: HuntKey) -> impl Iterator<Item = (SegmentOrdinal, &ResultRow)> {
        self.all_results_of(key).filter(|(_, row)| counts(row))
    }

    fn all_results_of(
        &self,
        (corpus, ruleset, version): HuntKey,
    ) -> impl Iterator<Item = (SegmentOrdinal, &ResultRow)> {
        let rows = self.results.range(all_segments(corpus, ruleset));
        let rows = rows.flat_map(|((_, _, segment), rows)| rows.iter().map(move |row| (*segment, row)));
        rows.filter(move |(_, row)| row.version == version)
    }

    /// Counts the files that were missing at scan time. Excludes files that a listing has reported as gone.
    fn missing_files(&self, key: HuntKey) -> u64 {
        let excepted = self.results_of(key).flat_map(|(segment, row)| {
            row.done.excepted.iter().map(move |(file, exception)| ((key.0, segment, *file), *exception))
        });
        excepted.filter(|(file, exception)| *exception == Exception::Gone && !self.gone.contains(file)).count() as u64
    }

    /// Counts the files of the segments that have no result for the hunt.
    fn pending_files(&self, key: HuntKey, hunt: &HuntRow) -> u64 {
        let done_segments: BTreeSet<_> = self.results_of(key).map(|(segment, _)| segment).collect();
        let pending = self.segments_of(key.0).filter(|(segment, _)| !done_segments.contains(segment));
        pending.map(|(_, segment)| u64::from(segment.files)).sum::<u64>() + hunt.expired_files
            - hunt.before.outcomes.total()
            - hunt.before.held_files
    }

    pub(super) fn results_since(&self, corpus: CorpusId, ruleset: RulesetId) -> Timestamp {
        // Use the reset time of the most recent rescan request, even if an earlier request specified a time in the
        // future.
        let forgotten = self.reset_at.get(&(corpus, ruleset)).copied();
        let first = self.hunts.range(all_hunts(corpus, ruleset)).next().map(|(_, row)| row.started_at);
        forgotten.max(first).unwrap_or_default()
    }

    // The following methods run after every command.

    /// Ensures that each active ruleset has a hunt at its current version in every corpus that it selects.
    pub(super) fn open_hunts(&mut self) {
        let mut missing = Vec::new();
        for corpus in self.corpora.keys().copied() {
            for ruleset in self.rulesets.keys().copied() {
                let key = (corpus, ruleset, self.current(ruleset));
                if self.hunts_in(ruleset, corpus) && !self.hunts.contains_key(&key) {
                    missing.push(key);
                }
            }
        }
        for key in missing {
            let setting = self.corpora[&key.0].spec.archives.is_some();
            let opens_archives = *self.opens_archives.entry((key.0, key.1)).or_insert(setting);
            self.archive_formats.entry((key.0, key.1)).or_insert(self.corpora[&key.0].archive_formats);
            self.outdated.retain(|(corpus, ruleset, _)| (*corpus, *ruleset) != (key.0, key.1));
            let next = self.next_ordinal(key.0);
            self.first_fresh.entry((key.0, key.1)).or_insert(next);
            let read_plan = self.first_read_plan(key);
            self.hunts.insert(key, HuntRow { read_plan, ..HuntRow::new(self.now, opens_archives) });
            self.changed.insert((key.0, key.1));
        }
    }

    /// Updates the changed hunts. A hunt is caught up if its corpus has been listed and every segment has a result.
    pub(super) fn update_caught_up(&mut self) {
        for (corpus, ruleset) in std::mem::take(&mut self.changed) {
            self.update_caught_up_of((corpus, ruleset, self.current(ruleset)));
        }
    }

    pub(super) fn update_caught_up_of(&mut self, key: HuntKey) {
        let Some(hunt) = self.hunts.get(&key) else { return };
        let open = self.find_pending_segment(key, hunt.search_from);
        let has_all_rows = hunt.before.outcomes.total() + hunt.before.held_files == 0 && hunt.expired_files == 0;
        let is_done = if has_all_rows { open.is_none() } else { self.pending_files(key, hunt) == 0 };
        let has_caught_up = is_done && self.corpora[&key.0].last_done_at.is_some();
        let since = hunt.caught_up_at.unwrap_or(self.now);
        if let Some(hunt) = self.hunts.get_mut(&key) {
            hunt.search_from = open.unwrap_or(hunt.search_from);
            hunt.caught_up_at = has_caught_up.then_some(since);
        }
    }

    /// Finds a segment without a result for the hunt, searching from `from` and wrapping around.
    fn find_pending_segment(
        &self,
        (corpus, ruleset, version): HuntKey,
        from: SegmentOrdinal,
    ) -> Option<SegmentOrdinal> {
        let is_open = |segment: &SegmentOrdinal| {
            let rows = self.results.get(&(corpus, ruleset, *segment));
            !rows.is_some_and(|rows| rows.iter().any(|row| row.version == version && counts(row)))
        };
        let later = self.segments.range((corpus, from)..=(corpus, SegmentOrdinal(u32::MAX)));
        let earlier = self.segments.range((corpus, SegmentOrdinal(0))..(corpus, from));
        later.chain(earlier).map(|((_, segment), _)| *segment).find(is_open)
    }
}

impl HuntRow {
    pub(super) fn new(now: Timestamp, opens_archives: bool) -> Self {
        Self {
            started_at: now,
            caught_up_at: None,
            is_deleted: false,
            before: Totals { archives: ArchiveTotals::new(opens_archives), ..Totals::default() },
            expired_files: 0,
            expired_bytes: 0,
            search_from: SegmentOrdinal(0),
            read_plan: None,
        }
    }
}

impl Totals {
    /// Adds a segment's result to the totals. Does not update the number of scanned bytes or the bucket reads.
    pub(super) fn add(&mut self, ResultRow { done, lacks_rules, .. }: &ResultRow, segment: &SegmentDescriptor) {
        for (outcome, files) in outcomes_of(done, segment.files) {
            if *lacks_rules && matches!(outcome, Outcome::Matched | Outcome::Clean) {
                self.held_files += files;
            } else {
                self.outcomes.add(outcome, files);
            }
        }
        self.bytes = self.bytes.saturating_add(segment.bytes);
        self.findings += u64::from(done.findings);
        self.rule_failures += done.rule_failures.files;
        self.packed_programs += done.packed.values().copied().map(u64::from).sum::<u64>();
        if !lacks_rules {
            self.partly_scanned += done.partly_scanned.len() as u64;
            self.index_excluded += u64::from(done.index_excluded);
        }
        done.archives.iter().for_each(|archives| self.archives.merge(&archives.totals()));
    }
}

/// Returns whether a row counts toward its hunt's totals.
pub(super) fn counts(row: &ResultRow) -> bool {
    !row.is_in_totals && matches!(row.validity, Validity::Valid | Validity::Discarded { counts: true })
}

/// Returns the outcome counts for a segment of `files` files.
pub(super) fn outcomes_of(done: &ScanDone, files: u32) -> impl Iterator<Item = (Outcome, u64)> {
    let clean = u64::from(files) - u64::from(done.matched) - done.excepted.len() as u64;
    let done_segments = [(Outcome::Matched, u64::from(done.matched)), (Outcome::Clean, clean)];
    done_segments.into_iter().chain(done.excepted.iter().map(|(_, exception)| (Outcome::Excepted(*exception), 1)))
}

/// Returns the files that were not fully scanned, whether or not they matched, in ascending order.
pub(super) fn unscanned(done: &ScanDone) -> Vec<(FileOrdinal, Exception)> {
    let mut files = [done.excepted.as_slice(), &done.partly_scanned].concat();
    files.sort_unstable();
    files
}
