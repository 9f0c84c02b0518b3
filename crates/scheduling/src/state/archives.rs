//! Applies rescans of archives, and restarts hunts when the archive setting or formats of their corpus change.

use std::{collections::BTreeMap, sync::Arc};

use types::{CorpusId, FileOrdinal, LeaseId, RulesetId, SegmentDescriptor, SegmentOrdinal};

use super::State;
use crate::{Event, Rejection, ScanDone, Work, coverage::ArchiveRescan};

/// The error for a scan result that does not follow the corpus's archive setting. Workers from older releases ignore
/// that setting. The text is stored in the replicated state, so it must not change.
pub(super) const WRONG_SETTING: &str = "the worker did not follow the corpus's archive setting; upgrade the worker";

/// The rescan that the segment of a running scan awaits.
#[derive(PartialEq, Eq)]
pub(super) struct AwaitedRescan {
    is_marked: bool,
    archives: Option<ArchiveRescan>,
}

impl State {
    pub(super) fn rescan_archives(
        &mut self,
        corpus: CorpusId,
        ruleset: RulesetId,
        requested: &[(SegmentOrdinal, Vec<FileOrdinal>)],
        events: &mut Vec<Event>,
    ) {
        let running = self.running_scans((corpus, ruleset));
        let (Some(stored), Some(version), Some(coverage)) = (
            self.corpora.get(&corpus),
            self.rulesets.get(&ruleset).map(|ruleset| ruleset.current().number),
            self.coverage.get_mut(&(corpus, ruleset)).map(Arc::make_mut),
        ) else {
            return;
        };
        let segments = coverage.rescan_archives(requested, version, stored);
        coverage.update_progress(version, stored, self.now);
        self.end_widened_scans((corpus, ruleset), &running, events);
        events.push(Event::RescanScheduled { corpus, ruleset, segments });
    }

    /// Returns a hunt's running scans, each with the rescan that its segment awaits.
    pub(super) fn running_scans(&self, hunt: (CorpusId, RulesetId)) -> BTreeMap<LeaseId, AwaitedRescan> {
        let Some(coverage) = self.coverage(hunt.0, hunt.1) else { return BTreeMap::new() };
        let scans = self.leases().filter_map(|(id, lease)| match &lease.work {
            Work::Scan { corpus, segment, targets } if targets.iter().any(|it| (*corpus, it.ruleset) == hunt) => {
                let archives = coverage.archive_rescan_of(*segment).cloned();
                Some((id, AwaitedRescan { is_marked: coverage.is_marked_for_rescan(*segment), archives }))
            }
            _ => None,
        });
        scans.collect()
    }

    /// Cancels the hunt's running scans if files were added to their archive rescan, or if a check's segment now awaits
    /// a rescan. The worker does not know about those files, so its result would wrongly mark them as rescanned.
    ///
    /// `before` is the result of `running_scans` from before the files were added.
    pub(super) fn end_widened_scans(
        &mut self,
        hunt: (CorpusId, RulesetId),
        before: &BTreeMap<LeaseId, AwaitedRescan>,
        events: &mut Vec<Event>,
    ) {
        for (lease, rescan) in self.running_scans(hunt) {
            if before.get(&lease) != Some(&rescan) {
                self.take_lease(lease, events);
            }
        }
    }

    /// Raises a corpus's archive formats. The caller must then [restart](Self::restart_switched_hunts) its hunts.
    pub(super) fn raise_archive_formats(&mut self, corpus: CorpusId, version: u32) -> Result<(), Rejection> {
        let corpus = self.corpus_mut(corpus).ok_or(Rejection::UnknownCorpus)?;
        corpus.archive_formats = corpus.archive_formats.max(version);
        Ok(())
    }

    /// Restarts the active hunts of each corpus whose archive scanning was turned on or off, or whose archive formats
    /// were raised.
    ///
    /// Paused and retired hunts are not restarted until they become active again. They keep their receipts until then.
    pub(super) fn restart_switched_hunts(&mut self, events: &mut Vec<Event>) {
        let switched = self.corpora().flat_map(|(id, corpus)| {
            let hunts = self.active_hunts(id).filter(move |(.., it)| !it.follows_archive_settings(corpus));
            hunts.map(move |(ruleset, version, _)| (id, ruleset, version))
        });
        for (corpus, ruleset, version) in switched.collect::<Vec<_>>() {
            self.end_scans(corpus, ruleset, events);
            self.remember_exceptions(corpus, ruleset);
            self.uncover_lacking(corpus);
            let (Some(stored), Some(coverage)) =
                (self.corpora.get(&corpus), self.coverage.get_mut(&(corpus, ruleset)).map(Arc::make_mut))
            else {
                continue;
            };
            let segments = coverage.adopt_archive_settings(version, stored, self.now);
            coverage.update_progress(version, stored, self.now);
            events.push(Event::RescanScheduled { corpus, ruleset, segments });
        }
    }
}

/// Returns whether a scan result is consistent with the corpus's archive setting.
///
/// The result must contain archive data if and only if `opens_archives` is true. As an exception, the data may be
/// missing if no file could be scanned.
pub(super) fn follows_setting(opens_archives: bool, segment: &SegmentDescriptor, done: &ScanDone) -> bool {
    match done.archives {
        Some(_) => opens_archives,
        None => !opens_archives || done.excepted.len() == segment.files as usize,
    }
}

/// Validates the archives in a scan result. Every archive must belong to the segment. An archive that was only partly
/// scanned must not be reported as clean.
///
/// `done.excepted` must be sorted.
pub(super) fn check(segment: &SegmentDescriptor, done: &ScanDone) -> Result<(), &'static str> {
    let Some(archives) = &done.archives else { return Ok(()) };
    let is_outside = archives.listed.last_key_value().is_some_and(|(file, _)| file.0 >= segment.files);
    if is_outside || archives.files.saturating_add(archives.listed.len() as u64) > u64::from(segment.files) {
        return Err("archives are not files of the segment");
    }
    let is_excepted = |file: &FileOrdinal| done.excepted.binary_search_by_key(file, |(file, _)| *file).is_ok();
    if archives.incomplete().filter(|(file, _)| !is_excepted(file)).count() > done.matched as usize {
        return Err("an incomplete archive counts as clean");
    }
    Ok(())
}
