//! Finds the rules that were written for THOR, and do not work with Dragnet's conventions. Uses only the lexer.

use std::ops::Range;

use types::{RulesetArtifact, RulesetSource};

use super::{Comparison, list_names, variable_spans};
use crate::{
    LoadedSource, Problem, Severity,
    lexer::{mentions, strip_quotes},
    outline,
};

/// Parts of the values that `filetype` has only under THOR's conventions.
const THOR_FILE_TYPES: [&str; 5] = ["ASP", "Base64", "LSASS", "PowerShell", "Python"];
const HINT: &str = "choose THOR's conventions for these rules, with --conventions thor or in the editor";

/// Returns the names of the rules with a condition that works only under THOR's conventions, in source order.
pub fn rules_needing_thor(sources: &[RulesetSource]) -> Vec<String> {
    sources.iter().flat_map(|source| find(&source.text)).map(|(rule, _)| rule).collect()
}

/// Returns a sentence that names the rules that need THOR's conventions, unless there are none or `artifact` has them.
pub fn thor_warning(artifact: &RulesetArtifact) -> Option<String> {
    if !artifact.conventions.is_default() {
        return None;
    }
    let rules = rules_needing_thor(&artifact.sources);
    (!rules.is_empty()).then(|| describe(&rules))
}

/// Returns one warning that names the rules that need THOR's conventions. It is located at the first of them.
pub fn thor_problem(sources: &[LoadedSource]) -> Option<Problem> {
    let mut first = None;
    let mut rules = Vec::new();
    for source in sources {
        for (rule, span) in find(&source.text) {
            first.get_or_insert((source, span));
            rules.push(rule);
        }
    }
    let (source, span) = first?;
    Some(Problem::at(source, Severity::Warning, describe(&rules), span).with_hint(Some(HINT.to_owned())))
}

fn describe(rules: &[String]) -> String {
    let subject = match rules.len() {
        1 => "1 rule expects".to_owned(),
        count => format!("{count} rules expect"),
    };
    format!(
        "{subject} Windows paths, directories or file types as THOR gives them, and can miss files or match the wrong \
         ones: {}",
        list_names(rules)
    )
}

/// Returns each affected rule of `text`, with the span of its first variable that needs THOR's value.
fn find(text: &str) -> Vec<(String, Range<usize>)> {
    if !mentions(text, &["filepath", "filetype"]) {
        return Vec::new();
    }
    let mut found = Vec::new();
    for rule in outline(text) {
        let rule_text = &text[rule.range.clone()];
        let spans = variable_spans(rule_text);
        let tests_name = spans.iter().any(|span| &rule_text[span.clone()] == "filename");
        let needs_thor = |span: &Range<usize>| {
            let comparison = Comparison::read(&rule_text[span.end..]);
            comparison.is_some_and(|comparison| expects_thor(&rule_text[span.clone()], &comparison, tests_name))
        };
        if let Some(span) = spans.into_iter().find(needs_thor) {
            found.push((rule.name, rule.range.start + span.start..rule.range.start + span.end));
        }
    }
    found
}

/// Returns whether a comparison of `variable` makes sense only with THOR's value. `tests_name` is whether the rule also
/// uses `filename`.
fn expects_thor(variable: &str, Comparison { operator, operand }: &Comparison<'_>, tests_name: bool) -> bool {
    match variable {
        "filetype" => THOR_FILE_TYPES.iter().any(|name| operand.contains(name)),
        // A class such as `[\\\/]` accepts both separators.
        "filepath" if *operator == "matches" => operand.contains(r"\\") && !operand.contains(r"\/"),
        "filepath" if operand.contains(r"\\") => true,
        "filepath" if matches!(*operator, "==" | "iequals" | "endswith" | "iendswith") && operand.starts_with('"') => {
            // A full path would make the test of the name redundant, so this is a directory.
            let last_component = strip_quotes(operand).rsplit('/').next().unwrap_or_default();
            last_component.is_empty() || (tests_name && !last_component.contains('.'))
        }
        _ => false,
    }
}
