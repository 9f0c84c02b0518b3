//! The step budget and literal table for precondition analysis.

use std::{
    cell::{Cell, RefCell},
    mem,
    sync::atomic::{AtomicBool, AtomicUsize, Ordering},
};

use super::{
    Derived, LiteralTable,
    tree::{Literal, Precondition},
};

/// Maximum number of analysis steps per rule. A step examines one byte, token or name. Once the steps are spent, the
/// analysis adds nothing more to the rule's precondition.
const MAX_STEPS_PER_RULE: usize = 4_000_000;
/// Maximum number of analysis steps for a whole ruleset. This many steps take about 1 s. Ordinary rulesets use about 4%
/// of the limit, even at the maximum ruleset size.
const MAX_STEPS: usize = 500_000_000;
/// Number of analysis steps charged for each node of a precondition tree. Charging for nodes also limits the memory use
/// and evaluation cost of the trees.
const STEPS_PER_NODE: usize = 500;

/// Minimum number of consecutive known bytes that are worth searching for. Shorter sequences occur in every file.
pub(super) const MIN_KNOWN_BYTES: usize = 2;

/// The remaining step budget of a ruleset, shared between threads.
#[derive(Debug)]
pub(crate) struct StepBudget {
    left: AtomicUsize,
    has_run_short: AtomicBool,
}

impl StepBudget {
    pub(crate) fn new() -> Self {
        Self { left: AtomicUsize::new(MAX_STEPS), has_run_short: AtomicBool::new(false) }
    }

    /// Returns whether any rule got fewer than `MAX_STEPS_PER_RULE` steps because the budget was running out.
    pub(crate) fn has_run_short(&self) -> bool {
        self.has_run_short.load(Ordering::Relaxed)
    }

    /// Takes one rule's allowance of steps from the ruleset's budget, and returns the number of steps taken.
    fn take(&self) -> usize {
        let take = |left: usize| Some(left.saturating_sub(MAX_STEPS_PER_RULE));
        let (Ok(left) | Err(left)) = self.left.try_update(Ordering::Relaxed, Ordering::Relaxed, take);
        if left < MAX_STEPS_PER_RULE {
            self.has_run_short.store(true, Ordering::Relaxed);
        }
        left.min(MAX_STEPS_PER_RULE)
    }
}

/// The context for analyzing one rule. When it is dropped, any unused analysis steps go back to the ruleset's budget.
#[derive(Debug)]
pub(super) struct Analysis<'s> {
    budget: &'s StepBudget,
    granted_steps: usize,
    rule_steps: Cell<usize>,
    literals: RefCell<LiteralTable>,
}

impl<'s> Analysis<'s> {
    pub(super) fn new(budget: &'s StepBudget) -> Self {
        let granted_steps = budget.take();
        Self { budget, granted_steps, rule_steps: Cell::new(granted_steps), literals: RefCell::default() }
    }

    pub(super) fn steps_spent(&self) -> usize {
        self.granted_steps - self.rule_steps.get()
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

    pub(super) fn copy(&self, precondition: &Precondition) -> Precondition {
        // Check the budget first, because measuring a tree takes as long as copying it.
        if self.is_exhausted() {
            return Precondition::Always;
        }
        self.spend_nodes(precondition.size()).map_or(Precondition::Always, |()| precondition.clone())
    }

    /// Copies another rule's precondition for use in this rule. Adds the literals that it uses to this rule's literal
    /// table.
    pub(super) fn import(&self, other: &Derived) -> Precondition {
        let mut precondition = self.copy(&other.precondition);
        precondition.map_literals(&mut |literal| self.intern(other.literals[literal as usize].clone()));
        precondition
    }

    /// Returns a precondition that requires `literal` to occur in the file. Returns `Precondition::Always` if the
    /// literal is too short or the step budget is spent.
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
        self.literals.borrow_mut().intern(literal)
    }

    /// Ends the analysis and returns a list of the literals that `precondition` uses. Updates the literal indexes in
    /// `precondition` to refer to that list.
    pub(super) fn into_literals(self, precondition: &mut Precondition) -> Vec<Literal> {
        let mut all = self.literals.take().into_vec();
        let (mut used, mut numbers) = (Vec::with_capacity(all.len()), vec![None; all.len()]);
        precondition.map_literals(&mut |literal| {
            *numbers[literal as usize].get_or_insert_with(|| {
                used.push(mem::take(&mut all[literal as usize]));
                u32::try_from(used.len() - 1).expect("there are no more literals than before")
            })
        });
        used
    }
}

impl Drop for Analysis<'_> {
    fn drop(&mut self) {
        self.budget.left.fetch_add(self.rule_steps.get(), Ordering::Relaxed);
    }
}
