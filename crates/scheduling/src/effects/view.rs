//! Describes the effects of versions, with the reasons why their counts are partial.

use std::collections::BTreeSet;

use types::{Name, RulesetId, RulesetVersion, Tenant};

use super::{Effects, EffectsGap, VersionRecord};
use crate::{Hunt, Ruleset, State};

#[derive(Clone, Debug, PartialEq)]
pub struct EffectsView<'a> {
    pub ruleset: &'a Name,
    pub version: RulesetVersion,
    pub record: Option<&'a VersionRecord>,
    /// Empty if the counts are final and complete.
    pub gaps: BTreeSet<EffectsGap>,
}

/// The versions of a tenant that await the leader.
type Pending<'a> = BTreeSet<(&'a Name, RulesetVersion)>;

impl State {
    /// Returns the effects of a ruleset's stored versions, and of the deleted ones that need review, newest first.
    pub fn ruleset_effects(&self, id: RulesetId) -> Vec<EffectsView<'_>> {
        let Some(ruleset) = self.ruleset(id) else { return Vec::new() };
        let (pending, stored) = (self.pending_of(&ruleset.key.tenant), ruleset.versions.iter().map(|it| it.number));
        let versions: BTreeSet<_> = stored.chain(self.flagged_versions(ruleset)).collect();
        versions.into_iter().rev().map(|version| self.effects_view(id, ruleset, version, &pending)).collect()
    }

    /// Returns the effects of one version, or `None` if it is neither stored nor recorded.
    pub fn version_effects(&self, id: RulesetId, version: RulesetVersion) -> Option<EffectsView<'_>> {
        let ruleset = self.ruleset(id)?;
        let view = self.effects_view(id, ruleset, version, &self.pending_of(&ruleset.key.tenant));
        (view.record.is_some() || ruleset.version(version).is_some()).then_some(view)
    }

    /// Returns the effects of a tenant's versions that need review, by ruleset and version.
    pub fn unacknowledged_effects(&self, tenant: &Tenant) -> Vec<EffectsView<'_>> {
        let (pending, mut views) = (self.pending_of(tenant), Vec::new());
        for (id, ruleset) in self.rulesets().filter(|(_, ruleset)| ruleset.key.tenant == *tenant) {
            views.extend(
                self.flagged_versions(ruleset).map(|version| self.effects_view(id, ruleset, version, &pending)),
            );
        }
        views.sort_by_key(|view| (view.ruleset, view.version));
        views
    }

    fn pending_of(&self, tenant: &Tenant) -> Pending<'_> {
        self.effects(tenant).map(Effects::pending_versions).unwrap_or_default()
    }

    fn flagged_versions(&self, ruleset: &Ruleset) -> impl Iterator<Item = RulesetVersion> {
        let own = self.effects(&ruleset.key.tenant).and_then(|effects| effects.rulesets.get(&ruleset.key.name));
        let records = own.into_iter().flat_map(|own| &own.records);
        records.filter(|(_, record)| record.needs_review()).map(|(version, _)| *version)
    }

    fn effects_view<'a>(
        &'a self,
        id: RulesetId,
        ruleset: &'a Ruleset,
        version: RulesetVersion,
        pending: &Pending<'_>,
    ) -> EffectsView<'a> {
        let name = &ruleset.key.name;
        let Some(record) = self.effects(&ruleset.key.tenant).and_then(|effects| effects.record(name, version)) else {
            return EffectsView { ruleset: name, version, record: None, gaps: [EffectsGap::NotRecorded].into() };
        };
        let mut gaps = record.gaps.clone();
        if pending.contains(&(name, version)) {
            gaps.insert(EffectsGap::Running);
        }
        if version == ruleset.current().number {
            for corpus in self.unfinished_corpora(id, version) {
                gaps.insert(if self.hunts_in(ruleset, corpus) { EffectsGap::Running } else { EffectsGap::Stopped });
            }
        }
        let mut hunts = self.corpora().filter_map(|(corpus, _)| self.coverage(corpus, id)?.hunt(version));
        if hunts.any(lacks_results) {
            gaps.insert(EffectsGap::Unscanned);
        }
        EffectsView { ruleset: name, version, record: Some(record), gaps }
    }
}

/// Returns whether a hunt may lack results for existing files. That includes oversized ones, which keep their findings
/// if the limit was lowered.
fn lacks_results(hunt: &Hunt) -> bool {
    let failed = hunt.outcomes.excepted() - hunt.outcomes.gone;
    failed > 0 || hunt.rule_failures.files > 0 || hunt.held_files > 0
}
