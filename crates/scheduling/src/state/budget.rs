//! Applies the commands for read budgets, and finds the hunts that need one of them.

use std::{collections::BTreeMap, sync::Arc};

use types::{CorpusId, RulesetId, RulesetKey, RulesetVersion, Timestamp};

use super::{State, malformed, selects};
use crate::{BudgetChange, BudgetCommand, Corpus, Coverage, Event, ReadStage, Rejection, RulesetState};

/// Time after which deferred rules start even if the others have not finished.
const MAX_DEFERRAL_MS: u64 = 3_600_000;

impl State {
    /// Returns the corpora in which a ruleset is active, each with the ruleset's coverage. For a report or a query, that
    /// includes the corpora of a finished search, whose held rules can still be approved.
    pub fn hunted_corpora(&self, id: RulesetId) -> impl Iterator<Item = (CorpusId, &Corpus, &Coverage)> {
        let ruleset = self.ruleset(id);
        let ruleset = ruleset.filter(|it| it.state == RulesetState::Active || it.is_search());
        let hunted = self.corpora().filter(move |(_, corpus)| ruleset.is_some_and(|it| selects(it, corpus)));
        hunted.filter_map(move |(corpus_id, corpus)| Some((corpus_id, corpus, self.coverage(corpus_id, id)?)))
    }

    /// Returns the smaller of the budgets that a corpus and a ruleset's feed have, in bytes.
    pub fn read_budget(&self, corpus: &Corpus, ruleset: &RulesetKey) -> Option<u64> {
        let budgets = [corpus.spec.read_budget, self.feed(ruleset).and_then(|feed| feed.spec.read_budget)];
        budgets.into_iter().flatten().map(|budget| budget.bytes_of(corpus.bytes)).min()
    }

    /// Returns the hunts that wait for an estimate. Runs in O(hunts).
    pub fn estimates_due(&self) -> Vec<(CorpusId, RulesetId, RulesetVersion)> {
        let mut due = Vec::new();
        for (corpus, _) in self.corpora().filter(|(id, _)| self.is_schedulable(*id)) {
            for (ruleset, version, coverage) in self.active_hunts(corpus) {
                let is_due = coverage.read_plan(version).is_some_and(|plan| plan.stage == ReadStage::Estimating);
                due.extend(is_due.then_some((corpus, ruleset, version)));
            }
        }
        due
    }

    /// Returns a command for each ruleset whose deferred rules need wait no longer in any corpus. Runs in O(hunts), plus
    /// a few bitmap operations per hunt with such rules.
    pub fn resumptions_due(&self, now: Timestamp) -> Vec<BudgetCommand> {
        let mut due = BTreeMap::<_, bool>::new();
        for (id, corpus) in self.corpora().filter(|(id, _)| self.is_schedulable(*id)) {
            for (ruleset, version, coverage) in self.active_hunts(id) {
                let defers = coverage.read_plan(version).is_some_and(|plan| !plan.deferred.is_empty());
                let Some(hunt) = coverage.hunt(version).filter(|_| defers) else { continue };
                *due.entry((ruleset, version)).or_insert(true) &= hunt.started_at.plus_ms(MAX_DEFERRAL_MS) <= now
                    || coverage.pending(version, corpus).is_disjoint(&coverage.existing(corpus));
            }
        }
        let command = |(id, version)| {
            Some(BudgetCommand { key: self.ruleset(id)?.key.clone(), version, change: BudgetChange::Resume })
        };
        due.into_iter().filter(|(_, is_due)| *is_due).filter_map(|(hunt, _)| command(hunt)).collect()
    }

    pub(super) fn apply_budget(&mut self, command: BudgetCommand, events: &mut Vec<Event>) -> Result<(), Rejection> {
        command.check().map_err(malformed)?;
        let BudgetCommand { key, version, change } = command;
        let id = self.ruleset_id(&key).ok_or(Rejection::UnknownRuleset)?;
        let ruleset = self.ruleset(id).ok_or(Rejection::UnknownRuleset)?;
        let approves_search = ruleset.is_search() && matches!(change, BudgetChange::Approve { .. });
        if ruleset.current().number != version || (ruleset.state != RulesetState::Active && !approves_search) {
            return Err(Rejection::StaleVersion);
        }
        let BudgetChange::Decide { corpus, plan } = change else {
            return self.release_rules((id, &key), version, change, events);
        };
        let hunt = self.hunted_corpora(id).find(|(_, it, _)| it.key.name == corpus);
        let (corpus, _, coverage) = hunt.ok_or(Rejection::NotPending)?;
        let waiting = coverage.read_plan(version).filter(|plan| plan.stage == ReadStage::Estimating);
        let plan = Arc::new(waiting.ok_or(Rejection::NotPending)?.decided(version, *plan));
        self.coverage_mut(corpus, id).ok_or(Rejection::NotPending)?.set_read_plan(version, Some(plan));
        events.push(Event::RulesetPut { ruleset: id, version, created: false });
        Ok(())
    }

    /// Adds a version that runs the rules that `change` releases. All other hunts keep their plans.
    fn release_rules(
        &mut self,
        (id, key): (RulesetId, &RulesetKey),
        before: RulesetVersion,
        change: BudgetChange,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let (mut plans, mut releases_any) = (Vec::new(), false);
        for (corpus_id, corpus, coverage) in self.hunted_corpora(id) {
            let old = coverage.hunt(before).and_then(|hunt| hunt.read_plan.clone());
            let released = old.as_deref().and_then(|plan| plan.released(&change, &corpus.key.name));
            releases_any |= released.is_some();
            plans.push((corpus_id, released.map(Arc::new).or(old)));
        }
        if !releases_any {
            return Err(Rejection::NothingHeld);
        }
        let by = if let BudgetChange::Approve { by, .. } = change { Some(by) } else { None };
        let ruleset = self.rulesets.get_mut(&id).map(Arc::make_mut).ok_or(Rejection::UnknownRuleset)?;
        let version = ruleset.repeat_version(by, self.now);
        ruleset.state = RulesetState::Active; // an approval restarts the search of a report or a query
        self.reset_attempts(id);
        self.open_coverage();
        for (corpus, plan) in plans {
            if let Some(coverage) = self.coverage_mut(corpus, id) {
                coverage.set_read_plan(version, plan);
            }
        }
        self.keep_feed_revision(key, before, version);
        events.push(Event::RulesetPut { ruleset: id, version, created: true });
        Ok(())
    }
}
