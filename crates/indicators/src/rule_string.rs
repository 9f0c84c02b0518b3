//! Reads a string in a YARA rule that a document may have typeset or wrapped.
//!
//! A pattern whose bytes are uncertain is left invalid. A guess could compile and never match.

use crate::typography::{DASHES, ligature};

/// The characters that may delimit a string.
pub(crate) const QUOTES: [char; 5] = ['"', '“', '”', '„', '″'];
/// Maximum length of a wrapped string in a `meta` section.
const MAX_WRAPPED_BYTES: usize = 1024;

/// Returns the length of the string that starts `text` with the quote `open`, and its repaired form if it has one.
///
/// A string without an end takes the rest of its line.
pub(crate) fn read(text: &str, open: char, is_meta: bool) -> (usize, Option<String>) {
    let start = open.len_utf8();
    let rest = &text[start..];
    let Some((at, close)) = closing_quote(rest, open).or_else(|| is_meta.then(|| wrapped_end(rest)).flatten()) else {
        return (text.find('\n').unwrap_or(text.len()), None);
    };
    let (content, length) = (&rest[..at], start + at + close.len_utf8());
    let is_valid = (open, close) == ('"', '"') && !content.contains('\n');
    if is_valid || (!is_meta && content.contains(may_be_substituted)) {
        return (length, None);
    }
    let content = content.replace('\n', " ");
    let content = QUOTES.iter().fold(content, |content, quote| content.replace(&format!("\\{quote}"), "\\\""));
    (length, Some(format!("\"{content}\"")))
}

/// Finds the end of a string in its first line. One that starts with `"` may contain typographic quotes.
fn closing_quote(text: &str, open: char) -> Option<(usize, char)> {
    let (mut last, mut is_escaped) = (None, false);
    for (at, character) in text.char_indices().take_while(|(_, character)| *character != '\n') {
        if !is_escaped && QUOTES.contains(&character) {
            last = Some((at, character));
            if open != '"' || character == '"' {
                break;
            }
        }
        is_escaped = !is_escaped && character == '\\';
    }
    last
}

/// Finds the quote that ends a later line of the same section.
fn wrapped_end(text: &str) -> Option<(usize, char)> {
    let window = &text[..text.floor_char_boundary(MAX_WRAPPED_BYTES)];
    let (at, close) = window.char_indices().find(|(_, character)| QUOTES.contains(character))?;
    let ends_line = window[at + close.len_utf8()..].trim_start_matches(' ').starts_with('\n');
    (ends_line && !["strings:", "condition:"].iter().any(|section| window[..at].contains(section)))
        .then_some((at, close))
}

/// Returns whether the program that replaced a string's quotes may also have produced this character.
fn may_be_substituted(character: char) -> bool {
    matches!(character, '‘' | '’' | '′' | '—' | '…' | '×' | '\u{a0}')
        || DASHES.contains(&character)
        || ligature(character).is_some()
}
