//! The step budget and literal table for precondition analysis.

use std::{
    cell::{Cell, RefCell},
    collections::HashMap,
    mem,
    sync::atomic::{AtomicUsize, Ordering},
};

use super::tree::{Literal, Precondition};

/// Step budget per rule. A step examines one byte, word or name. Once the budget is spent, no further constraints are
/// derived.
const MAX_STEPS_PER_RULE: usize = 4_000_000;
/// Step budget for a whole ruleset, which takes about 1 s to spend. Ordinary rulesets use about 1% of the budget, even
/// at the maximum size.
const MAX_STEPS: usize = 500_000_000;
/// Steps charged per tree node. This also bounds the memory use and evaluation cost of the trees.
const STEPS_PER_NODE: usize = 500;

/// Minimum length of a useful run of known bytes. Shorter runs occur in every file.
pub(super) const MIN_KNOWN_BYTES: usize = 2;

/// The remaining step budget of a ruleset, shared between threads.
#[derive(Debug)]
pub(crate) struct StepBudget(AtomicUsize);

impl StepBudget {
    pub(crate) fn new() -> Self {
        Self(AtomicUsize::new(MAX_STEPS))
    }

    /// Refunds the previous rule's unused steps and returns the budget for the next rule.
    fn exchange(&self, unused: usize) -> usize {
        let left = self.0.fetch_add(unused, Ordering::Relaxed) + unused;
        let wanted = left.min(MAX_STEPS_PER_RULE);
        // If another thread took the steps first, this rule gets none.
        let taken = self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(wanted));
        if taken.is_ok() { wanted } else { 0 }
    }
}

/// The analysis context for one source.
#[derive(Debug)]
pub(crate) struct Analysis<'s> {
    budget: &'s StepBudget,
    rule_steps: Cell<usize>,
    literals: RefCell<HashMap<Literal, u32>>,
}

impl<'s> Analysis<'s> {
    pub(crate) fn new(budget: &'s StepBudget) -> Self {
        Self { budget, rule_steps: Cell::new(0), literals: RefCell::new(HashMap::new()) }
    }

    pub(crate) fn next_rule(&self) {
        self.rule_steps.set(self.budget.exchange(self.rule_steps.take()));
    }

    /// Spends `steps`. If too few are left, exhausts the rule's budget and returns `None`.
    pub(super) fn spend(&self, steps: usize) -> Option<()> {
        let left = self.rule_steps.get().checked_sub(steps);
        self.rule_steps.set(left.unwrap_or(0));
        left.map(|_| ())
    }

    /// Spends the steps for `nodes` tree nodes.
    pub(super) fn spend_nodes(&self, nodes: usize) -> Option<()> {
        self.spend(nodes.saturating_mul(STEPS_PER_NODE))
    }

    /// Returns whether the current rule has no steps left.
    pub(super) fn is_exhausted(&self) -> bool {
        self.rule_steps.get() == 0
    }

    pub(crate) fn copy(&self, precondition: &Precondition) -> Precondition {
        // Check the budget first, because measuring a tree takes as long as copying it.
        if self.is_exhausted() {
            return Precondition::Always;
        }
        self.spend_nodes(precondition.size()).map_or(Precondition::Always, |()| precondition.clone())
    }

    /// Returns a precondition that the file contains `literal`, or `Precondition::Always` if the literal is too short
    /// or the budget is spent.
    pub(super) fn contains(&self, literal: &Literal) -> Precondition {
        let literal = literal.trimmed();
        if literal.longest_known_run() < MIN_KNOWN_BYTES
            || self.spend_nodes(1).is_none()
            || self.spend(literal.len()).is_none()
        {
            return Precondition::Always;
        }
        Precondition::Contains(self.intern(literal))
    }

    pub(super) fn intern(&self, literal: Literal) -> u32 {
        let mut literals = self.literals.borrow_mut();
        let next = u32::try_from(literals.len()).expect("the step budget bounds the number of literals");
        *literals.entry(literal).or_insert(next)
    }

    /// Ends the analysis and returns the literals, indexed by number.
    pub(crate) fn into_literals(mut self) -> Vec<Literal> {
        let mut literals: Vec<_> = mem::take(self.literals.get_mut()).into_iter().collect();
        literals.sort_unstable_by_key(|(_, number)| *number);
        literals.into_iter().map(|(literal, _)| literal).collect()
    }
}

impl Drop for Analysis<'_> {
    fn drop(&mut self) {
        self.budget.0.fetch_add(self.rule_steps.get(), Ordering::Relaxed);
    }
}
