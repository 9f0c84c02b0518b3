//! Read budgets: the rules that a hunt runs on the existing files of its corpus, and the commands that release others.
//!
//! If a budget applies, a hunt starts without those files. A worker estimates its cost, and the leader commits the
//! resulting [`ReadPlan`]. That plan never changes, so each result's version tells which rules the result lacks.
//! Releasing rules therefore adds a version with the same sources, as enabling a disabled rule does.

use serde::{Deserialize, Serialize};
use types::{Digest, MAX_WITHHELD_RULES, Name, ReadEstimate, RulesetKey, RulesetVersion};

use crate::triage::check_user;

/// The log format that introduced read budgets.
pub const READ_BUDGET_FORMAT: u32 = 13;

/// The rules of one version that run on the existing files of one corpus. New files get all rules.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadPlan {
    pub stage: ReadStage,
    /// The cost of the new rules that are not held.
    pub estimate: ReadEstimate,
    /// The cost of the held rules.
    pub held_estimate: ReadEstimate,
    /// The budget at the time of the estimate.
    pub budget_bytes: Option<u64>,
    /// The rules that wait for approval. Until the estimate is ready, these are the previous version's.
    pub held: Vec<WithheldRule>,
    /// The rules that start by themselves once the others have finished.
    pub deferred: Vec<WithheldRule>,
    /// The first version that had all these rules. A complete result of it or a later version needs none of them again.
    /// The state sets it.
    pub withheld_since: RulesetVersion,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadStage {
    /// The existing files wait for the estimate.
    #[default]
    Estimating,
    /// The existing files are scanned without the held and deferred rules.
    Running,
    /// The existing files wait for approval, because no rule fits the budget or too many exceed it.
    Held,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WithheldRule {
    pub namespace: String,
    pub rule: String,
    pub unit: Digest,
    /// The bytes that the rule alone would read.
    pub bytes: u64,
    /// The other namespaces in which the version has a rule of this name, or `None` if the plan has no room for them.
    /// A plan lists at most [`MAX_WITHHELD_RULES`] in total.
    pub namesakes: Option<Vec<String>>,
}

/// A change to the read plans of a ruleset. It is rejected unless the ruleset is active at `version`. An approval is
/// also accepted for a report or a query whose search is finished.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetCommand {
    pub key: RulesetKey,
    pub version: RulesetVersion,
    pub change: BudgetChange,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BudgetChange {
    /// Sets the plan of a hunt that waits for its estimate.
    Decide { corpus: Name, plan: Box<ReadPlan> },
    /// Adds a version that runs all rules in one corpus, or in all. This also ends the wait for an estimate.
    Approve { corpus: Option<Name>, by: String },
    /// Adds a version that runs the deferred rules.
    Resume,
}

impl ReadPlan {
    /// Returns whether a curator's approval would let more rules run.
    pub fn needs_approval(&self) -> bool {
        self.stage != ReadStage::Running || !self.held.is_empty()
    }

    /// Returns the rules that scans of existing files skip.
    pub fn withheld(&self) -> impl Iterator<Item = &WithheldRule> {
        self.held.iter().chain(&self.deferred).filter(|_| self.stage == ReadStage::Running)
    }

    /// Returns the plan with which the hunt of `version` starts, given that of the previous hunt.
    pub(crate) fn estimating(version: RulesetVersion, previous: Option<&Self>) -> Self {
        Self {
            held: previous.map(|it| it.held.clone()).unwrap_or_default(),
            withheld_since: previous.map_or(version, |it| it.withheld_since),
            ..Self::default()
        }
    }

    /// Returns the plan that replaces this one, of the hunt of `version`, when the estimate is ready.
    pub(crate) fn decided(&self, version: RulesetVersion, plan: Self) -> Self {
        let is_inherited = |rule: &WithheldRule| self.held.iter().any(|it| it.unit == rule.unit);
        let adds_rules = !plan.deferred.is_empty() || !plan.held.iter().all(is_inherited);
        Self { withheld_since: if adds_rules { version } else { self.withheld_since }, ..plan }
    }

    /// Returns the plan for the next version, if `change` releases any of this plan's rules in `corpus`.
    pub(crate) fn released(&self, change: &BudgetChange, corpus: &Name) -> Option<Self> {
        match change {
            BudgetChange::Approve { corpus: wanted, .. } => {
                let is_approved = self.needs_approval() && wanted.as_ref().is_none_or(|it| it == corpus);
                let (stage, estimate) = (ReadStage::Running, self.held_estimate);
                is_approved.then(|| Self { stage, estimate, budget_bytes: self.budget_bytes, ..Self::default() })
            }
            BudgetChange::Resume => (!self.deferred.is_empty()).then(|| Self { deferred: Vec::new(), ..self.clone() }),
            BudgetChange::Decide { .. } => None,
        }
    }

    fn namesakes(&self) -> impl Iterator<Item = &String> {
        self.held.iter().chain(&self.deferred).flat_map(|rule| rule.namesakes.iter().flatten())
    }

    pub(crate) fn check(&self) -> Result<(), &'static str> {
        let is_bounded = (self.held.len() + self.deferred.len()).max(self.namesakes().count()) <= MAX_WITHHELD_RULES;
        is_bounded.then_some(()).ok_or("a read plan withholds too many rules")
    }
}

impl BudgetCommand {
    /// Checks the form and size of the command's fields.
    pub(crate) fn check(&self) -> Result<(), String> {
        match &self.change {
            BudgetChange::Decide { plan, .. } if plan.stage == ReadStage::Estimating => {
                Err("a read plan has no estimate".to_owned())
            }
            BudgetChange::Decide { plan, .. } => Ok(plan.check()?),
            BudgetChange::Approve { by, .. } => check_user(by),
            BudgetChange::Resume => Ok(()),
        }
    }
}
