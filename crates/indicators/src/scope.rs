//! Tracks whether the reader is in a part of a document that lists indicators.
//!
//! Reports also list harmless files, such as the processes that malware ends, so a row alone proves little. A scope
//! begins at the start of a file and at each heading for indicators. It outlasts an introduction, but not a chapter.

use std::{borrow::Cow, mem};

use crate::{Placement, prose::count_words};

/// Number of lines of prose that end a scope.
const PROSE_LINES: usize = 5;
/// Minimum number of words in a line of prose.
const PROSE_WORDS: usize = 8;
/// Number of words that count as a line in a paragraph that is not wrapped.
const WORDS_PER_LINE: usize = 16;
const MAX_HEADING_WORDS: usize = 6;
const HEADING_WORDS: [&str; 4] = ["indicator", "ioc", "filename", "file_name"];
/// The first words of the headings that follow the indicators of a report.
const CLOSING_WORDS: [&str; 6] = ["about", "bibliography", "contact", "endnote", "reference", "source"];

#[derive(Default)]
pub(crate) struct Scope {
    has_heading: bool,
    /// Number of lines of prose since the scope began.
    prose_lines: usize,
    /// Whether the previous line ended in the middle of a sentence.
    is_in_sentence: bool,
    /// Whether any file had prose.
    pub(crate) has_prose: bool,
}

impl Scope {
    /// Begins a scope, at a heading or at the start of a file.
    pub(crate) fn begin(&mut self, has_heading: bool) {
        *self = Self { has_heading, has_prose: self.has_prose, ..Self::default() };
    }

    pub(crate) fn end_paragraph(&mut self) {
        self.is_in_sentence = false;
    }

    /// Takes a text that may be a heading, or the name of a column or a field.
    pub(crate) fn add_heading(&mut self, text: &str) {
        if announces_indicators(text) {
            self.begin(true);
        }
    }

    /// Takes a line without values that may be the heading of the references or of the publisher's details.
    pub(crate) fn add_closing(&mut self, title: &str) {
        let first = title.split_whitespace().find(|word| word.contains(char::is_alphabetic)).unwrap_or_default();
        self.has_heading &= !is_any(first, &CLOSING_WORDS) || announces_indicators(title);
    }

    /// Takes a line of text, and returns the placement of its values. `is_row` says whether it looks like a row.
    pub(crate) fn add_line(&mut self, line: &str, is_row: bool) -> Placement {
        let line = line.trim();
        let continues = mem::take(&mut self.is_in_sentence)
            && !line.contains('\t')
            && (line.ends_with(['.', ',']) || (line.starts_with(char::is_lowercase) && count_words(line) > 0));
        if !continues {
            let name = line.split(':').next().unwrap_or_default();
            name.split(['\t', '|']).for_each(|cell| self.add_heading(cell));
            if is_row {
                return self.placement();
            }
        }
        let words = line.split('\t').map(count_words).max().unwrap_or(0);
        if words >= PROSE_WORDS {
            self.prose_lines += (words / WORDS_PER_LINE).max(1);
            (self.has_prose, self.is_in_sentence) = (true, !line.ends_with(['.', ':', '!', '?', '。', '：']));
        } else if !continues {
            // As in `Appendix B: Indicators`.
            self.add_heading(line.rsplit(':').next().unwrap_or_default());
        }
        Placement::Prose
    }

    /// Takes the cells of a row, which may be a header if it has no values, and otherwise a field and its value.
    pub(crate) fn add_cells(&mut self, cells: &[Cow<'_, str>], has_values: bool) {
        self.end_paragraph();
        cells.iter().take(if has_values { 1 } else { cells.len() }).for_each(|cell| self.add_heading(cell));
    }

    /// Returns whether a line that fits a table is rather a sentence with the same number of commas.
    pub(crate) fn is_sentence_with_commas(&self, line: &str) -> bool {
        self.prose_lines > 0
            && line.contains(", ")
            && !line.contains(['\t', '|', '"'])
            && count_words(line) >= PROSE_WORDS
    }

    /// Returns the placement of a row at the current position.
    pub(crate) fn placement(&self) -> Placement {
        match (self.prose_lines < PROSE_LINES, self.has_heading) {
            (false, _) => Placement::Prose,
            (true, false) => Placement::List,
            (true, true) => Placement::Declared,
        }
    }
}

/// Returns whether `text` is a short heading that says indicator, IOC or file name.
pub(crate) fn announces_indicators(text: &str) -> bool {
    let words = || text.split_whitespace();
    let is_file_name = |(first, second): (&str, &str)| is_any(first, &["file"]) && is_any(second, &["name"]);
    // A table of contents has rows of dots.
    let is_heading = words().nth(MAX_HEADING_WORDS).is_none() && !text.ends_with('.') && !text.contains("..");
    is_heading && (words().any(|word| is_any(word, &HEADING_WORDS)) || words().zip(words().skip(1)).any(is_file_name))
}

/// Returns whether `word` is one of `nouns` or its plural, whatever its case and the punctuation around it.
fn is_any(word: &str, nouns: &[&str]) -> bool {
    let word = word.trim_matches(|it: char| !it.is_alphanumeric());
    let singular = word.trim_end_matches(['s', 'S']).trim_end_matches(['(', '\'', '’']);
    nouns.iter().any(|noun| singular.eq_ignore_ascii_case(noun))
}
