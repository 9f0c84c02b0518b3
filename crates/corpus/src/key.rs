//! Escapes file keys for display, and parses them back.

use std::fmt::Write as _;

/// Escapes a key so that it fits on one line, is safe to print to a terminal, and can be read back by [`parse_key`].
///
/// Ordinary text is unchanged. Invalid UTF-8, control characters, line separators and characters that reorder or hide
/// text (common in malware names) become `\xNN` per byte. A backslash becomes `\\`.
pub fn display_key(key: &[u8]) -> String {
    if let Ok(text) = str::from_utf8(key)
        && skip_printable_ascii(text).is_empty()
        && !text.contains('\\')
    {
        return text.to_owned();
    }
    let mut escaped = String::with_capacity(key.len());
    for chunk in key.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '\\' => escaped.push_str(r"\\"),
                c if is_deceptive(c) => push_escaped(&mut escaped, c.encode_utf8(&mut [0; 4]).as_bytes()),
                c => escaped.push(c),
            }
        }
        push_escaped(&mut escaped, chunk.invalid());
    }
    escaped
}

/// The inverse of [`display_key`]. A backslash that does not start an escape is literal, so unescaped names work too.
pub fn parse_key(escaped: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(escaped.len());
    let mut rest = escaped.as_bytes();
    while let Some((&byte, after)) = rest.split_first() {
        let (byte, after) = if byte == b'\\' { parse_escape(after).unwrap_or((byte, after)) } else { (byte, after) };
        key.push(byte);
        rest = after;
    }
    key
}

fn push_escaped(escaped: &mut String, bytes: &[u8]) {
    for byte in bytes {
        write!(escaped, "\\x{byte:02x}").expect("writing to a string does not fail");
    }
}

fn parse_escape(after_backslash: &[u8]) -> Option<(u8, &[u8])> {
    match after_backslash {
        [b'\\', rest @ ..] => Some((b'\\', rest)),
        [b'x', high, low, rest @ ..] => {
            let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
            Some((digit(*high)? << 4 | digit(*low)?, rest))
        }
        _ => None,
    }
}

/// Returns whether a character can move a terminal's cursor, or hide or reorder other characters.
pub fn is_deceptive(c: char) -> bool {
    c.is_control()
        || matches!(c,
            '\u{200b}'..='\u{200f}' // zero width, left-to-right and right-to-left marks
            | '\u{2028}'..='\u{202e}' // line separators, embeddings and overrides
            | '\u{2060}'..='\u{206f}' // word joiner, isolates
            | '\u{061c}' | '\u{feff}' | '\u{fff9}'..='\u{fffb}')
}

/// Returns `text` from its first character that is not printable ASCII. Most text has no other characters, and this is
/// faster than calling [`is_deceptive`] for each.
pub fn skip_printable_ascii(text: &str) -> &str {
    let mut rest = text.as_bytes();
    while let [b' '..=b'~', after @ ..] = rest {
        rest = after;
    }
    &text[text.len() - rest.len()..]
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn skipping_stops_after_the_printable_ascii() {
        let texts = ["", " a~", "a\x1fb", "a\x7f", "aéb"];
        assert_eq!(texts.map(skip_printable_ascii), ["", "", "\x1fb", "\x7f", "éb"]);
    }

    #[test]
    fn escapes_only_unsafe_bytes() {
        assert_eq!(display_key("bin/größe 漢字".as_bytes()), "bin/größe 漢字");
        assert_eq!(display_key(b"a\xff\n\x1b[2J\\x41"), r"a\xff\x0a\x1b[2J\\x41");
        assert_eq!(display_key("invoice\u{202e}fdp.exe".as_bytes()), r"invoice\xe2\x80\xaefdp.exe");
        assert_eq!(display_key("\u{85}".as_bytes()), r"\xc2\x85");
    }

    #[test]
    fn invalid_escapes_are_literal() {
        assert_eq!(parse_key(r"C:\dir\x4"), br"C:\dir\x4");
        assert_eq!(parse_key(r"\x4A\x4a\xzz\"), br"JJ\xzz\");
        assert_eq!(parse_key(r"\x+1"), br"\x+1");
    }

    proptest! {
        #[test]
        fn any_key_round_trips(key in prop::collection::vec(any::<u8>(), 0..60)) {
            prop_assert_eq!(parse_key(&display_key(&key)), key);
        }

        #[test]
        fn text_with_deceptive_characters_round_trips(key in r"[\\x0-9a-f\u{0}-\u{300}\u{2000}-\u{2100}]{0,40}") {
            let escaped = display_key(key.as_bytes());
            prop_assert!(!escaped.chars().any(is_deceptive));
            prop_assert_eq!(parse_key(&escaped), key.into_bytes());
        }
    }
}
