//! Finds the long hexadecimal words in a line or a cell.

use std::{borrow::Cow, collections::HashSet, hash::BuildHasher as _, iter, ops::Range};

use foldhash::fast::RandomState;

use crate::{
    IndicatorKind, IndicatorRole, SkippedReason,
    collector::{Found, Item},
    hint,
};

/// Punctuation that joins words. A hash that is joined to other text is part of a path, a URL or a host name.
const JOINERS: [char; 7] = ['.', '_', '-', '/', '\\', '[', ']'];
/// Minimum number of hex digits that are taken for a damaged or unsupported hash.
pub(crate) const MIN_DIGITS: usize = 24;

/// Returns the hashes in `text`, and the words that only look like one.
///
/// If `has_description` is true and the text starts with hashes, the hashes in the text after them are only mentioned.
pub(crate) fn find(text: &str, has_description: bool) -> Vec<Found> {
    let mut found = Vec::new();
    if text.len() < MIN_DIGITS {
        return found;
    }
    let (mut name, mut starts_with_hash, mut is_description) = (Name::default(), false, false);
    for (position, range) in words(text).enumerate() {
        let digits = hex_digits(&text[range.clone()]).filter(|it| !is_escaped(text, range.start, it.len()));
        let Some(digits) = digits else {
            is_description = has_description && starts_with_hash;
            name.push(range.clone(), position == 0);
            find_embedded(text, range, &mut found);
            continue;
        };
        let role = if is_description { IndicatorRole::Mentioned } else { IndicatorRole::Listed };
        let mut item = hash(&digits, role).unwrap_or_else(|| Item::skipped(SkippedReason::WrongLength, &digits));
        starts_with_hash |= position == 0 && !item.is_wrong_length();
        if name.is_other_digest(text) {
            item.skip_as_other_digest();
        }
        name = Name::default();
        found.push(Found { range, item });
    }
    found
}

/// Returns the hash that consists of `digits`, which must be hexadecimal.
pub(crate) fn hash(digits: &str, role: IndicatorRole) -> Option<Item> {
    let kind = IndicatorKind::of_digits(digits.len())?;
    Some(Item::value(kind, digits.to_ascii_lowercase(), role, false))
}

/// Returns whether `text` has a word that is a hash, whatever the words before it say.
pub(crate) fn has_any(text: &str) -> bool {
    words(text).filter_map(|range| hex_digits(&text[range])).any(|it| IndicatorKind::of_digits(it.len()).is_some())
}

/// Returns whether more than `limit` lines differ in their first hash, whatever its role.
///
/// This ignores labels and other values, so that an overlong list is refused without parsing it.
pub(crate) fn exceed_lines(text: &str, limit: usize) -> bool {
    if text.len() / 32 <= limit || text.lines().nth(limit).is_none() {
        return false;
    }
    // A collision lowers the count, which only leaves the decision to the parser.
    let (hasher, mut seen) = (RandomState::default(), HashSet::<u64, RandomState>::default());
    text.lines().filter_map(first_hash).any(|hash| seen.insert(hasher.hash_one(hash)) && seen.len() > limit)
}

fn first_hash(line: &str) -> Option<&[u8]> {
    let mut runs = line.as_bytes().split(|byte| !byte.is_ascii_hexdigit());
    runs.find(|run| IndicatorKind::of_digits(run.len()).is_some())
}

pub(crate) fn is_hex(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// Returns the positions of the words. They are ASCII, because some scripts do not put spaces around a hash.
pub(crate) fn words(text: &str) -> impl Iterator<Item = Range<usize>> {
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || JOINERS.contains(&char::from(*byte));
    let (bytes, mut end) = (text.as_bytes(), 0);
    let runs = iter::from_fn(move || {
        let start = end + bytes[end..].iter().position(is_word)?;
        end = start + bytes[start..].iter().take_while(|byte| is_word(byte)).count();
        Some(start..end)
    });
    runs.filter(move |range| bytes[range.clone()].iter().any(u8::is_ascii_alphanumeric))
}

/// Returns the digits of a long hex number, without the punctuation around it, `0x`, or the `[.]` that defangs it.
fn hex_digits(word: &str) -> Option<Cow<'_, str>> {
    if word.len() < MIN_DIGITS {
        return None;
    }
    // A leading slash makes it a path, but `sha256sum` puts a backslash before the hash if it escapes the file's name.
    let word = word.trim_matches(|character: char| character != '/' && JOINERS.contains(&character));
    let word = word.strip_prefix("0x").unwrap_or(word);
    let digits = if word.contains('[') { Cow::Owned(word.replace("[.]", "")) } else { Cow::Borrowed(word) };
    (digits.len() >= MIN_DIGITS && is_hex(&digits)).then_some(digits)
}

/// Returns whether the word at `start` is a hash that follows an escape such as `%2F`, and includes its digits.
fn is_escaped(text: &str, start: usize, length: usize) -> bool {
    text[..start].ends_with('%') && IndicatorKind::of_digits(length.saturating_sub(2)).is_some()
}

/// Adds the hashes inside a word such as a path or a file name.
fn find_embedded(text: &str, word: Range<usize>, found: &mut Vec<Found>) {
    if word.len() < MIN_DIGITS {
        return;
    }
    let mut start = word.start;
    for part in text[word].split(JOINERS) {
        let prefix = match part.as_bytes() {
            [b'n' | b'r' | b't', ..] if text[..start].ends_with('\\') => 1,
            [b'0', b'x', ..] => 2,
            _ if is_escaped(text, start, part.len()) => 2,
            _ => 0,
        };
        let item = Some(&part[prefix..]).filter(|it| is_hex(it)).and_then(|it| hash(it, IndicatorRole::Embedded));
        found.extend(item.map(|item| Found { range: start..start + part.len(), item }));
        start += part.len() + 1;
    }
}

/// The last 3 words before a hexadecimal word, which may say what it is.
#[derive(Default)]
struct Name {
    /// The offset of each word, and whether it is the first of the text.
    starts: [Option<(usize, bool)>; 3],
    end: usize,
}

impl Name {
    fn push(&mut self, word: Range<usize>, is_first: bool) {
        self.starts = [Some((word.start, is_first)), self.starts[0], self.starts[1]];
        self.end = word.end;
    }

    fn is_other_digest(&self, text: &str) -> bool {
        self.starts.iter().flatten().any(|&(start, is_first)| {
            let name = &text[start..self.end];
            let is_one_phrase = !name.contains([':', ',', ';', '|', '=', '\t', '\n']) && !name.contains(". ");
            // A sentence about a file may end with its certificate, as in `a loader with a stolen certificate`.
            let is_plain_word = name.get(..4).is_some_and(|it| ["cert", "seri"].contains(&it.to_lowercase().as_str()));
            is_one_phrase && !name.ends_with('.') && (is_first || !is_plain_word) && hint::is_other_digest(name)
        })
    }
}
