//! Finds and decodes `data:` URLs that use percent-encoding or character references instead of Base64.

use memchr::memmem;

use super::{Payload, ends_with_ignore_case, runs::character_reference};
use crate::{error::Result, mail::transfer::hex_byte};

/// Maximum length of the media type and its parameters.
const MAX_HEADER_BYTES: usize = 256;
/// Size of the chunks in which data is decoded.
const CHUNK_BYTES: usize = 16 << 10;

/// Finds the data of the first URL that has an escape. Rules see the data of the others in the text itself.
pub(super) fn find(text: &[u8]) -> Option<Payload> {
    let mut at = 0;
    loop {
        let colon = at + memchr::memchr(b':', &text[at..])?;
        at = colon + 1;
        if !ends_with_ignore_case(&text[..colon], "data") {
            continue;
        }
        let Some(start) = header_length(&text[at..]).map(|length| at + length) else { continue };
        let Some(length) = data_length(&text[..colon - "data".len()], &text[start..]) else { continue };
        at = start + length;
        let data = &text[start..at];
        if memchr::memchr2_iter(b'%', b'&', data).any(|escape| unescape(&data[escape..]).is_some()) {
            return Some(Payload::new(start..at, decode));
        }
    }
}

/// Returns the length of the media type, its parameters and the comma, unless they declare Base64.
fn header_length(text: &[u8]) -> Option<usize> {
    let header = &text[..memchr::memchr(b',', &text[..text.len().min(MAX_HEADER_BYTES)])?];
    let is_valid = header.iter().all(|byte| byte.is_ascii_alphanumeric() || b"/+-._;=% ".contains(byte));
    (is_valid && !ends_with_ignore_case(header.trim_ascii_end(), "base64")).then_some(header.len() + 1)
}

/// Returns the length of the data, which depends on the delimiter at the end of `before`. Returns `None` if no URL can
/// start there, as in a script's `{data: a, b: c}`.
fn data_length(before: &[u8], data: &[u8]) -> Option<usize> {
    let end = match before.trim_ascii_end() {
        [.., quote @ (b'"' | b'\'' | b'`')] => memchr::memchr(*quote, data),
        [.., b'('] => memchr::memchr(b')', data),
        [.., b'='] => data.iter().position(|byte| byte.is_ascii_whitespace() || matches!(byte, b'"' | b'>')),
        before => {
            let quotes: [&[u8]; 4] = [b"&quot;", b"&#34;", b"&apos;", b"&#39;"];
            memmem::find(data, quotes.into_iter().find(|quote| before.ends_with(quote))?)
        }
    };
    Some(end.unwrap_or(data.len()))
}

/// Decodes the escape at the start of `text`, and returns the text after it.
fn unescape(text: &[u8]) -> Option<(u8, &[u8])> {
    match text {
        [b'%', rest @ ..] => Some((hex_byte(rest)?, &rest[2..])),
        [b'&', rest @ ..] => character_reference(rest),
        _ => None,
    }
}

/// Like browsers, keeps a `%` or `&` that starts no escape.
fn decode(mut text: &[u8], write: &mut dyn FnMut(&[u8]) -> Result) -> Result {
    let mut chunk = Vec::new();
    while let Some((&first, rest)) = text.split_first() {
        let (byte, rest) = unescape(text).unwrap_or((first, rest));
        chunk.push(byte);
        text = rest;
        if chunk.len() == CHUNK_BYTES || text.is_empty() {
            write(&chunk)?;
            chunk.clear();
        }
    }
    Ok(())
}
