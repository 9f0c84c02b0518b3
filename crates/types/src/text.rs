//! Decodes text files as editors and shells save them: UTF-8 with or without a byte order mark, or UTF-16.

use std::{borrow::Cow, io};

const MARK: &[u8] = "\u{feff}".as_bytes();

/// Converts UTF-16 to UTF-8, and removes byte order marks. Text in any other encoding is left as it is.
///
/// A mark is removed from the start of every line, because concatenated files have several.
pub fn to_utf8(bytes: &[u8]) -> Vec<u8> {
    let bytes = from_utf16(bytes).map_or(Cow::Borrowed(bytes), |text| Cow::Owned(text.into_bytes()));
    let mut text = Vec::with_capacity(bytes.len());
    for mut line in bytes.split_inclusive(|byte| *byte == b'\n') {
        while let Some(rest) = line.strip_prefix(MARK) {
            line = rest;
        }
        text.extend_from_slice(line);
    }
    text
}

/// Like [`to_utf8`], but fails if the result is not UTF-8. Use it as `fs::read(path).and_then(text::decode)`.
pub fn decode(bytes: impl AsRef<[u8]>) -> io::Result<String> {
    let invalid = |_| io::Error::new(io::ErrorKind::InvalidData, "it is not text in UTF-8 or UTF-16");
    String::from_utf8(to_utf8(bytes.as_ref())).map_err(invalid)
}

/// Returns whether text that starts with `start` is UTF-16, by its byte order mark or 2 ASCII characters.
pub fn is_utf16(start: &[u8]) -> bool {
    byte_order(start).is_some()
}

/// Decodes UTF-16, and removes its byte order mark. Returns `None` if `bytes` is not valid UTF-16.
pub fn from_utf16(bytes: &[u8]) -> Option<String> {
    let to_unit = byte_order(bytes)?;
    let (pairs, []) = bytes.as_chunks() else { return None };
    let units = pairs.iter().copied().map(to_unit).skip_while(|unit| *unit == 0xfeff);
    char::decode_utf16(units).map(Result::ok).collect()
}

fn byte_order(start: &[u8]) -> Option<fn([u8; 2]) -> u16> {
    match start {
        [0xff, 0xfe, ..] | [1..=127, 0, 1..=127, 0, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, 1..=127, 0, 1..=127, ..] => Some(u16::from_be_bytes),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_text_however_it_was_saved() {
        for text in ["pä🦀\r\nb", "pa🦀\r\nb"] {
            let marked = format!("\u{feff}{text}");
            let mut saved = vec![text.into(), marked.clone().into_bytes(), marked.replace('\n', "\n\u{feff}").into()];
            for order in [u16::to_le_bytes, u16::to_be_bytes] {
                saved.push(marked.encode_utf16().flat_map(order).collect());
                saved.extend(text.starts_with("pa").then(|| text.encode_utf16().flat_map(order).collect()));
            }
            for bytes in saved {
                assert_eq!(decode(&bytes).unwrap(), text, "{}", bytes.escape_ascii());
            }
        }
    }

    #[test]
    fn other_encodings_are_kept_as_bytes_and_rejected_as_text() {
        for bytes in [&b"caf\xe9"[..], b"\xff\xfeh\0i", b"\xff\xfe\0\xd8"] {
            assert_eq!(to_utf8(bytes), bytes);
            assert_eq!(decode(bytes).unwrap_err().kind(), io::ErrorKind::InvalidData);
        }
    }
}
