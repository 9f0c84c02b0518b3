//! Finds the extent of YARA rules in other text, and undoes their typesetting. It does not check their syntax.

use std::{collections::BTreeSet, ops::Range};

use crate::{IndicatorRole, SkippedReason, collector::Item, hashes, rule_string, typography};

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
    let Some(Body { end, modules, repairs }) = body(text, body_start) else {
        let (line, rest) = text.split_at(text.find('\n').unwrap_or(text.len()));
        let mut items = vec![Item::skipped(SkippedReason::IncompleteRule, name)];
        items.extend(mentioned_hashes(line));
        return Some(Statement { items, name, rest });
    };
    let imports: String = modules.iter().flat_map(|module| ["import \"", *module, "\"\n"]).collect();
    let source = imports + &repair(&text[..end], &repairs);
    let is_repaired = repairs.iter().any(|(_, replacement)| replacement != " ");
    let mut items = vec![Item::Rule { name: name.to_owned(), source, is_repaired }];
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
    Regex,
    LineComment,
    BlockComment,
}

struct Body<'a> {
    end: usize,
    /// The modules that the condition uses.
    modules: BTreeSet<&'a str>,
    /// The parts of the rule that a document has changed, in order, and their replacements.
    repairs: Vec<(Range<usize>, String)>,
}

/// Reads the rule whose body starts at `start`.
///
/// Gives up at the start of another rule, which keeps the time linear if many rules are incomplete.
fn body(text: &str, start: usize) -> Option<Body<'_>> {
    let (bytes, mut at, mut state, mut depth) = (text.as_bytes(), start, State::Code, 1_usize);
    let (mut is_meta, mut is_condition, mut modules) = (false, false, BTreeSet::new());
    let spaces = text[..start].match_indices(|it: char| !it.is_ascii());
    let mut repairs: Vec<_> = spaces.map(|(at, space)| (at..at + space.len(), " ".to_owned())).collect();
    while depth > 0 {
        let (byte, next, mut length) = (*bytes.get(at)?, bytes.get(at + 1).copied(), 1);
        if byte == b'r' && matches!(state, State::Code | State::BlockComment) && head(&text[at..]).is_some() {
            return None;
        }
        match (state, byte, next) {
            (State::Regex | State::LineComment, b'\n', _) => state = State::Code,
            (State::Regex, b'\\', Some(escaped)) if escaped != b'\n' => length = 2,
            (State::Regex, b'/', _) => state = State::Code,
            (State::BlockComment, b'*', Some(b'/')) => (state, length) = (State::Code, 2),
            (State::Code, b'/', Some(b'/')) => state = State::LineComment,
            (State::Code, b'/', Some(b'*')) => (state, length) = (State::BlockComment, 2),
            (State::Code, b'/', _) => state = State::Regex,
            (State::Code, b'"' | 0xc0.., _) => {
                let replacement;
                (length, replacement) = string_or_symbol(&text[at..], is_meta)?;
                repairs.extend(replacement.map(|replacement| (at..at + length, replacement)));
            }
            (State::Code, b'{', _) => depth += 1,
            (State::Code, b'}', _) => depth -= 1,
            (State::Code, ..) if is_word(byte) => {
                length = bytes[at..].iter().take_while(|byte| is_word(**byte)).count();
                let word = &text[at..at + length];
                is_condition |= word == "condition";
                is_meta = !is_condition && word != "strings" && (is_meta || text[at..].starts_with("meta:"));
                if is_condition && bytes[at - 1] != b'.' && bytes.get(at + length) == Some(&b'.') {
                    modules.extend(MODULES.contains(&word).then_some(word));
                }
            }
            _ => {}
        }
        at += length;
    }
    is_condition.then_some(Body { end: at, modules, repairs })
}

/// Returns the length of the string or the non-ASCII character at the start of `text`, and its replacement if any.
fn string_or_symbol(text: &str, is_meta: bool) -> Option<(usize, Option<String>)> {
    let first = text.chars().next()?;
    let replacement = match first {
        _ if rule_string::QUOTES.contains(&first) => return Some(rule_string::read(text, first, is_meta)),
        _ if first.is_whitespace() => Some(" "),
        _ if typography::DASHES.contains(&first) => Some("-"),
        _ => typography::ligature(first),
    };
    Some((first.len_utf8(), replacement.map(str::to_owned)))
}

fn repair(rule: &str, repairs: &[(Range<usize>, String)]) -> String {
    let (mut source, mut done) = (String::new(), 0);
    for (range, replacement) in repairs {
        source.extend([&rule[done..range.start], replacement.as_str()]);
        done = range.end;
    }
    source.push_str(&rule[done..]);
    // A web page that indents with no-break spaces also uses them for the spaces in strings.
    let is_from_page = repairs.iter().any(|(range, _)| rule[range.clone()].starts_with('\u{a0}'));
    if is_from_page { source.replace('\u{a0}', " ") } else { source }
}

fn window(text: &str) -> &str {
    &text[..text.floor_char_boundary(MAX_HEAD_BYTES)]
}

fn is_word(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}
