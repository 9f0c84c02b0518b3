//! Finds regular expressions that compile in both libyara and YARA-X, but match different text.

use crate::{
    SyntaxProblem,
    lexer::{Lexeme, Lexer, end_of_quoted},
};

/// A construct that the engines read differently.
#[derive(Clone, Copy)]
struct Difference {
    /// The construct's meaning in each engine. Continues a sentence that starts with the construct.
    meanings: &'static str,
    hint: &'static str,
}

const POSIX_CLASS: Difference = Difference {
    meanings: "starts a POSIX class in YARA-X, but is a list of characters in libyara",
    hint: "list the characters instead, as in `[0-9]`",
};
const NESTED_CLASS: Difference = Difference {
    meanings: "starts a nested class in YARA-X, but is a literal bracket in libyara",
    hint: "merge the classes into one, or write `\\[` for a bracket",
};
const SET_OPERATION: Difference = Difference {
    meanings: "in a class is a set operation in YARA-X, but not in libyara",
    hint: "list the characters instead, and put a backslash before a literal `&`, `-` or `~`",
};
const ANCHOR: Difference = Difference {
    meanings: "is an anchor in YARA-X, but a letter in libyara",
    hint: "write `^` or `$` for an anchor, or remove the backslash",
};
const CHARACTER_ESCAPE: Difference = Difference {
    meanings: "starts a character escape in YARA-X, but is a letter in libyara",
    hint: "write the byte in hexadecimal, as in `\\x0b`, or remove the backslash",
};
const WORD_BOUNDARY: Difference = Difference {
    meanings: "is one side of a word in YARA-X, but a word boundary and literal text in libyara",
    hint: "write `\\b` alone, or `\\{` for a brace",
};
const REPETITION: Difference = Difference {
    meanings: "is a repetition in only one of libyara and YARA-X, and literal text in the other",
    hint: "give a bound and use no spaces, as in `{2,}`, or write `\\{` for a brace",
};
const REPEATED_CHARACTER: Difference = Difference {
    meanings: "is repeated as a whole in YARA-X, but libyara repeats only its last byte",
    hint: "put the character in parentheses",
};

/// Returns the first construct in each regular expression of `text` that means something else in the other engine.
/// Runs in linear time.
pub(crate) fn ambiguous_patterns(text: &str) -> Vec<SyntaxProblem> {
    let problem = |Lexeme { range, .. }: Lexeme| {
        let token = &text[range.clone()];
        if !token.starts_with('/') || end_of_quoted(token.as_bytes(), 0).is_err() {
            return None;
        }
        let (at, length, Difference { meanings, hint }) = first_difference(&token[1..token.len() - 1])?;
        let span = range.start + 1 + at..range.start + 1 + at + length;
        let message = format!("`{}` {meanings}", &text[span.clone()]);
        Some(SyntaxProblem { message, span, hint: Some(hint.to_owned()) })
    };
    let mut lexer = Lexer::new(text);
    let slashes = memchr::memchr_iter(b'/', text.as_bytes());
    slashes.filter_map(|at| lexer.advance_to(at).then(|| lexer.next())?).filter_map(problem).collect()
}

/// Returns the offset, length and kind of the first difference in `expression`.
fn first_difference(expression: &str) -> Option<(usize, usize, Difference)> {
    // The number of open classes according to YARA-X, and the first difference inside them. It counts only if they are
    // closed, because YARA-X otherwise rejects the expression.
    let (mut depth, mut in_class) = (0_usize, None);
    let mut at = 0;
    while let Some(first) = expression[at..].chars().next() {
        let rest = &expression[at..];
        let found = if depth == 0 { outside_class(rest, first) } else { inside_class(rest) };
        in_class = in_class.or(found.map(|(length, difference)| (at, length, difference)));
        at += first.len_utf8();
        match first {
            '\\' => at += expression[at..].chars().next().map_or(0, char::len_utf8),
            '[' => {
                depth += 1;
                // A closing bracket at the start of a class is literal.
                at += ["[]", "[^]"].iter().find(|start| rest.starts_with(**start)).map_or(0, |start| start.len() - 1);
            }
            ']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if depth == 0 && in_class.is_some() {
            return in_class;
        }
    }
    None
}

/// Returns the length and kind of the difference at the start of `rest`, whose first character is `first`.
fn outside_class(rest: &str, first: char) -> Option<(usize, Difference)> {
    let boundaries = ["\\b{start}", "\\b{end}", "\\b{start-half}", "\\b{end-half}"];
    if let Some(boundary) = boundaries.iter().find(|boundary| rest.starts_with(**boundary)) {
        return Some((boundary.len(), WORD_BOUNDARY));
    }
    match rest.as_bytes() {
        [b'\\', b'A' | b'z', ..] => Some((2, ANCHOR)),
        [b'{', ..] => repetition(&rest[1..]),
        _ if first.is_ascii() => character_escape(rest),
        _ => {
            let is_repeated = matches!(
                rest.as_bytes()[first.len_utf8()..],
                [b'?' | b'*' | b'+', ..] | [b'{', b'0'..=b'9' | b',', ..]
            );
            is_repeated.then_some((first.len_utf8(), REPEATED_CHARACTER))
        }
    }
}

fn inside_class(rest: &str) -> Option<(usize, Difference)> {
    match rest.as_bytes() {
        [b'[', b':', ..] => Some((2, POSIX_CLASS)),
        [b'[', ..] => Some((1, NESTED_CLASS)),
        [b'&', b'&', ..] | [b'-', b'-', ..] | [b'~', b'~', ..] => Some((2, SET_OPERATION)),
        _ => character_escape(rest),
    }
}

fn character_escape(rest: &str) -> Option<(usize, Difference)> {
    let is_hex =
        |digits: &[u8], count: usize| digits.get(..count).is_some_and(|it| it.iter().all(u8::is_ascii_hexdigit));
    let is_escape = match rest.as_bytes() {
        [b'\\', b'v', ..] | [b'\\', b'u' | b'U', b'{', ..] => true,
        [b'\\', b'u', digits @ ..] => is_hex(digits, 4),
        [b'\\', b'U', digits @ ..] => is_hex(digits, 8),
        _ => false,
    };
    is_escape.then_some((2, CHARACTER_ESCAPE))
}

/// Checks the text after an opening brace. libyara allows spaces only around the comma. YARA-X allows them only around
/// a number, and needs at least one number.
fn repetition(after: &str) -> Option<(usize, Difference)> {
    let length = after.find(|c: char| !matches!(c, '0'..='9' | ' ' | ','))?;
    let inside = after[length..].starts_with('}').then(|| &after[..length])?;
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let is_number = |text: &str| !text.trim().is_empty() && is_digits(text.trim());
    let (in_libyara, in_yara_x) = match inside.split_once(',') {
        Some((low, high)) => (
            is_digits(low.trim_end()) && is_digits(high.trim_start()),
            if high.is_empty() { is_number(low) } else { is_digits(low.trim()) && is_number(high) },
        ),
        None => (!inside.is_empty() && is_digits(inside), is_number(inside)),
    };
    (in_libyara != in_yara_x).then_some((length + 2, REPETITION))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn constructs(pattern: &str) -> Vec<String> {
        let text = format!("rule r {{ strings: $a = {pattern} condition: $a }}");
        ambiguous_patterns(&text).into_iter().map(|problem| text[problem.span].to_owned()).collect()
    }

    #[test]
    fn finds_constructs_that_the_engines_read_differently() {
        for (pattern, construct) in [
            ("/abcd[[:digit:]]efg/", "[:"),
            ("/abcd[a[bc]]x/", "["),
            ("/[a-z&&b]/", "&&"),
            ("/[+--]/", "--"),
            ("\"a/b\" $b = /c/ $c = /* d */ /[e~~f]/", "~~"),
            (r"/\Aabc\z/", r"\A"),
            (r"/abc\z/i", r"\z"),
            (r"/a[\v]/", r"\v"),
            (r"/a\u0041/", r"\u"),
            (r"/\b{start}a/", r"\b{start}"),
            ("/ab{ 2}/", "{ 2}"),
            ("/ab{2, }/", "{2, }"),
            ("/ab{,}/", "{,}"),
            ("/abcé?d/", "é"),
        ] {
            assert_eq!(constructs(pattern), [construct], "{pattern}");
        }
    }

    #[test]
    fn ignores_other_patterns() {
        for pattern in [
            r"/a\\A\\z[\A\z]/",
            r"/[\[a\]][]a][^]a]--&&/",
            "/a[[]b/",
            "/a{2}b{2,}c{,3}d{2 , 3}e{x}é/",
            r"/\users/",
            r#""[[:digit:]]" // /\A/"#,
            "/\\A\n",
        ] {
            assert_eq!(constructs(pattern), [""; 0], "{pattern}");
        }
    }
}
