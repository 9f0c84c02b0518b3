//! Finds the indicators and their label in one line of a report, or of a list without a header.
//!
//! ```text
//! HASH                    VirusShare, MalwareBazaar's text exports
//! HASH;comment            LOKI and signature-base
//! HASH:size:name          ClamAV's .hdb and .hsb
//! HASH *name              sha256sum
//! SHA256 (name) = HASH    BSD and OpenSSL
//! SHA256  HASH  path      PowerShell's Get-FileHash
//! ```

use std::ops::Range;

use crate::{
    IndicatorKind, IndicatorRole, cell,
    collector::{Found, Item, Record},
    directories, hashes,
    hint::{self, Hint},
    paths, prose,
    refang::Refanged,
    table::DELIMITERS,
    typography::Typed,
    values, whole_names,
};

/// Punctuation between an indicator and its label.
const SEPARATORS: [char; 11] = [',', ';', '|', ':', '=', '"', '\'', '`', '*', '#', '-'];

/// The heading above a line.
#[derive(Default)]
pub(crate) struct Section {
    pub(crate) title: String,
    pub(crate) hint: Hint,
}

/// The kind of a line, by which a list is told from prose.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    /// The line has a hash, or a word that is like one.
    Hash,
    /// The line starts with another indicator.
    Value,
    Prose,
}

/// Returns the text of a comment, or `None` if `line` is not one.
pub(crate) fn comment(line: &str) -> Option<&str> {
    let line = line.trim_start();
    line.strip_prefix('#').or_else(|| line.strip_prefix("//"))
}

/// Returns whether `line` is one that `certutil -hashfile` or `Get-FileHash` prints around its hashes.
pub(crate) fn is_tool_text(line: &str) -> bool {
    let line = line.trim();
    let names_file =
        line.ends_with(':') && line.split_once(" hash of ").is_some_and(|(name, _)| hint::hash_rank(name).is_some());
    (names_file && !hashes::has_any(line))
        || line == "CertUtil: -hashfile command completed successfully."
        || (line.starts_with("Algorithm ") && line.split_whitespace().eq(["Algorithm", "Hash", "Path"]))
}

/// Returns whether a line with these items looks like the row of a list.
pub(crate) fn is_row(line: &str, items: &[Item]) -> bool {
    let is_listed = |it: &Item| matches!(it, Item::Value { kind, is_in_prose: false, .. } if !kind.is_hash());
    let starts_with_hash = || line.split_whitespace().take(2).any(hashes::has_any);
    items.iter().any(is_listed) || (!items.is_empty() && starts_with_hash())
}

/// Returns whether the heading or the first field of a row says that its items are domains, addresses or URLs.
pub(crate) fn is_network_row(line: &str, section: &Section, items: &[Item]) -> bool {
    use IndicatorKind::{Domain, Ipv4, Ipv6, Url};
    let is_typed = || {
        let name = line.split([':', ',', ';', '|', '\t']).next().filter(|name| is_name(name));
        // A report gives its own address as `URL: …`.
        name.is_some_and(|name| Hint::of(name) == Hint::Network) && !line.starts_with("URL:")
    };
    let is_network_or_skipped =
        |item: &Item| matches!(item, Item::Value { kind: Domain | Ipv4 | Ipv6 | Url, .. } | Item::Skipped { .. });
    items.iter().all(is_network_or_skipped) && (section.hint == Hint::Network || is_typed())
}

pub(crate) fn read(line: &str, section: &Section) -> (Record, Content) {
    let typed = Typed::new(line);
    let line = &*typed.text;
    let mut hashes = hashes::find(line, true);
    let starts_line = |found: &Found| !line[..found.range.start].contains(char::is_alphanumeric);
    if is_section_signature(line) || (section.hint == Hint::OtherDigest && hashes.first().is_some_and(starts_line)) {
        hashes.iter_mut().for_each(|found| found.item.skip_as_other_digest());
    }
    let hash_span = span(hashes.iter().filter(|found| found.item.listed_hash().is_some()));
    let has_hash = hashes.iter().any(|it| !matches!(it.item, Item::Value { role: IndicatorRole::Embedded, .. }));
    let mut items: Vec<_> = hashes.into_iter().map(|found| found.item).collect();
    let is_bare = hash_span.as_ref().is_some_and(|span| span.len() == line.len() && span.len() <= 64);
    if is_bare && items.len() == 1 {
        return (Record { items, label: String::new(), role: IndicatorRole::Listed }, Content::Hash);
    }
    let (values, value_label, content) = read_values(line, section, has_hash);
    items.extend(values);
    typed.add_written_names(&mut items);
    typed.add_split_values(&mut items, |line| read_values(line, section, has_hash).0);
    let label = hash_span.map_or(value_label, |span| {
        let (before, after) = (without_algorithm(&line[..span.start]), &line[span.end..]);
        [trim(before), trim(clamav_name(after).unwrap_or(after))].join(" ")
    });
    let is_allowed = line.split(DELIMITERS).any(|field| hint::says_allowed(field.trim_matches([' ', '"'])));
    let role = if is_allowed { IndicatorRole::Allowed } else { IndicatorRole::Listed };
    (Record { items, label, role }, if has_hash { Content::Hash } else { content })
}

/// Returns the indicators other than hashes, and their label.
fn read_values(line: &str, section: &Section, has_hash: bool) -> (Vec<Item>, String, Content) {
    if !cell::may_have_values(line) {
        return (Vec::new(), String::new(), Content::Prose);
    }
    if let Some((name, value)) = line.split_once(": ").filter(|(name, _)| !has_hash && is_name(name))
        && matches!(Hint::of(name), Hint::FileName | Hint::Unsupported)
    {
        return (cell::read_typed(trim(name), value.trim()), section.title.clone(), Content::Value);
    }
    let refanged = Refanged::new(line.trim());
    let text = &*refanged.text;
    let name = text.split([':', '=', ',', ';', '|', '\t']).next().filter(|name| is_name(name));
    let first_word =
        || text.split(' ').next().filter(|word| is_name(word)).map(Hint::of).filter(|it| it.names_indicators());
    let hint = name.map(Hint::of).filter(|hint| *hint != Hint::None).or_else(first_word).unwrap_or(section.hint);
    let mut found = whole_names::complete(&refanged, hint, values::find(&refanged, hint));
    prose::mark(text, &mut found);
    directories::attach(text, &mut found);
    let mut paths = paths::find(text, &found);
    // A path beside a hash is its label, so it needs no note.
    paths.retain(|path| !has_hash || matches!(path.item, Item::Value { .. }));
    let Some(span) = span(found.iter()).or_else(|| span(paths.iter())) else {
        return (Vec::new(), String::new(), Content::Prose);
    };
    found.extend(paths);
    let before = trim(&text[..span.start]);
    let is_type = is_name(before) && !before.contains(' ') && Hint::of(before).names_indicators();
    let content = if is_type || !before.contains(char::is_alphabetic) { Content::Value } else { Content::Prose };
    let label = match (if content == Content::Value { "" } else { before }, trim(&text[span.end..])) {
        ("", "") => section.title.clone(),
        // A sentence makes no sense without the words in its middle.
        (before, after) if !after.is_empty() && before.split_whitespace().nth(2).is_some() => line.trim().to_owned(),
        (before, after) => [before, after].join(" "),
    };
    let mut items: Vec<_> = found.into_iter().map(|found| found.item).collect();
    if hint == Hint::Reference {
        items.iter_mut().for_each(Item::demote_text);
    }
    (items, label, content)
}

/// Returns whether `text` may be the name of a field or a section, rather than a value or a sentence.
pub(crate) fn is_name(text: &str) -> bool {
    text.len() <= 64 && !text.contains(['.', '/', '\\']) && text.split_whitespace().nth(4).is_none()
}

/// Returns the range from the first item to the last.
fn span<'a>(found: impl Iterator<Item = &'a Found>) -> Option<Range<usize>> {
    found.map(|it| it.range.clone()).reduce(|all, next| all.start.min(next.start)..all.end.max(next.end))
}

/// Returns whether `line` is `size:HASH:name`, which in ClamAV's .mdb and .msb files is the hash of a PE section.
fn is_section_signature(line: &str) -> bool {
    let is_hash = |field: &str| hashes::is_hex(field) && hashes::has_any(field);
    let mut fields = line.split(':');
    fields.next().is_some_and(is_size) && fields.next().is_some_and(is_hash) && fields.next().is_some()
}

/// Returns the name in `:size:name`, or in `:size:name:version`.
fn clamav_name(text: &str) -> Option<&str> {
    let mut fields = text.strip_prefix(':')?.split(':');
    fields.next().filter(|size| is_size(size))?;
    fields.next()
}

fn is_size(text: &str) -> bool {
    text == "*" || text.parse::<u64>().is_ok()
}

/// Removes the name of an algorithm from the start of `text`.
fn without_algorithm(text: &str) -> &str {
    let name = hashes::words(text).next().filter(|range| hint::hash_rank(&text[range.clone()]).is_some());
    name.map_or(text, |range| &text[range.end..])
}

/// Removes the separators and the parentheses around a label. Returns an empty string if it has no words.
pub(crate) fn trim(text: &str) -> &str {
    let text = text.trim_matches(|character: char| character.is_whitespace() || SEPARATORS.contains(&character));
    let inner = text.strip_prefix('(').and_then(|rest| rest.strip_suffix(')')).unwrap_or(text);
    if inner.contains(char::is_alphanumeric) { inner } else { "" }
}
