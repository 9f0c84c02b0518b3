//! Applies ended entries and comparisons, and answers queries about chains.

use std::sync::Arc;

use types::{
    CorpusId, LeaseId, RulesetId, SegmentOrdinal, Tenant,
    lifecycle::{AlertPlan, Chain, Due, Ended, Fate, Step},
};

use super::State;
use crate::{
    LifecycleFlags, Pin, QUIET_FORMAT, ScanDone, Target,
    lifecycle::{Chains, steps_of},
};

impl State {
    /// Returns whether [`Command::EnableLifecycle`](crate::Command::EnableLifecycle) has been applied.
    pub fn has_lifecycle(&self) -> bool {
        self.has_lifecycle
    }

    /// Returns the chain that has this finding or alert ID.
    pub fn chain(&self, tenant: &Tenant, id: u128) -> Option<&Chain> {
        self.chains.get(tenant)?.get(id)
    }

    /// Returns the revisions of the last removal of a chain and of the latest change. A copy from before the removal
    /// must be replaced.
    pub fn chain_revisions(&self, tenant: &Tenant) -> (u64, u64) {
        self.chains.get(tenant).map_or((0, 0), |chains| chains.revisions())
    }

    /// Returns the chains that changed after `revision`. Revision 0 selects all.
    pub fn chains_after(&self, tenant: &Tenant, revision: u64) -> Vec<&Chain> {
        self.chains.get(tenant).map(|chains| chains.after(revision)).unwrap_or_default()
    }

    /// Returns the finding that holds the triage of a finding or alert ID: the last version that continues it, unless
    /// its own content is a false positive.
    pub fn triage_owner(&self, tenant: &Tenant, id: u128) -> u128 {
        self.chains.get(tenant).map_or(id, |chains| chains.owner(id, &|it| Some(self.triage(tenant)?.get(it)?.state)))
    }

    /// Returns the flags for the next scan of a segment.
    pub fn lifecycle_flags(&self, corpus: CorpusId, ruleset: RulesetId, segment: SegmentOrdinal) -> LifecycleFlags {
        let coverage = self.coverage(corpus, ruleset);
        LifecycleFlags {
            compares: self.has_lifecycle,
            has_endings: coverage.is_some_and(|it| !it.ended.is_empty()),
            is_tracked: self.corpus(corpus).is_some_and(|it| it.is_tracked(segment)),
            is_fresh: coverage.is_some_and(|it| it.is_fresh(segment)),
        }
    }

    pub(crate) fn chains(&self, tenant: &Tenant) -> Option<&Chains> {
        self.chains.get(tenant).map(|chains| &**chains)
    }

    /// Records the entries that a listing ended when it appended the segments from `first` onward.
    pub(super) fn end_entries(&mut self, id: CorpusId, first: SegmentOrdinal, mut ended: Vec<Ended>) {
        let Some(corpus) = self.corpus_mut(id) else { return };
        let has_successors = first < corpus.next_ordinal();
        corpus.track_from(first);
        ended.retain(|entry| corpus.end_entry(entry));
        if !ended.is_empty() {
            self.update_coverage(id, |_, _, coverage, corpus| coverage.end_entries(&ended, has_successors, corpus));
        }
    }

    /// Records the arrival of the segments from `first` onward.
    ///
    /// A resolution, a quiet version and a destination that starts in the past each compare it with their own time.
    /// Before log format 16, only resolutions exist.
    pub(super) fn record_arrivals(&mut self, id: CorpusId, first: SegmentOrdinal) {
        let now = self.now;
        let is_triaged = |tenant: &Tenant| self.has_lifecycle && self.triage.contains_key(tenant);
        if self.corpus(id).is_some_and(|corpus| self.format >= QUIET_FORMAT || is_triaged(&corpus.key.tenant))
            && let Some(corpus) = self.corpus_mut(id)
        {
            corpus.stamp_arrivals(first, now);
        }
    }

    /// Records a complete listing in the hunts that wait for the new version of a file.
    pub(super) fn advance_successors(&mut self, id: CorpusId) {
        let now = self.now;
        if self.coverage_of(id).any(|(_, coverage)| coverage.ended.awaits_listing()) {
            self.update_coverage(id, |_, _, coverage, _| coverage.ended.end_listing(now));
        }
    }

    /// Applies the comparison of a valid result, and returns the plan for its alerts.
    pub(super) fn apply_comparison(
        &mut self,
        lease: LeaseId,
        corpus: CorpusId,
        segment: SegmentOrdinal,
        target: Target,
        done: &ScanDone,
    ) -> AlertPlan {
        let (Some(comparison), Some(stored), Some(ruleset)) =
            (&done.comparison, self.corpus(corpus), self.ruleset(target.ruleset))
        else {
            return AlertPlan::default();
        };
        let (key, ruleset) = (stored.key.clone(), ruleset.key.name.clone());
        let object = Pin { corpus: key.name, segment, ruleset, version: target.to, lease };
        self.record_namespaces(target.ruleset, &comparison.rules);
        self.inherit_arrivals(corpus, target.ruleset, segment, &comparison.relisted);
        self.apply_fates(corpus, target.ruleset, &comparison.fates);
        let due = self.apply_steps(&key.tenant, &steps_of(done), &object);
        AlertPlan { due, unchanged: comparison.unchanged.clone(), ..AlertPlan::default() }
    }

    fn record_namespaces(&mut self, id: RulesetId, rules: &[(String, String)]) {
        let Some(ruleset) = self.rulesets.get_mut(&id) else { return };
        for (rule, namespace) in rules {
            if ruleset.namespaces.accepts(rule, namespace) {
                Arc::make_mut(ruleset).namespaces.insert(rule, namespace);
            }
        }
    }

    fn inherit_arrivals(&mut self, id: CorpusId, ruleset: RulesetId, segment: SegmentOrdinal, relisted: &[(u32, u64)]) {
        let arrival = |sequence: u64| {
            let ending = self.coverage(id, ruleset)?.ended.get(sequence)?;
            self.corpus(id)?.arrival(ending.segment, ending.file)
        };
        let earlier: Vec<_> = relisted.iter().map(|&(file, sequence)| (file, arrival(sequence))).collect();
        if !earlier.is_empty()
            && let Some(corpus) = self.corpus_mut(id)
        {
            corpus.backdate_arrivals(segment, &earlier);
        }
    }

    fn apply_fates(&mut self, id: CorpusId, ruleset: RulesetId, fates: &[(u64, Fate)]) {
        for &(sequence, fate) in fates {
            let ending = self.coverage_mut(id, ruleset).and_then(|coverage| coverage.ended.settle(sequence, fate));
            if let Some(ending) = ending.filter(|_| fate == Fate::Touched)
                && let Some(corpus) = self.corpus_mut(id)
            {
                corpus.mark_touched(ending.segment, ending.file);
            }
        }
    }

    fn apply_steps(&mut self, tenant: &Tenant, steps: &[Step], object: &Pin) -> Vec<Due> {
        if steps.is_empty() {
            return Vec::new();
        }
        let chains = Arc::make_mut(self.chains.entry(tenant.clone()).or_default());
        // A copy of the table counts as a change for verdicts, so leave it shared unless a step concerns it.
        let triage = self.triage.get_mut(tenant);
        let triage = triage.filter(|it| steps.iter().flat_map(|step| chains.findings_of(step)).any(|id| it.knows(id)));
        let due = chains.advance(steps, triage.map(Arc::make_mut), object, self.now);
        let triage = self.triage.get(tenant);
        chains.evict(&|head| triage.is_some_and(|it| it.get(head).is_some()));
        due
    }
}
