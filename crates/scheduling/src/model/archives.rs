//! The reference model's rules for archives.

use std::collections::BTreeSet;

use types::{CorpusId, FileOrdinal, RulesetId, SegmentOrdinal};

use super::{Model, ResultRow, SegmentKey, Validity};
use crate::{Event, Rejection, ScanDone, Work, coverage::ArchiveRescan};

impl Model {
    pub(super) fn rescan_archives(
        &mut self,
        corpus: CorpusId,
        ruleset: RulesetId,
        requested: Vec<(SegmentOrdinal, Vec<FileOrdinal>)>,
    ) -> Vec<Event> {
        if !self.has_hunted(corpus, ruleset) {
            return Vec::new();
        }
        self.changed.insert((corpus, ruleset));
        let (current, mut segments) = (self.current(ruleset), 0);
        let leased = self.leased_rescans(corpus, ruleset);
        for (segment, wanted) in requested {
            for row in self.results.get_mut(&(corpus, ruleset, segment)).into_iter().flatten() {
                let mut files = incomplete(&row.done);
                files.retain(|file| wanted.contains(file));
                if row.version == current && row.validity == Validity::Valid && !files.is_empty() {
                    row.validity = Validity::PendingRescan;
                    row.archive_rescan = Some(ArchiveRescan { files, with_exceptions: false });
                    segments += 1;
                }
            }
        }
        let mut events = self.end_widened_scans(corpus, ruleset, &leased);
        events.push(Event::RescanScheduled { corpus, ruleset, segments });
        events
    }

    /// Returns the segments that this hunt is scanning, each with whether it awaits a rescan, and of which archives.
    pub(super) fn leased_rescans(
        &self,
        corpus: CorpusId,
        ruleset: RulesetId,
    ) -> Vec<(SegmentOrdinal, bool, Option<ArchiveRescan>)> {
        let mut rescans = Vec::new();
        for lease in self.leases.values() {
            if let Work::Scan { corpus: scanned, segment, targets } = &lease.work
                && *scanned == corpus
                && targets.iter().any(|target| target.ruleset == ruleset)
            {
                let row = self.result_row((corpus, ruleset, *segment));
                let is_marked = row.is_some_and(|row| row.validity == Validity::PendingRescan);
                rescans.push((*segment, is_marked, row.and_then(|row| row.archive_rescan.clone())));
            }
        }
        rescans
    }

    /// Cancels running scans whose rescan request has grown since they were granted, because their workers do not know
    /// about the added files. `before` is the result of `leased_rescans` from before the change.
    pub(super) fn end_widened_scans(
        &mut self,
        corpus: CorpusId,
        ruleset: RulesetId,
        before: &[(SegmentOrdinal, bool, Option<ArchiveRescan>)],
    ) -> Vec<Event> {
        let changed = self.leased_rescans(corpus, ruleset).into_iter().filter(|rescan| !before.contains(rescan));
        let widened: BTreeSet<_> = changed.map(|(segment, ..)| (corpus, segment)).collect();
        self.end_leases(
            |work| matches!(work, Work::Scan { corpus, segment, .. } if widened.contains(&(*corpus, *segment))),
        )
    }

    pub(super) fn raise_archive_formats(&mut self, corpus: CorpusId, version: u32) -> Result<Vec<Event>, Rejection> {
        let row = self.corpora.get_mut(&corpus).ok_or(Rejection::UnknownCorpus)?;
        row.archive_formats = row.archive_formats.max(version);
        Ok(Vec::new())
    }

    /// Restarts active hunts after archive scanning was turned on or off for their corpus, or its archive formats were
    /// raised. Runs after every command.
    pub(super) fn restart_switched_hunts(&mut self) -> Vec<Event> {
        let mut events = Vec::new();
        for ((corpus, ruleset), opens_archives) in self.opens_archives.clone() {
            let setting = self.corpora[&corpus].spec.archives.is_some();
            let formats = self.corpora[&corpus].archive_formats;
            let is_switched = opens_archives != setting;
            let is_raised = setting && self.archive_formats[&(corpus, ruleset)] < formats;
            if (is_switched || is_raised) && self.hunts_in(ruleset, corpus) {
                let outdated = self.done_or_outdated(corpus, ruleset);
                let first_fresh = self.first_fresh[&(corpus, ruleset)];
                let keys = self.segments_of(corpus).map(|(segment, _)| (corpus, ruleset, segment));
                let backdated: Vec<_> = keys.filter(|key| key.2 >= first_fresh && !self.is_fresh(*key)).collect();
                self.opens_archives.insert((corpus, ruleset), setting);
                self.archive_formats.insert((corpus, ruleset), formats);
                events.extend(self.discard_results(corpus, ruleset, self.now));
                if !is_switched {
                    self.outdated.extend(outdated);
                    self.first_fresh.insert((corpus, ruleset), first_fresh);
                    self.backdated.extend(backdated);
                }
            }
        }
        events
    }

    /// Returns the segments that have a result for the ruleset's current version, or lost it to newer archive formats.
    fn done_or_outdated(&self, corpus: CorpusId, ruleset: RulesetId) -> Vec<SegmentKey> {
        let current = self.current(ruleset);
        let is_done = |key: SegmentKey| self.result_row(key).is_some_and(|row| row.version == current);
        let keys = self.segments_of(corpus).map(|(segment, _)| (corpus, ruleset, segment));
        keys.filter(|key| is_done(*key) || self.outdated.contains(key)).collect()
    }

    pub(super) fn follows_setting(
        &self,
        hunt: (CorpusId, RulesetId),
        segment: SegmentOrdinal,
        done: &ScanDone,
    ) -> bool {
        let has_only_exceptions = done.excepted.len() == self.segments[&(hunt.0, segment)].files as usize;
        done.archives.is_some() == self.opens_archives[&hunt] || done.archives.is_none() && has_only_exceptions
    }
}

impl ResultRow {
    /// Marks this result's unscanned files for a rescan. Returns whether the result was `Validity::Valid` before the
    /// call.
    pub(super) fn mark_for_rescan(&mut self) -> bool {
        if let Some(rescan) = &mut self.archive_rescan {
            rescan.with_exceptions = true;
        }
        let was_valid = self.validity == Validity::Valid;
        if was_valid {
            self.validity = Validity::PendingRescan;
        }
        was_valid
    }
}

/// Returns the archives that were not fully scanned.
pub(super) fn incomplete(done: &ScanDone) -> BTreeSet<FileOrdinal> {
    let listed = done.archives.iter().flat_map(|archives| &archives.listed);
    listed.filter(|(_, archive)| !archive.problems.is_empty()).map(|(file, _)| *file).collect()
}

pub(super) fn inconsistency(files: u32, done: &ScanDone) -> Option<&'static str> {
    let archives = done.archives.as_ref()?;
    let mut not_excepted = incomplete(done);
    for (file, _) in &done.excepted {
        not_excepted.remove(file);
    }
    let count = u128::from(archives.files) + archives.listed.len() as u128;
    if count > u128::from(files) || archives.listed.keys().any(|file| file.0 >= files) {
        Some("archives are not files of the segment")
    } else if not_excepted.len() as u64 > u64::from(done.matched) {
        Some("an incomplete archive counts as clean")
    } else {
        None
    }
}
