//! Escapes untrusted text, such as file names, rules and errors, so that it cannot move a terminal's cursor or reorder
//! the displayed text.

use std::{borrow::Cow, fmt::Write as _};

use corpus::{is_deceptive, skip_printable_ascii};

/// Escapes control and deceptive characters as `corpus::display_key` does, for example as `\x1b`. Keeps newlines and
/// tabs.
pub fn escape_control(text: &str) -> Cow<'_, str> {
    escape(text, |escaped, c| c.encode_utf8(&mut [0; 4]).bytes().try_for_each(|byte| write!(escaped, "\\x{byte:02x}")))
}

/// Like [`escape_control`], but also escapes newlines and tabs, so that the text stays on one line.
pub fn one_line(text: &str) -> String {
    escape_control(text).replace('\n', "\\n").replace('\t', "\\t")
}

/// Like [`escape_control`], but for bytes. Invalid UTF-8 is escaped too.
pub fn escape_control_bytes(bytes: &[u8]) -> Vec<u8> {
    let mut shown = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        shown.extend_from_slice(escape_control(chunk.valid()).as_bytes());
        chunk.invalid().iter().for_each(|byte| shown.extend(format!("\\x{byte:02x}").bytes()));
    }
    shown
}

/// Like [`escape_control`], but for JSON text, using JSON escapes. The escaped characters can occur only inside JSON
/// strings, so the parsed value does not change.
pub fn escape_control_json(text: &str) -> Cow<'_, str> {
    // All such characters are in the Basic Multilingual Plane, so 4 hex digits suffice.
    escape(text, |escaped, c| write!(escaped, "\\u{:04x}", u32::from(c)))
}

fn escape(text: &str, write: impl Fn(&mut String, char) -> std::fmt::Result) -> Cow<'_, str> {
    let needs_escape = |c: char| is_deceptive(c) && !matches!(c, '\n' | '\t');
    if !skip_printable_ascii(text).contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len() + 16);
    for c in text.chars() {
        if needs_escape(c) {
            write(&mut escaped, c).expect("writing to a string does not fail");
        } else {
            escaped.push(c);
        }
    }
    Cow::Owned(escaped)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn escapes_only_control_and_deceptive_characters() {
        assert_eq!(
            escape_control("a\u{1b}[2J\u{9b}\u{7f}\r\u{202e}b"),
            "a\\x1b[2J\\xc2\\x9b\\x7f\\x0d\\xe2\\x80\\xaeb"
        );
        assert_eq!(one_line("a\nerror: b\tc"), "a\\nerror: b\\tc");
        assert_eq!(escape_control_bytes(b"a\xff\x9b[2J\x1b\n\xc3\xa9"), b"a\\xff\\x9b[2J\\x1b\n\xc3\xa9");
        let plain = "größe 漢字\tC:\\x\nnext";
        assert!(matches!(escape_control(plain), Cow::Borrowed(same) if same == plain));
    }

    #[test]
    fn escaped_json_keeps_its_value() {
        let name = "a\u{1b}\u{9b}\u{7f}\u{202e}\u{feff}\\\"b\n";
        let json = serde_json::to_string(name).unwrap();
        let shown = escape_control_json(&json);
        assert!(!shown.contains(is_deceptive), "{shown}");
        assert_eq!(serde_json::from_str::<String>(&shown).unwrap(), name);
    }
}
