//! Chooses the strings of a file that could identify its variants, and looks for such strings in another file.
//!
//! The candidates are the strings with the lowest hashes. That is a random sample on which all files agree, so a file's
//! candidates do not depend on where its strings are.

use std::collections::BTreeMap;

use aho_corasick::AhoCorasick;
use archive::upx;
use scanner::inspector::{Candidates, StringPattern, StringScope};
use xxhash_rust::xxh3::xxh3_64;

use super::strings;

/// These three equal the limits of `protocol::similar`, which the sandboxed code does not depend on.
const MAX_CANDIDATES: usize = 1_000;
const MIN_CHARS: usize = 10;
const MAX_CHARS: usize = 64;
/// A candidate needs this many different characters and this many letters in a row. Machine code and tables rarely have
/// both.
const MIN_DISTINCT_CHARS: u32 = 6;
const MIN_LETTER_RUN: usize = 4;
/// A file with fewer candidates, such as a script on one line, has its long strings divided into pieces.
const FEW_CANDIDATES: usize = 16;
const PIECE_CHARS: usize = 24;

/// Returns the candidates among the strings in `scope`. Runs in linear time and constant memory.
pub(super) fn choose(content: &[u8], scope: StringScope) -> Candidates {
    let first_page = match scope {
        StringScope::FirstPage => Some(strings::page(content, 0)),
        StringScope::All => None,
    };
    let collect = |divides_long_strings| {
        let mut sample = Sample { lowest: BTreeMap::new(), divides_long_strings };
        if let Some(page) = &first_page {
            for string in &page.items {
                sample.add_string(string.text.bytes(), string.wide);
            }
        } else {
            for run in strings::runs(content, 0) {
                sample.add_string(run.chars(), run.wide);
            }
        }
        sample.lowest
    };
    let mut lowest = collect(false);
    if lowest.len() < FEW_CANDIDATES {
        lowest = collect(true);
    }
    let is_restricted =
        first_page.is_some_and(|page| page.next_offset.is_some() || page.items.iter().any(|string| string.truncated));
    Candidates { items: lowest.into_values().collect(), is_restricted, is_packed: upx::is_packed(content) }
}

/// Returns for each of the `wanted` strings whether `content` has it, also as a part of a longer string.
pub(super) fn find(content: &[u8], wanted: &[StringPattern]) -> Vec<bool> {
    let mut is_found = vec![false; wanted.len()];
    if wanted.is_empty() {
        return is_found;
    }
    let encode = |StringPattern { text, wide }: &StringPattern| -> Vec<u8> {
        if *wide { text.encode_utf16().flat_map(u16::to_le_bytes).collect() } else { text.clone().into_bytes() }
    };
    let searcher = AhoCorasick::new(wanted.iter().map(encode)).expect("the strings are few and short");
    for found in searcher.find_overlapping_iter(content) {
        is_found[found.pattern().as_usize()] = true;
    }
    is_found
}

/// The candidates with the lowest hashes so far.
struct Sample {
    /// By the hash of the text. A text that is stored in both encodings counts once.
    lowest: BTreeMap<u64, StringPattern>,
    divides_long_strings: bool,
}

impl Sample {
    fn add_string(&mut self, chars: impl Iterator<Item = u8>, wide: bool) {
        let mut chars = chars.skip_while(|byte| *byte == b' ').peekable();
        let start: Vec<u8> = chars.by_ref().take(MAX_CHARS).collect();
        if !self.divides_long_strings || chars.peek().is_none() {
            return self.add(&start, wide);
        }
        let mut chars = start.into_iter().chain(chars).peekable();
        while chars.peek().is_some() {
            let piece: Vec<u8> = chars.by_ref().take(PIECE_CHARS).collect();
            self.add(&piece, wide);
        }
    }

    fn add(&mut self, text: &[u8], wide: bool) {
        let text = text.trim_ascii();
        let hash = xxh3_64(text);
        let is_full = self.lowest.len() == MAX_CANDIDATES;
        let is_too_high = is_full && self.lowest.last_key_value().is_some_and(|(highest, _)| hash > *highest);
        if is_too_high || !is_distinctive(text) {
            return;
        }
        let pattern = || StringPattern { text: text.iter().copied().map(char::from).collect(), wide };
        self.lowest.entry(hash).or_insert_with(pattern);
        if self.lowest.len() > MAX_CANDIDATES {
            self.lowest.pop_last();
        }
    }
}

/// Returns whether printable `text` is long and varied enough to be a candidate.
fn is_distinctive(text: &[u8]) -> bool {
    if text.len() < MIN_CHARS {
        return false;
    }
    let distinct = text.iter().fold(0_u128, |set, byte| set | (1 << (byte & 0x7f)));
    let has_word = text.split(|byte| !byte.is_ascii_alphabetic()).any(|letters| letters.len() >= MIN_LETTER_RUN);
    distinct.count_ones() >= MIN_DISTINCT_CHARS && has_word
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pattern(text: &str, wide: bool) -> StringPattern {
        StringPattern { text: text.to_owned(), wide }
    }

    fn utf16(text: &str) -> Vec<u8> {
        text.encode_utf16().flat_map(u16::to_le_bytes).collect()
    }

    fn lines(numbers: impl Iterator<Item = usize>) -> Vec<u8> {
        numbers.flat_map(|number| format!("message number {number}\n").into_bytes()).collect()
    }

    #[test]
    fn candidates_are_trimmed_cut_and_distinctive() {
        let long = "abcdefgh".repeat(9);
        let ascii = format!("  padded text  \r\ntoo short\nabababababab\nAB1CD2EF3GH4\n{long}\npadded text\n");
        let content = [ascii.as_bytes(), &utf16("wide string\n"), &lines(0..FEW_CANDIDATES)].concat();
        let mut items = choose(&content, StringScope::All).items;
        items.retain(|item| !item.text.starts_with("message"));
        items.sort_by_key(|item| item.text.clone());
        assert_eq!(items, [pattern(&long[..64], false), pattern("padded text", false), pattern("wide string", true)]);
    }

    #[test]
    fn candidates_do_not_depend_on_the_order_of_the_strings() {
        let forwards = choose(&lines(0..3_000), StringScope::All);
        assert_eq!(forwards.items.len(), MAX_CANDIDATES);
        assert!(!forwards.is_restricted);
        assert_eq!(choose(&lines((0..3_000).rev()), StringScope::All), forwards);
    }

    #[test]
    fn first_page_gives_no_later_string() {
        let restricted = choose(&lines(0..3_000), StringScope::FirstPage);
        assert!(restricted.is_restricted);
        assert_eq!(restricted.items, choose(&lines(0..1_000), StringScope::All).items);
        assert!(!choose(&lines(0..1_000), StringScope::FirstPage).is_restricted);

        let line = format!("{}this part is past the limit", " ".repeat(512));
        let restricted = choose(line.as_bytes(), StringScope::FirstPage);
        assert!(restricted.is_restricted && restricted.items.is_empty(), "{restricted:?}");
    }

    #[test]
    fn script_on_one_line_is_divided_into_pieces() {
        let pieces: Vec<_> = (0..6).map(|number| format!("var value{number}=request.body;")).collect();
        let items = choose(pieces.concat().as_bytes(), StringScope::All).items;
        let mut texts: Vec<_> = items.into_iter().map(|item| item.text).collect();
        texts.sort();
        assert_eq!(texts, pieces);
    }

    #[test]
    fn strings_are_found_in_their_encoding_even_if_they_overlap() {
        let content = [&b"a long string"[..], &utf16("wide string")].concat();
        let wanted = [("long string", false), ("a long str", false), ("long string", true), ("wide string", true)];
        assert_eq!(find(&content, &wanted.map(|(text, wide)| pattern(text, wide))), [true, true, false, true]);
    }
}
