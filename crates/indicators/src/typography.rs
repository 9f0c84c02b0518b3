//! Undoes the substitutions of word processors and web pages in a line or a cell. `yara` does so for rules.

use std::{borrow::Cow, net::Ipv4Addr};

use crate::{IndicatorKind, collector::Item, decode::INVISIBLE, hashes::MIN_DIGITS, refang};

/// The characters that replace a hyphen. An em dash separates words instead.
pub(crate) const DASHES: [char; 6] = ['\u{2010}', '\u{2011}', '\u{2012}', '\u{2013}', '\u{2212}', '\u{ff0d}'];
const DOTS: [char; 4] = ['\u{2024}', '\u{3002}', '\u{ff0e}', '\u{ff61}'];
/// Maximum length of a text whose names keep their written spelling, because each name is searched for in the text.
const MAX_SEARCHED_BYTES: usize = 4096;

/// A text with the characters that its author typed.
pub(crate) struct Typed<'a> {
    pub(crate) text: Cow<'a, str>,
    written: &'a str,
    /// The end of each replacement, in `text` and in `written`.
    ends: Vec<(usize, usize)>,
}

impl<'a> Typed<'a> {
    pub(crate) fn new(written: &'a str) -> Self {
        if written.is_ascii() {
            return Self { text: Cow::Borrowed(written), written, ends: Vec::new() };
        }
        let (mut text, mut ends, mut start) = (String::new(), Vec::new(), 0);
        for word in written.split_inclusive(char::is_whitespace) {
            let (last_dot, first_slash) = (word.trim_end().trim_end_matches('.').rfind(is_dot), word.find('/'));
            // Among East Asian letters, a full-width dot ends a sentence.
            let is_latin = !word.contains(|it: char| it.is_alphabetic() && !it.is_ascii() && ligature(it).is_none());
            for (at, character) in word.char_indices() {
                let end = at + character.len_utf8();
                let is_inside = || joins(&word[..at], &word[end..]);
                let is_in_name = last_dot.is_some_and(|dot| at < dot || first_slash.is_some_and(|slash| slash < at));
                let replacement = match character {
                    _ if character.is_ascii() => None,
                    _ if DASHES.contains(&character) => (is_in_name && is_inside()).then_some("-"),
                    _ if DOTS.contains(&character) => (is_latin && is_inside()).then_some("."),
                    _ if INVISIBLE.contains(&character) => Some(""),
                    _ if character.is_whitespace() => Some(" "),
                    _ => ligature(character),
                };
                text.push_str(replacement.unwrap_or(&word[at..end]));
                if replacement.is_some() {
                    ends.push((text.len(), start + end));
                }
            }
            start += word.len();
        }
        Self { text: Cow::Owned(text), written, ends }
    }

    /// Adds the written spelling of each file name that was changed, because a file may really have that name.
    pub(crate) fn add_written_names(&self, items: &mut Vec<Item>) {
        if self.ends.is_empty() || self.text.len() > MAX_SEARCHED_BYTES {
            return;
        }
        let names: Vec<_> = items.iter().filter_map(|item| self.written_name(item)).collect();
        items.extend(names);
    }

    /// Adds the values that `read` finds if en dashes separate words. They count as prose, because they may be cut.
    pub(crate) fn add_split_values(&self, items: &mut Vec<Item>, read: impl FnOnce(&str) -> Vec<Item>) {
        let (mut text, mut done) = (String::new(), 0);
        for &(end, _) in self.ends.iter().filter(|(_, written)| self.written[..*written].ends_with('–')) {
            text.extend([&self.text[done..end - 1], "–"]);
            done = end;
        }
        if done == 0 {
            return;
        }
        text.push_str(&self.text[done..]);
        for mut item in read(&text).into_iter().filter(|item| matches!(item, Item::Value { .. })) {
            item.mark_as_prose();
            items.push(item);
        }
    }

    fn written_name(&self, item: &Item) -> Option<Item> {
        let mut item = item.clone();
        let Item::Value { kind: IndicatorKind::FileName, value, .. } = &mut item else { return None };
        let start = self.text.find(value.as_str())?;
        let name = self.written.get(self.written_offset(start)..self.written_offset(start + value.len()))?;
        if name == value.as_str() || name.contains(char::is_control) {
            return None;
        }
        name.clone_into(value);
        Some(item)
    }

    fn written_offset(&self, at: usize) -> usize {
        let earlier = &self.ends[..self.ends.partition_point(|(typed, _)| *typed <= at)];
        earlier.last().map_or(at, |(typed, written)| written + (at - typed))
    }
}

/// Returns the letters of a ligature such as `ﬁ`.
pub fn ligature(character: char) -> Option<&'static str> {
    match character {
        'ﬀ' => Some("ff"),
        'ﬁ' => Some("fi"),
        'ﬂ' => Some("fl"),
        'ﬃ' => Some("ffi"),
        'ﬄ' => Some("ffl"),
        'ﬅ' | 'ﬆ' => Some("st"),
        _ => None,
    }
}

fn is_dot(character: char) -> bool {
    character == '.' || DOTS.contains(&character)
}

/// Returns whether the character between two texts may be inside a value. One beside a hash or an address is not.
fn joins(before: &str, after: &str) -> bool {
    let is_in_value = |it: char| it.is_alphanumeric() || matches!(it, '[' | ']') || DASHES.contains(&it);
    let digits_before = before.bytes().rev().take_while(u8::is_ascii_hexdigit).count();
    let digits_after = after.bytes().take_while(u8::is_ascii_hexdigit).count();
    let ends_address = |it: char| !matches!(it, '0'..='9' | '.' | '[' | ']');
    let neighbours = [before.rsplit(ends_address).next(), after.split(ends_address).next()];
    let has_address =
        neighbours.into_iter().flatten().any(|it| refang(it).trim_matches('.').parse::<Ipv4Addr>().is_ok());
    !has_address
        && before.ends_with(is_in_value)
        && after.starts_with(is_in_value)
        && digits_before.max(digits_after) < MIN_DIGITS
}
