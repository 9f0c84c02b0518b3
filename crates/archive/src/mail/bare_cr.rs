//! Converts e-mail whose lines end in CR alone, so that it can be parsed like any other.

use memchr::memmem;

use super::{MBOX_SEPARATOR, detect, split_line};
use crate::{error::Result, source::clamp};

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

/// Returns whether the file is e-mail whose headers end before its first line feed.
pub(super) fn is_mail(bytes: &[u8]) -> bool {
    let bytes = detect::skip_preamble(bytes);
    (detect::starts_with_field(bytes) || bytes.starts_with(MBOX_SEPARATOR))
        && memmem::find(split_line(bytes).0.trim_ascii_end(), b"\r\r").is_some()
        && detect::is_mail(&converted(clamp(bytes, 0, HEAD_BYTES)).collect::<Vec<_>>())
}

/// Replaces each CR that no LF follows with LF, and passes the result to `write` in chunks.
pub(super) fn convert(bytes: &[u8], write: &mut dyn FnMut(&[u8]) -> Result) -> Result {
    (0..bytes.len())
        .step_by(CHUNK_BYTES)
        .try_for_each(|start| write(&converted(&bytes[start..]).take(CHUNK_BYTES).collect::<Vec<_>>()))
}

fn converted(bytes: &[u8]) -> impl Iterator<Item = u8> {
    bytes
        .iter()
        .enumerate()
        .map(move |(at, &byte)| if byte == b'\r' && bytes.get(at + 1) != Some(&b'\n') { b'\n' } else { byte })
}
