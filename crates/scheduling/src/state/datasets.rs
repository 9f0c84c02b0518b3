//! Starts new revisions of a corpus's dataset values, and applies the commands and results of checks.

use std::{collections::BTreeMap, sync::Arc};

use roaring::RoaringBitmap;
use types::{CorpusId, CorpusSpec, LeaseId, Name, RulesetId, RulesetVersion, SegmentOrdinal};

use super::{State, malformed};
use crate::{
    DATASETS_FORMAT, DatasetChange, DatasetCommand, Event, Rejection, ScanDone, Target, VersionChange,
    datasets::MAX_VERSION_BYTES,
};

/// The cause and the extent of a new revision.
#[derive(Default)]
struct Revision {
    /// Whether earlier results may have seen values other than the defaults.
    had_datasets: bool,
    /// The replaced versions, or `None` if no value is known to have changed.
    change: Option<Vec<VersionChange>>,
    /// The only hunt to check, or `None` for all.
    ruleset: Option<RulesetId>,
    unaffected: RoaringBitmap,
}

impl State {
    pub(super) fn apply_datasets(
        &mut self,
        id: CorpusId,
        command: DatasetCommand,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let current = self.corpus(id).ok_or(Rejection::UnknownCorpus)?.datasets.revision();
        match command {
            DatasetCommand::Record { after, versions, exempt, unaffected } => {
                if versions.values().any(|version| version.len() > MAX_VERSION_BYTES) {
                    return Err(malformed(format!("a dataset's version has at most {MAX_VERSION_BYTES} bytes")));
                }
                if after == current {
                    self.exempt_hunts(id, &exempt);
                    self.record_versions(id, versions, unaffected);
                }
            }
            DatasetCommand::Exempt { rulesets } => self.exempt_hunts(id, &rulesets),
            DatasetCommand::Release { revision, rulesets } => {
                if revision == current {
                    events.extend(rulesets.into_iter().filter_map(|ruleset| self.release_checks(id, ruleset)));
                }
                return Ok(());
            }
            DatasetCommand::Withdraw { rulesets } => {
                for ruleset in rulesets {
                    if let Some(coverage) = self.coverage_mut(id, ruleset) {
                        coverage.withdraw_checks();
                    }
                }
            }
        }
        events.push(Event::DatasetsUpdated { corpus: id });
        Ok(())
    }

    /// Starts a revision if a corpus was just saved with other datasets or roles than `before`, which is `None` for a
    /// new corpus.
    pub(super) fn follow_dataset_settings(&mut self, id: CorpusId, before: Option<&CorpusSpec>) {
        let format = self.format;
        let Some(corpus) = self.corpus_mut(id) else { return };
        let spec = &corpus.spec;
        let is_changed = match before {
            Some(before) => before.datasets != spec.datasets || before.dataset_roles != spec.dataset_roles,
            None => !spec.datasets.is_empty(),
        };
        // The state's format does not include the current command yet. Roles make it a command of the new format.
        if !is_changed || (format < DATASETS_FORMAT && spec.dataset_roles.is_empty()) {
            return;
        }
        corpus.datasets.versions.retain(|name, _| spec.datasets.contains(name));
        let had_datasets = before.is_some_and(|before| !before.datasets.is_empty());
        let change = before.is_some().then(Vec::new);
        self.start_revision(id, Revision { had_datasets, change, ..Revision::default() });
    }

    /// Makes a hunt's results unchecked at a user's request, and returns the number of unchecked segments.
    pub(super) fn request_check(&mut self, id: CorpusId, ruleset: RulesetId) -> u32 {
        if self.corpus(id).is_none_or(|corpus| corpus.spec.datasets.is_empty()) {
            return 0;
        }
        let revision =
            Revision { had_datasets: true, change: Some(Vec::new()), ruleset: Some(ruleset), ..Revision::default() };
        self.start_revision(id, revision);
        self.coverage(id, ruleset).map_or(0, |coverage| segment_count(coverage.unchecked().len()))
    }

    /// Returns whether the segment's job for `target` is a [check](crate::Coverage::is_check).
    pub(super) fn is_check(&self, id: CorpusId, segment: SegmentOrdinal, target: &Target) -> bool {
        self.coverage(id, target.ruleset).is_some_and(|coverage| coverage.is_check(segment, target))
    }

    /// Records the values of a valid result. Call this just before storing the result.
    pub(super) fn record_values(
        &mut self,
        lease: LeaseId,
        id: CorpusId,
        segment: SegmentOrdinal,
        target: Target,
        done: &ScanDone,
    ) {
        let Some(corpus) = self.corpora.get_mut(&id).filter(|corpus| corpus.datasets.is_tracked()) else { return };
        let Some(coverage) = self.coverage.get_mut(&(id, target.ruleset)).map(Arc::make_mut) else { return };
        coverage.record_values(segment, &target, lease, done.values.as_ref(), &corpus.datasets);
        if coverage.is_check(segment, &target) {
            // The receipt counts the previous result until now.
            coverage.mark_for_rescan([segment.0].into(), target.to, corpus);
            if let Some(values) = &done.values {
                Arc::make_mut(corpus).datasets.count(values);
            }
        }
    }

    fn record_versions(&mut self, id: CorpusId, mut versions: BTreeMap<Name, String>, unaffected: RoaringBitmap) {
        let now = self.now;
        let Some(corpus) = self.corpus_mut(id) else { return };
        versions.retain(|name, version| {
            corpus.spec.datasets.contains(name) && corpus.datasets.version(name) != Some(version.as_str())
        });
        if versions.is_empty() {
            return;
        }
        let changes = corpus.datasets.record(versions, now);
        let change = if changes.is_empty() { None } else { Some(changes) };
        self.start_revision(id, Revision { had_datasets: true, change, ruleset: None, unaffected });
    }

    fn start_revision(&mut self, id: CorpusId, revision: Revision) {
        let Revision { had_datasets, change, ruleset: only, unaffected } = revision;
        let now = self.now;
        let Some(corpus) = self.corpus_mut(id) else { return };
        let was_tracked = corpus.datasets.is_tracked();
        let is_change = change.is_some();
        // No job from before the first revision records anything.
        let recording = if was_tracked { corpus.leased.clone() } else { RoaringBitmap::new() };
        corpus.datasets.revision = corpus.datasets.revision.saturating_add(1);
        if let Some(versions) = change {
            corpus.datasets.last_change = Some(DatasetChange::new(now, versions));
        }
        corpus.verdicts.datasets.clear();

        self.update_coverage(id, |ruleset, _, coverage, _| {
            if had_datasets && !was_tracked {
                coverage.assume_values();
            }
            if only.is_none_or(|only| only == ruleset) {
                coverage.mark_unchecked(&unaffected);
                if is_change {
                    coverage.stop_assuming(&unaffected, &recording);
                }
            }
        });
    }

    fn exempt_hunts(&mut self, id: CorpusId, rulesets: &[(RulesetId, RulesetVersion)]) {
        for &(ruleset, version) in rulesets {
            if self.ruleset(ruleset).is_some_and(|ruleset| ruleset.current().number == version)
                && let Some(coverage) = self.coverage_mut(id, ruleset)
            {
                coverage.exempt(version);
            }
        }
    }

    fn release_checks(&mut self, corpus: CorpusId, ruleset: RulesetId) -> Option<Event> {
        let stored = self.ruleset(ruleset)?;
        if !self.hunts_in(stored, self.corpus(corpus)?) {
            return None;
        }
        let version = stored.current().number;
        let segments = segment_count(self.coverage_mut(corpus, ruleset)?.release_checks(version));
        Some(Event::RescanScheduled { corpus, ruleset, segments })
    }
}

fn segment_count(segments: u64) -> u32 {
    u32::try_from(segments).unwrap_or(u32::MAX)
}
