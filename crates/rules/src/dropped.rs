//! Records the statements that `--skip-invalid` drops, and removes them from a source.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use types::SkippedSource;

use crate::{LoadedSource, Problem, Severity, Statement, load::Expanded, statements};

/// The deliberately invalid condition of a placeholder rule. Placeholders stand in for the rules of a file that could
/// not be loaded.
pub const PLACEHOLDER: &str = "dragnet_file_left_out";

/// A dropped statement and the reason for dropping it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Dropped {
    /// Byte range in the source's text.
    pub range: Range<usize>,
    pub rule: Option<String>,
    /// Whether the whole source is dropped. If so, each of its rules also has a separate `Dropped` entry.
    pub whole_file: bool,
    pub problem: Problem,
}

/// The statements to drop from one source so that the rest compiles.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Skipped {
    pub dropped: Vec<Dropped>,
    /// Warnings for the remaining statements.
    pub warnings: Vec<Problem>,
}

impl Dropped {
    pub fn new(statement: &Statement<'_>, problem: Problem) -> Self {
        Self { range: statement.range.clone(), rule: statement.rule().map(str::to_owned), whole_file: false, problem }
    }

    /// Drops a statement, and reports the reason at the statement's start.
    pub fn with_reason(source: &LoadedSource, statement: &Statement<'_>, reason: impl Into<String>) -> Self {
        let head = statement.text.find(['{', '\n']).unwrap_or(statement.text.len());
        let start = statement.range.start;
        Self::new(statement, Problem::at(source, Severity::Error, reason, start..start + head))
    }
}

impl Skipped {
    /// Drops a whole source, for a problem that cannot be traced to a statement.
    pub fn whole_source(source: &LoadedSource, problem: Problem) -> Self {
        let whole = Dropped { range: 0..source.text.len(), rule: None, whole_file: true, problem };
        let rules = statements(&source.text).into_iter().filter(|statement| statement.rule().is_some());
        let rules = rules.map(|rule| Dropped::with_reason(source, &rule, "its file is skipped"));
        Self { dropped: [whole].into_iter().chain(rules).collect(), warnings: Vec::new() }
    }
}

/// Removes the invalid statements from a ruleset. If that leaves no rule, rejects it and returns every error.
///
/// `skipped` has the compiler's result for each of `sources`. `load_errors` are those of the files that
/// [`RuleLoader::valid_sources`](crate::RuleLoader::valid_sources) excluded. For `file_name`, see
/// [`LoadedSource::without`].
///
/// A ruleset without rules would replace the running version and end its findings, so it must not be the result of
/// errors. Sources that had neither rules nor errors are accepted, as they are when nothing may be skipped.
pub fn keep_valid(
    sources: &[LoadedSource],
    skipped: &[Skipped],
    load_errors: Vec<Problem>,
    file_name: impl Fn(&str) -> String,
) -> Result<Vec<LoadedSource>, Vec<Problem>> {
    let mut remaining = Vec::new();
    for (source, skipped) in sources.iter().zip(skipped) {
        remaining.push(source.without(&skipped.dropped, &file_name));
    }
    if remaining.iter().any(|source| source.rules().next().is_some()) {
        return Ok(remaining);
    }
    let mut errors = load_errors;
    errors.extend(skipped.iter().flat_map(|skipped| &skipped.dropped).map(|dropped| dropped.problem.clone()));
    if errors.is_empty() { Ok(remaining) } else { Err(errors) }
}

impl LoadedSource {
    /// Returns the source without the dropped parts. The remaining text keeps its file, line and column.
    ///
    /// Each part is recorded in a trailing [`SkippedSource`] comment, under the name that `file_name` returns for its
    /// path. Overlapping and invalid ranges are tolerated, because `dropped` comes from an untrusted sandboxed process.
    #[must_use]
    pub fn without(&self, dropped: &[Dropped], file_name: impl Fn(&str) -> String) -> Self {
        if dropped.is_empty() {
            return self.clone();
        }
        let mut ranges: Vec<_> = dropped.iter().map(|dropped| dropped.range.clone()).collect();
        ranges.sort_by_key(|range| range.start);
        let mut ranges = ranges.into_iter().peekable();
        let mut is_dropped = |at: usize| {
            while ranges.next_if(|range| range.end <= at).is_some() {}
            ranges.peek().is_some_and(|range| range.start <= at)
        };
        let mut rest = Expanded::with_files(self.files().map(str::to_owned).collect());
        for (start, text, file, number) in self.numbered_lines() {
            let blank = |(at, c): (usize, char)| if is_dropped(start + at) && c != '\n' { ' ' } else { c };
            let line: String = text.char_indices().map(blank).collect();
            if line == text || !line.trim().is_empty() {
                rest.push(&line, file, number);
            }
        }
        for Dropped { range: _, rule, whole_file, problem } in dropped {
            let skipped = problem.to_skipped_part(&file_name(&problem.file), rule.as_deref(), *whole_file);
            rest.push(&skipped.to_comment(), 0, problem.line);
        }
        rest.finish(self.namespace.clone())
    }
}

/// Returns the text that replaces a file that cannot be loaded. The text consists of a comment and one placeholder per
/// rule, with the original name and line number.
///
/// Placeholders are deliberately invalid, so rules that depend on them are dropped like the dependents of any invalid
/// rule.
pub(crate) fn placeholders(text: &str, skipped: &SkippedSource) -> String {
    let mut output = String::new();
    let mut done = 0;
    for statement in statements(text) {
        let crate::StatementKind::Rule { name, is_global } = statement.kind else { continue };
        output.extend(text[done..statement.range.start].matches('\n'));
        done = statement.range.start;
        let modifier = if is_global { "global " } else { "" };
        let name: String = name.chars().filter(|c| c.is_ascii_alphanumeric() || *c == '_').collect();
        output.push_str(&format!("{modifier}rule {name} {{ condition: {PLACEHOLDER} }} "));
    }
    if !output.is_empty() {
        output.push('\n');
    }
    output + &skipped.to_comment()
}
