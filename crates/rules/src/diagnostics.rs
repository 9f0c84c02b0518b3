//! Errors and warnings in rules, rendered with their location and an annotated source line.

use std::ops::Range;

use annotate_snippets::{AnnotationKind, Group, Level, Origin, Renderer, Snippet};
use serde::{Deserialize, Serialize};
use types::SkippedSource;

use crate::{LoadedSource, unsafe_syntax};

/// Maximum number of problems reported.
pub const MAX_PROBLEMS: usize = 100;

/// Maximum number of characters shown from a long source line. The excerpt is centred on the problem's column.
const EXCERPT_CHARS: usize = 120;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    Error,
    Warning,
}

/// An error or warning in a ruleset, located in the original source file.
///
/// It includes an excerpt of the source, so it can be rendered without access to the file.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Problem {
    pub severity: Severity,
    pub message: String,
    /// The path of the file with the problem, as the user wrote it. For a problem in included text, this is the
    /// included file.
    pub file: String,
    /// Line number, starting at 1.
    pub line: usize,
    /// Column in characters, starting at 1.
    pub column: usize,
    /// Length in characters, within one line. A length of 0 means that the problem concerns the whole file, and no
    /// excerpt is shown.
    pub length: usize,
    /// A short label for the marked text.
    pub label: String,
    pub hint: Option<String>,
    /// The text of the source line. A long line is shortened to the part around `column`.
    pub excerpt: String,
    /// Column of the excerpt's first character.
    pub excerpt_column: usize,
}

impl Problem {
    /// Creates a problem at a byte range of the source's expanded text. The range is clipped to its first line.
    pub fn at(source: &LoadedSource, severity: Severity, message: impl Into<String>, span: Range<usize>) -> Self {
        let (number, line_start) = source.line_at(span.start);
        let origin = source.origin(number);
        let text = source.line(number);
        let from = floor_boundary(text, span.start - line_start);
        let to = floor_boundary(text, span.end.saturating_sub(line_start).max(from));
        let column = text[..from].chars().count() + 1;
        let length = text[from..to].chars().count().max(1);
        let (excerpt, excerpt_column) = excerpt(text, column);
        Self {
            severity,
            message: message.into(),
            file: origin.file.to_owned(),
            line: origin.line,
            column,
            length,
            label: String::new(),
            hint: None,
            excerpt,
            excerpt_column,
        }
    }

    /// Returns a record of a skipped file, with this problem as the reason. `file` is the file's name in the ruleset.
    pub fn to_skipped(&self, file: &str) -> SkippedSource {
        self.to_skipped_part(file, None, true)
    }

    /// Like [`Self::to_skipped`], but also for a rule or another statement.
    pub fn to_skipped_part(&self, file: &str, rule: Option<&str>, whole_file: bool) -> SkippedSource {
        // Truncate and sanitize the name, because the name of an invalid rule can be any text.
        const MAX_NAME_CHARS: usize = 128;
        let single_line = |text: &str| text.chars().map(|c| if c.is_control() { ' ' } else { c }).collect();
        let printable = |c: char| if c.is_ascii_graphic() && c != '"' { c } else { '?' };
        let rule = rule.map(|name| name.chars().take(MAX_NAME_CHARS).map(printable).collect());
        let (line, column, message) = (self.line, self.column, single_line(&self.message));
        let skipped = SkippedSource { file: single_line(file), line, column, message, rule, whole_file };
        // The message may quote text that must not reach libyara, even in a comment.
        if unsafe_syntax(&skipped.to_comment()).is_empty() {
            skipped
        } else {
            SkippedSource { message: "it does not compile".to_owned(), ..skipped }
        }
    }

    /// Creates a problem about a whole file. The message should name the file.
    pub fn for_file(file: &str, severity: Severity, message: impl Into<String>) -> Self {
        Self {
            severity,
            message: message.into(),
            file: file.to_owned(),
            line: 1,
            column: 1,
            length: 0,
            label: String::new(),
            hint: None,
            excerpt: String::new(),
            excerpt_column: 1,
        }
    }

    /// Applies `map` to each text field. `map` must convert each character independently.
    pub fn map_texts(mut self, map: impl Fn(&str) -> String) -> Self {
        for text in
            [&mut self.message, &mut self.file, &mut self.label, &mut self.excerpt].into_iter().chain(&mut self.hint)
        {
            *text = map(text);
        }
        self
    }

    pub fn with_label(mut self, label: impl Into<String>) -> Self {
        self.label = label.into();
        self
    }

    pub fn with_hint(mut self, hint: Option<String>) -> Self {
        self.hint = hint;
        self
    }
}

fn floor_boundary(text: &str, at: usize) -> usize {
    let at = at.min(text.len());
    (0..=at).rev().find(|&at| text.is_char_boundary(at)).unwrap_or(0)
}

/// Returns the part of a line to show, and the column of its first character.
fn excerpt(line: &str, column: usize) -> (String, usize) {
    // Fast path: a line has at most as many characters as bytes.
    if line.len() <= EXCERPT_CHARS {
        return (line.to_owned(), 1);
    }
    let skip = (column - 1).saturating_sub(EXCERPT_CHARS / 2);
    (line.chars().skip(skip).take(EXCERPT_CHARS).collect(), skip + 1)
}

/// Renders problems in the style of `rustc`. Non-empty output ends with a newline.
pub fn render(problems: &[Problem], color: bool) -> String {
    let renderer = if color { Renderer::styled() } else { Renderer::plain() };
    let renderer = renderer.term_width(160);
    problems.iter().map(|problem| renderer.render(&report(problem)) + "\n").collect::<Vec<_>>().join("\n")
}

fn report(problem: &Problem) -> Vec<Group<'_>> {
    let Problem { severity, message, file, line, column, length, label, hint, excerpt, excerpt_column } = problem;
    let level = match severity {
        Severity::Error => Level::ERROR,
        Severity::Warning => Level::WARNING,
    };
    if *length == 0 {
        let group = Group::with_title(level.primary_title(message.as_str()));
        return vec![match hint {
            Some(hint) => group.element(Level::HELP.message(hint.as_str())),
            None => group,
        }];
    }
    let mut marked = byte_range(excerpt, column - excerpt_column, *length);
    // A problem at the very end of a file has no character of its own to point at.
    marked.end = marked.end.max(marked.start);
    let mut annotation = AnnotationKind::Primary.span(marked);
    if !label.is_empty() {
        annotation = annotation.label(label.as_str());
    }
    let mut snippet = Snippet::source(excerpt.as_str()).line_start(*line).annotation(annotation);
    let mut group = Group::with_title(level.primary_title(message.as_str()));
    if *excerpt_column == 1 {
        snippet = snippet.path(file.as_str());
    } else {
        // Report the column in the full line, not in the excerpt.
        group = group.element(Origin::path(file.as_str()).line(*line).char_column(*column));
    }
    group = group.element(snippet);
    if let Some(hint) = hint {
        group = group.element(Level::HELP.message(hint.as_str()));
    }
    vec![group]
}

fn byte_range(text: &str, skip: usize, length: usize) -> Range<usize> {
    let byte_at = |chars: usize| text.char_indices().nth(chars).map_or(text.len(), |(at, _)| at);
    byte_at(skip)..byte_at(skip.saturating_add(length))
}
