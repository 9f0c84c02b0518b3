//! Normalizes the text of rules and queries, so that different spellings compare equal.

use std::borrow::Cow;

/// Separates the bytes of a folded hex string. Folded text never contains it.
const HEX_SEPARATOR: u8 = 1;

/// Converts text to lowercase, and hyphens, spaces and control characters to underscores. Every character keeps its
/// offset.
pub(super) fn fold(text: &str) -> Vec<u8> {
    let fold_ascii = |byte: u8| if byte <= b' ' || byte == b'-' { b'_' } else { byte.to_ascii_lowercase() };
    let mut folded: Vec<u8> = text.bytes().map(fold_ascii).collect();
    if text.is_ascii() {
        return folded;
    }
    for (offset, letter) in text.char_indices().filter(|(_, letter)| !letter.is_ascii()) {
        if let Some(lower) = letter.to_lowercase().next().filter(|lower| lower.len_utf8() == letter.len_utf8()) {
            lower.encode_utf8(&mut folded[offset..]);
        }
    }
    folded
}

/// Folds a result of [`space_hex`]. It then matches only hex strings, and only at the start of a byte.
pub(super) fn fold_hex(spaced: &str) -> Vec<u8> {
    spaced.bytes().map(|byte| if byte == b' ' { HEX_SEPARATOR } else { byte.to_ascii_lowercase() }).collect()
}

/// Rewrites the content of a hex string in uppercase, with one space between its bytes, jumps and operators. Returns
/// `None` for other text.
pub(super) fn space_hex(text: &str) -> Option<String> {
    let is_nibble = |byte: &u8| byte.is_ascii_hexdigit() || *byte == b'?';
    let mut bytes = text.bytes().filter(|byte| !byte.is_ascii_whitespace());
    let mut spaced = Vec::with_capacity(text.len() * 3 / 2);
    while let Some(first) = bytes.next() {
        spaced.push(first);
        match first {
            b'(' | b'|' | b')' => {}
            b'~' => continue,
            b'[' => {
                while spaced.last() != Some(&b']') {
                    spaced.push(bytes.next().filter(|byte| byte.is_ascii_alphanumeric() || b"-]".contains(byte))?);
                }
            }
            _ if is_nibble(&first) => spaced.push(bytes.next().filter(is_nibble)?),
            _ => return None,
        }
        spaced.push(b' ');
    }
    spaced.pop_if(|last| *last == b' ')?;
    spaced.make_ascii_uppercase();
    String::from_utf8(spaced).ok()
}

/// Resolves the escapes of printable characters in a string or a regular expression. Others, such as `\n`, `\x00` and
/// `\d`, stay as they are written.
pub(super) fn unescape(text: &str) -> Cow<'_, str> {
    if !text.contains('\\') {
        return Cow::Borrowed(text);
    }
    let mut plain = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(backslash) = rest.find('\\') {
        plain.push_str(&rest[..backslash]);
        rest = &rest[backslash..];
        let (character, length) = match rest.as_bytes().get(1) {
            Some(&next) if next.is_ascii_punctuation() || next == b' ' => (char::from(next), 2),
            _ => hex_escaped(rest).map_or(('\\', 1), |character| (character, 4 * character.len_utf8())),
        };
        plain.push(character);
        rest = &rest[length..];
    }
    plain.push_str(rest);
    Cow::Owned(plain)
}

/// Decodes the printable character whose UTF-8 bytes are written as `\xNN` at the start of `text`.
fn hex_escaped(text: &str) -> Option<char> {
    let byte = |escape: &[u8]| {
        let [b'\\', b'x', high, low] = *escape else { return None };
        u8::try_from(char::from(high).to_digit(16)? * 16 + char::from(low).to_digit(16)?).ok()
    };
    let bytes: Vec<u8> = text.as_bytes().chunks(4).take(4).map_while(byte).collect();
    bytes.utf8_chunks().next()?.valid().chars().next().filter(|character| !character.is_control())
}
