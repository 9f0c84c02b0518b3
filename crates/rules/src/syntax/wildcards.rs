//! Finds libyara's wildcard rule sets, such as `any of (prefix*)`, which YARA-X lacks.

use std::ops::Range;

use crate::lexer::{Kind, Lexeme, Lexer};

/// `prefix*` in a set of rules.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Wildcard<'a> {
    pub(crate) prefix: &'a str,
    /// Range of the prefix and the star.
    pub(crate) range: Range<usize>,
}

pub(crate) fn has_rule_wildcards(text: &str) -> bool {
    !rule_wildcards(text).is_empty()
}

/// Returns the span of each prefix in a wildcard rule set, such as `foo` in `(foo*)`.
pub(crate) fn wildcard_prefixes(text: &str) -> Vec<Range<usize>> {
    rule_wildcards(text).iter().map(|Wildcard { prefix, range }| range.start..range.start + prefix.len()).collect()
}

/// Finds rule name wildcards, such as `a*` and `b*` in `any of (a*, b*)`. Only whole list items match, so a
/// multiplication such as `(a * 2)` does not.
pub(super) fn rule_wildcards(text: &str) -> Vec<Wildcard<'_>> {
    if !text.contains('*') {
        return Vec::new();
    }
    let mut window: [Option<Lexeme>; 3] = [const { None }; 3];
    let mut found = Vec::new();
    for after in Lexer::new(text) {
        if let [Some(before), Some(word), Some(star)] = &window
            && star.kind == Kind::Punct(b'*')
            && matches!(before.kind, Kind::Punct(b'(' | b','))
            && word.kind == Kind::Word
            && matches!(after.kind, Kind::Punct(b')' | b','))
        {
            found.push(Wildcard { prefix: &text[word.range.clone()], range: word.range.start..star.range.end });
        }
        window = [window[1].take(), window[2].take(), Some(after)];
    }
    found
}
