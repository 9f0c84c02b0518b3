//! Glob patterns for `KEYS`, `SCAN MATCH` and `CONFIG GET`: `*`, `?`, `[a-c]`, `[^a]`, and `\` to escape a special
//! character.

/// Returns whether all of `text` matches `pattern`, bytewise, with the semantics of Redis's `stringmatchlen`.
///
/// Runs in O(pattern × text). On a mismatch it backtracks only to the last `*`, because backtracking to an earlier `*`
/// cannot find any additional match. Recursive matching is a known denial-of-service risk for patterns with many stars.
pub fn glob_matches(pattern: &[u8], text: &[u8], ignore_case: bool) -> bool {
    let (mut p, mut t) = (0, 0);
    // The pattern offset after the last `*`, and the text offset where its match ends.
    let mut backtrack: Option<(usize, usize)> = None;
    while t < text.len() {
        if pattern.get(p) == Some(&b'*') {
            p += 1;
            backtrack = Some((p, t));
            continue;
        }
        match match_element(&pattern[p..], text[t], ignore_case) {
            Some(length) => (p, t) = (p + length, t + 1),
            None => match backtrack {
                Some((after_star, taken)) => {
                    (p, t) = (after_star, taken + 1);
                    backtrack = Some((after_star, t));
                }
                None => return false,
            },
        }
    }
    pattern[p..].iter().all(|byte| *byte == b'*')
}

/// Returns the part of `pattern` before the first special character. A scan of sorted keys can seek directly to this
/// prefix.
pub fn literal_prefix(pattern: &[u8]) -> &[u8] {
    let end = pattern.iter().position(|byte| matches!(byte, b'*' | b'?' | b'[' | b'\\')).unwrap_or(pattern.len());
    &pattern[..end]
}

/// Returns the length of the first element of `pattern`, or `None` if that element does not match `byte`.
fn match_element(pattern: &[u8], byte: u8, ignore_case: bool) -> Option<usize> {
    match pattern {
        [] => None,
        [b'?', ..] => Some(1),
        [b'[', class @ ..] => {
            let (matched, length) = match_class(class, byte, ignore_case);
            matched.then_some(1 + length)
        }
        [b'\\', literal, ..] => bytes_equal(*literal, byte, ignore_case).then_some(2),
        [literal, ..] => bytes_equal(*literal, byte, ignore_case).then_some(1),
    }
}

/// Matches `byte` against a character class, given without its `[`. Also returns the class's length, including the `]`
/// if there is one.
fn match_class(class: &[u8], byte: u8, ignore_case: bool) -> (bool, usize) {
    let negated = class.first() == Some(&b'^');
    let mut at = usize::from(negated);
    let mut matched = false;
    loop {
        match class[at..] {
            [] => break,
            [b'\\', literal, ..] => {
                matched |= literal == byte; // Redis always compares an escaped byte case-sensitively
                at += 2;
            }
            [b']', ..] => {
                at += 1;
                break;
            }
            [first, b'-', last, ..] => {
                let fold = |byte: u8| if ignore_case { byte.to_ascii_lowercase() } else { byte };
                let (low, high) = (first.min(last), first.max(last));
                matched |= (fold(low)..=fold(high)).contains(&fold(byte));
                at += 3;
            }
            [literal, ..] => {
                matched |= bytes_equal(literal, byte, ignore_case);
                at += 1;
            }
        }
    }
    (matched != negated, at)
}

fn bytes_equal(a: u8, b: u8, ignore_case: bool) -> bool {
    if ignore_case { a.eq_ignore_ascii_case(&b) } else { a == b }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(pattern: &str, text: &str) -> bool {
        glob_matches(pattern.as_bytes(), text.as_bytes(), false)
    }

    #[test]
    fn wildcards_match_bytes() {
        assert!(matches("*", "") && matches("*", "abc") && matches("a*c", "abbc") && matches("a*b*c", "aXbYbZc"));
        assert!(matches("h?llo", "hello") && !matches("h?llo", "hllo") && !matches("a*c", "abd") && !matches("", "a"));
        assert!(matches("**a**", "bab") && matches("", ""));
    }

    #[test]
    fn classes_match_bytes_and_ranges() {
        assert!(matches("h[ae]llo", "hallo") && !matches("h[ae]llo", "hillo"));
        assert!(matches("[a-c]x", "bx") && matches("[c-a]x", "bx") && !matches("[a-c]x", "dx"));
        assert!(matches("[^a]", "b") && !matches("[^a]", "a"));
        assert!(matches(r"[\]]", "]") && matches(r"[\-a]", "-"));
    }

    #[test]
    fn unterminated_class_extends_to_the_end_of_the_pattern() {
        assert!(matches("[ab", "b") && !matches("[ab", "c") && matches("[", "") == matches("[", "x"));
    }

    #[test]
    fn a_backslash_makes_the_next_byte_literal() {
        assert!(matches(r"a\*", "a*") && !matches(r"a\*", "ab") && matches(r"a\", r"a\"));
    }

    #[test]
    fn matches_case_insensitively_on_request() {
        assert!(glob_matches(b"MAX*[A-C]", b"maxmemory-b", true) && !glob_matches(b"MAX*", b"max", false));
    }

    #[test]
    fn many_stars_do_not_backtrack_exponentially() {
        let pattern = "a*".repeat(2_000) + "b";
        assert!(!matches(&pattern, &"a".repeat(60_000)));
    }

    #[test]
    fn literal_prefix_ends_at_the_first_wildcard() {
        assert_eq!(literal_prefix(b"user:12*"), b"user:12");
        assert_eq!(literal_prefix(b"*"), b"");
        assert_eq!(literal_prefix(b"plain"), b"plain");
    }
}
