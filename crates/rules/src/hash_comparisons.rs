//! Finds comparisons of a hash with a text that it can never equal, such as a hash in upper case.

use std::ops::Range;

use crate::{
    SyntaxProblem,
    lexer::{Kind, Lexeme, Lexer, occurrences},
};

/// Maximum number of lexemes in the arguments of a call. The limit keeps the search linear.
const MAX_ARGUMENT_LEXEMES: usize = 256;

/// The form of a hash's text.
#[derive(Clone, Copy)]
enum Form {
    /// This many hexadecimal digits in lower case.
    Hex(usize),
    /// `T1` and 70 hexadecimal digits in upper case.
    Tlsh,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Operator {
    Equal,
    NotEqual,
    EqualIgnoringCase,
}

fn form_of_function(module: &str, function: &str) -> Option<Form> {
    Some(match (module, function) {
        ("hash", "md5")
        | ("pe", "imphash")
        | ("elf", "import_md5")
        | ("macho", "dylib_hash" | "entitlement_hash" | "export_hash" | "import_hash" | "symhash") => Form::Hex(32),
        ("hash", "sha1") | ("dex", "signature") => Form::Hex(40),
        ("hash", "sha256") | ("crx", "permhash") => Form::Hex(64),
        ("elf", "telfhash") => Form::Tlsh,
        _ => return None,
    })
}

/// Returns a problem for each text in `text` that is compared with a hash and cannot be one. Runs in linear time.
pub(crate) fn impossible_hash_comparisons(text: &str) -> Vec<SyntaxProblem> {
    let Some((_, mut lexer)) = occurrences(text, "condition").next() else { return Vec::new() };
    let mut problems = Vec::new();
    // The literal and the operator that precede the next operand, if any, with the offset at which that starts.
    let mut reversed: Option<(Range<usize>, Operator, usize)> = None;
    let mut follows_dot = false;
    while let Some(Lexeme { kind, range }) = lexer.next() {
        let mut rest = lexer.clone();
        if kind == Kind::Quoted {
            reversed = operator(text, &mut rest).zip(rest.next()).map(|(it, next)| (range, it, next.range.start));
        } else if kind == Kind::Word
            && let Some((name, form)) = hash_operand(text, range.clone(), follows_dot, &mut rest)
        {
            let before = reversed.take().filter(|(.., start)| *start == range.start).map(|(span, it, _)| (it, span));
            let mut after = || operator(text, &mut rest).zip(rest.next().filter(|it| it.kind == Kind::Quoted));
            let comparison = before.or_else(|| after().map(|(it, literal)| (it, literal.range)));
            problems.extend(comparison.and_then(|(it, span)| check(text, &name, form, it, span)));
        }
        follows_dot = kind == Kind::Punct(b'.');
    }
    problems
}

/// Reads an operand that starts with `word`. Returns its name and form if it is a hash.
fn hash_operand(text: &str, word: Range<usize>, is_field: bool, rest: &mut Lexer<'_>) -> Option<(String, Form)> {
    let word = &text[word];
    match (word, is_field) {
        ("md5", false) => return Some((word.to_owned(), Form::Hex(32))),
        ("thumbprint", true) => return Some((word.to_owned(), Form::Hex(40))),
        ("hash" | "pe" | "elf" | "macho" | "dex" | "crx", false) => {}
        _ => return None,
    }
    rest.next().filter(|dot| dot.kind == Kind::Punct(b'.'))?;
    let function = &text[rest.next()?.range];
    let form = form_of_function(word, function)?;
    rest.next().filter(|open| open.kind == Kind::Punct(b'('))?;
    let mut depth = 1;
    rest.by_ref().take(MAX_ARGUMENT_LEXEMES).find(|lexeme| {
        depth += i32::from(lexeme.kind == Kind::Punct(b'(')) - i32::from(lexeme.kind == Kind::Punct(b')'));
        depth == 0
    })?;
    Some((format!("{word}.{function}"), form))
}

fn operator(text: &str, rest: &mut Lexer<'_>) -> Option<Operator> {
    let operator = match &text[rest.next()?.range] {
        "iequals" => return Some(Operator::EqualIgnoringCase),
        "=" => Operator::Equal,
        "!" => Operator::NotEqual,
        _ => return None,
    };
    rest.next().filter(|second| second.kind == Kind::Punct(b'=')).map(|_| operator)
}

/// Checks the literal at `span`. An empty one tests whether there is a hash, and one with escapes is not decoded.
fn check(text: &str, name: &str, form: Form, operator: Operator, span: Range<usize>) -> Option<SyntaxProblem> {
    let literal = text[span.clone()].strip_prefix('"')?.strip_suffix('"')?;
    if literal.is_empty() || literal.contains(['\\', '"']) {
        return None;
    }
    let (prefix, digits, case, corrected) = match form {
        Form::Hex(digits) => ("", digits, "lower", literal.to_ascii_lowercase()),
        Form::Tlsh => ("T1", 70, "upper", literal.to_ascii_uppercase()),
    };
    let hex = corrected.strip_prefix(prefix).unwrap_or(&corrected);
    let (cause, hint) = if let Some(other) = hex.chars().find(|c| !c.is_ascii_hexdigit()) {
        (format!("has {other:?}, which is not a hex digit"), "keep only the hash's digits".to_owned())
    } else if corrected.len() != prefix.len() + digits || hex.len() != digits {
        let cause = format!("has the length {} instead of {}", corrected.len(), prefix.len() + digits);
        (cause, length_hint(name, hex.len()))
    } else if corrected != literal && operator != Operator::EqualIgnoringCase {
        (format!("is not in {case} case"), format!("write \"{corrected}\""))
    } else {
        return None;
    };
    let result = if operator == Operator::NotEqual { "is never false" } else { "can never match" };
    let message = format!("this comparison with `{name}` {result}, because the text {cause}");
    Some(SyntaxProblem { message, span, hint: Some(hint) })
}

fn length_hint(name: &str, digits: usize) -> String {
    match [(32, "md5"), (40, "sha1"), (64, "sha256")].into_iter().find(|(length, _)| *length == digits) {
        Some((_, function)) if name.starts_with("hash.") => format!("use `hash.{function}` for a hash of this length"),
        _ => "check that the hash is complete, and of the right kind".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the problems of a condition, in which `MD5`, `md5_` and `sha1_` stand for literals.
    fn problems(condition: &str) -> Vec<String> {
        let literals = [("MD5", "AB".repeat(16)), ("md5_", "ab".repeat(16)), ("sha1_", "ab".repeat(20))];
        let condition =
            literals.iter().fold(condition.to_owned(), |text, it| text.replace(it.0, &format!("{:?}", it.1)));
        let text = format!("rule r {{ meta: md5 = \"x\" hash = \"y\" condition: {condition} }}");
        let describe = |SyntaxProblem { message, span, hint }| {
            assert!(text[span].starts_with('"'));
            format!("{message}; {}", hint.unwrap())
        };
        impossible_hash_comparisons(&text).into_iter().map(describe).collect()
    }

    #[test]
    fn literals_that_cannot_be_the_hash_are_explained() {
        for (condition, expected) in [
            ("hash.md5(0, (filesize)) == MD5", "`hash.md5` can never match, because the text is not in lower case"),
            ("true and MD5 /* a */ ==\n pe.imphash()", "write \"abababababababababababababababab\""),
            ("md5 != MD5", "`md5` is never false"),
            ("hash.sha256(0, filesize) iequals sha1_", "the length 40 instead of 64; use `hash.sha1`"),
            ("pe.imphash() == sha1_", "instead of 32; check that the hash is complete"),
            ("pe.signatures[0].thumbprint == \"ab cd\"", "has ' ', which is not a hex digit"),
            ("hash.md5(hash.sha1(0, 1)) == \"é\"", "`hash.md5` can never match, because the text has 'é'"),
            (&format!("elf.telfhash() == \"t1{}\"", "0a".repeat(35)), "is not in upper case"),
            (&format!("elf.telfhash() == \"{}\"", "0A".repeat(35)), "has the length 70 instead of 72"),
        ] {
            let found = problems(condition);
            assert!(found.len() == 1 && found[0].contains(expected), "{condition}: {found:?}");
        }
    }

    #[test]
    fn possible_comparisons_and_other_text_are_ignored() {
        for condition in [
            "hash.md5(0, filesize) == md5_ or sha1_ == hash.sha1(0, filesize)",
            "pe.imphash() iequals MD5 or pe.imphash() != \"\" or pe.imphash() startswith \"ab\"",
            "MD5 == filename and pe.imphash() == md5_",
            "filename == MD5 // hash.md5(0, 1) == MD5\n",
            "other.md5 == MD5 or other.hash.md5(0, 1) == MD5",
            "hash.md5(0, 1) == \"\\x61\"",
            "hash.md5(0, 1",
        ] {
            assert_eq!(problems(condition), [""; 0], "{condition}");
        }
    }
}
