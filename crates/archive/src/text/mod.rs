//! Finds encoded files in text: Base64 and `data:` URLs in markup, uuencoded blocks, and MIME parts that are not in a
//! valid message.
//!
//! Detection runs on every text file. It searches for two or three keywords and samples the text for Base64, and reads
//! byte by byte only where one of these matches.

mod data_url;
mod large;
mod markup;
mod mime;
mod runs;
mod uuencode;

use std::{borrow::Cow, collections::BTreeSet, ops::Range};

pub(crate) use self::large::detect_large;
use crate::{
    error::{Fault, Result},
    mail::{
        bare_cr,
        transfer::{self, Decoder},
    },
    walker::Walker,
};

/// Number of leading bytes that decide whether a file is text.
const HEAD_BYTES: usize = 1024;

/// An encoded file in a text.
struct Payload {
    /// The input of `decoder`.
    range: Range<usize>,
    decoder: Decoder,
    name: Option<String>,
    /// The extension for a payload that has no name.
    extension: &'static str,
    is_truncated: bool,
}

/// The offsets and lengths of payloads in a text.
type Spans = BTreeSet<(usize, usize)>;

/// A function that returns the first payload of one kind.
type Find = fn(&[u8]) -> Option<Payload>;

/// The searches for parts in order of precedence, and the one for URLs.
type Finders = ([Option<Find>; 5], Option<Find>);

/// A function that decodes a code unit of UTF-16.
type DecodeUnit = fn([u8; 2]) -> u16;

/// The searches that depend on line endings.
const LINE_FINDERS: [Find; 2] = [mime::find, uuencode::find];

impl Payload {
    fn new(range: Range<usize>, decoder: Decoder) -> Self {
        Self { range, decoder, name: None, extension: "", is_truncated: false }
    }
}

/// Returns whether the file is text with at least one payload.
pub(crate) fn detect(bytes: &[u8]) -> bool {
    as_text(bytes).is_some_and(|text| has_payload(&text, finders(&text)))
}

fn has_payload(text: &[u8], (parts, urls): Finders) -> bool {
    parts.into_iter().chain([urls]).flatten().any(|find| find(text).is_some())
        || with_line_feeds(text).is_some_and(|text| LINE_FINDERS.iter().any(|find| find(&text).is_some()))
}

pub(crate) fn unpack(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let text = as_text(bytes).unwrap_or_default();
    let (parts, urls) = finders(&text);
    let known = unpack_numbered(&text, &parts, "part", &Spans::new(), walker)?;
    // A URL can contain Base64, so it needs a search of its own. Its own numbers keep those of the parts stable, which
    // the IDs of stored findings depend on.
    unpack_numbered(&text, &[urls], "url", &Spans::new(), walker)?;
    if let Some(text) = with_line_feeds(&text) {
        unpack_numbered(&text, &LINE_FINDERS.map(Some), "block", &known, walker)?;
    }
    Ok(())
}

/// Returns a copy with LF in place of each bare CR, if that may reveal a payload.
fn with_line_feeds(text: &[u8]) -> Option<Vec<u8>> {
    let starts_payload =
        |line: &[u8]| uuencode::parse_header(line).is_some() || starts_with_ignore_case(line, mime::ENCODING_FIELD);
    (bare_cr::has_any(text) && text.split(|byte| matches!(byte, b'\r' | b'\n')).any(starts_payload))
        .then(|| bare_cr::converted(text).collect())
}

/// Emits the payloads that `finders` find. Those without a name are called `prefix` and their number.
///
/// Skips the `known` payloads, and returns the others that have no bare CR, because conversion does not change those.
fn unpack_numbered(
    text: &[u8],
    finders: &[Option<Find>],
    prefix: &str,
    known: &Spans,
    walker: &mut Walker<'_>,
) -> Result<Spans> {
    let finders: Vec<Find> = finders.iter().copied().flatten().collect();
    let (mut number, mut spans) = (0_u64, Spans::new());
    for_each_payload(text, &finders, &mut |payload, encoded| {
        let span = (encoded.as_ptr().addr() - text.as_ptr().addr(), encoded.len());
        if known.contains(&span) {
            return Ok(());
        }
        spans.extend((!bare_cr::has_any(encoded)).then_some(span));
        number += 1;
        let mut content = transfer::decode(payload.decoder, encoded, walker)?;
        if payload.is_truncated && content.fault.is_none() {
            walker.fail(&mut content, Fault::truncated());
        }
        walker.emit(&payload.name.unwrap_or_else(|| format!("{prefix} {number}{}", payload.extension)), content)
    })?;
    Ok(spans)
}

/// Returns the searches that apply to a text.
fn finders(text: &[u8]) -> Finders {
    let has_run = runs::sample(text, 0).is_some();
    let is_markup = markup::starts_with_tag(text) || markup::has_tag(if has_run { text } else { head(text) });
    finders_for_part(text, text, has_run, is_markup)
}

/// Returns the searches for `text`, which is a part of the file that begins with `start`. The flags describe that file.
fn finders_for_part(start: &[u8], text: &[u8], has_run: bool, is_markup: bool) -> Finders {
    let has_mime = has_run || (!markup::starts_with_tag(start) && mime::has_encoding_field(text));
    let parts: [Option<Find>; 5] = [
        has_mime.then_some(mime::find),
        Some(uuencode::find),
        markup::is_xml(start).then_some(markup::find_element),
        is_markup.then_some(markup::find_data_url),
        (is_markup && has_run).then_some(markup::find_literal),
    ];
    (parts, is_markup.then_some(data_url::find))
}

/// Visits payloads in the order of the text. Each search sees only the text between the payloads of earlier searches.
fn for_each_payload(mut text: &[u8], finders: &[Find], visit: &mut dyn FnMut(Payload, &[u8]) -> Result) -> Result {
    let Some((find, others)) = finders.split_first() else { return Ok(()) };
    while let Some(payload) = find(text) {
        let Range { start, end } = payload.range;
        for_each_payload(&text[..start], others, visit)?;
        visit(payload, &text[start..end])?;
        text = &text[end..];
    }
    for_each_payload(text, others, visit)
}

/// Returns the text without a byte order mark and with 1 byte for each ASCII character, or `None` for a binary file.
fn as_text(bytes: &[u8]) -> Option<Cow<'_, [u8]>> {
    let (units, decode) = split_encoding(bytes)?;
    Some(narrow(units, decode))
}

/// Returns the text without a byte order mark, and its decoder if it is UTF-16. Returns `None` for a binary file.
fn split_encoding(bytes: &[u8]) -> Option<(&[u8], Option<DecodeUnit>)> {
    // Browsers accept NUL in markup.
    let is_text = |text: &[u8]| memchr::memchr(0, head(text)).is_none() || markup::starts_with_tag(text);
    let (units, decode): (_, DecodeUnit) = match bytes {
        [0xff, 0xfe, units @ ..] | units @ [b'<', 0, 1..=0x7f, 0, ..] => (units, u16::from_le_bytes),
        [0xfe, 0xff, units @ ..] | units @ [0, b'<', 0, 1..=0x7f, ..] => (units, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, text @ ..] | text => return is_text(text).then_some((text, None)),
    };
    is_text(&narrow(head(units), Some(decode))).then_some((units, Some(decode)))
}

/// Returns `units` with 1 byte for each ASCII character.
fn narrow(units: &[u8], decode: Option<DecodeUnit>) -> Cow<'_, [u8]> {
    let Some(decode) = decode else { return Cow::Borrowed(units) };
    Cow::Owned(units.as_chunks().0.iter().map(|&unit| u8::try_from(decode(unit)).unwrap_or(b'?')).collect())
}

fn head(bytes: &[u8]) -> &[u8] {
    &bytes[..bytes.len().min(HEAD_BYTES)]
}

fn starts_with_ignore_case(text: &[u8], prefix: &str) -> bool {
    text.get(..prefix.len()).is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
}

fn ends_with_ignore_case(text: &[u8], suffix: &str) -> bool {
    starts_with_ignore_case(&text[text.len().saturating_sub(suffix.len())..], suffix)
}
