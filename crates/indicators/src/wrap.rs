//! Joins the parts of a hash that a narrow page or cell has wrapped.

use std::ops::Range;

use types::HashKind;

use crate::{IndicatorKind, hashes::is_hex, hint};

/// Minimum number of digits before the first break. Lists of 64-bit IDs have 16 in each line.
const MIN_FIRST_DIGITS: usize = 17;
/// Minimum number of digits in a last part that other words follow. Fewer may be a number or a word.
const MIN_LAST_DIGITS: usize = 4;
/// Length of the record IDs of MongoDB and OTX, which is also what a SHA-256 has more than a SHA-1.
const ID_DIGITS: usize = 24;

/// A line whose hash was completed from the following lines.
pub(crate) struct Joined<'a> {
    pub(crate) line: String,
    pub(crate) rest: &'a str,
    /// Whether the first part could be a shorter hash by itself.
    pub(crate) is_ambiguous: bool,
}

/// Completes the last hexadecimal word of `line` from the start of `rest`, if together they form a hash.
///
/// `previous` is the line before, and `heading` the algorithm that a heading has announced.
pub(crate) fn join<'a>(previous: &str, line: &str, rest: &'a str, heading: Option<HashKind>) -> Option<Joined<'a>> {
    let mut next = continuation(rest)?;
    let first = last_long_word(line)?;
    let (before, after) = (&line[..first.start], &line[first.end..]);
    let is_in_column = (after.starts_with("  ") || after.starts_with('\t')) && next.0.len() < first.len();
    if !after.trim().is_empty() && !is_in_column {
        return None;
    }
    let is_ambiguous = is_hash_length(first.len()) || is_hash_length(next.0.len());
    if is_ambiguous && !is_one_sha256([first.len(), next.0.len()], previous, before, heading) {
        return None;
    }
    let (mut digits, mut best) = (line[first.clone()].to_owned(), None);
    loop {
        let (part, tail) = next;
        digits.push_str(part);
        if is_hash_length(digits.len()) {
            best = Some((digits.len(), tail));
        }
        // Only a part that fills its line is followed by another.
        let below = tail.trim_start_matches(' ').strip_prefix('\n').filter(|_| part.len() == first.len());
        let Some(more) = below.filter(|_| digits.len() < 64).and_then(continuation) else { break };
        next = more;
    }
    let (length, tail) = best?;
    // The remainder of the last line describes the hash, unless it has a hash of its own, which may be wrapped too.
    let (remainder, below) = tail.split_once('\n').unwrap_or((tail, ""));
    let (remainder, rest) = if last_long_word(remainder).is_some() { ("", tail) } else { (remainder, below) };
    Some(Joined { line: [before, &digits[..length], after, remainder].concat(), rest, is_ambiguous })
}

/// Returns the hash in a cell that has nothing but its parts, with white space between them.
pub(crate) fn join_cell(cell: &str, column: Option<HashKind>) -> Option<String> {
    let first = cell.split_whitespace().next().filter(|it| (MIN_FIRST_DIGITS..cell.len()).contains(&it.len()))?;
    if !cell.split_whitespace().all(is_hex) {
        return None;
    }
    let digits: String = cell.split_whitespace().collect();
    let is_one = match first.len() {
        32 => digits.len() == 64 && column == Some(HashKind::Sha256),
        40 => column != Some(HashKind::Sha1),
        _ => !cell.split_whitespace().any(|part| is_hash_length(part.len())),
    };
    (is_one && is_hash_length(digits.len())).then_some(digits)
}

/// Decides whether parts of these lengths are one SHA-256, although one of them has the length of a hash.
fn is_one_sha256(lengths: [usize; 2], previous: &str, before: &str, heading: Option<HashKind>) -> bool {
    if !matches!(lengths, [32, 32] | [40, ID_DIGITS]) {
        return false;
    }
    let name = before.split([' ', '\t', ':', '=', ',', ';', '|', '(']).rfind(|word| !word.is_empty());
    if let Some(algorithm) = name.and_then(hint::algorithm).or(heading) {
        return algorithm == HashKind::Sha256;
    }
    // In rows that start with an ID and end with a SHA-1, the next row's ID looks like the end of a SHA-256.
    let has_id = |text: &str| words(text).any(|word| word.len() == ID_DIGITS && is_hex(&text[word]));
    lengths[0] == 40 && !before.trim_end().ends_with([',', ';', '|']) && !has_id(before) && !has_id(previous)
}

/// Splits off the digits at the start of `text`, if they may end a hash.
fn continuation(text: &str) -> Option<(&str, &str)> {
    let text = text.trim_start_matches([' ', '\t']);
    let (digits, tail) = text.split_at(text.bytes().take(64).take_while(u8::is_ascii_hexdigit).count());
    let ends_line = |text: &str| text.is_empty() || text.starts_with(['\n', '\t']);
    let ends_cell = ends_line(tail.strip_prefix(' ').unwrap_or(tail)) || tail.starts_with("  ");
    let after_punctuation = tail.trim_start_matches(['.', ',', ';', ')', '"']);
    let ends_word = ends_line(after_punctuation) || after_punctuation.starts_with(' ');
    let is_end = ends_cell || (ends_word && digits.len() >= MIN_LAST_DIGITS);
    (is_end && (1..64).contains(&digits.len())).then_some((digits, tail))
}

/// Returns the position of the last word that may be the start of a hash.
fn last_long_word(line: &str) -> Option<Range<usize>> {
    let is_start = |word: &str| word.len() >= MIN_FIRST_DIGITS && is_hex(word) && word.contains(char::is_alphabetic);
    words(line).filter(|word| is_start(&line[word.clone()])).last()
}

fn words(text: &str) -> impl Iterator<Item = Range<usize>> {
    let mut next = 0;
    let words = text.as_bytes().split(|byte| !byte.is_ascii_alphanumeric()).map(move |word| {
        let start = next;
        next += word.len() + 1;
        start..start + word.len()
    });
    words.filter(|word| !word.is_empty())
}

fn is_hash_length(digits: usize) -> bool {
    IndicatorKind::of_digits(digits).is_some()
}
