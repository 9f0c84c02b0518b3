//! Converts e-mail whose lines end in CR alone, so that it can be parsed like any other.

use memchr::memmem;

use super::{
    Headers, MBOX_SEPARATOR, detect, lines, parse_delimiter, split_line,
    transfer::{Encoding, decode},
};
use crate::{content::Content, error::Result, source::clamp, walker::Walker};

/// Number of bytes that detection converts.
const HEAD_BYTES: u64 = 1 << 20;
const CHUNK_BYTES: usize = 16 << 10;

/// A file and the text that is parsed in its place. Both have the same length.
#[derive(Clone, Copy)]
pub(super) struct Input<'a> {
    pub(super) file: &'a [u8],
    pub(super) text: &'a [u8],
}

impl<'a> Input<'a> {
    /// Returns the file's bytes for a slice of the text, because conversion corrupts binary data. Any other slice is
    /// returned unchanged.
    pub(super) fn original(self, part: &'a [u8]) -> &'a [u8] {
        let start = part.as_ptr().addr().checked_sub(self.text.as_ptr().addr());
        start.and_then(|start| self.file.get(start..)?.get(..part.len())).unwrap_or(part)
    }
}

/// The line endings with which a body must be read.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Endings {
    Lf,
    Cr,
    /// Mail programs may disagree about the body, so it is read twice.
    Both,
}

impl Endings {
    pub(super) fn of(headers: &Headers, body: &[u8]) -> Self {
        let decodes_lines = matches!(headers.encoding, Encoding::QuotedPrintable | Encoding::Uuencode);
        let has_lines = decodes_lines || headers.is_multipart();
        if !has_lines || !has_any(body) {
            return Self::Lf;
        }
        let (has_lf, has_cr) = if headers.is_multipart() {
            let boundaries = headers.boundaries();
            let is_delimiter = |line: &[u8]| parse_delimiter(line, &boundaries).is_some();
            let hides_delimiter = |line: &[u8]| has_any(line) && line.split(|it| *it == b'\r').any(is_delimiter);
            (headers.encoding != Encoding::Identity || lines(body).any(is_delimiter), lines(body).any(hides_delimiter))
        } else {
            // In quoted-printable text, only soft line breaks depend on the line ending.
            let has_soft_break = memmem::find_iter(body, b"=\r").any(|at| body.get(at + 2) != Some(&b'\n'));
            (body.trim_ascii().contains(&b'\n'), headers.encoding == Encoding::Uuencode || has_soft_break)
        };
        match (has_lf, has_cr) {
            (_, false) => Self::Lf,
            (false, true) => Self::Cr,
            (true, true) => Self::Both,
        }
    }
}

/// Returns whether the file is e-mail whose headers end at an empty line with a bare CR.
pub(super) fn is_mail(bytes: &[u8]) -> bool {
    let bytes = detect::skip_preamble(bytes);
    let head = clamp(bytes, 0, HEAD_BYTES);
    let lacks_body = || has_any(head) && Headers::parse(head, "text/plain").1.trim_ascii().is_empty();
    (detect::starts_with_field(bytes) || bytes.starts_with(MBOX_SEPARATOR))
        && (memmem::find(split_line(bytes).0.trim_ascii_end(), b"\r\r").is_some() || lacks_body())
        && detect::is_mail(&converted(head).collect::<Vec<_>>())
}

/// Returns whether any text directly follows a CR.
pub(crate) fn has_any(bytes: &[u8]) -> bool {
    memchr::memchr_iter(b'\r', bytes).any(|at| !matches!(bytes.get(at + 1), None | Some(b'\r' | b'\n')))
}

/// Returns a [`converted`] copy, within the walker's limits.
pub(super) fn copy(bytes: &[u8], walker: &mut Walker<'_>) -> Result<Content> {
    let mut text = decode(convert, bytes, walker)?;
    match text.fault.take() {
        Some(fault) => Err(fault.into()),
        None => Ok(text),
    }
}

fn convert(bytes: &[u8], write: &mut dyn FnMut(&[u8]) -> Result) -> Result {
    (0..bytes.len())
        .step_by(CHUNK_BYTES)
        .try_for_each(|start| write(&converted(&bytes[start..]).take(CHUNK_BYTES).collect::<Vec<_>>()))
}

/// Replaces each CR that no LF follows with LF.
pub(crate) fn converted(bytes: &[u8]) -> impl Iterator<Item = u8> {
    bytes
        .iter()
        .enumerate()
        .map(move |(at, &byte)| if byte == b'\r' && bytes.get(at + 1) != Some(&b'\n') { b'\n' } else { byte })
}
