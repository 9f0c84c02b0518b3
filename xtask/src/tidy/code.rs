//! Strips comments and literals from Rust source, so that a text search matches only code.

use std::iter::Peekable;
use std::str::Chars;

/// Returns `source` with comments removed and string and character literals emptied. Other newlines are kept.
///
/// Handles escapes, raw strings, nested comments and lifetimes such as `'a`.
pub(super) fn without_comments_and_literals(source: &str) -> String {
    let mut code = String::with_capacity(source.len());
    let mut rest = source.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '/' if rest.peek() == Some(&'/') => skip_line(&mut rest),
            '/' if rest.peek() == Some(&'*') => skip_block_comment(&mut rest),
            '"' => {
                skip_string(&mut rest);
                code.push_str("\"\"");
            }
            'r' if is_raw_string(&code, &rest) => {
                skip_raw_string(&mut rest);
                code.push_str("\"\"");
            }
            '\'' if is_character(&rest) => {
                skip_character(&mut rest);
                code.push_str("''");
            }
            _code => code.push(c),
        }
    }
    code
}

/// Splits `code` into words, including any `r#` prefix, and single punctuation characters.
pub(super) fn tokens(code: &str) -> Vec<&str> {
    let is_word = |c: char| c.is_alphanumeric() || c == '_' || c == '#';
    let mut tokens = Vec::new();
    let mut rest = code.trim_start();
    while let Some(first) = rest.chars().next() {
        let length = if is_word(first) { rest.find(|c| !is_word(c)).unwrap_or(rest.len()) } else { first.len_utf8() };
        let (token, after) = rest.split_at(length);
        tokens.push(token);
        rest = after.trim_start();
    }
    tokens
}

/// Skips one item, statement, field or member of a group, up to and including its `,`, `;` or closing brace.
pub(super) fn after_item<'c, 'a>(code: &'c [&'a str]) -> &'c [&'a str] {
    let mut nesting = 0;
    for (at, token) in code.iter().enumerate() {
        match (*token, nesting) {
            (")" | "]" | "}", 0) => return &code[at..],
            ("," | ";", 0) | ("}", 1) => return &code[at + 1..],
            ("(" | "[" | "{", _) => nesting += 1,
            (")" | "]" | "}", _) => nesting -= 1,
            _inside => {}
        }
    }
    &[]
}

fn skip_line(rest: &mut Peekable<Chars>) {
    while rest.next_if(|c| *c != '\n').is_some() {}
}

fn skip_block_comment(rest: &mut Peekable<Chars>) {
    let mut depth = 0;
    let mut previous = '/';
    for c in rest {
        match (previous, c) {
            ('/', '*') => (depth, previous) = (depth + 1, ' '), // ' ' keeps "/*/" from closing the comment
            ('*', '/') => (depth, previous) = (depth - 1, ' '),
            _inside => previous = c,
        }
        if depth == 0 {
            return;
        }
    }
}

fn skip_string(rest: &mut Peekable<Chars>) {
    while let Some(c) = rest.next() {
        match c {
            '\\' => _ = rest.next(),
            '"' => return,
            _inside => {}
        }
    }
}

/// Returns whether the `r` just read starts a raw string.
///
/// The whole prefix must be `r`, `br` or `cr`, followed by zero or more `#` characters and a quote. This excludes raw
/// identifiers such as `r#name`.
fn is_raw_string(before: &str, rest: &Peekable<Chars>) -> bool {
    let word: String = before.chars().rev().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    let stands_alone = matches!(word.as_str(), "" | "b" | "c");
    stands_alone && rest.clone().find(|c| *c != '#') == Some('"')
}

fn skip_raw_string(rest: &mut Peekable<Chars>) {
    let mut hashes = 0;
    while rest.next_if_eq(&'#').is_some() {
        hashes += 1;
    }
    rest.next(); // the opening quote
    while let Some(c) = rest.next() {
        if c == '"' && rest.clone().take_while(|c| *c == '#').count() >= hashes {
            rest.by_ref().take(hashes).for_each(drop);
            return;
        }
    }
}

/// Returns whether the quote just read starts a character literal rather than a lifetime.
fn is_character(rest: &Peekable<Chars>) -> bool {
    let mut ahead = rest.clone();
    match ahead.next() {
        Some('\\') => true,
        Some(_character) => ahead.next() == Some('\''),
        None => false,
    }
}

fn skip_character(rest: &mut Peekable<Chars>) {
    while let Some(c) = rest.next() {
        match c {
            '\\' => _ = rest.next(),
            '\'' => return,
            _inside => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::without_comments_and_literals as code;

    #[test]
    fn comments_vanish() {
        assert_eq!(code("a // mod b;\nc"), "a \nc");
        assert_eq!(code("a /* mod /* b */ ; */ c"), "a  c");
        assert_eq!(code("a /*/ mod b; */ c"), "a  c");
    }

    #[test]
    fn strings_become_empty() {
        assert_eq!(code(r#"f("mod a; \" // no comment", x)"#), r#"f("", x)"#);
        assert_eq!(code("f(r\"\\\", x)"), "f(\"\", x)");
        assert_eq!(code("f(r##\"mod \"# a;\"##, x)"), "f(\"\", x)");
        assert_eq!(code("f(br#\"mod a;\"#, x)"), "f(b\"\", x)");
    }

    #[test]
    fn characters_become_empty_and_lifetimes_stay() {
        assert_eq!(code(r"['{', '\'', '\u{7b}']"), "['', '', '']");
        assert_eq!(code("fn f<'a>(x: &'a str)"), "fn f<'a>(x: &'a str)");
    }

    #[test]
    fn words_that_end_in_r_and_raw_identifiers_are_code() {
        assert_eq!(code("for x in r#type"), "for x in r#type");
        assert_eq!(code(r#"bar"x""#), r#"bar"""#);
    }
}
