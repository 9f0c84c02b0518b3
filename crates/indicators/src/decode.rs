//! Converts bytes to text with uniform line endings, and refuses binary data.

use std::borrow::Cow;

use encoding_rs::WINDOWS_1252;

use crate::ReadError;

/// Byte order marks, and the invisible characters with which reports break or defang long words.
pub(crate) const INVISIBLE: [char; 8] =
    ['\u{feff}', '\u{ad}', '\u{200b}', '\u{200c}', '\u{200d}', '\u{200e}', '\u{200f}', '\u{2060}'];
/// The first bytes of formats in which indicators may be, but not as plain text.
const SIGNATURES: [(&[u8], &str); 12] = [
    (b"%PDF-", "a PDF document"),
    (b"{\\rtf", "an RTF document"),
    (b"\xd0\xcf\x11\xe0", "a legacy Office document"),
    (b"PK\x03\x04", "a ZIP archive or an Office document"),
    (b"\x1f\x8b", "compressed with gzip"),
    (b"BZh9", "compressed with bzip2"),
    (b"\xfd7zXZ", "compressed with xz"),
    (b"\x28\xb5\x2f\xfd", "compressed with zstd"),
    (b"7z\xbc\xaf", "a 7z archive"),
    (b"Rar!\x1a", "a RAR archive"),
    (b"\x89PNG", "an image"),
    (b"\xff\xd8\xff", "an image"),
];
/// Number of bytes at the start of a file in which text has no zero byte, unless it is all UTF-16.
const START_BYTES: usize = 16;
/// Minimum number of characters in a passage of UTF-16 inside other text.
const MIN_WIDE_CHARACTERS: usize = 4;

/// Decodes UTF-8 or UTF-16. Bytes that are invalid in UTF-8 are taken for Windows-1252.
pub(crate) fn to_text(bytes: &[u8]) -> Result<Cow<'_, str>, ReadError> {
    let utf16 = types::text::from_utf16(bytes);
    let first_zero = bytes.iter().position(|byte| *byte == 0);
    if utf16.is_none() && first_zero.is_some_and(|offset| offset >= START_BYTES) {
        let narrowed = narrow_wide_passages(bytes);
        return decode(&narrowed, None).map(|text| Cow::Owned(text.into_owned()));
    }
    decode(bytes, utf16)
}

/// Removes the zero bytes from passages of ASCII in UTF-16, such as a quote from a sample's configuration.
fn narrow_wide_passages(bytes: &[u8]) -> Vec<u8> {
    let is_wide = |pair: &&[u8; 2]| pair[1] == 0 && (pair[0].is_ascii_graphic() || pair[0].is_ascii_whitespace());
    let mut narrowed = Vec::with_capacity(bytes.len());
    let mut rest = bytes;
    while let Some((first, others)) = rest.split_first() {
        let passage = rest.as_chunks::<2>().0.iter().take_while(is_wide);
        let length = passage.clone().count();
        if length >= MIN_WIDE_CHARACTERS {
            narrowed.extend(passage.map(|pair| pair[0]));
            rest = &rest[2 * length..];
        } else {
            narrowed.push(*first);
            rest = others;
        }
    }
    narrowed
}

/// Returns the text of `bytes`, which is `utf16` if they have that encoding.
fn decode(bytes: &[u8], utf16: Option<String>) -> Result<Cow<'_, str>, ReadError> {
    if let Some(format) = binary_format(utf16.as_ref().map_or(bytes, String::as_bytes)) {
        return Err(ReadError::NotText { format });
    }
    if let Some(text) = utf16.map(Cow::Owned).or_else(|| str::from_utf8(bytes).ok().map(Cow::Borrowed)) {
        return Ok(text);
    }
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        text.push_str(chunk.valid());
        text.push_str(&WINDOWS_1252.decode_without_bom_handling(chunk.invalid()).0);
    }
    Ok(Cow::Owned(text))
}

/// Ends all lines with a line feed, and removes invisible characters, as the reader does.
pub fn normalize(text: &str) -> Cow<'_, str> {
    let mut text = Cow::Borrowed(text);
    if text.contains('\r') {
        text = Cow::Owned(text.replace("\r\n", "\n").replace('\r', "\n"));
    }
    for character in if text.is_ascii() { &INVISIBLE[..0] } else { &INVISIBLE[..] } {
        if text.contains(*character) {
            text = Cow::Owned(text.replace(*character, ""));
        }
    }
    text
}

fn binary_format(bytes: &[u8]) -> Option<&'static str> {
    let start = |length: usize| &bytes[..bytes.len().min(length)];
    // A PDF may follow other lines, such as the headers of the response in which it was downloaded.
    let lines = start(1024).split(|byte| *byte == b'\n');
    let is_pdf =
        lines.map(|line| line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line)).any(|it| it.starts_with(b"%PDF-"));
    let known = SIGNATURES.iter().find(|(signature, _)| bytes.starts_with(signature)).map(|(_, format)| *format);
    let is_binary = || start(START_BYTES).contains(&0) || has_many_controls(start(4096)) || has_many_controls(bytes);
    known.or(is_pdf.then_some("a PDF document")).or_else(|| is_binary().then_some("binary data"))
}

/// Returns whether more than 3% of the bytes are control characters, as 10% of random bytes are. Text may have a few,
/// for example in a cell that was copied from a sample.
fn has_many_controls(bytes: &[u8]) -> bool {
    let controls = bytes.iter().filter(|byte| matches!(**byte, 0..=8 | 14..=26 | 28..=31)).count();
    controls > 2 + bytes.len() / 32
}
