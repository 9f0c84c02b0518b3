//! Recognizes the lines that look like an indicator, so that those without a value can be named.

use std::net::Ipv4Addr;

use crate::{
    hint::{self, Hint},
    line,
    refang::{Refanged, refang},
    scope,
    table::DELIMITERS,
};

/// Minimum number of hex digits that look like a hash.
const MIN_DIGITS: usize = 28;

pub(crate) fn looks_like_indicator(line: &str) -> bool {
    let line = line.trim();
    let is_rule = line.get(..5).is_some_and(|start| start.eq_ignore_ascii_case("rule ")) && line.contains('{');
    is_rule || refang(line) != line || has_near_hash(line) || has_near_address(line) || is_typed_row(line)
}

/// Returns whether a line of a list is one word that is unlike a heading, such as `moth.payload` or `Global\moth`.
///
/// A word without a dot or a slash counts only without `has_prose`, because it may be the end of a wrapped sentence.
pub(crate) fn is_single_value(line: &str, has_prose: bool) -> bool {
    let word = line.trim().trim_start_matches(['-', '*', '•', ' ']);
    let is_heading = word.ends_with(':') || scope::announces_indicators(word) || hint::hash_rank(word).is_some();
    let text = line::trim(word).trim_end_matches('.');
    // Quotes, brackets and equals signs are those of source code or markup.
    let is_word = !text.contains(|character: char| character.is_whitespace() || "=\"<>(){}".contains(character));
    if is_heading || !is_word || !text.contains(char::is_alphabetic) || hint::is_blank(text) {
        return false;
    }
    if text.contains(['.', '\\']) || text.starts_with('/') {
        return true;
    }
    let is_title = text.starts_with(char::is_uppercase) && text.chars().all(char::is_alphabetic);
    !has_prose && !is_title && Hint::of(text) == Hint::None
}

/// Returns whether a defanged dot has a space on one side, as in `cdn[.]moth [.]example`.
pub(crate) fn has_broken_name(line: &str) -> bool {
    let refanged = Refanged::new(line);
    let text = &*refanged.text;
    let is_gap = |neighbour: Option<char>| neighbour.is_none_or(char::is_whitespace);
    let dots = text.match_indices('.').map(|(at, _)| at);
    dots.filter(|at| refanged.is_changed(&(*at..*at + 1)))
        .any(|at| is_gap(text[..at].chars().next_back()) || is_gap(text[at + 1..].chars().next()))
}

/// Returns whether `line` has enough hex digits in a row, which one space or other character may interrupt.
fn has_near_hash(line: &str) -> bool {
    let lengths = || line.split(|it: char| !it.is_ascii_hexdigit()).map(str::len);
    lengths().zip(lengths().skip(1).chain([0])).any(|(first, second)| first + second >= MIN_DIGITS)
}

/// Returns whether `line` has a word like `203.0.113.777` or `203.0.113.xxx`. A valid address was taken for a version.
fn has_near_address(line: &str) -> bool {
    let is_octet = |it: &str| (1..=3).contains(&it.len()) && it.bytes().all(|it| b"0123456789xX*".contains(&it));
    let words = line.split(|it: char| !it.is_ascii_alphanumeric() && !matches!(it, '.' | '*'));
    words
        .map(|word| word.trim_matches('.'))
        .any(|word| word.split('.').count() == 4 && word.split('.').all(is_octet) && word.parse::<Ipv4Addr>().is_err())
}

/// Returns whether `line` is a type and one word, as in `domain,intranet`.
fn is_typed_row(line: &str) -> bool {
    let mut fields =
        line.trim_start_matches('|').split(|it: char| it == ':' || DELIMITERS.contains(&it)).map(line::trim);
    let (Some(name), Some(value)) = (fields.next(), fields.next()) else { return false };
    let is_type = line::is_name(name) && matches!(Hint::of(name), Hint::Hash | Hint::Network | Hint::FileName);
    is_type && !hint::is_blank(value) && !value.contains(' ') && Hint::of(value) == Hint::None
}
