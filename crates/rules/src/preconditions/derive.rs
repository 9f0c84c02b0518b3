//! Derives the preconditions of rules in parallel, reusing cached results where possible.

use serde::{Deserialize, Serialize};
use types::{Engine, FileTypeConstraint};

use super::{
    Analysis, Literal, Precondition, StepBudget,
    condition::{self, Scope},
    pattern::Pattern,
};
use crate::{analyzer::Memo, file_type, index::SourceIndex, parallel, syntax};

const KIND: &[u8] = b"precondition";

/// The precondition derived from one rule's condition. It does not include the preconditions of global rules.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Derived {
    pub(crate) precondition: Precondition,
    /// The literal table that `precondition` indexes into.
    pub(crate) literals: Vec<Literal>,
    /// Number of steps that the analysis took. Cache hits are charged these steps too, because the step budget limits
    /// the size of the preconditions as well as the analysis time.
    steps: usize,
}

/// A source, and the rules to derive preconditions for.
pub(crate) struct Request<'a> {
    text: &'a str,
    index: &'a SourceIndex,
    /// For each rule in the source, whether its precondition must be derived.
    is_needed: Vec<bool>,
}

impl<'a> Request<'a> {
    /// Creates a request to derive preconditions. It covers the rules at the `wanted` positions, the global rules, and
    /// all their dependencies.
    pub(crate) fn new(text: &'a str, index: &'a SourceIndex, wanted: impl Iterator<Item = usize>) -> Self {
        let mut is_needed: Vec<_> = index.rules.iter().map(|rule| rule.summary.is_global).collect();
        wanted.for_each(|position| is_needed[position] = true);
        for (position, rule) in index.rules.iter().enumerate().rev() {
            if is_needed[position] {
                rule.dependencies.iter().for_each(|dependency| is_needed[*dependency] = true);
            }
        }
        Self { text, index, is_needed }
    }

    fn needed(&self, has_dependencies: bool) -> impl Iterator<Item = usize> {
        let matches = move |position: &usize| self.index.rules[*position].dependencies.is_empty() != has_dependencies;
        (0..self.is_needed.len()).filter(|position| self.is_needed[*position]).filter(matches)
    }

    /// Derives the precondition of the rule at `position`. `earlier` must contain the results for the rule's
    /// dependencies.
    fn derive(&self, position: usize, earlier: &[Derived], budget: &StepBudget, memo: Memo<'_>) -> Derived {
        let key = &self.index.rules[position].key;
        let analysis = Analysis::new(budget);
        if let Some(cached) = memo.get(KIND, key).and_then(Derived::validated) {
            return if analysis.spend(cached.steps).is_some() { cached } else { Derived::default() };
        }
        let mut precondition = self.analyze(position, earlier, memo.engine, &analysis).unwrap_or_default();
        let steps = analysis.steps_spent();
        let literals = analysis.into_literals(&mut precondition);
        let derived = Derived { precondition, literals, steps };
        // Do not cache the result if the shared budget ran short, because a full budget might give a stronger
        // precondition.
        if !budget.has_run_short() {
            memo.insert(KIND, key, &derived);
        }
        derived
    }

    fn analyze(
        &self,
        position: usize,
        earlier: &[Derived],
        engine: Engine,
        analysis: &Analysis<'_>,
    ) -> Option<Precondition> {
        let Self { text, index, .. } = self;
        let indexed = &index.rules[position];
        let rule = syntax::parse(&text[index.statements[indexed.statement].clone()])?.into_rule()?;
        let patterns = Pattern::read(rule.patterns(), engine, analysis)?;
        // A rule may reference itself, directly or through a wildcard. Such a reference is always false.
        let is_earlier = |other: &usize| *other < position;
        let of_rule = |other: usize| earlier.get(other).map_or(Precondition::Always, |it| analysis.import(it));
        let constraints = file_type::Scope {
            engine,
            imported: &|module| index.import_before(module, indexed).is_some(),
            rule: &|_| FileTypeConstraint::Any,
            rules: &|_| vec![FileTypeConstraint::Any],
        };
        let scope = Scope {
            patterns: &patterns,
            rule: &|name| index.position(name).filter(is_earlier).map_or(Precondition::Always, of_rule),
            rules: &|prefix| index.members(prefix).filter(is_earlier).map(of_rule).collect(),
            loop_pattern: None,
            has_variables: false,
            constraints: &constraints,
            analysis,
        };
        Some(condition::analyze_condition(rule.condition(), scope))
    }
}

impl Derived {
    /// Returns this cached result if its literal indexes are valid. The check is needed because the cache may come from
    /// an untrusted compiled rules file.
    fn validated(mut self) -> Option<Self> {
        let mut is_valid = true;
        self.precondition.map_literals(&mut |literal| {
            is_valid &= (literal as usize) < self.literals.len();
            literal
        });
        is_valid.then_some(self)
    }
}

/// Derives the preconditions for all requests. Returns one list per request, with an entry for every rule in the
/// source. Rules that the request does not cover get `Derived::default()`.
pub(crate) fn derive_all(requests: &[Request<'_>], budget: &StepBudget, memo: Memo<'_>) -> Vec<Vec<Derived>> {
    let independent: Vec<(usize, usize)> = (requests.iter().enumerate())
        .flat_map(|(number, request)| request.needed(false).map(move |position| (number, position)))
        .collect();
    let results =
        parallel::map(&independent, |(number, position)| requests[*number].derive(*position, &[], budget, memo));

    let defaults = |request: &Request<'_>| request.is_needed.iter().map(|_| Derived::default()).collect();
    let mut all: Vec<Vec<Derived>> = requests.iter().map(defaults).collect();
    for ((number, position), derived) in independent.into_iter().zip(results) {
        all[number][position] = derived;
    }
    for (request, derived) in requests.iter().zip(&mut all) {
        for position in request.needed(true) {
            derived[position] = request.derive(position, derived, budget, memo);
        }
    }
    all
}
