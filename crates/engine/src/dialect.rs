//! Replaces libyara's errors for YARA-X features with errors that name the feature.

use std::collections::BTreeSet;

use rules::{LoadedSource, Problem, Severity, Statement, YaraXFeature, statements, yara_x_feature};

/// Identifies the compile errors in one source that are caused by YARA-X features.
pub(crate) struct Dialect<'a> {
    source: &'a LoadedSource,
    statements: Vec<Statement<'a>>,
    /// The statements that are known to be written for YARA-X, by index.
    explained: BTreeSet<usize>,
}

pub(crate) enum Explanation {
    YaraX(Problem),
    /// The error is a consequence of another error that was already explained.
    Repeated,
    None,
}

impl<'a> Dialect<'a> {
    pub(crate) fn new(source: &'a LoadedSource) -> Self {
        Self { source, statements: statements(&source.text), explained: BTreeSet::new() }
    }

    /// Checks whether a YARA-X feature caused `error` at `line` of the source. libyara reports no column, so every
    /// statement on that line is checked.
    pub(crate) fn explain(&mut self, line: usize, error: &str) -> Explanation {
        let start = self.source.line_start(line);
        let end = start + self.source.line(line).len();
        let first = self.statements.partition_point(|statement| statement.range.end <= start);
        let last = self.statements.partition_point(|statement| statement.range.start <= end);
        for index in first..last {
            if self.explained.contains(&index) {
                continue;
            }
            let statement = &self.statements[index];
            let Some(YaraXFeature { description, span }) = yara_x_feature(statement.text, error) else { continue };
            let span = statement.range.start + span.start..statement.range.start + span.end;
            let message = format!("{description} is only available in YARA-X; Dragnet's engine is libyara");
            let hint = "rewrite the rule for YARA 4, or skip it with --skip-invalid (skipInvalid in a YaraRuleset)";
            let problem = Problem::at(self.source, Severity::Error, message, span);
            self.explained.insert(index);
            return Explanation::YaraX(problem.with_label("written for YARA-X").with_hint(Some(hint.to_owned())));
        }
        if first < last && (first..last).all(|index| self.explained.contains(&index)) {
            Explanation::Repeated
        } else {
            Explanation::None
        }
    }
}
