//! Tells the values in a sentence from those in the row of a list.

use crate::{collector::Found, hashes};

/// Number of words before a value that make it a part of a sentence or a description.
const WORDS_BEFORE: usize = 3;
/// Number of words that make a sentence without a full stop.
const SENTENCE_WORDS: usize = 4;

/// Returns whether a character belongs to a script that puts no spaces between words.
pub(crate) fn is_east_asian(character: char) -> bool {
    character >= '\u{2e80}' && character.is_alphabetic()
}

/// Counts the words that consist of letters. 2 East Asian letters count as a word.
pub(crate) fn count_words(text: &str) -> usize {
    let count = |word: &str| {
        let word = word.trim_matches(|it: char| !it.is_alphanumeric());
        let is_word = (1..hashes::MIN_DIGITS).contains(&word.len()) && word.chars().all(char::is_alphabetic);
        let letters = if word.is_ascii() { 0 } else { word.chars().filter(|it| is_east_asian(*it)).count() };
        usize::from(is_word).max(letters / 2)
    };
    text.split_whitespace().map(count).sum()
}

/// Marks the values of a line or a cell that are in a sentence or a description. `found` must be in order.
pub(crate) fn mark(text: &str, found: &mut [Found]) {
    let Some(first) = found.first() else { return };
    let is_sentence = is_sentence(&text[..first.range.start], &text[first.range.end..]);
    let (mut words, mut done) = (0, 0);
    for Found { range, item } in found {
        let gap = &text[done..range.start.max(done)];
        let starts_cell = gap.ends_with([',', ';']) || gap.trim_end_matches([' ', '`']).ends_with(['\t', '|', '\n']);
        words = if starts_cell { 0 } else { words + count_words(gap) };
        done = done.max(range.end);
        // Debuggers write a library's function as `module!function`.
        let is_module = text[done..].strip_prefix('!').is_some_and(|rest| rest.starts_with(char::is_alphabetic));
        if is_sentence || is_module || words >= WORDS_BEFORE {
            item.mark_as_prose();
        }
    }
}

/// Returns whether the texts around a line's first value form a sentence with it.
fn is_sentence(before: &str, after: &str) -> bool {
    let after = after.trim_start_matches(['"', '”', '`', '*']);
    let is_set_off = after.is_empty()
        || after.starts_with("  ")
        || (count_words(before) == 0
            && (after.trim_start().starts_with(char::is_uppercase) || hashes::has_any(before)))
        || (after.starts_with([',', ';']) && !after[1..].starts_with(' '))
        || after.trim_start_matches(' ').starts_with(['\t', '\n', '|', '-', '–', '—', ':', '(', '#']);
    !is_set_off && (after.ends_with(['.', '。']) || count_words(before) + count_words(after) >= SENTENCE_WORDS)
}
