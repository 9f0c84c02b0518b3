//! Formats raw bytes for display.

use std::{borrow::Cow, fmt::Write as _};

/// Escapes all but printable ASCII as `\xNN`, `\n` and so on. Truncates to `limit` bytes and then appends `…`.
pub fn escape_bytes(bytes: &[u8], limit: usize) -> String {
    let mut text: String =
        bytes.iter().take(limit).flat_map(|&byte| std::ascii::escape_default(byte)).map(char::from).collect();
    if bytes.len() > limit {
        text.push('…');
    }
    text
}

/// Returns a file name for machine-readable output. Valid UTF-8 is unchanged. Any other name is escaped, and its exact
/// bytes are also returned in hex.
pub fn file_name(name: &[u8]) -> (Cow<'_, str>, Option<String>) {
    match std::str::from_utf8(name) {
        Ok(text) => (text.into(), None),
        Err(_) => (corpus::display_key(name).into(), Some(name.iter().map(|byte| format!("{byte:02x}")).collect())),
    }
}

/// Formats bytes like a hex dump, as in `4d 5a 90 00 |MZ..|`. Truncates to `limit` bytes and then appends `…`.
pub fn hex_dump(bytes: &[u8], limit: usize) -> String {
    let shown = &bytes[..bytes.len().min(limit)];
    let mut text = String::with_capacity(shown.len() * 4 + 8);
    for byte in shown {
        let _ = write!(text, "{byte:02x} ");
    }
    let plain = |&byte: &u8| if byte == b' ' || byte.is_ascii_graphic() { char::from(byte) } else { '.' };
    text.push('|');
    text.extend(shown.iter().map(plain));
    text.push('|');
    if bytes.len() > limit {
        text.push('…');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_unprintable_bytes() {
        assert_eq!(escape_bytes(b"a\x1b[31m\n\xff\"", 64), "a\\x1b[31m\\n\\xff\\\"");
        assert_eq!(escape_bytes(b"abcdef", 3), "abc…");
    }

    #[test]
    fn file_name_is_lossless() {
        assert_eq!(file_name(b"a\\b\x1b"), ("a\\b\x1b".into(), None));
        assert_eq!(file_name(b"a\\\xff"), (r"a\\\xff".into(), Some("615cff".to_owned())));
    }

    #[test]
    fn hex_dump_shows_hex_and_text() {
        assert_eq!(hex_dump(b"MZ\x90 ", 16), "4d 5a 90 20 |MZ. |");
        assert_eq!(hex_dump(b"MZ", 1), "4d |M|…");
        assert_eq!(hex_dump(b"", 4), "||");
    }
}
