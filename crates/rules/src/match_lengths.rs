//! Recognises the rules whose results may depend on how YARA-X searches for patterns.

use serde::{Deserialize, Serialize};

use crate::lexer::{Lexeme, Lexer};

/// The algorithm with which YARA-X searches for the atoms of a program.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum SearchMethod {
    /// Used for up to 64 atoms. Finds them in the order of their first bytes.
    Teddy,
    /// Finds atoms in the order of their last bytes.
    AhoCorasick,
}

/// Returns whether `text` has a regular expression or hex pattern of variable length, or a condition that reads the
/// length of a match, as in `!a` or `!a[2]`.
pub fn depends_on_search_method(text: &str) -> bool {
    if !text.contains("strings") {
        return false;
    }
    let (mut follows_equals, mut is_hex) = (false, false);
    Lexer::new(text).any(|Lexeme { kind: _, range }| {
        let (rest, token) = (&text.as_bytes()[range.start..], &text.as_bytes()[range]);
        let is_pattern = std::mem::replace(&mut follows_equals, token == b"=");
        is_hex = (is_hex && token != b"}") || (is_pattern && token == b"{");
        match rest {
            [b'/', ..] => is_pattern && token.iter().any(|byte| b"|?*+{".contains(byte)),
            [b'|' | b'-', ..] => is_hex,
            [b'!', b'=', after @ ..] => after.starts_with(b"="),
            _ => rest.starts_with(b"!"),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detects_variable_lengths_and_conditions_that_read_them() {
        for (pattern, condition, expected) in [
            ("/abcd|abc/", "$a", true),
            ("/ab.*?c/", "$a", true),
            ("{ 41 42 (43 44 | 43) }", "$a", true),
            ("{ 41 42 [1-4] 43 }", "$a", true),
            (r#""a" ascii wide"#, "!a == 2", true),
            (r#""a" ascii wide"#, "for any of them : (!==2)", true),
            ("/a[bc]d/", "$a and filename matches /a|b/", false),
            ("{ 41 ?? [4] 43 }", "$a and filesize - 1 != 2 | 4", false),
            (r#""a|b!" xor(1-2)"#, "$a", false),
        ] {
            let text = format!("rule r {{ strings: $a = {pattern} condition: {condition} }}");
            assert_eq!(depends_on_search_method(&text), expected, "{text}");
        }
    }
}
