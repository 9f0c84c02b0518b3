//! Records of rules and files that a ruleset push skipped because they do not compile.
//!
//! Each record is a comment in the pushed sources. It is therefore stored with the affected ruleset version, and
//! changes only when the rules change. It has no effect on compiling or scanning.

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};

use crate::RulesetSource;

/// Prefix of the comment that records a skipped file, rule or statement.
///
/// It says "file" in all three cases, because older releases list only comments with this exact text. A marker at the
/// end of the comment identifies a rule or statement. Older releases show that marker as part of the error message.
const COMMENT_PREFIX: &str = "// This file is left out, as it does not compile.";
const RULE_MARKER: &str = "(only the rule ";
const STATEMENT_MARKER: &str = "(only this statement)";

/// A skipped rule, statement or file, and its first error.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct SkippedSource {
    /// Path relative to the ruleset's directory. Like the message, it contains no tabs or line breaks.
    pub file: String,
    /// Line number, starting at 1.
    pub line: usize,
    /// Column in characters, starting at 1.
    pub column: usize,
    pub message: String,
    /// The name of the rule. `None` for an import, for stray text, and for a whole file.
    pub rule: Option<String>,
    pub whole_file: bool,
}

/// Formats the record as `FILE:LINE:COLUMN: MESSAGE (rule NAME)`.
impl fmt::Display for SkippedSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { file, line, column, message, rule, whole_file: _ } = self;
        write!(f, "{file}:{line}:{column}: {message}")?;
        rule.iter().try_for_each(|rule| write!(f, " (rule {rule})"))
    }
}

impl SkippedSource {
    /// Formats this record as a comment line for a ruleset source.
    pub fn to_comment(&self) -> String {
        let Self { file, line, column, message, rule, whole_file } = self;
        let part = match (rule, whole_file) {
            (Some(rule), _) => format!("\t{RULE_MARKER}{rule})"),
            (None, false) => format!("\t{STATEMENT_MARKER}"),
            (None, true) => String::new(),
        };
        format!("{COMMENT_PREFIX}\t{file}\t{line}\t{column}\t{message}{part}\n")
    }

    /// Returns the records in `sources`, sorted by file and line.
    pub fn from_sources(sources: &[RulesetSource]) -> Vec<Self> {
        // A file that several others include is recorded in each of their sources.
        let lines = sources.iter().flat_map(|source| source.text.lines());
        lines.filter_map(Self::parse).collect::<BTreeSet<_>>().into_iter().collect()
    }

    fn parse(line: &str) -> Option<Self> {
        // After an include, a record is indented to the column of the text that it replaced.
        let mut parts = line.trim_start().strip_prefix(COMMENT_PREFIX)?.strip_prefix('\t')?.splitn(5, '\t');
        let mut next = || parts.next();
        let (file, line, column, message, part) = (next()?, next()?, next()?, next()?, next());
        Some(Self {
            file: file.to_owned(),
            line: line.parse().ok()?,
            column: column.parse().ok()?,
            message: message.to_owned(),
            rule: part.and_then(|part| part.strip_prefix(RULE_MARKER)?.strip_suffix(')')).map(str::to_owned),
            whole_file: part.is_none(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(file: &str) -> SkippedSource {
        let message = "it says \"no\": 4".into();
        SkippedSource { file: file.into(), line: 3, column: 14, message, rule: None, whole_file: true }
    }

    fn source(text: String) -> RulesetSource {
        RulesetSource { namespace: "n".into(), text }
    }

    #[test]
    fn parses_and_deduplicates_comments() {
        let sources = [
            source(format!(
                "rule a {{ condition: true }}\n  {}{}",
                file("b.yar").to_comment(),
                file("a b.yar").to_comment()
            )),
            source(file("b.yar").to_comment()),
            source("// This file is left out, as it does not compile.\nrule b { condition: true }".into()),
        ];
        assert_eq!(SkippedSource::from_sources(&sources), [file("a b.yar"), file("b.yar")]);
    }

    #[test]
    fn distinguishes_rules_statements_and_legacy_whole_files() {
        let statement = SkippedSource { whole_file: false, ..file("b.yar") };
        let rule = SkippedSource { rule: Some("r)".into()), ..statement.clone() };
        let earlier = "// This file is left out, as it does not compile.\ta.yar\t3\t14\tit says \"no\": 4\n";
        let sources = [source(format!("{earlier}{}{}", statement.to_comment(), rule.to_comment()))];
        assert_eq!(SkippedSource::from_sources(&sources), [file("a.yar"), statement, rule]);
    }
}
