//! Generates a rule for each indicator. Every value and label is escaped, so none can inject YARA syntax.

use std::{collections::HashSet, fmt::Write as _};

use indicators::IndicatorKind;
use types::{Digest, RulesetSource, lifecycle::IDENTITY_NAMESPACE};

use crate::{
    ReportIndicator,
    definition::{Definition, Entry},
    indicator::one_line,
    token,
};

/// The source of the rules that search the contents of files.
const TEXT_NAMESPACE: &str = "text";
/// Maximum length of a text in a rule's metadata.
const MAX_META_CHARS: usize = 400;

/// Returns the name of the rule that searches for a text indicator.
pub(crate) fn text_rule_name(indicator: &ReportIndicator) -> String {
    rule_name(indicator.kind.name(), indicator)
}

fn rule_name(prefix: &str, ReportIndicator { kind, value, .. }: &ReportIndicator) -> String {
    let readable = words(token::searched_text(*kind, value), "_", 60);
    format!("{prefix}_{readable}_{}", &Digest::of(value.as_bytes()).to_string()[..12])
}

/// Joins the ASCII words and numbers of `text` in lower case, and keeps at most `limit` bytes.
pub(crate) fn words(text: &str, separator: &str, limit: usize) -> String {
    let words: Vec<_> = text.split(|it: char| !it.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let joined = words.join(separator).to_ascii_lowercase();
    joined[..joined.len().min(limit)].trim_end_matches(separator).to_owned()
}

/// Returns the rules for domains, addresses, URLs and file names in the contents of files, if there are any.
pub(crate) fn text_rules(definition: &Definition, title: &str) -> Option<RulesetSource> {
    let mut text = String::new();
    for Entry { indicator, rule, .. } in definition.hunted().filter(|it| it.indicator.kind != IndicatorKind::YaraRule) {
        if let Some(name) = rule {
            let patterns = token::patterns(indicator.kind, &indicator.value).join("\n        ");
            let body = format!("strings:\n        {patterns}\n    condition:\n        any of them");
            push_rule(&mut text, name, indicator, title, &body);
        }
    }
    (!text.is_empty()).then(|| RulesetSource { namespace: TEXT_NAMESPACE.to_owned(), text })
}

/// Returns the rules for the hashes and the names of files, if there are any.
pub(crate) fn identity_rules(definition: &Definition, title: &str) -> Option<RulesetSource> {
    let hunted = || definition.hunted().map(|entry| &entry.indicator);
    let hashes: HashSet<&str> = hunted().filter(|it| it.kind.is_hash()).map(|it| it.value.as_str()).collect();
    let mut text = if hashes.is_empty() { String::new() } else { "import \"hash\"\n\n".to_owned() };
    for indicator in hunted() {
        let (kind, value) = (indicator.kind.name(), indicator.value.as_str());
        let is_redundant =
            indicator.alias_of.as_deref().is_some_and(|it| it.len() > value.len() && hashes.contains(it));
        if indicator.kind.is_hash() && !is_redundant {
            let body = format!("condition:\n        hash.{kind}(0, filesize) == {}", quote(value));
            push_rule(&mut text, &format!("{kind}_{value}"), indicator, title, &body);
        } else if indicator.kind == IndicatorKind::FileName {
            let tests = token::spellings(value).into_iter().map(|name| format!("filename iequals {}", quote(&name)));
            let body = format!("condition:\n        {}", tests.collect::<Vec<_>>().join(" or "));
            push_rule(&mut text, &rule_name("named", indicator), indicator, title, &body);
        }
    }
    (!text.is_empty()).then(|| RulesetSource { namespace: IDENTITY_NAMESPACE.to_owned(), text })
}

/// Appends a rule whose description is the indicator's label, because every alert format shows the description.
fn push_rule(text: &mut String, name: &str, indicator: &ReportIndicator, title: &str, body: &str) {
    let description = if indicator.label.is_empty() { title } else { indicator.label.as_str() };
    // A destination with a minimum severity would skip a rule that has none.
    let meta = [("description", description), ("indicator", &indicator.value), ("report", title), ("severity", "high")];
    let meta = meta.map(|(key, value)| format!("{key} = {}", quote(&one_line(value, MAX_META_CHARS))));
    writeln!(text, "rule {name} {{\n    meta:\n        {}\n    {body}\n}}\n", meta.join("\n        "))
        .expect("writing to a String cannot fail");
}

/// Returns a YARA string literal.
fn quote(text: &str) -> String {
    let mut quoted = String::from('"');
    for byte in text.bytes() {
        match byte {
            b'"' | b'\\' => quoted.extend(['\\', char::from(byte)]),
            b' '..=b'~' => quoted.push(char::from(byte)),
            _ => write!(quoted, "\\x{byte:02x}").expect("writing to a String cannot fail"),
        }
    }
    // `rules::unsafe_syntax` examines the text after every `import`, even in a string.
    quoted.replace("import", r"\x69mport") + "\""
}
