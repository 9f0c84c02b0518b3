//! Text formatting shared by the CLI, the SQL tables and other front ends, whose output must be consistent.

use std::borrow::Cow;

use findings::Finding;
pub use protocol::text::{count, plural};
use serde::{Serialize as _, Serializer};
use types::Timestamp;

/// Escapes all but printable ASCII as `\xNN`, `\n` and so on. Truncates to `limit` bytes and then appends `…`.
pub fn escape_bytes(bytes: &[u8], limit: usize) -> String {
    let mut text: String =
        bytes.iter().take(limit).flat_map(|&byte| std::ascii::escape_default(byte)).map(char::from).collect();
    if bytes.len() > limit {
        text.push('…');
    }
    text
}

/// Decodes matched bytes as UTF-16LE, or returns `None` if they do not look like text in that encoding.
///
/// Nearly all bytes are valid UTF-16, so the test is narrow: at least 2 ASCII characters, or at least 4 among Latin,
/// Greek, Cyrillic or Armenian letters. NUL characters are accepted only at either end.
pub fn wide_text(bytes: &[u8]) -> Option<String> {
    // A pattern may end before the zero byte of its last character.
    let units = bytes.chunks(2).map(|pair| u16::from_le_bytes([pair[0], pair.get(1).copied().unwrap_or(0)]));
    let text: String = char::decode_utf16(units).collect::<Result<_, _>>().ok()?;
    let (mut ascii, mut letters) = (0, 0);
    for character in text.trim_matches('\0').chars() {
        match character {
            ' '..='~' | '\t' | '\n' | '\r' => ascii += 1,
            '\u{c0}'..='\u{58f}' if character.is_alphabetic() => letters += 1,
            _ => return None,
        }
    }
    (ascii >= 4 || (ascii >= 2 && letters == 0)).then_some(text)
}

/// Formats the result of [`wide_text`] for a terminal, as in `wide "cmd.exe"`. Truncates to `limit` characters.
pub fn quote_wide(text: &str, limit: usize) -> String {
    let escape = |it: char| if it.is_ascii() { escape_bytes(&[it as u8], 1) } else { it.to_string() };
    let shown: String = text.chars().take(limit).map(escape).collect();
    format!("wide \"{shown}{}\"", if text.chars().count() > limit { "…" } else { "" })
}

/// Returns a file name for machine-readable output. Valid UTF-8 is unchanged. Any other name is escaped, and its exact
/// bytes are also returned in hex.
pub fn file_name(name: &[u8]) -> (Cow<'_, str>, Option<String>) {
    match std::str::from_utf8(name) {
        Ok(text) => (text.into(), None),
        Err(_) => (corpus::display_key(name).into(), Some(name.iter().map(|byte| format!("{byte:02x}")).collect())),
    }
}

/// Returns the severity that the rule's metadata states, escaped for a terminal.
pub fn severity(finding: &Finding) -> Option<String> {
    findings::severity(finding).map(|severity| escape_bytes(severity.as_bytes(), 20))
}

/// Serializes a time in RFC 3339 format, for `#[serde(serialize_with)]`. Times after the year 9999 saturate.
pub fn serialize_time<S: Serializer>(time: &Option<Timestamp>, serializer: S) -> Result<S::Ok, S::Error> {
    let convert = |time: Timestamp| jiff::Timestamp::from_millisecond(i64::try_from(time.0).ok()?).ok();
    time.map(|time| convert(time).unwrap_or(jiff::Timestamp::MAX)).serialize(serializer)
}

/// Returns an error's message. For a gRPC status, omits the code and metadata.
pub fn cause_message(cause: &(dyn std::error::Error + 'static)) -> String {
    let boxed = || cause.downcast_ref::<Box<tonic::Status>>().map(Box::as_ref);
    match cause.downcast_ref::<tonic::Status>().or_else(boxed) {
        Some(status) if status.message().is_empty() => status.code().description().to_owned(),
        Some(status) => status.message().to_owned(),
        None => cause.to_string(),
    }
}

/// Formats an error and its causes as one string, separated by colons.
pub fn error_chain(error: &(dyn std::error::Error + 'static)) -> String {
    let causes = std::iter::successors(Some(error), |error| error.source());
    let mut messages: Vec<_> = causes.map(cause_message).collect();
    messages.dedup();
    messages.join(": ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped() {
        for (number, text) in [(0, "0"), (999, "999"), (1000, "1,000"), (1_234_567, "1,234,567")] {
            assert_eq!(count(number), text);
        }
        assert_eq!((plural(1, "file"), plural(0, "file")), ("1 file".to_owned(), "0 files".to_owned()));
    }

    #[test]
    fn escapes_unprintable_bytes() {
        assert_eq!(escape_bytes(b"a\x1b[31m\n\xff\"", 64), "a\\x1b[31m\\n\\xff\\\"");
        assert_eq!(escape_bytes(b"abcdef", 3), "abc…");
    }

    #[test]
    fn only_text_is_decoded_as_wide() {
        for text in ["MZ", "cmd.exe /c \"a\"\r\n", "счёт.exe", "café.lnk", "name\0"] {
            let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
            assert_eq!(wide_text(&bytes).as_deref(), Some(text));
        }
        assert_eq!(wide_text(b"a\0b\0c").as_deref(), Some("abc"));
        let binary: [&[u8]; 8] = [
            b"",
            b"a\0",
            b"plain text",
            b"\0\0\0\0",
            b"a\0\0\0b\0\0\0",
            b"a\0b\0\x1b\0",
            b"a\0b\0c\0d\0\x2e\x20",
            b"a\0b\0c\0d\0\0\xd8",
        ];
        for bytes in binary {
            assert_eq!(wide_text(bytes), None, "{}", bytes.escape_ascii());
        }
    }

    #[test]
    fn wide_text_is_quoted_and_escaped() {
        assert_eq!(quote_wide("é\"\n\0", 4), r#"wide "é\"\n\x00""#);
        assert_eq!(quote_wide("abcdef", 3), "wide \"abc…\"");
    }

    #[test]
    fn file_name_is_lossless() {
        assert_eq!(file_name(b"a\\b\x1b"), ("a\\b\x1b".into(), None));
        assert_eq!(file_name(b"a\\\xff"), (r"a\\\xff".into(), Some("615cff".to_owned())));
    }
}
