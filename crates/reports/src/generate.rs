//! Generates the rules for each indicator. Every value and label is escaped, so none can inject YARA syntax.

use std::{collections::HashSet, fmt::Write as _};

use indicators::IndicatorKind;
use protocol::name_evidence::{STREAM_SEPARATORS, prefetch_stem};
use types::{
    MAX_RULESET_BYTES, RulesetSource,
    lifecycle::IDENTITY_NAMESPACE,
    report::{FRAGMENT_PREFIX, prefetch_hashes, rule_suffix},
};

use crate::{
    Error, ReportIndicator, block_list,
    definition::{Definition, Entry},
    indicator::one_line,
    token::{self, Sides},
};

/// The prefix of every rule whose hits are only possible, so that one suppression keeps them all from alerting.
pub(crate) const POSSIBLE_PREFIX: &str = "possible_hit_";
/// The source of the rules that search the contents of files.
const TEXT_NAMESPACE: &str = "text";
/// Maximum length of a text in a rule's metadata.
const MAX_META_CHARS: usize = 400;
const ANY_TOKEN: &str = "any of ($text*, $utf16*)";
/// The condition for a binary file, which may store strings without separators: its first 4 KiB have a UTF-16 NUL.
/// ZIP and tar files do not count, because their own bytes may contain text files.
const IS_BINARY: &str = "uint32(0) != 0x04034b50 and not (filesize > 262 and uint32(257) == 0x61747375) \
                         and for any i in (0..2047) : (uint16(i * 2) == 0)";

/// Returns the name of the rule that searches the contents of files for a hash or a text.
pub(crate) fn text_rule_name(indicator: &ReportIndicator) -> String {
    let kind = indicator.kind.name();
    if indicator.kind.is_hash() { format!("recorded_{kind}_{}", indicator.value) } else { rule_name(kind, indicator) }
}

/// Returns the name of the rule for the matches that are too weak for an indicator's first rule, if there are any.
pub(crate) fn possible_rule_name(indicator: &ReportIndicator) -> Option<String> {
    let is_needed =
        has_weak_fragments(indicator) || block_list::applies_to(indicator) || !indicator.directories.is_empty();
    is_needed.then(|| format!("{POSSIBLE_PREFIX}{}", text_rule_name(indicator)))
}

fn has_weak_fragments(indicator: &ReportIndicator) -> bool {
    indicator.is_text() && own_fragment(indicator).is_none_or(Sides::has_boundary)
}

fn rule_name(prefix: &str, ReportIndicator { kind, value, possible, .. }: &ReportIndicator) -> String {
    let readable = words(token::searched_text(*kind, value), "_", 60);
    format!("{}{prefix}_{readable}_{}", if *possible { POSSIBLE_PREFIX } else { "" }, rule_suffix(value))
}

/// Returns the boundaries of the fragments that have the same grade as the whole token, and so share its rule.
fn own_fragment(indicator: &ReportIndicator) -> Option<Sides> {
    if indicator.possible {
        Some(Sides::default())
    } else {
        Sides::of_strong_fragment(indicator.kind, &indicator.value)
    }
}

/// Joins the ASCII words and numbers of `text` in lower case, and keeps at most `limit` bytes.
pub(crate) fn words(text: &str, separator: &str, limit: usize) -> String {
    let words: Vec<_> = text.split(|it: char| !it.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let joined = words.join(separator).to_ascii_lowercase();
    joined[..joined.len().min(limit)].trim_end_matches(separator).to_owned()
}

/// Returns the rules for hashes and text in the contents of files, if there are any.
pub(crate) fn text_rules(definition: &Definition, title: &str) -> Result<Option<RulesetSource>, Error> {
    let needs_import = definition.hunted().any(|entry| block_list::applies_to(&entry.indicator));
    let mut text = if needs_import { block_list::IMPORT.to_owned() } else { String::new() };
    let generated = definition.hunted().filter(|it| it.indicator.kind != IndicatorKind::YaraRule);
    for Entry { indicator, rule, possible_rule, .. } in generated {
        let Some(rule) = rule else { continue };
        push_rule(&mut text, rule, indicator, title, &text_body(indicator));
        if let Some(name) = possible_rule {
            push_rule(&mut text, name, indicator, title, &possible_body(indicator, rule));
        }
        // The rules can be many times as large as the indicators, so stop before they exhaust memory.
        check_size(text.len())?;
    }
    Ok((!text.is_empty()).then(|| RulesetSource { namespace: TEXT_NAMESPACE.to_owned(), text }))
}

/// Rejects a report whose sources have more `bytes` than a ruleset may have.
pub(crate) fn check_size(bytes: usize) -> Result<(), Error> {
    if bytes <= MAX_RULESET_BYTES {
        return Ok(());
    }
    let limit = MAX_RULESET_BYTES >> 20;
    Err(Error::TooLarge(format!("the rules for the report's indicators exceed the limit of {limit} MiB; split it")))
}

/// Returns whether stored text rules match only whole tokens, as those of release 0.5 do.
pub(crate) fn lacks_fragments(definition: &Definition, sources: &[RulesetSource]) -> bool {
    definition.hunted().any(|entry| entry.indicator.is_text())
        && !sources.iter().any(|source| source.namespace == TEXT_NAMESPACE && source.text.contains(FRAGMENT_PREFIX))
}

fn text_body(indicator: &ReportIndicator) -> String {
    let (kind, value) = (indicator.kind, indicator.value.as_str());
    if kind.is_hash() {
        // A hash needs no boundaries, and Amcache writes four zeros before it.
        return body(&[format!("$text = {} ascii wide nocase", quote(value))], "$text");
    }
    if !indicator.directories.is_empty() {
        return body(&token::paths(value, &indicator.directories), &or_fragment(ANY_TOKEN));
    }
    let mut patterns = token::patterns(kind, value);
    let is_token = if block_list::applies_to(indicator) {
        format!("({ANY_TOKEN} and not ({}))", block_list::condition(kind, patterns.len()))
    } else {
        ANY_TOKEN.to_owned()
    };
    let Some(sides) = own_fragment(indicator) else { return body(&patterns, &is_token) };
    patterns.extend(token::fragments(kind, value, sides));
    body(&patterns, &or_fragment(&is_token))
}

/// Returns the body of the rule for weak fragments, entries of block lists, and names outside their directories.
fn possible_body(indicator: &ReportIndicator, strong_rule: &str) -> String {
    let fragments = token::fragments(indicator.kind, &indicator.value, Sides::default());
    let mut patterns = token::patterns(indicator.kind, &indicator.value);
    let condition = if !indicator.directories.is_empty() {
        patterns.extend(fragments);
        or_fragment(ANY_TOKEN)
    } else if block_list::applies_to(indicator) {
        patterns.truncate(block_list::ENTRY_PATTERNS);
        if has_weak_fragments(indicator) {
            patterns.extend(fragments);
            or_fragment(ANY_TOKEN)
        } else {
            ANY_TOKEN.to_owned()
        }
    } else {
        patterns = fragments;
        format!("any of them and {IS_BINARY}")
    };
    // A strong hit contains these patterns too, and must not alert twice.
    body(&patterns, &format!("not {strong_rule} and ({condition})"))
}

/// Extends a condition to the fragments in binary files.
fn or_fragment(condition: &str) -> String {
    format!("{condition} or (any of ({FRAGMENT_PREFIX}*) and {IS_BINARY})")
}

fn body(patterns: &[String], condition: &str) -> String {
    format!("strings:\n        {}\n    condition:\n        {condition}", patterns.join("\n        "))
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
            push_name_rules(&mut text, indicator, title);
        }
    }
    (!text.is_empty()).then(|| RulesetSource { namespace: IDENTITY_NAMESPACE.to_owned(), text })
}

/// Appends the rule for the files that have a name, and another for those outside its listed directories.
fn push_name_rules(text: &mut String, indicator: &ReportIndicator, title: &str) {
    let rule = rule_name("named", indicator);
    let spellings = token::spellings(&indicator.value);
    let tests: Vec<_> = spellings.iter().map(|name| name_condition(name)).collect();
    let has_name = tests.join(" or ");
    if indicator.directories.is_empty() {
        push_rule(text, &rule, indicator, title, &format!("condition:\n        {has_name}"));
        return;
    }
    let mut places = Vec::new();
    for directory in &indicator.directories {
        places.push(format!("filepath matches {}", token::directory_regex(directory)));
        let hashes = prefetch_hashes(directory, &indicator.value).join("|");
        places.push(format!(r"filename matches /-({hashes})\.pf$/i"));
    }
    let is_in_place = places.join(" or ");
    push_rule(text, &rule, indicator, title, &format!("condition:\n        ({has_name}) and ({is_in_place})"));
    let elsewhere = format!("condition:\n        ({has_name}) and not ({is_in_place})");
    push_rule(text, &format!("{POSSIBLE_PREFIX}{rule}"), indicator, title, &elsewhere);
}

/// Returns the condition for a file or an NTFS stream with this name, and for its Prefetch file.
fn name_condition(name: &str) -> String {
    let mut tests = vec![format!("filename iequals {}", quote(name))];
    for separator in STREAM_SEPARATORS {
        tests.push(format!("filename iendswith {}", quote(&format!("{separator}{name}"))));
    }
    let start = quote(&format!("{}-", prefetch_stem(name)));
    tests.push(format!("(filename istartswith {start} and filename iendswith \".pf\")"));
    tests.join(" or ")
}

/// Appends a rule whose description is the indicator's label, because every alert format shows the description.
fn push_rule(text: &mut String, name: &str, indicator: &ReportIndicator, title: &str, body: &str) {
    let description = if indicator.label.is_empty() { title } else { indicator.label.as_str() };
    // A destination with a minimum severity would skip a rule that has none.
    let severity = if name.starts_with(POSSIBLE_PREFIX) { "low" } else { "high" };
    let meta =
        [("description", description), ("indicator", &indicator.value), ("report", title), ("severity", severity)];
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
