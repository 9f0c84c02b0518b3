//! Locates, measures and decodes runs of Base64 that may contain the escapes of XML, URLs and scripts.

use std::{iter, ops::Range};

use crate::{
    error::Result,
    mail::transfer::{self, hex_byte},
};

/// Minimum length of undeclared Base64. This is 120 bytes: more than any hash, and about the smallest ZIP file.
pub(super) const MIN_RUN_SYMBOLS: usize = 160;
const WINDOW_BYTES: usize = 16;
/// Distance between samples. Every run of the minimum length contains a whole window. The number is prime, so that
/// windows do not fall on the indentation of every line.
const STRIDE_BYTES: usize = 139;
const _: () = assert!(STRIDE_BYTES + WINDOW_BYTES <= MIN_RUN_SYMBOLS);
/// Minimum length of the first line of undeclared Base64. A shorter line is taken for a word that precedes the data.
const MIN_LINE_SYMBOLS: usize = 16;
/// Number of leading symbols that are also judged alone, so that filler after a file's header cannot hide the file.
const HEADER_SYMBOLS: usize = 64;

/// The class of Base64 symbols.
const SYMBOL: u8 = 1;
/// The class of symbols, line breaks and the characters of escapes.
const DENSE: u8 = 2;
/// The class of all characters that a run can contain, including indentation and concatenation operators.
const LOOSE: u8 = 4;
/// The class of all characters except capital letters.
const NOT_CAPITAL: u8 = 8;
const CLASSES: &[u8; 256] = &{
    let mut classes = [0; 256];
    let mut byte = u8::MAX;
    loop {
        classes[byte as usize] = match byte {
            b'A'..=b'Z' => SYMBOL | DENSE | LOOSE,
            b'a'..=b'z' | b'0'..=b'9' | b'+' | b'/' => SYMBOL | DENSE | LOOSE | NOT_CAPITAL,
            b'\r' | b'\n' | b'&' | b'#' | b';' | b'%' | b'\\' => DENSE | LOOSE | NOT_CAPITAL,
            b' ' | b'\t' | b'"' | b'\'' | b'`' | b'_' => LOOSE | NOT_CAPITAL,
            _ => NOT_CAPITAL,
        };
        if byte == 0 {
            break classes;
        }
        byte -= 1;
    }
};

#[derive(Clone, Copy)]
enum Token {
    Symbol(u8),
    Space,
    LineBreak,
    /// A concatenation operator between two string literals, with their quotes.
    Concatenation,
    /// An XML comment, or a delimiter of a CDATA section.
    Markup,
}

/// The Base64 at the start of a text.
pub(super) struct Run {
    /// The length in the text, in bytes.
    pub(super) length: usize,
    pub(super) symbols: usize,
    /// Whether the letters are mixed as in Base64, and not as in words, identifiers or hexadecimal numbers.
    pub(super) is_plausible: bool,
}

/// Samples the text after `from`, and returns the first range in which a long run may start.
pub(super) fn sample(text: &[u8], from: usize) -> Option<Range<usize>> {
    let is_loose = |byte: &u8| CLASSES[usize::from(*byte)] & LOOSE != 0;
    let mut at = from;
    loop {
        let window: &[u8; WINDOW_BYTES] = text.get(at..)?.first_chunk()?;
        // This has no branch for each byte, because the processor could not predict it.
        let common = window.iter().fold(u8::MAX, |common, &byte| common & CLASSES[usize::from(byte)]);
        if common & (DENSE | NOT_CAPITAL) == DENSE {
            let start = at - text[from..at].iter().rev().take_while(|byte| is_loose(byte)).count();
            if text.get(start..start + MIN_RUN_SYMBOLS)?.iter().all(is_loose) {
                return Some(start..at + WINDOW_BYTES);
            }
        }
        at += STRIDE_BYTES;
    }
}

/// Decodes the text of a [`Run`].
pub(super) fn decode(mut text: &[u8], write: &mut dyn FnMut(&[u8]) -> Result) -> Result {
    let symbols = iter::from_fn(|| {
        loop {
            let (token, rest) = next_token(text)?;
            text = rest;
            if let Token::Symbol(symbol) = token {
                return Some(symbol);
            }
        }
    });
    transfer::base64_from(symbols, write)
}

impl Run {
    /// Measures data that is known to be Base64, and can therefore contain any white space.
    pub(super) fn declared(text: &[u8]) -> Self {
        Self::measure(text, true)
    }

    /// Measures data that ends at a tag or at a space within a line.
    pub(super) fn undeclared(text: &[u8]) -> Self {
        Self::measure(text, false)
    }

    fn measure(text: &[u8], is_declared: bool) -> Self {
        let (mut rest, mut symbols, mut is_plausible) = (text, 0, false);
        let (mut has_space, mut has_break) = (false, false);
        let mut letters = Letters::default();
        while let Some((token, after)) = next_token(rest) {
            match token {
                Token::Symbol(symbol) => {
                    let is_separate = if has_break { symbols < MIN_LINE_SYMBOLS } else { has_space };
                    if is_separate && !is_declared {
                        break;
                    }
                    (has_space, has_break) = (false, false);
                    letters.add(symbol, symbols);
                    symbols += 1;
                    is_plausible |= symbols == HEADER_SYMBOLS && letters.are_mixed();
                }
                Token::Space => has_space = true,
                Token::LineBreak => has_break = true,
                Token::Markup if !is_declared => break,
                Token::Markup | Token::Concatenation => {}
            }
            rest = after;
        }
        Self { length: text.len() - rest.len(), symbols, is_plausible: is_plausible || letters.are_mixed() }
    }
}

#[derive(Default)]
struct Letters {
    upper: usize,
    lower: usize,
    has_non_hex: bool,
    /// Whether a group of 4 symbols starts with a byte that is not ASCII.
    has_non_ascii: bool,
}

impl Letters {
    fn add(&mut self, symbol: u8, index: usize) {
        self.upper += usize::from(symbol.is_ascii_uppercase());
        self.lower += usize::from(symbol.is_ascii_lowercase());
        self.has_non_hex |= matches!(symbol, b'g'..=b'z');
        self.has_non_ascii |= index.is_multiple_of(4) && !matches!(symbol, b'A'..=b'Z' | b'a'..=b'f');
    }

    /// Base64 has about as many capital letters as small ones, unless it encodes repetitive text. Identifiers have
    /// about a fifth as many.
    fn are_mixed(&self) -> bool {
        self.has_non_hex && (self.upper * 2 >= self.lower || !self.has_non_ascii)
    }
}

/// Splits off the first token. Returns `None` at padding and at anything else that ends a run.
#[inline]
fn next_token(text: &[u8]) -> Option<(Token, &[u8])> {
    let (&first, rest) = text.split_first()?;
    if CLASSES[usize::from(first)] & SYMBOL != 0 { Some((Token::Symbol(first), rest)) } else { other_token(text) }
}

fn other_token(text: &[u8]) -> Option<(Token, &[u8])> {
    let (character, rest) = match text {
        [b'"' | b'\'' | b'`', rest @ ..] => return Some((Token::Concatenation, after_concatenation(rest)?)),
        [b'<' | b']', ..] => return Some((Token::Markup, after_markup(text)?)),
        [b'&', rest @ ..] => character_reference(rest)?,
        [b'%', rest @ ..] | [b'\\', b'x', rest @ ..] | [b'\\', b'u', b'0', b'0', rest @ ..] => {
            (hex_byte(rest)?, &rest[2..])
        }
        [b'\\', b'n' | b'r' | b'\n' | b'\r', rest @ ..] => (b'\n', rest),
        [b'\\', character @ b'/', rest @ ..] | [character, rest @ ..] => (*character, rest),
        [] => return None,
    };
    match character {
        b'\n' | b'\r' => Some((Token::LineBreak, rest)),
        b' ' | b'\t' | b'\x0c' => Some((Token::Space, rest)),
        _ => (CLASSES[usize::from(character)] & SYMBOL != 0).then_some((Token::Symbol(character), rest)),
    }
}

/// Decodes the character reference that follows an ampersand.
pub(super) fn character_reference(text: &[u8]) -> Option<(u8, &[u8])> {
    let (radix, digits) = match text {
        [b'#', b'x' | b'X', digits @ ..] => (16, digits),
        [b'#', digits @ ..] => (10, digits),
        _ => {
            let xml = [("lt;", b'<'), ("gt;", b'>'), ("amp;", b'&'), ("quot;", b'"'), ("apos;", b'\'')];
            let mut names =
                xml.into_iter().chain([("plus;", b'+'), ("sol;", b'/'), ("NewLine;", b'\n'), ("Tab;", b'\t')]);
            return names.find_map(|(name, character)| Some((character, text.strip_prefix(name.as_bytes())?)));
        }
    };
    let (digits, rest) = digits.split_at(digits.iter().take_while(|&&byte| char::from(byte).is_digit(radix)).count());
    let character = u8::from_str_radix(str::from_utf8(digits).ok()?, radix).ok()?;
    Some((character, rest.strip_prefix(b";").unwrap_or(rest)))
}

/// Skips the `+ "` of JavaScript or the `& _ "` of VBScript after a closing quote.
fn after_concatenation(text: &[u8]) -> Option<&[u8]> {
    let [b'+' | b'&', rest @ ..] = text.trim_ascii_start() else { return None };
    let rest = rest.trim_ascii_start();
    match rest.strip_prefix(b"_").unwrap_or(rest).trim_ascii_start() {
        [b'"' | b'\'' | b'`', rest @ ..] => Some(rest),
        _ => None,
    }
}

fn after_markup(text: &[u8]) -> Option<&[u8]> {
    match text.strip_prefix(b"<!--") {
        Some(comment) => comment[memchr::memchr2(b'<', b'>', comment)?..].strip_prefix(b">"),
        None => text.strip_prefix(b"<![CDATA[").or_else(|| text.strip_prefix(b"]]>")),
    }
}
