//! Detects *weak* rulesets, for which the content index excludes few files.
//!
//! A job reads a file if any of the job's rulesets may match it, so one weak ruleset would slow down all the others.
//! The planner therefore defers weak rulesets while other rulesets still have indexed segments to scan.
//!
//! The statistics that identify weak rulesets are not replicated. A new leader collects them again.

use std::collections::BTreeMap;

use types::{CorpusId, LeaseId, RulesetId, RulesetVersion};

use crate::{AttemptResult, Command, State, Work};

#[derive(Clone, Debug, Default)]
pub(super) struct Selectivity(BTreeMap<(CorpusId, RulesetId), Sample>);

/// Statistics on how many files the content index excluded for one ruleset version. Only indexed segments count.
#[derive(Clone, Copy, Debug, Default)]
struct Sample {
    version: RulesetVersion,
    files: u64,
    excluded: u64,
}

impl Sample {
    fn is_weak(&self) -> bool {
        self.excluded * 2 < self.files
    }
}

impl Selectivity {
    /// Returns whether the hunt is weak, meaning that the content index excludes less than half of its files. The
    /// result is based on the indexed segments scanned so far.
    pub(super) fn is_weak(&self, corpus: CorpusId, ruleset: RulesetId, version: RulesetVersion) -> bool {
        self.0.get(&(corpus, ruleset)).is_some_and(|sample| sample.version == version && sample.is_weak())
    }

    /// Records a worker's result before the state applies it. Returns `true` if a hunt became weak or stopped being
    /// weak. A hunt is weak if the content index excludes less than half of its files.
    pub(super) fn observe(&mut self, state: &State, lease: LeaseId, command: &Command) -> bool {
        let (Some(Work::Scan { corpus: id, segment, .. }), Command::SettleAttempt { results, .. }) =
            (state.lease(lease).map(|lease| &lease.work), command)
        else {
            return false;
        };
        let indexed = state.corpus(*id).filter(|corpus| corpus.index.format_of(*segment).is_some());
        let Some(descriptor) = indexed.and_then(|corpus| corpus.segment(*segment)) else { return false };
        let mut has_changed = false;
        for result in results {
            // Skip results with an index report. Such a job wrote the index or found it unusable, so it scanned without
            // an index.
            let AttemptResult::Done(done @ crate::ScanDone { index: None, .. }) = &result.outcome else { continue };
            if done.values.is_some_and(|values| values.is_checked) {
                continue; // a check reads few files, whatever the index excludes
            }
            let sample = self.0.entry((*id, result.ruleset)).or_default();
            if sample.version != result.to {
                *sample = Sample { version: result.to, ..Sample::default() };
            }
            let was_weak = sample.is_weak();
            sample.files += u64::from(descriptor.files).saturating_sub(done.excepted.len() as u64);
            sample.excluded += u64::from(done.index_excluded);
            has_changed |= sample.is_weak() != was_weak;
        }
        has_changed
    }

    /// Removes the statistics of deleted hunts.
    pub(super) fn prune(&mut self, state: &State) {
        self.0.retain(|(corpus, ruleset), _| state.coverage(*corpus, *ruleset).is_some());
    }
}
