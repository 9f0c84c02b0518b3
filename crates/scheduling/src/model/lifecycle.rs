//! Chains in the reference model.
//!
//! Chains change triage and alerts, so the model follows them, with the core's implementation. No other rule depends on
//! endings, their reasons or ID namespaces, so the model has none of those.

use types::{LeaseId, RulesetVersion, lifecycle::AlertPlan};

use super::{Model, SegmentKey, triage::TriageRows};
use crate::{Pin, ScanDone, Triage, lifecycle::steps_of};

impl Model {
    /// Applies the steps of a valid result, and returns the plan for its alerts.
    pub(super) fn apply_comparison(
        &mut self,
        (corpus, ruleset, segment): SegmentKey,
        version: RulesetVersion,
        lease: LeaseId,
        done: &ScanDone,
    ) -> AlertPlan {
        let unchanged = done.comparison.as_ref().map(|it| it.unchanged.clone()).unwrap_or_default();
        let steps = steps_of(done);
        if steps.is_empty() {
            return AlertPlan { unchanged, ..AlertPlan::default() };
        }
        let (key, ruleset) = (&self.corpora[&corpus].key, self.rulesets[&ruleset].key.name.clone());
        let object = Pin { corpus: key.name.clone(), segment, ruleset, version, lease };
        let chains = self.triage.chains.entry(key.tenant.clone()).or_default();
        let rows = self.triage.tenants.get_mut(&key.tenant);
        let rows = rows.filter(|it| steps.iter().flat_map(|step| chains.findings_of(step)).any(|id| it.knows(id)));
        let mut table = rows.as_deref().map(TriageRows::to_table);
        let due = chains.advance(&steps, table.as_mut(), &object, self.now);
        if let (Some(rows), Some(table)) = (rows, table) {
            *rows = TriageRows { removed_patterns: rows.removed_patterns.clone(), ..TriageRows::of(&table) };
        }
        let rows = self.triage.tenants.get(&key.tenant);
        chains.evict(&|head| rows.is_some_and(|it| it.findings.contains_key(&head)));
        AlertPlan { due, unchanged, ..AlertPlan::default() }
    }
}

impl TriageRows {
    fn knows(&self, id: u128) -> bool {
        self.findings.contains_key(&id) || self.history.range((id, 0)..=(id, u64::MAX)).next().is_some()
    }

    /// Converts all rows but the host patterns.
    fn to_table(&self) -> Triage {
        let current = self.findings.iter().map(|(finding, (revision, it))| (*finding, *revision, &**it));
        let history = self.history.iter().map(|((finding, revision), it)| (*finding, *revision, &**it));
        let mut table = Triage::from_rows(self.header(), current, history);
        table.pin(&Vec::from_iter(self.pins.clone()));
        table
    }
}
