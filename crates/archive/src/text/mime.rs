//! Finds encoded MIME parts by their own headers, without the message around them.
//!
//! Such parts occur in bounces that quote a message, in fragments of a message, and in web archives (MHT) that start
//! with junk, which Word ignores.

use std::sync::LazyLock;

use memchr::memmem::Finder;

use super::{Payload, ends_with_ignore_case, starts_with_ignore_case};
use crate::mail::{
    Headers, lines, split_line,
    transfer::{self, Encoding},
};

pub(super) const ENCODING_FIELD: &str = "content-transfer-encoding";

/// Returns whether the text names a transfer encoding in one of the usual spellings.
pub(super) fn has_encoding_field(text: &[u8]) -> bool {
    static FINDER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new("ncoding:"));
    FINDER.find_iter(text).any(|at| ends_with_ignore_case(&text[..at], "content-transfer-e"))
}

pub(super) fn find(text: &[u8]) -> Option<Payload> {
    let (mut headers_start, mut delimiter, mut at) = (0, None, 0);
    while at < text.len() {
        let line = split_line(&text[at..]).0;
        at += line.len();
        if starts_with_ignore_case(line, ENCODING_FIELD) {
            let (headers, body) = Headers::parse(&text[headers_start..], "text/plain");
            at = at.max(text.len() - body.len());
            if let Some(payload) = part(headers, delimiter, text, at) {
                return Some(payload);
            }
            (headers_start, delimiter) = (at, None);
        } else if line.starts_with(b"--") || line.trim_ascii().is_empty() {
            (headers_start, delimiter) = (at, Some(line.trim_ascii()).filter(|line| !line.is_empty()));
        }
    }
    None
}

/// Returns the body at `start`, if it has anything to decode. `delimiter` is the line that precedes the headers.
fn part(headers: Headers, delimiter: Option<&[u8]>, text: &[u8], start: usize) -> Option<Payload> {
    let body_until = |is_end: &dyn Fn(&[u8]) -> bool| {
        let body = lines(&text[start..]);
        let body = body.take_while(|line| !is_end(line) && !starts_with_ignore_case(line, ENCODING_FIELD));
        start..start + body.map(<[u8]>::len).sum::<usize>()
    };
    let payload = match headers.encoding {
        Encoding::Base64 => {
            let range = match delimiter {
                Some(_) => body_until(&|line| line.starts_with(b"--")),
                None => start..start + transfer::base64_lines(&text[start..]).len(),
            };
            text[range.clone()].iter().any(u8::is_ascii_alphanumeric).then(|| Payload::new(range, transfer::base64))
        }
        Encoding::QuotedPrintable => {
            let range = body_until(&|line| delimiter.is_some_and(|delimiter| line.starts_with(delimiter)));
            text[range.clone()].contains(&b'=').then(|| Payload::new(range, transfer::quoted_printable))
        }
        // A uuencoded block is found by its first line.
        Encoding::Identity | Encoding::Uuencode => None,
    }?;
    Some(Payload { extension: headers.extension(), name: headers.file_name, ..payload })
}
