//! Warns about weak rules. A rule is weak if the prefilter can exclude almost no files for it.

use std::path::Path;

use anyhow::{Context as _, Result};
use rules::{Problem, Severity};
use serde::Serialize;

use crate::{
    render::{count, eprint_json, plural},
    report::notify,
};

/// Maximum number of rules named in the warning.
const MAX_NAMED_RULES: usize = 3;

/// The JSON form of the warning: the same fields as a compiler warning, plus the rule names.
#[derive(Serialize)]
struct JsonWarning<'u> {
    #[serde(flatten)]
    problem: Problem,
    rules: Vec<&'u str>,
}

/// Prints one warning about all weak rules to standard error. The warning suggests `explain_command` for details.
pub(super) fn warn(rules: &[String], path: &Path, explain_command: &str, json: bool) -> Result<()> {
    let rules: Vec<&str> = rules.iter().map(String::as_str).collect();
    if rules.is_empty() {
        return Ok(());
    }
    let message = message(&rules);
    if !json {
        notify(format!("warning: {message}; for details: {explain_command}"));
        return Ok(());
    }
    let problem = Problem {
        severity: Severity::Warning,
        message,
        file: path.display().to_string(),
        line: 1,
        column: 1,
        length: 1,
        label: String::new(),
        hint: Some(format!("for details: {explain_command}")),
        excerpt: String::new(),
        excerpt_column: 1,
    };
    let entry = serde_json::to_string(&JsonWarning { problem, rules }).context("failed to write a warning as JSON")?;
    eprint_json(&entry);
    Ok(())
}

/// Formats the first `MAX_NAMED_RULES` rule names, followed by the number of remaining rules.
pub(super) fn list(rules: &[&str]) -> String {
    let names = rules[..rules.len().min(MAX_NAMED_RULES)].join(", ");
    let more = if rules.len() > MAX_NAMED_RULES {
        format!(" and {} more", count((rules.len() - MAX_NAMED_RULES) as u64))
    } else {
        String::new()
    };
    format!("{names}{more}")
}

fn message(rules: &[&str]) -> String {
    let names = list(rules);
    let (run, its) = if rules.len() == 1 { ("runs", "its") } else { ("run", "their") };
    let rules = plural(rules.len() as u64, "rule");
    format!("{rules} {run} on nearly every file or program, because {its} preconditions are not selective: {names}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warning_names_first_rules_and_counts_the_rest() {
        assert!(message(&["a"]).starts_with("1 rule runs on nearly every file"));
        assert!(message(&["a", "b", "c"]).ends_with("selective: a, b, c"));
        assert!(message(&["a", "b", "c", "d", "e"]).ends_with("selective: a, b, c and 2 more"));
    }
}
