//! Writes canonical JSON (compact, with sorted field names), so that equal rows produce equal bytes.

use std::collections::BTreeMap;

/// The columns of a JSON object, sorted by name.
pub(super) struct FieldOrder {
    /// The index and the encoded JSON key of each column. A key has the form `"name":`.
    columns: Vec<(usize, Vec<u8>)>,
}

impl FieldOrder {
    pub(super) fn new(columns: &[String], is_included: impl Fn(usize) -> bool) -> Self {
        let mut order: Vec<usize> = (0..columns.len()).filter(|index| is_included(*index)).collect();
        order.sort_by_key(|index| &columns[*index]);
        let named = |index: usize| {
            let mut name = Vec::new();
            text(columns[index].as_bytes(), &mut name);
            name.push(b':');
            (index, name)
        };
        Self { columns: order.into_iter().map(named).collect() }
    }

    /// Appends an object, calling `write` with each column index to append its value.
    pub(super) fn object(&self, out: &mut Vec<u8>, mut write: impl FnMut(usize, &mut Vec<u8>)) {
        out.push(b'{');
        for (position, (index, name)) in self.columns.iter().enumerate() {
            if position > 0 {
                out.push(b',');
            }
            out.extend_from_slice(name);
            write(*index, out);
        }
        out.push(b'}');
    }
}

/// Appends `members` as an object, calling `write` to append each value.
pub(super) fn members<T>(members: &BTreeMap<Vec<u8>, T>, out: &mut Vec<u8>, mut write: impl FnMut(&T, &mut Vec<u8>)) {
    out.push(b'{');
    for (position, (name, value)) in members.iter().enumerate() {
        if position > 0 {
            out.push(b',');
        }
        text(name, out);
        out.push(b':');
        write(value, out);
    }
    out.push(b'}');
}

/// Appends UTF-8 text as a JSON string.
pub(super) fn text(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    characters(text, out);
    out.push(b'"');
}

/// Appends the contents of a JSON string with canonical escaping, without the quotes.
fn characters(text: &[u8], out: &mut Vec<u8>) {
    let mut rest = text;
    while let Some(at) = rest.iter().position(|byte| *byte < 0x20 || matches!(byte, b'"' | b'\\')) {
        out.extend_from_slice(&rest[..at]);
        match rest[at] {
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            b'\t' => out.extend_from_slice(b"\\t"),
            byte if byte < 0x20 => out.extend_from_slice(format!("\\u{byte:04x}").as_bytes()),
            byte => out.extend_from_slice(&[b'\\', byte]),
        }
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
}

/// Appends valid JSON without white space between tokens. Numbers are unchanged, and strings are re-escaped as by
/// [`text`].
pub(super) fn compact(json: &str, out: &mut Vec<u8>) {
    let mut rest = json;
    while let Some(quote) = rest.find('"') {
        strip_whitespace(&rest[..quote], out);
        out.push(b'"');
        rest = string(&rest[quote + 1..], out);
        out.push(b'"');
    }
    strip_whitespace(rest, out);
}

fn strip_whitespace(json: &str, out: &mut Vec<u8>) {
    out.extend(json.bytes().filter(|byte| !matches!(byte, b' ' | b'\t' | b'\n' | b'\r')));
}

/// Appends a string's contents. `json` starts after the opening quote. Returns the input after the closing quote.
fn string<'a>(json: &'a str, out: &mut Vec<u8>) -> &'a str {
    let mut rest = json;
    while let Some(at) = rest.find(['"', '\\']) {
        out.extend_from_slice(&rest.as_bytes()[..at]);
        if rest.as_bytes()[at] == b'"' {
            return &rest[at + 1..];
        }
        rest = escape(&rest[at + 1..], out);
    }
    ""
}

/// Appends one escaped character. `json` starts after the backslash. Returns the remaining input.
fn escape<'a>(json: &'a str, out: &mut Vec<u8>) -> &'a str {
    let character = match json.as_bytes()[0] {
        b'b' => 0x08,
        b'f' => 0x0c,
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'u' => return unicode(&json[1..], out),
        literal => literal, // a quote, a slash or a backslash
    };
    characters(&[character], out);
    &json[1..]
}

/// Appends one Unicode escape or surrogate pair. `json` starts after `\u`. Returns the remaining input.
///
/// Unpaired surrogates, which can occur in file names, stay escaped.
fn unicode<'a>(json: &'a str, out: &mut Vec<u8>) -> &'a str {
    let unit = |digits: Option<&str>| digits.and_then(|digits| u16::from_str_radix(digits, 16).ok());
    let first = unit(json.get(..4)).unwrap_or_default();
    let second = unit(json.get(6..10).filter(|_| json[4..].starts_with("\\u")));
    match char::decode_utf16([first].into_iter().chain(second)).next() {
        Some(Ok(character)) => {
            characters(character.encode_utf8(&mut [0; 4]).as_bytes(), out);
            &json[if character.len_utf16() == 2 { 10 } else { 4 }..]
        }
        _unpaired => {
            out.extend_from_slice(format!("\\u{first:04x}").as_bytes());
            &json[4..]
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn text_round_trips(original in any::<String>()) {
            let mut json = Vec::new();
            text(original.as_bytes(), &mut json);
            prop_assert_eq!(serde_json::from_slice::<String>(&json).unwrap(), original);
        }

        #[test]
        fn compacting_preserves_values(texts in prop::collection::vec(any::<String>(), 0..5)) {
            let value = serde_json::json!({ "a": texts, "b": { "c": [1, 2.5, null] } });
            let mut compacted = Vec::new();
            compact(&serde_json::to_string_pretty(&value).unwrap(), &mut compacted);
            prop_assert_eq!(String::from_utf8(compacted).unwrap(), value.to_string());
        }
    }

    #[test]
    fn normalizes_string_escapes() {
        let written = [r#""Zo\u00EB \/ \ud83e\uDD80 \u0022\u005c\u000a\b\f""#, r#""Zoë / 🦀 \"\\\n\u0008\u000C""#];
        for json in written {
            let mut compacted = Vec::new();
            compact(json, &mut compacted);
            assert_eq!(String::from_utf8(compacted).unwrap(), r#""Zoë / 🦀 \"\\\n\u0008\u000c""#);
        }
        let mut unpaired = Vec::new();
        compact(r#"["\uDCE4x", "\ud83e", "\ud83e\u0041"]"#, &mut unpaired);
        assert_eq!(String::from_utf8(unpaired).unwrap(), r#"["\udce4x","\ud83e","\ud83eA"]"#);
    }

    #[test]
    fn preserves_number_formatting() {
        let mut compacted = Vec::new();
        compact(r#"[ 1.50, 123456789012345678901234567890 , "\" " ]"#, &mut compacted);
        assert_eq!(compacted, br#"[1.50,123456789012345678901234567890,"\" "]"#);
    }
}
