//! Parses the text that a user searches rules for.

use std::ops::Range;

use memchr::memmem::Finder;

use super::text::{fold, fold_hex, space_hex, unescape};

/// The lengths of MD5, SHA-1 and SHA-256 hashes in hex digits.
const HASH_LENGTHS: [usize; 3] = [32, 40, 64];
/// The hyphens and dashes that word processors put in place of `-`.
const DASHES: [char; 5] = ['\u{2010}', '\u{2011}', '\u{2012}', '\u{2013}', '\u{2212}'];

/// Words that a rule must all contain. The default matches every rule.
///
/// Case is ignored, and `-`, `_` and a space are equal. Text in double quotes is one word, and so is a sequence of hex
/// bytes, with or without braces.
#[derive(Clone, Debug, Default)]
pub struct SearchQuery {
    pub(super) terms: Vec<Term>,
    /// The whole query, folded like a name.
    pub(super) as_name: Vec<u8>,
    pub(super) is_for_names: bool,
}

/// The spellings of one word, any of which may match.
#[derive(Clone, Debug)]
pub(super) struct Term(Vec<Finder<'static>>);

impl SearchQuery {
    /// Parses a query. Any text is valid.
    pub fn new(text: &str) -> Self {
        let mut words = join_hex_bytes(&split(text));
        let as_name = fold(&words.join(" "));
        // A long word is likely to be rare, and so to rule out a rule early.
        words.sort_by(|left, right| right.len().cmp(&left.len()).then_with(|| left.cmp(right)));
        words.dedup();
        Self { terms: words.iter().map(|word| Term::new(word)).collect(), as_name, is_for_names: false }
    }

    /// Like [`SearchQuery::new`], but searches only the names of rules.
    pub fn for_names(text: &str) -> Self {
        Self { is_for_names: true, ..Self::new(text) }
    }
}

impl Term {
    fn new(word: &str) -> Self {
        // The word may have been copied from a rule's source or from a report.
        let plain = unescape(word).replace("[.]", ".").replace(DASHES, "-");
        let mut spellings = vec![fold(word), fold(&plain)];
        spellings.dedup();
        if let Some(spaced) = space_hex(without_braces(word).unwrap_or(word)) {
            spellings.push(fold_hex(&spaced));
        }
        Self(spellings.iter().map(|spelling| Finder::new(spelling).into_owned()).collect())
    }

    /// Returns the first match in the range `within` of `folded`.
    pub(super) fn find(&self, folded: &[u8], within: Range<usize>) -> Option<Range<usize>> {
        let matches = self.0.iter().filter_map(|finder| {
            let start = within.start + finder.find(&folded[within.clone()])?;
            Some(start..start + finder.needle().len())
        });
        matches.min_by_key(|range| range.start)
    }
}

fn without_braces(word: &str) -> Option<&str> {
    word.strip_prefix('{')?.strip_suffix('}')
}

/// Splits a query at white space, except within quotes and hex strings. No word is empty.
fn split(text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    let mut rest = text.trim();
    while !rest.is_empty() {
        let plain = || rest.split_once(char::is_whitespace).unwrap_or((rest, ""));
        let (word, after) = split_phrase(rest).or_else(|| split_hex_string(rest)).unwrap_or_else(plain);
        words.push(word);
        rest = after.trim_start();
    }
    words
}

/// Splits off the quoted text at the start of `text`, without its quotes.
fn split_phrase(text: &str) -> Option<(&str, &str)> {
    let inner = text.strip_prefix('"')?;
    let ends_word = |quote: &usize| inner[quote + 1..].chars().next().is_none_or(char::is_whitespace);
    let end = inner.match_indices('"').map(|(quote, _)| quote).find(ends_word)?;
    (end > 0).then(|| (&inner[..end], &inner[end + 1..]))
}

/// Splits off the hex string at the start of `text`, with its braces.
fn split_hex_string(text: &str) -> Option<(&str, &str)> {
    let (word, after) = text.split_at(text.find('}')? + 1);
    space_hex(without_braces(word)?).map(|_| (word, after))
}

/// Joins the adjacent words that spell a sequence of bytes, such as `4D 5A 90`.
fn join_hex_bytes(words: &[&str]) -> Vec<String> {
    let is_hex = |word: &str| !HASH_LENGTHS.contains(&word.len()) && space_hex(word).is_some();
    let is_number = |word: &&str| word.bytes().all(|byte| byte.is_ascii_digit());
    let mut joined = Vec::new();
    for run in words.chunk_by(|left, right| is_hex(left) && is_hex(right)) {
        // In `apt 28 2020`, the numbers are separate words.
        if run.iter().all(is_number) && run.iter().any(|word| word.len() > 2) {
            joined.extend(run.iter().map(|word| (*word).to_owned()));
        } else {
            joined.push(run.join(" "));
        }
    }
    joined
}
