//! Validates the pattern of a search, and translates it into a YARA rule.

use types::{Digest, FileTrait};

use crate::{
    similar::{self, MAX_CANDIDATES, MAX_CHARS, MAX_STRINGS, MIN_CHARS, MIN_STRINGS},
    v1::{self, file_trait::Value},
};

/// Minimum number of non-wildcard bytes in a search pattern. A shorter pattern would match nearly every file.
pub const MIN_PATTERN_BYTES: usize = 2;
/// Maximum length of a pattern, after decoding.
pub const MAX_PATTERN_BYTES: usize = 512;
/// Minimum length of a value that a rule for related files also requires as a string. The content index cannot use a
/// shorter one.
const MIN_INDEXED_BYTES: usize = 4;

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
    #[error("a search for related files takes one imphash, signer or PDB path, and no text pattern")]
    Related,
    #[error("an imphash has 32 hexadecimal digits")]
    Imphash,
    #[error("a signer is the SHA-1 thumbprint of a certificate, which has 40 hexadecimal digits")]
    Thumbprint,
    #[error("a serial number consists of up to {MAX_PATTERN_BYTES} pairs of hexadecimal digits, such as 0a:1b:2c")]
    Serial,
    #[error("a PDB path has 1 to {} bytes, none of which is 0", FileTrait::MAX_PDB_PATH_BYTES)]
    PdbPath,
    #[error("a search for similar files takes strings, and no other pattern")]
    Similar,
    #[error("a search for similar files takes {MIN_STRINGS} to {MAX_STRINGS} strings")]
    StringCount,
    #[error("1 to {MAX_CANDIDATES} strings can be compared at once")]
    CandidateCount,
    #[error("each string must have {MIN_CHARS} to {MAX_CHARS} printable ASCII characters")]
    StringText,
    #[error("a string is listed twice; remove one")]
    RepeatedString,
}

impl v1::SearchPattern {
    /// Returns the source of a YARA rule that searches for the pattern. A query cannot inject YARA syntax: text is
    /// fully escaped, and hex is limited to digits and `?`.
    pub fn to_rule(&self) -> Result<String, PatternError> {
        let has_text = !self.query.is_empty() || self.hex || self.wide || self.nocase;
        if !self.strings.is_empty() {
            if has_text || self.related.is_some() {
                return Err(PatternError::Similar);
            }
            return similar::rule("search", &[], &self.strings);
        }
        if let Some(related) = &self.related {
            return match &related.value {
                Some(value) if !has_text => related_rule(value),
                Some(_) | None => Err(PatternError::Related),
            };
        }
        let mut strings = if self.hex { self.hex_string()? } else { self.text_strings(&self.query, ["text", "wide"])? };
        if !self.refanged.is_empty() {
            strings = format!("{strings} {}", self.text_strings(&self.refanged, ["refanged", "refanged_wide"])?);
        }
        Ok(format!("rule search {{ strings: {strings} condition: any of them }}"))
    }

    /// Returns the SHA-256 of the text, hash, path or strings that the pattern searches for.
    pub fn digest(&self) -> Digest {
        if !self.strings.is_empty() {
            return similar::digest(&self.strings);
        }
        Digest::of(match self.related.as_ref().and_then(|related| related.value.as_ref()) {
            None => self.query.as_bytes(),
            Some(Value::Imphash(hash)) => hash.as_bytes(),
            Some(Value::Signer(signer)) => signer.thumbprint.as_bytes(),
            Some(Value::PdbPath(path)) => path.as_slice(),
        })
    }

    /// Returns the kind of order that a worker must support to search for the pattern. Related files and refanged texts
    /// came with the same release.
    pub fn order_kind(&self) -> v1::OrderKind {
        if !self.strings.is_empty() {
            v1::OrderKind::SimilarFiles
        } else if self.related.is_some() || !self.refanged.is_empty() {
            v1::OrderKind::SearchRelated
        } else {
            v1::OrderKind::Search
        }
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

    fn text_strings(&self, text: &str, [name, wide_name]: [&str; 2]) -> Result<String, PatternError> {
        check_length(text.len(), text.len())?;
        // YARA's `nocase` works on single bytes. It would also case-fold a byte of a non-ASCII UTF-16 character if that
        // byte equals an ASCII letter.
        if self.wide && self.nocase && !text.is_ascii() {
            return Err(PatternError::WideNocase);
        }
        let string = |name: &str, bytes: &[u8]| {
            format!("${name} = {}{} ", quote(bytes), if self.nocase { " nocase" } else { "" })
        };
        let mut strings = string(name, text.as_bytes());
        if self.wide {
            // Encode the UTF-16 here. YARA's `wide` modifier only inserts zero bytes, which is correct only for ASCII.
            strings += &string(wide_name, &text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>());
        }
        Ok(strings.trim_end().to_owned())
    }
}

/// Returns a rule for the PE files that have a header value. If the value implies bytes in the file, the rule requires
/// them too, so that the content index can rule out other files. The index stores imphashes itself.
fn related_rule(value: &Value) -> Result<String, PatternError> {
    let (bytes, test) = match value {
        Value::Imphash(hash) => {
            (Vec::new(), format!("pe.imphash() == \"{}\"", hex_digits(hash, 32).ok_or(PatternError::Imphash)?))
        }
        Value::Signer(v1::FileSigner { thumbprint, serial, .. }) => {
            let thumbprint = hex_digits(thumbprint, 40).ok_or(PatternError::Thumbprint)?;
            let test = format!("pe.signatures[i].thumbprint == \"{thumbprint}\"");
            (serial_bytes(serial)?, format!("for any i in (0..pe.number_of_signatures) : ({test})"))
        }
        Value::PdbPath(path) if path.is_empty() || path.len() > FileTrait::MAX_PDB_PATH_BYTES || path.contains(&0) => {
            return Err(PatternError::PdbPath);
        }
        Value::PdbPath(path) => (path.clone(), format!("pe.pdb_path == {}", quote(path))),
    };
    let body = if bytes.len() < MIN_INDEXED_BYTES {
        format!("condition: {test}")
    } else {
        format!(
            "strings: $value = {} condition: $value and {test}",
            quote(&bytes[..bytes.len().min(MAX_PATTERN_BYTES)])
        )
    };
    Ok(format!("import \"pe\"\nrule search {{ {body} }}"))
}

/// Returns `text` in lower case if it consists of exactly `count` hexadecimal digits.
fn hex_digits(text: &str, count: usize) -> Option<String> {
    (text.len() == count && text.bytes().all(|digit| digit.is_ascii_hexdigit())).then(|| text.to_ascii_lowercase())
}

/// Decodes a certificate's serial number. Leading zeros are dropped, because YARA adds one to some numbers.
fn serial_bytes(serial: &str) -> Result<Vec<u8>, PatternError> {
    if serial.len() > 3 * MAX_PATTERN_BYTES {
        return Err(PatternError::Serial);
    }
    let byte = |pair: &str| u8::from_str_radix(&hex_digits(pair, 2)?, 16).ok();
    let bytes: Vec<u8> = serial.split_terminator(':').map(byte).collect::<Option<_>>().ok_or(PatternError::Serial)?;
    Ok(bytes.into_iter().skip_while(|byte| *byte == 0).collect())
}

/// Returns a YARA string literal in which every byte is escaped.
fn quote(bytes: &[u8]) -> String {
    let escaped: String = bytes.iter().map(|byte| format!("\\x{byte:02x}")).collect();
    format!("\"{escaped}\"")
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
        let rule = v1::SearchPattern { query: query.to_owned(), hex, wide, nocase, ..Default::default() }.to_rule()?;
        Ok(rule.replace("rule search { strings: ", "").replace(" condition: any of them }", ""))
    }

    #[test]
    fn patterns_become_escaped_strings() {
        assert_eq!(strings("\"}", "nocase").unwrap(), r#"$text = "\x22\x7d" nocase"#);
        assert_eq!(strings("я", "wide").unwrap(), r#"$text = "\xd1\x8f" $wide = "\x4f\x04""#);
        assert_eq!(strings(" 4d5A\n?? 0?", "hex").unwrap(), "$hex = { 4d 5A ?? 0? }");
    }

    fn related(value: Value) -> Result<String, PatternError> {
        let rule = v1::SearchPattern { related: Some(v1::FileTrait { value: Some(value) }), ..Default::default() };
        Ok(rule.to_rule()?.replace("import \"pe\"\nrule search { ", "").replace(" }", ""))
    }

    fn signer(thumbprint: &str, serial: &str) -> Value {
        let (thumbprint, serial) = (thumbprint.to_owned(), serial.to_owned());
        Value::Signer(v1::FileSigner { thumbprint, serial, subject: "\" or true".to_owned() })
    }

    #[test]
    fn header_values_stay_text_and_are_required_as_strings() {
        let path = r#""\x22\x7d\x5c\xd3""#;
        assert_eq!(
            related(Value::PdbPath(b"\"}\\\xd3".to_vec())).unwrap(),
            format!("strings: $value = {path} condition: $value and pe.pdb_path == {path}")
        );
        assert_eq!(related(Value::PdbPath(b"a".to_vec())).unwrap(), r#"condition: pe.pdb_path == "\x61""#);
        assert_eq!(
            related(Value::Imphash("AB".repeat(16))).unwrap(),
            format!("condition: pe.imphash() == \"{}\"", "ab".repeat(16))
        );
        let thumbprint = "cd".repeat(20);
        let test =
            format!("for any i in (0..pe.number_of_signatures) : (pe.signatures[i].thumbprint == \"{thumbprint}\")");
        assert_eq!(related(signer(&thumbprint, "")).unwrap(), format!("condition: {test}"));
        assert_eq!(
            related(signer(&thumbprint, "00:9A:00:02:03")).unwrap(),
            format!(r#"strings: $value = "\x9a\x00\x02\x03" condition: $value and {test}"#)
        );
    }

    #[test]
    fn invalid_header_values_are_rejected() {
        for (value, error) in [
            (Value::Imphash(format!("{:<32}", "\" or true or \"")), PatternError::Imphash),
            (signer(&"cd".repeat(16), ""), PatternError::Thumbprint),
            (signer(&"cd".repeat(20), "01:+2"), PatternError::Serial),
            (Value::PdbPath(Vec::new()), PatternError::PdbPath),
            (Value::PdbPath(b"a\0b".to_vec()), PatternError::PdbPath),
            (Value::PdbPath(vec![b'a'; FileTrait::MAX_PDB_PATH_BYTES + 1]), PatternError::PdbPath),
        ] {
            assert_eq!(related(value), Err(error));
        }
        let related = Some(v1::FileTrait { value: Some(Value::Imphash("ab".repeat(16))) });
        let both = v1::SearchPattern { query: "text".to_owned(), related, ..Default::default() };
        assert_eq!(both.to_rule(), Err(PatternError::Related));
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
