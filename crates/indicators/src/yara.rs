//! Finds the extent of YARA rules in other text. It does not check their syntax.

use std::collections::BTreeSet;

use crate::{IndicatorRole, SkippedReason, collector::Item, hashes};

/// Maximum length of a rule's modifiers, name and tags.
const MAX_HEAD_BYTES: usize = 512;
/// The modules of libyara and YARA-X. Reports often print their imports once for several rules, or not at all.
const MODULES: [&str; 15] = [
    "console", "crx", "cuckoo", "dex", "dotnet", "elf", "hash", "lnk", "macho", "magic", "math", "pe", "string",
    "time", "zip",
];

/// A rule or an import at the start of a text.
pub(crate) struct Statement<'a> {
    /// The rule, and the hashes that it mentions.
    pub(crate) items: Vec<Item>,
    pub(crate) name: &'a str,
    /// The text after the statement, or after the first line of an incomplete rule.
    pub(crate) rest: &'a str,
}

/// Reads the statement at the start of `text`, if there is one.
pub(crate) fn statement(text: &str) -> Option<Statement<'_>> {
    let text = text.trim_start_matches(|it: char| it != '\n' && it.is_whitespace());
    if let Some((module, rest)) =
        text.strip_prefix("import \"").and_then(|it| window(it).find('"').map(|at| it.split_at(at)))
    {
        return MODULES.contains(&module).then(|| Statement { items: Vec::new(), name: "", rest: &rest[1..] });
    }
    let (name, body_start) = head(text)?;
    let Some((end, modules)) = body(text, body_start) else {
        let (line, rest) = text.split_at(text.find('\n').unwrap_or(text.len()));
        let mut items = vec![Item::skipped(SkippedReason::IncompleteRule, name)];
        items.extend(mentioned_hashes(line));
        return Some(Statement { items, name, rest });
    };
    let imports: String = modules.iter().flat_map(|module| ["import \"", *module, "\"\n"]).collect();
    // Web pages indent with no-break spaces, which libyara rejects.
    let mut items = vec![Item::Rule { name: name.to_owned(), source: imports + &text[..end].replace('\u{a0}', " ") }];
    items.extend(mentioned_hashes(&text[..end]));
    Some(Statement { items, name, rest: &text[end..] })
}

/// Returns the rules in a cell or a JSON string, and the hashes that it mentions. Returns nothing if it has no rule.
pub(crate) fn find(text: &str) -> Vec<Item> {
    let (mut items, mut rest) = (Vec::new(), if text.contains('{') { text } else { "" });
    while !rest.is_empty() {
        rest = match statement(rest) {
            Some(statement) => {
                items.extend(statement.items.into_iter().filter(|item| !matches!(item, Item::Value { .. })));
                statement.rest
            }
            None => rest.split_once('\n').map_or("", |(_, after)| after),
        };
    }
    if !items.is_empty() {
        items.extend(mentioned_hashes(text).filter(|item| matches!(item, Item::Value { .. })));
    }
    items
}

fn mentioned_hashes(text: &str) -> impl Iterator<Item = Item> {
    hashes::find(text, false).into_iter().filter(|found| !found.item.is_wrong_length()).map(|mut found| {
        found.item.demote_hash(IndicatorRole::Mentioned);
        found.item
    })
}

/// Returns the name of the rule at the start of `text`, and the offset after its opening brace.
fn head(text: &str) -> Option<(&str, usize)> {
    if !["rule", "private", "global"].iter().any(|keyword| text.starts_with(keyword)) {
        return None;
    }
    let (head, _) = window(text).split_once('{')?;
    let (declaration, tags) = head.split_once(':').unwrap_or((head, ""));
    let mut words = declaration.split_whitespace().skip_while(|word| matches!(*word, "private" | "global"));
    let (Some("rule"), Some(name), None) = (words.next(), words.next(), words.next()) else { return None };
    tags.split_whitespace().chain([name]).all(|word| word.bytes().all(is_word)).then_some((name, head.len() + 1))
}

#[derive(Clone, Copy)]
enum State {
    Code,
    /// In a string or a regular expression that ends with this byte.
    Quoted(u8),
    LineComment,
    BlockComment,
}

/// Returns the end of the rule whose body starts at `start`, and the modules that its condition uses.
///
/// Gives up at the start of another rule, which keeps the time linear if many rules are incomplete.
fn body(text: &str, start: usize) -> Option<(usize, BTreeSet<&str>)> {
    let (bytes, mut at, mut state, mut depth) = (text.as_bytes(), start, State::Code, 1_usize);
    let (mut is_condition, mut modules) = (false, BTreeSet::new());
    while depth > 0 {
        let (byte, next, mut length) = (*bytes.get(at)?, bytes.get(at + 1).copied(), 1);
        if byte == b'r' && matches!(state, State::Code | State::BlockComment) && head(&text[at..]).is_some() {
            return None;
        }
        match (state, byte, next) {
            (State::Quoted(_) | State::LineComment, b'\n', _) => state = State::Code,
            (State::Quoted(_), b'\\', Some(escaped)) if escaped != b'\n' => length = 2,
            (State::Quoted(end), ..) if byte == end => state = State::Code,
            (State::BlockComment, b'*', Some(b'/')) => (state, length) = (State::Code, 2),
            (State::Code, b'/', Some(b'/')) => state = State::LineComment,
            (State::Code, b'/', Some(b'*')) => (state, length) = (State::BlockComment, 2),
            (State::Code, b'"' | b'/', _) => state = State::Quoted(byte),
            (State::Code, b'{', _) => depth += 1,
            (State::Code, b'}', _) => depth -= 1,
            (State::Code, ..) if is_word(byte) => {
                length = bytes[at..].iter().take_while(|byte| is_word(**byte)).count();
                let word = &text[at..at + length];
                is_condition |= word == "condition";
                if is_condition && bytes[at - 1] != b'.' && bytes.get(at + length) == Some(&b'.') {
                    modules.extend(MODULES.contains(&word).then_some(word));
                }
            }
            _ => {}
        }
        at += length;
    }
    is_condition.then_some((at, modules))
}

fn window(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_HEAD_BYTES)]
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}
