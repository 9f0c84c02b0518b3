//! Derives each rule's [`Precondition`]: a necessary condition for a file to match. The prefilter uses it to skip
//! rules.
//!
//! ```text
//! patterns ──pattern, regex──► bytes that every match contains ─┐
//! condition ──condition, value, modules──► required patterns and other tests ──► Precondition
//! ```
//!
//! A wrong precondition would cause false negatives, so the analysis recognises only forms whose behaviour was verified
//! in libyara's source. As in `file_type`, any other form implies no constraint, so the rule may run on every file. No
//! constraint is derived after the step budget is spent, either. Without that budget, analysing a long loop over
//! thousands of patterns could take hours.
//!
//! Preconditions are always derived from the sources by the program that uses them, never accepted from a client.

mod budget;
mod condition;
mod display;
mod modules;
mod outline;
mod pattern;
mod regex;
mod tree;
mod value;

use std::collections::BTreeMap;

use types::FileTypeConstraint;

use crate::{
    file_type,
    split::members,
    syntax::{self, Item, Rule},
};

pub(crate) use budget::{Analysis, StepBudget};
use condition::Scope;
use pattern::Pattern;

pub use display::PreconditionDisplay;
pub use outline::Requirement;
pub(crate) use outline::outline;
pub use tree::{Literal, Piece, Precondition, TextVariable};
pub use value::{Comparison, Operator, Test, Value};

/// Returns a source's rules in order, with their preconditions, or `None` if the source cannot be analysed.
pub(crate) fn analyze_source<'a>(text: &'a str, analysis: &Analysis<'_>) -> Option<Vec<(Rule<'a>, Precondition)>> {
    analysis.next_rule();
    let items = syntax::parse(text)?;
    let mut rules: Vec<(Rule<'a>, Precondition)> = Vec::new();
    let mut earlier: BTreeMap<&str, usize> = BTreeMap::new();
    let mut imported: Vec<&str> = Vec::new();
    for item in items {
        let rule = match item {
            Item::Import { module, .. } => {
                imported.push(module);
                continue;
            }
            Item::Rule(rule) => rule,
        };
        analysis.next_rule();
        let precondition = analyze_rule(&rule, &rules, &earlier, &imported, analysis);
        if earlier.insert(rule.name, rules.len()).is_some() {
            return None;
        }
        rules.push((rule, precondition));
    }
    // A rule matches only where every global rule of its source does.
    let globals: Vec<_> =
        rules.iter().filter(|(rule, _)| rule.global).map(|(_, precondition)| precondition.clone()).collect();
    if !globals.is_empty() {
        for (_, precondition) in &mut rules {
            analysis.next_rule();
            let own = std::mem::take(precondition);
            // Omitting a precondition is safe: it only lets more files through.
            let affordable = globals.iter().take_while(|_| !analysis.is_exhausted());
            *precondition = Precondition::all(affordable.map(|global| analysis.copy(global)).chain([own]));
        }
    }
    Some(rules)
}

/// Returns the precondition for at least one of several rules to match.
pub(crate) fn any_of<'n>(
    preconditions: impl Iterator<Item = &'n Precondition>,
    analysis: &Analysis<'_>,
) -> Precondition {
    analysis.next_rule();
    Precondition::one_of(preconditions.map(|precondition| analysis.copy(precondition)))
}

fn analyze_rule(
    rule: &Rule<'_>,
    rules: &[(Rule<'_>, Precondition)],
    earlier: &BTreeMap<&str, usize>,
    imported: &[&str],
    analysis: &Analysis<'_>,
) -> Precondition {
    let Some(patterns) = Pattern::read(&rule.patterns, analysis) else { return Precondition::Always };
    let precondition = |index: usize| analysis.copy(&rules[index].1);
    let constraints = file_type::Scope {
        imported: &|module| imported.contains(&module),
        rule: &|_| FileTypeConstraint::Any,
        rules: &|_| vec![FileTypeConstraint::Any],
    };
    let scope = Scope {
        patterns: &patterns,
        rule: &|name| earlier.get(name).map_or(Precondition::Always, |index| precondition(*index)),
        // The rule may be a member of its own set, but it is false there.
        rules: &|prefix| members(prefix, earlier).map(|(_, index)| precondition(index)).collect(),
        loop_pattern: None,
        has_variables: false,
        constraints: &constraints,
        analysis,
    };
    condition::analyze_condition(&rule.condition, scope)
}

/// Parses an integer literal such as `0x5a4d`, `0o17` or `100KB`.
fn number(text: &str) -> Option<i64> {
    let digits = |text: &str, radix| i64::from_str_radix(text, radix).ok();
    if let Some(text) = text.strip_prefix("0x") {
        digits(text, 16)
    } else if let Some(text) = text.strip_prefix("0o") {
        digits(text, 8)
    } else if let Some(text) = text.strip_suffix("KB") {
        digits(text, 10)?.checked_mul(1 << 10)
    } else if let Some(text) = text.strip_suffix("MB") {
        digits(text, 10)?.checked_mul(1 << 20)
    } else {
        digits(text, 10)
    }
}
