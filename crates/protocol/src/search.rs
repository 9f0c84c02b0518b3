//! Validates the pattern of a search, and translates it into a YARA rule.

use crate::v1;

/// Minimum number of non-wildcard bytes in a search pattern. A shorter pattern would match nearly every file.
pub const MIN_PATTERN_BYTES: usize = 2;
/// Maximum length of a pattern, after decoding.
pub const MAX_PATTERN_BYTES: usize = 512;

/// The error for an invalid search pattern. The messages never quote the pattern, because a user may be searching for a
/// secret.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    #[error("the pattern needs at least {MIN_PATTERN_BYTES} bytes that are not wildcards")]
    TooShort,
    #[error("the pattern exceeds the limit of {MAX_PATTERN_BYTES} bytes; search for a part of it")]
    TooLong,
    #[error("a hex pattern must consist of pairs of hexadecimal digits or ?, such as `4d 5a ?? 00`")]
    Hex,
    #[error("wide and nocase apply only to text, not to a hex pattern")]
    HexWithModifier,
    #[error("wide and nocase can be combined only for ASCII text; omit one of them")]
    WideNocase,
}

impl v1::SearchPattern {
    /// Returns the source of a YARA rule that searches for the pattern. A query cannot inject YARA syntax: text is
    /// fully escaped, and hex is limited to digits and `?`.
    pub fn to_rule(&self) -> Result<String, PatternError> {
        let strings = if self.hex { self.hex_string()? } else { self.text_strings()? };
        Ok(format!("rule search {{ strings: {strings} condition: any of them }}"))
    }

    fn hex_string(&self) -> Result<String, PatternError> {
        if self.wide || self.nocase {
            return Err(PatternError::HexWithModifier);
        }
        let mut pairs = Vec::new();
        for word in self.query.split_whitespace() {
            if word.len() % 2 == 1 || !word.bytes().all(|digit| digit.is_ascii_hexdigit() || digit == b'?') {
                return Err(PatternError::Hex);
            }
            pairs.extend((0..word.len()).step_by(2).map(|start| &word[start..start + 2]));
        }
        check_length(pairs.iter().filter(|pair| !pair.contains('?')).count(), pairs.len())?;
        Ok(format!("$hex = {{ {} }}", pairs.join(" ")))
    }

    fn text_strings(&self) -> Result<String, PatternError> {
        check_length(self.query.len(), self.query.len())?;
        // YARA's `nocase` works on single bytes. It would also case-fold a byte of a non-ASCII UTF-16 character if that
        // byte equals an ASCII letter.
        if self.wide && self.nocase && !self.query.is_ascii() {
            return Err(PatternError::WideNocase);
        }
        let string = |name: &str, bytes: &[u8]| {
            let escaped: String = bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect();
            format!("${name} = \"{escaped}\"{} ", if self.nocase { " nocase" } else { "" })
        };
        let mut strings = string("text", self.query.as_bytes());
        if self.wide {
            // Encode the UTF-16 here. YARA's `wide` modifier only inserts zero bytes, which is correct only for ASCII.
            strings += &string("wide", &self.query.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
        }
        Ok(strings.trim_end().to_owned())
    }
}

fn check_length(known: usize, total: usize) -> Result<(), PatternError> {
    match total {
        _ if known < MIN_PATTERN_BYTES => Err(PatternError::TooShort),
        0..=MAX_PATTERN_BYTES => Ok(()),
        _ => Err(PatternError::TooLong),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strings(query: &str, flags: &str) -> Result<String, PatternError> {
        let [hex, wide, nocase] = ["hex", "wide", "nocase"].map(|flag| flags.contains(flag));
        let rule = v1::SearchPattern { query: query.to_owned(), hex, wide, nocase }.to_rule()?;
        Ok(rule.replace("rule search { strings: ", "").replace(" condition: any of them }", ""))
    }

    #[test]
    fn patterns_become_escaped_strings() {
        assert_eq!(strings("\"}", "nocase").unwrap(), r#"$text = "\x22\x7d" nocase"#);
        assert_eq!(strings("я", "wide").unwrap(), r#"$text = "\xd1\x8f" $wide = "\x4f\x04""#);
        assert_eq!(strings(" 4d5A\n?? 0?", "hex").unwrap(), "$hex = { 4d 5A ?? 0? }");
    }

    #[test]
    fn invalid_patterns_are_rejected() {
        for (query, flags, error) in [
            ("a", "", PatternError::TooShort),
            ("4d ?? 5?", "hex", PatternError::TooShort),
            (&"a".repeat(MAX_PATTERN_BYTES + 1), "", PatternError::TooLong),
            (&"aa".repeat(MAX_PATTERN_BYTES + 1), "hex", PatternError::TooLong),
            ("4 d5a 0", "hex", PatternError::Hex),
            ("4d 5a }}", "hex", PatternError::Hex),
            ("4d 5a é", "hex", PatternError::Hex),
            ("4d 5a", "hex wide", PatternError::HexWithModifier),
            ("aя", "wide nocase", PatternError::WideNocase),
        ] {
            assert_eq!(strings(query, flags), Err(error), "{query}");
        }
    }
}
