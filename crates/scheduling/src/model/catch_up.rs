//! Queues earlier findings for a new destination in the reference model.

use std::sync::Arc;

use types::{
    DestinationKey, DestinationSpec, RulesetVersion, Timestamp,
    lifecycle::{AlertPlan, QuietRules, QuietScope},
};

use super::{Model, SegmentKey};
use crate::{
    Lane, OutboxEntry,
    quiet::{Horizon, QuietVersion},
};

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
        let is_quiet = self.has_unknown_quiet_rules(key, entry.version, since);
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
        if !is_quiet {
            plan.quiet = self.replayed_scopes(key, entry.version, since);
            let versions = &self.rulesets[&key.1].quiet_versions;
            for (number, quiet) in versions.iter() {
                if quiet.deployed_at == started_at
                    && !self.may_have_alerted(key, since, number, quiet)
                    && let Some(scope) = plan.quiet.iter().find(|scope| scope.rules == QuietRules::Added(number))
                {
                    unscanned.retain(|(file, _)| !scope.covers_file(file.0));
                }
            }
        }
        if !spec.selects_hunt(&entry.ruleset, &entry.corpus)
            || (is_quiet && plan.quiet.iter().any(|scope| scope.later.is_empty()))
            || (entry.findings.is_none() && unscanned.is_empty())
        {
            return None;
        }
        let has_new_files = self.versions.get(&(key.1, entry.version)).is_some_and(|row| {
            let scope = self.scope(Horizon::new(since.max(row.version.put_at)), QuietRules::All, key);
            scope.is_none_or(|scope| !scope.later.is_empty())
        });
        entry.live = has_new_files || self.corpora[&key.0].created_at >= since;
        entry.plan = Some(Arc::new(plan));
        Some(self.with_unscanned(key.0, entry, unscanned))
    }

    fn has_unknown_quiet_rules(
        &self,
        (corpus, ruleset, _): SegmentKey,
        version: RulesetVersion,
        since: Timestamp,
    ) -> bool {
        let row = &self.rulesets[&ruleset];
        let is_quiet = |quiet: RulesetVersion| {
            let Some(stored) = self.versions.get(&(ruleset, quiet)) else { return false };
            let last = if stored.version.put_at >= since { row.quiet_versions.latest() } else { Some(quiet) };
            quiet <= version && Some(version) <= last && self.results_since(corpus, ruleset) <= stored.version.put_at
        };
        row.report.is_some() || row.quiet_versions.forgotten().is_some_and(is_quiet)
    }

    /// Returns the scopes of the quiet versions that are in effect, in a result of `version`.
    fn replayed_scopes(&self, key: SegmentKey, version: RulesetVersion, since: Timestamp) -> Vec<QuietScope> {
        let mut scopes = Vec::new();
        for (number, quiet) in self.rulesets[&key.1].quiet_versions.iter() {
            if number <= version
                && self.results_since(key.0, key.1) <= quiet.deployed_at
                && let Some(added) = self.scope(quiet.horizon, QuietRules::Added(number), key)
            {
                if !quiet.changed.is_empty() && !self.may_have_alerted(key, since, number, quiet) {
                    let horizon = if since <= quiet.horizon.at { Horizon::new(since) } else { quiet.horizon };
                    scopes.extend(self.scope(horizon, QuietRules::AddedOrChanged(number), key));
                }
                scopes.push(added);
            }
        }
        scopes
    }

    /// Returns whether a hunt or an alerting version began between `since` and the quiet version `number`.
    fn may_have_alerted(
        &self,
        key: SegmentKey,
        since: Timestamp,
        number: RulesetVersion,
        quiet: &QuietVersion,
    ) -> bool {
        let (corpus, ruleset, _) = key;
        let started_at = self.results_since(corpus, ruleset);
        let quiet_versions = &self.rulesets[&ruleset].quiet_versions;
        let mut earlier = self.versions.range((ruleset, RulesetVersion(0))..(ruleset, number));
        (since <= started_at && started_at < quiet.deployed_at)
            || earlier.any(|((_, other), row)| row.version.put_at >= since && !quiet_versions.is_in_effect(*other))
    }
}
