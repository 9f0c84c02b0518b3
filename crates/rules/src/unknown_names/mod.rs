//! Makes the name of a file without one undefined, where it would otherwise be empty. Uses only the lexer.
//!
//! Neither engine lets a variable be undefined. Both also treat an undefined operand of `and` or `or`, and a rule with
//! an undefined condition, as false, so `not (filename == "a" or filename == "b")` would still match. Conditions are
//! therefore rewritten to use three-valued logic: a rule matches a nameless file only if it holds whatever the results of
//! its tests of the name.
//!
//! ```text
//! $a and not filename == "x"   ──►   (known and ($a and not filename == "x")) or (not known and ($a and not true))
//! ```
//!
//! A file with a name runs the original condition.

mod condition;

use std::collections::BTreeSet;

use types::{DisabledRules, RulesetSource};

use self::condition::{Condition, DependentRules, Goal, Reduced, twin_name};
use crate::{
    InternalVariable, RuleOutline,
    lexer::{Lexer, mentions},
    outline,
};

/// The variables that are unknown for a stream.
const VARIABLES: [&str; 3] = ["filename", "filepath", "extension"];

/// A rule whose result depends on the name of the file.
struct Dependent {
    rule: RuleOutline,
    /// The condition under which the rule certainly matches a nameless file.
    certain: Reduced,
    /// The condition under which it may match.
    possible: Reduced,
}

/// The rules of a ruleset for which it matters that a file has no name.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct NameDependence {
    /// The reported and the global rules that can match a nameless file only because its name is empty.
    pub misled: Vec<String>,
    /// The global rules that test the name. While one is undefined, no rule of its source matches.
    pub global: Vec<String>,
}

impl NameDependence {
    pub fn of(sources: &[RulesetSource], disabled: &DisabledRules) -> Self {
        let mut found = Self::default();
        for source in sources {
            for Dependent { rule, certain, .. } in dependents(&source.text) {
                if rule.is_global {
                    found.global.push(rule.name.clone());
                }
                let is_reported = !rule.is_private && !disabled.contains(&source.namespace, &rule.name);
                if certain.is_misled && (rule.is_global || is_reported) {
                    found.misled.push(rule.name);
                }
            }
        }
        found
    }
}

/// Returns `text` with conditions that treat an unknown name as undefined, or `None` if no rule tests the name.
pub(crate) fn guard_names(text: &str) -> Option<String> {
    let dependents = dependents(text);
    if dependents.is_empty() {
        return None;
    }
    // A negated reference to a rule needs a twin: a private copy that holds if the rule may match. Rules refer only to
    // earlier ones.
    let mut twins = BTreeSet::new();
    for (number, Dependent { certain, possible, .. }) in dependents.iter().enumerate().rev() {
        twins.extend(certain.twins.iter().copied());
        if twins.contains(&number) {
            twins.extend(possible.twins.iter().copied());
        }
    }
    let mut guarded = String::with_capacity(text.len());
    let mut done = 0;
    for (number, Dependent { rule, certain, possible }) in dependents.iter().enumerate() {
        let original = &text[rule.condition.clone()];
        guarded.push_str(&text[done..rule.condition.start]);
        guarded.push_str(&either(original, &certain.text));
        guarded.push('}');
        done = rule.range.end;
        if twins.contains(&number) {
            let header = &text[rule.range.start..rule.condition.start];
            let sections = Lexer::new(header).next_brace().map_or("", |brace| &header[brace.range.start..]);
            let condition = either(original, &possible.text);
            guarded.extend(["\nprivate rule ", &twin_name(&rule.name), " ", sections, &condition, "}"]);
        }
    }
    guarded.push_str(&text[done..]);
    Some(guarded)
}

/// Returns a condition that is `named` for a file with a name, and `nameless` otherwise.
fn either(named: &str, nameless: &str) -> String {
    let (known, name) = (InternalVariable::Known.name(), InternalVariable::NAME_IS_KNOWN);
    // The line feed ends a comment.
    format!(" ({known} == \"{name}\" and ({named}\n)) or ({known} != \"{name}\" and ({nameless})) ")
}

/// Returns the rules of `text` that test the name, directly or through other rules, in source order.
fn dependents(text: &str) -> Vec<Dependent> {
    if !mentions(text, &VARIABLES) {
        return Vec::new();
    }
    let rules = outline(text);
    // A rule with the name of a variable shadows it.
    let variables: Vec<&str> =
        VARIABLES.into_iter().filter(|name| rules.iter().all(|rule| rule.name != *name)).collect();
    let mut earlier = DependentRules::new();
    let mut dependents = Vec::new();
    for rule in rules {
        let Some(condition) = Condition::read(text, &rule, &variables, &earlier) else { continue };
        let certain = condition.reduce(Goal::Certain);
        let possible = condition.reduce(Goal::Possible);
        earlier.insert(rule.name.clone(), (dependents.len(), certain.is_misled));
        dependents.push(Dependent { rule, certain, possible });
    }
    dependents
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn declarations_after_a_prefix_operator_stay_together() {
        for prefix in ["not", "defined", "not defined"] {
            let text = format!("rule a {{ condition: {prefix} with x = filename, y = 1 : (y == 1) }}");
            assert_eq!(crate::syntax_problems(&text), []);
            let guarded = guard_names(&text).unwrap();
            assert_eq!(crate::syntax_problems(&guarded), [], "{guarded}");
        }
    }
}
