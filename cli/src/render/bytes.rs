//! Formats raw bytes for display.

use std::fmt::Write as _;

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
    fn hex_dump_shows_hex_and_text() {
        assert_eq!(hex_dump(b"MZ\x90 ", 16), "4d 5a 90 20 |MZ. |");
        assert_eq!(hex_dump(b"MZ", 1), "4d |M|…");
        assert_eq!(hex_dump(b"", 4), "||");
    }
}
