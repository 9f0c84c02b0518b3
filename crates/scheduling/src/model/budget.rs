//! Read budgets in the reference model. The changes of a single plan are shared with the core implementation.

use std::sync::Arc;

use types::{RulesetId, RulesetVersion};

use super::{HuntKey, Model, SegmentKey, VersionRow, all_hunts, commands::malformed};
use crate::{BudgetChange, BudgetCommand, Event, ReadPlan, ReadStage, Rejection, RulesetState, Version};

impl Model {
    fn read_plan(&self, key: HuntKey) -> Option<&ReadPlan> {
        self.hunts.get(&key)?.read_plan.as_deref()
    }

    /// Returns the plan for a hunt that is about to start.
    pub(super) fn first_read_plan(&self, (corpus, ruleset, version): HuntKey) -> Option<Arc<ReadPlan>> {
        let previous = self.hunts.range(all_hunts(corpus, ruleset)).rfind(|(_, row)| !row.is_deleted);
        let previous = previous.and_then(|(_, row)| row.read_plan.as_deref());
        let is_planned = self.corpora[&corpus].spec.read_budget.is_some()
            || self.alerts.feeds.get(&self.rulesets[&ruleset].key).is_some_and(|feed| feed.spec.plans_reads())
            || previous.is_some_and(|plan| !plan.held.is_empty());
        is_planned.then(|| Arc::new(ReadPlan::estimating(version, previous)))
    }

    /// Returns whether the segment may not be scanned until the current hunt has an estimate or an approval.
    pub(super) fn awaits_plan(&self, key @ (corpus, ruleset, _): SegmentKey) -> bool {
        let current = self.current(ruleset);
        self.read_plan((corpus, ruleset, current)).is_some_and(|plan| plan.stage != ReadStage::Running)
            && !self.is_fresh(key)
            && self.result_row(key).is_none_or(|row| row.version != current)
    }

    /// Returns whether the segment's next result at `version` lacks rules.
    pub(super) fn withholds(&self, key @ (corpus, ruleset, _): SegmentKey, version: RulesetVersion) -> bool {
        let Some(plan) = self.read_plan((corpus, ruleset, version)) else { return false };
        let has_rules = self.result_row(key).is_some_and(|row| !row.lacks_rules && row.version >= plan.withheld_since);
        plan.withheld().count() > 0 && !has_rules && !self.is_fresh(key)
    }

    pub(super) fn apply_budget(&mut self, command: BudgetCommand) -> Result<Vec<Event>, Rejection> {
        command.check().map_err(|what| malformed(&what))?;
        let BudgetCommand { key, version, change } = command;
        let (&id, row) = self.rulesets.iter().find(|(_, row)| row.key == key).ok_or(Rejection::UnknownRuleset)?;
        let is_search = row.report.is_some() || row.query.is_some();
        let may_be_paused = is_search && matches!(change, BudgetChange::Approve { .. });
        if self.current(id) != version || !(may_be_paused || row.state == RulesetState::Active) {
            return Err(Rejection::StaleVersion);
        }
        let hunted = self.corpora.iter().filter(|(it, _)| self.selects(id, **it) && self.has_hunted(**it, id));
        let hunts: Vec<_> = hunted.map(|(corpus, row)| ((*corpus, id, version), row.key.name.clone())).collect();
        if let BudgetChange::Decide { corpus, plan } = change {
            let hunt = hunts.iter().find(|(_, name)| *name == corpus).and_then(|(key, _)| self.hunts.get_mut(key));
            let stored = hunt.and_then(|hunt| hunt.read_plan.as_mut()).filter(|it| it.stage == ReadStage::Estimating);
            let stored = stored.ok_or(Rejection::NotPending)?;
            *stored = Arc::new(stored.decided(version, *plan));
            return Ok(vec![Event::RulesetPut { ruleset: id, version, created: false }]);
        }
        let released: Vec<_> = hunts.iter().map(|(key, name)| self.read_plan(*key)?.released(&change, name)).collect();
        if released.iter().all(Option::is_none) {
            return Err(Rejection::NothingHeld);
        }
        let next = self.repeat_version(id, if let BudgetChange::Approve { by, .. } = change { Some(by) } else { None });
        self.rulesets.get_mut(&id).expect("the ruleset exists").state = RulesetState::Active;
        self.open_hunts();
        for ((old, _), released) in hunts.into_iter().zip(released) {
            let plan = released.map(Arc::new).or_else(|| self.hunts[&old].read_plan.clone());
            self.hunts.get_mut(&(old.0, id, next)).expect("the hunt was just opened").read_plan = plan;
        }
        let applied = self.alerts.feeds.get_mut(&key).and_then(|feed| feed.applied.as_mut());
        if let Some(applied) = applied.filter(|applied| applied.version == version) {
            applied.version = next;
        }
        Ok(vec![Event::RulesetPut { ruleset: id, version: next, created: true }])
    }

    fn repeat_version(&mut self, id: RulesetId, by: Option<String>) -> RulesetVersion {
        let row = self.current_row(id).clone();
        let (number, units_carried) =
            (RulesetVersion(row.version.number.0 + 1), row.version.units_new + row.version.units_carried);
        let version = Version { number, put_at: self.now, units_new: 0, units_carried, by, ..row.version.clone() };
        self.versions.insert((id, number), VersionRow { version, ..row });
        self.attempts.retain(|(_, ruleset, _), _| *ruleset != id);
        number
    }
}
