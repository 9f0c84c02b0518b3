//! Queues earlier findings for a new destination in the reference model.

use std::sync::Arc;

use types::{
    DestinationKey, DestinationSpec, RulesetVersion, Timestamp,
    lifecycle::{AlertPlan, QuietRules},
};

use super::{Model, SegmentKey};
use crate::{Lane, OutboxEntry, quiet::Horizon};

impl Model {
    pub(super) fn catch_up(&mut self, key: &DestinationKey, spec: &DestinationSpec, since: Timestamp) {
        for segment @ (corpus, ruleset, _) in self.results.keys().copied().collect::<Vec<_>>() {
            if self.corpora[&corpus].key.tenant != key.tenant
                || self.has_ended(corpus, ruleset)
                || self.is_silent(ruleset)
            {
                continue;
            }
            let Some(entry) = self.entry_since(segment, spec, since) else { continue };
            let rows = self.alerts.tenants.entry(key.tenant.clone()).or_default();
            rows.lanes[Lane::Retroactive as usize].push(OutboxEntry { replay_for: Some(key.name.clone()), ..entry });
            rows.drop_overflow(Lane::Retroactive);
        }
    }

    fn entry_since(&self, key: SegmentKey, spec: &DestinationSpec, since: Timestamp) -> Option<OutboxEntry> {
        let mut entry = self.current_entry(key, spec.unscanned)?;
        let started_at = self.results_since(key.0, key.1);
        let is_quiet = self.may_be_quiet(key, entry.version);
        let mut plan = AlertPlan { found_since: Some(since), ..AlertPlan::default() };
        let mut unscanned = std::mem::take(&mut entry.unscanned);
        if (is_quiet || started_at < since)
            && let Some(scope) = self.scope(Horizon::new(since.max(started_at)), QuietRules::All, key)
        {
            unscanned.retain(|(file, _)| !scope.covers_file(file.0));
            if is_quiet {
                plan.quiet.push(scope);
            }
        }
        if !spec.selects_hunt(&entry.ruleset, &entry.corpus)
            || plan.quiet.iter().any(|scope| scope.later.is_empty())
            || (entry.findings.is_none() && unscanned.is_empty())
        {
            return None;
        }
        entry.plan = Some(Arc::new(plan));
        Some(self.with_unscanned(key.0, entry, unscanned))
    }

    fn may_be_quiet(&self, (corpus, ruleset, _): SegmentKey, version: RulesetVersion) -> bool {
        let row = &self.rulesets[&ruleset];
        let is_quiet = |quiet: RulesetVersion| {
            let stored = self.versions.get(&(ruleset, quiet));
            version <= quiet && stored.is_none_or(|stored| self.results_since(corpus, ruleset) <= stored.version.put_at)
        };
        row.report.is_some() || row.quiet_versions.latest().is_some_and(is_quiet)
    }
}
