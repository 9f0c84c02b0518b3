//! The reference model's rules for dataset versions and checks.

use std::collections::{BTreeMap, BTreeSet};

use types::{CorpusId, CorpusSpec, LeaseId, Name, RulesetId, RulesetVersion, SegmentOrdinal};

use super::{Model, ResultRow, SegmentKey, Validity, commands::malformed, merges::Merge};
use crate::{
    Coverage, DatasetChange, DatasetCommand, DatasetVersions, Event, PriorValues, RecordedVersion, Rejection, State,
    Target, ValuesObject, ValuesRef, ValuesResult, VersionChange,
};

/// The rows of one corpus.
#[derive(Debug, Default, PartialEq)]
pub(super) struct DatasetRows {
    pub(super) versions: DatasetVersions,
    /// The version of each hunted ruleset that is known to use no dataset variable.
    pub(super) exempt: BTreeMap<RulesetId, RulesetVersion>,
    /// The hunts in which a record has replaced assumed values.
    pub(super) recorded_assumed: BTreeSet<RulesetId>,
}

/// The values of one result.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct ValuesRow {
    values: PriorValues,
    pub(super) is_unchecked: bool,
    pub(super) is_released: bool,
}

impl DatasetRows {
    pub(super) fn of(state: &State, id: CorpusId) -> Self {
        let versions = state.corpus(id).expect("the corpus exists").datasets.clone();
        let mut rows = Self { versions, ..Self::default() };
        for (ruleset, coverage) in state.coverage_of(id) {
            rows.exempt.extend(coverage.exempt_version().map(|version| (ruleset, version)));
            if coverage.has_recorded_assumed_values() {
                rows.recorded_assumed.insert(ruleset);
            }
        }
        rows
    }
}

impl Default for ValuesRow {
    fn default() -> Self {
        Self { values: PriorValues::Recorded(None), is_unchecked: false, is_released: false }
    }
}

impl ValuesRow {
    pub(super) fn of(coverage: &Coverage, segment: SegmentOrdinal) -> Self {
        Self {
            values: coverage.prior_values(segment),
            is_unchecked: coverage.unchecked().contains(segment.0),
            is_released: coverage.released().contains(segment.0),
        }
    }

    pub(super) fn is_assumed(self) -> bool {
        self.values == PriorValues::Assumed
    }

    pub(super) fn is_unknown(self) -> bool {
        self.values == PriorValues::Unknown
    }

    pub(super) fn object(self) -> Option<ValuesRef> {
        if let PriorValues::Recorded(object) = self.values { object } else { None }
    }

    fn exempted(self) -> Self {
        Self { values: PriorValues::Recorded(self.object()), ..Self::default() }
    }
}

impl Model {
    pub(super) fn apply_datasets(
        &mut self,
        corpus: CorpusId,
        command: DatasetCommand,
    ) -> Result<Vec<Event>, Rejection> {
        let current = self.corpora.get(&corpus).ok_or(Rejection::UnknownCorpus)?.datasets.versions.revision;
        match command {
            DatasetCommand::Record { versions, .. } if versions.values().any(|version| version.len() > 1_024) => {
                return Err(malformed("a dataset's version has at most 1024 bytes"));
            }
            DatasetCommand::Record { after, .. } if after != current => {}
            DatasetCommand::Record { versions, exempt, unaffected, .. } => {
                self.exempt(corpus, &exempt);
                self.record_versions(corpus, versions, &|(_, _, segment)| !unaffected.contains(segment.0));
            }
            DatasetCommand::Exempt { rulesets } => self.exempt(corpus, &rulesets),
            DatasetCommand::Release { revision, .. } if revision != current => return Ok(Vec::new()),
            DatasetCommand::Release { rulesets, .. } => {
                return Ok(rulesets.into_iter().filter_map(|ruleset| self.release(corpus, ruleset)).collect());
            }
            DatasetCommand::Withdraw { rulesets } => {
                for (_, row) in self.valid_rows_mut(corpus).filter(|(key, _)| rulesets.contains(&key.1)) {
                    row.values.is_released = false;
                }
            }
        }
        Ok(vec![Event::DatasetsUpdated { corpus }])
    }

    /// Follows a corpus's new settings. `old` is `None` for a new corpus.
    pub(super) fn follow_datasets(&mut self, corpus: CorpusId, old: Option<&CorpusSpec>) {
        let spec = self.corpora[&corpus].spec.clone();
        let before = old.cloned().unwrap_or_default();
        let is_same = before.datasets == spec.datasets && before.dataset_roles == spec.dataset_roles;
        if !is_same && (self.tracks_datasets || !spec.dataset_roles.is_empty()) {
            self.corpus_row(corpus).datasets.versions.versions.retain(|name, _| spec.datasets.contains(name));
            self.revise(corpus, !before.datasets.is_empty(), old.map(|_| Vec::new()), &|_| true);
        }
    }

    pub(super) fn request_check(&mut self, corpus: CorpusId, ruleset: RulesetId) -> Event {
        let mut segments = 0;
        if !self.corpora[&corpus].spec.datasets.is_empty() {
            self.revise(corpus, true, Some(Vec::new()), &|key| key.1 == ruleset);
            segments = super::commands::count(self.values_rows(corpus, ruleset).filter(|row| row.is_unchecked));
        }
        Event::RescanScheduled { corpus, ruleset, segments }
    }

    pub(super) fn is_check(&self, key: SegmentKey, target: Target) -> bool {
        target.from == Some(target.to) && self.result_row(key).is_some_and(|row| row.validity == Validity::Valid)
    }

    /// Returns the values of a segment's valid result, or the default if it has none.
    pub(super) fn values_row(&self, key: SegmentKey) -> ValuesRow {
        self.result_row(key).map(|row| row.values).unwrap_or_default()
    }

    pub(super) fn values_rows(&self, corpus: CorpusId, ruleset: RulesetId) -> impl Iterator<Item = ValuesRow> {
        self.segments_of(corpus).map(move |(segment, _)| self.values_row((corpus, ruleset, segment)))
    }

    /// Returns the values of a job's result. If the job is a check, also retires the result that it replaces.
    pub(super) fn scanned_values(
        &mut self,
        key @ (corpus, ruleset, _): SegmentKey,
        target: Target,
        lease: LeaseId,
        result: Option<ValuesResult>,
    ) -> ValuesRow {
        let old = self.values_row(key);
        let is_check = self.is_check(key, target);
        let rows = &mut self.corpus_row(corpus).datasets;
        if rows.versions.revision == 0 {
            return old;
        }
        let may_assume = match result {
            Some(_) => old.is_assumed(),
            None => !old.is_unknown() && rows.versions.last_change.is_none(),
        };
        let result = result.unwrap_or_default();
        let values = match result.object {
            ValuesObject::Unrecorded if may_assume => PriorValues::Assumed,
            ValuesObject::Unrecorded => PriorValues::Unknown,
            ValuesObject::Empty => PriorValues::Recorded(None),
            ValuesObject::Kept => old.values,
            ValuesObject::Written => PriorValues::Recorded(Some(ValuesRef { version: target.to, lease })),
        };
        let is_recorded = matches!(values, PriorValues::Recorded(_));
        if old.is_assumed() && is_recorded && rows.exempt.get(&ruleset) != Some(&target.to) {
            rows.recorded_assumed.insert(ruleset);
        }
        let covers_all = !old.is_unchecked || (is_check && result.is_checked);
        let is_unchecked = !(is_recorded && covers_all && result.revision == Some(rows.versions.revision));
        if is_check {
            if let Some(change) = &mut rows.versions.last_change {
                change.changed_files += u64::from(result.changed_files);
                change.started_findings += u64::from(result.started_findings);
                change.ended_findings += u64::from(result.ended_findings);
            }
            self.valid_row_mut(key).validity = Validity::PendingRescan;
        }
        ValuesRow { values, is_unchecked, is_released: old.is_released && !is_check }
    }

    /// Returns the values of a merged segment whose sources have results at `written.version`.
    pub(super) fn merged_values(
        &self,
        merge: &Merge,
        ruleset: RulesetId,
        written: ValuesRef,
        reported: ValuesObject,
    ) -> ValuesRow {
        let rows: Vec<_> =
            merge.sources.iter().map(|source| self.values_row((merge.corpus, ruleset, *source))).collect();
        let mut merged = ValuesRow {
            values: rows[0].values,
            is_unchecked: rows.iter().any(|row| row.is_unchecked),
            is_released: rows.iter().any(|row| row.is_released),
        };
        if rows.iter().any(|row| row.object().is_some()) {
            merged.values = match reported {
                ValuesObject::Empty => PriorValues::Recorded(None),
                ValuesObject::Written => PriorValues::Recorded(Some(written)),
                ValuesObject::Unrecorded | ValuesObject::Kept => PriorValues::Unknown,
            };
            merged.is_unchecked |= merged.is_unknown();
        }
        self.unless_exempt(merge.corpus, ruleset, written.version, merged)
    }

    /// Returns `row`, without its marks if `version` uses no dataset variable.
    pub(super) fn unless_exempt(
        &self,
        corpus: CorpusId,
        ruleset: RulesetId,
        version: RulesetVersion,
        row: ValuesRow,
    ) -> ValuesRow {
        if self.corpora[&corpus].datasets.exempt.get(&ruleset) == Some(&version) { row.exempted() } else { row }
    }

    pub(super) fn abandon_check(&mut self, key @ (corpus, ruleset, segment): SegmentKey, target: Target) -> Event {
        self.attempts.remove(&key);
        self.valid_row_mut(key).values.is_released = false;
        Event::SegmentDone { corpus, segment, ruleset, version: target.to }
    }

    fn record_versions(
        &mut self,
        corpus: CorpusId,
        versions: BTreeMap<Name, String>,
        is_affected: &dyn Fn(SegmentKey) -> bool,
    ) {
        let recorded_at = self.now;
        let row = self.corpus_row(corpus);
        let mut changes = Vec::new();
        let mut is_new = false;
        for (dataset, to) in versions {
            let from = row.datasets.versions.versions.get(&dataset).map(|old| old.version.clone());
            if row.spec.datasets.contains(&dataset) && from.as_ref() != Some(&to) {
                is_new = true;
                let recorded = RecordedVersion { version: to.clone(), recorded_at };
                row.datasets.versions.versions.insert(dataset.clone(), recorded);
                changes.extend(from.map(|from| VersionChange { dataset, from, to }));
            }
        }
        if is_new {
            self.revise(corpus, true, Some(changes).filter(|changes| !changes.is_empty()), is_affected);
        }
    }

    /// Starts a revision. `change` is `None` if no value is known to have changed.
    fn revise(
        &mut self,
        corpus: CorpusId,
        had_datasets: bool,
        change: Option<Vec<VersionChange>>,
        is_affected: &dyn Fn(SegmentKey) -> bool,
    ) {
        let leased: BTreeSet<_> = self.leased_segments().collect();
        let mut rows = std::mem::take(&mut self.corpus_row(corpus).datasets);
        let is_first = rows.versions.revision == 0;
        for (key @ (_, ruleset, segment), row) in self.valid_rows_mut(corpus) {
            if row.is_abandoned || rows.exempt.get(&ruleset) == Some(&row.version) {
                continue;
            }
            if is_first && had_datasets {
                row.values = ValuesRow { values: PriorValues::Assumed, is_unchecked: true, is_released: false };
            }
            row.values.is_unchecked |= is_affected(key);
            if is_affected(key) && change.is_some() && row.values.is_assumed() {
                row.values.values = PriorValues::Unknown;
                if !is_first && leased.contains(&(corpus, segment)) {
                    rows.recorded_assumed.insert(ruleset);
                }
            }
        }
        rows.versions.revision += 1;
        if let Some(versions) = change {
            rows.versions.last_change = Some(DatasetChange::new(self.now, versions));
        }
        self.corpus_row(corpus).datasets = rows;
    }

    fn exempt(&mut self, corpus: CorpusId, rulesets: &[(RulesetId, RulesetVersion)]) {
        for &(ruleset, version) in rulesets {
            if !self.has_hunted(corpus, ruleset) || self.current(ruleset) != version {
                continue;
            }
            self.corpus_row(corpus).datasets.exempt.insert(ruleset, version);
            for (_, row) in self.valid_rows_mut(corpus).filter(|(key, row)| key.1 == ruleset && row.version == version)
            {
                row.values = row.values.exempted();
            }
        }
    }

    fn release(&mut self, corpus: CorpusId, ruleset: RulesetId) -> Option<Event> {
        if !self.has_hunted(corpus, ruleset) || !self.hunts_in(ruleset, corpus) {
            return None;
        }
        let current = self.current(ruleset);
        let mut segments = 0;
        for (_, row) in self.valid_rows_mut(corpus).filter(|(key, row)| key.1 == ruleset && row.version == current) {
            segments += u32::from(row.values.is_unchecked && !row.values.is_released);
            row.values.is_released = row.values.is_unchecked;
        }
        Some(Event::RescanScheduled { corpus, ruleset, segments })
    }

    /// Returns the [valid result](Self::result_row) of each hunt and segment of a corpus.
    fn valid_rows_mut(&mut self, corpus: CorpusId) -> impl Iterator<Item = (SegmentKey, &mut ResultRow)> {
        let own = self.results.iter_mut().filter(move |(key, _)| key.0 == corpus);
        own.filter_map(|(key, rows)| Some((*key, valid_row(rows)?)))
    }

    fn valid_row_mut(&mut self, key: SegmentKey) -> &mut ResultRow {
        self.results.get_mut(&key).and_then(|rows| valid_row(rows)).expect("the segment has a result")
    }
}

fn valid_row(rows: &mut [ResultRow]) -> Option<&mut ResultRow> {
    rows.iter_mut().max_by_key(|row| row.version).filter(|row| !matches!(row.validity, Validity::Discarded { .. }))
}
