//! Reads the positive assertions in the `yara-x` crate's own tests, from the source that Cargo has unpacked.

use std::{env, fs, path::PathBuf};

/// The macros that assert a match, and the text around their first argument that makes it a rule.
const MACROS: [(&str, &str, &str); 4] = [
    ("condition_true!(", "rule t { condition: ", " }"),
    ("rule_true!(", "", ""),
    ("pattern_true!(", "rule t { strings: $a = ", " condition: $a }"),
    ("pattern_match!(", "rule t { strings: $a = ", " condition: $a }"),
];

/// Returns rule texts, each with bytes that it matches, or `None` if the source is not found. Skips assertions whose
/// arguments are computed, and those that need the crate's test modules.
pub(crate) fn read() -> Option<Vec<(String, Vec<u8>)>> {
    let home = env::var_os("CARGO_HOME").map(PathBuf::from).or_else(|| Some(env::home_dir()?.join(".cargo")))?;
    let file = format!("yara-x-{}/src/tests/mod.rs", yara_x::VERSION);
    let mut registries = fs::read_dir(home.join("registry/src")).ok()?.flatten();
    let text = registries.find_map(|registry| fs::read_to_string(registry.path().join(&file)).ok())?;
    let mut cases = Vec::new();
    for (name, prefix, suffix) in MACROS {
        for (start, _) in text.match_indices(name) {
            let (before, after) = (&text[..start], &text[start + name.len()..]);
            // Anything else before the name, such as `//`, means that this is not a statement.
            if before.trim_end_matches(' ').ends_with('\n')
                && let Some((argument, bytes)) = arguments(before, after)
                && !argument.contains("test_proto")
            {
                cases.push((format!("{prefix}{argument}{suffix}"), bytes));
            }
        }
    }
    Some(cases)
}

/// Parses the first two arguments of a macro, given the source before its name and after its opening parenthesis.
fn arguments(before: &str, after: &str) -> Option<(String, Vec<u8>)> {
    let (first, rest) = literal(after)?;
    let rest = skip_comments(rest.strip_prefix(',').unwrap_or(rest));
    let bytes = if rest.starts_with(')') {
        Vec::new()
    } else if rest.starts_with("&data)") {
        let function = before.rsplit_once("#[test]")?.1;
        literal(function.rsplit_once("let data =")?.1)?.0
    } else {
        literal(rest)?.0
    };
    Some((String::from_utf8(first).ok()?, bytes))
}

/// Parses an expression that is only a string or an array of bytes. Returns its value and the text after it.
fn literal(text: &str) -> Option<(Vec<u8>, &str)> {
    let text = skip_comments(text).trim_start_matches(['&', 'b']);
    let (value, rest) = if let Some(raw) = text.strip_prefix('r') {
        let (hashes, body) = raw.split_once('"').filter(|(hashes, _)| hashes.bytes().all(|byte| byte == b'#'))?;
        let (value, rest) = body.split_once(&format!("\"{hashes}"))?;
        (value.as_bytes().to_vec(), rest)
    } else if let Some(array) = text.strip_prefix('[') {
        let (items, rest) = array.split_once(']')?;
        let items = items.split(',').map(skip_comments).map(str::trim).filter(|item| !item.is_empty());
        (items.map(byte).collect::<Option<Vec<u8>>>()?, rest)
    } else {
        quoted(text.strip_prefix('"')?)?
    };
    let rest = skip_comments(rest.trim_start_matches(".as_bytes()"));
    rest.starts_with([',', ')', ';']).then_some((value, rest))
}

fn byte(number: &str) -> Option<u8> {
    match number.strip_prefix("0x") {
        Some(digits) => u8::from_str_radix(digits, 16).ok(),
        None => number.parse().ok(),
    }
}

/// Parses a string from just after its opening quote.
fn quoted(mut text: &str) -> Option<(Vec<u8>, &str)> {
    let mut value = Vec::new();
    loop {
        let (plain, rest) = text.split_at(text.find(['"', '\\'])?);
        value.extend_from_slice(plain.as_bytes());
        let (byte, length) = match rest.as_bytes() {
            [b'"', ..] => return Some((value, &rest[1..])),
            [_, b'x', ..] => (u8::from_str_radix(rest.get(2..4)?, 16).ok()?, 4),
            [_, b'n', ..] => (b'\n', 2),
            [_, b'r', ..] => (b'\r', 2),
            [_, b't', ..] => (b'\t', 2),
            [_, b'0', ..] => (0, 2),
            [_, escaped @ (b'"' | b'\'' | b'\\'), ..] => (*escaped, 2),
            _ => return None,
        };
        value.push(byte);
        text = &rest[length..];
    }
}

/// Skips white space and line comments.
fn skip_comments(text: &str) -> &str {
    let mut text = text.trim_start();
    while text.starts_with("//") {
        text = text.split_once('\n').map_or("", |(_, rest)| rest).trim_start();
    }
    text
}
