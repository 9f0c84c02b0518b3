//! Finds where the statements of a valid source start and end, without tokenizing them.

use std::ops::Range;

use crate::lexer::{Kind, Lexer, has_unsafe_bytes};

/// Returns the byte range of each top-level statement, from its first token to its last.
///
/// Returns `None` if splitting already shows that the source is invalid. Otherwise the statements can be validated
/// separately: the source is valid if all of them are.
pub(crate) fn statement_ranges(text: &str) -> Option<Vec<Range<usize>>> {
    if has_unsafe_bytes(text) {
        return None;
    }
    let mut lexer = Lexer::new(text);
    let mut ranges: Vec<Range<usize>> = Vec::new();
    loop {
        let first = lexer.next();
        let gap = ranges.last().map_or(0, |last| last.end)..first.as_ref().map_or(text.len(), |it| it.range.start);
        if has_page_breaks(&text[gap]) {
            return None;
        }
        let Some(first) = first else { return lexer.is_closed().then_some(ranges) };
        let end = match &text[first.range.clone()] {
            "import" => lexer.next()?.range.end,
            "rule" | "private" | "global" => end_of_rule(&mut lexer)?,
            _ => return None,
        };
        ranges.push(first.range.start..end);
    }
}

fn end_of_rule(lexer: &mut Lexer<'_>) -> Option<usize> {
    let mut depth = 0_usize;
    loop {
        let brace = lexer.next_brace()?;
        depth = if brace.kind == Kind::Punct(b'{') { depth + 1 } else { depth.checked_sub(1)? };
        if depth == 0 {
            return Some(brace.range.end);
        }
    }
}

/// Returns whether `gap` has a form feed or vertical tab outside comments. Our lexer skips those characters, but
/// `yara-x-parser` rejects them. `gap` must consist of whitespace and comments.
fn has_page_breaks(gap: &str) -> bool {
    let mut lexer = Lexer::new(gap);
    gap.bytes().enumerate().any(|(at, byte)| matches!(byte, 0x0b | 0x0c) && lexer.advance_to(at))
}
