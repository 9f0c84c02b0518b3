//! Converts a rule file's bytes to UTF-8 text that has the same meaning to libyara.
//!
//! libyara accepts any bytes, and older rules use legacy encodings in comments and strings. Dragnet stores and sends
//! only UTF-8. Invalid bytes are therefore escaped where they affect a rule's meaning, and replaced elsewhere.

use std::{borrow::Cow, ops::Range};

use crate::lexer::{Kind, Lexeme, Lexer, invalid_metadata};

/// Describes a file that is not rule text, with a hint on what to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct NotRuleText {
    pub description: &'static str,
    pub hint: &'static str,
}

/// Placeholder for an invalid byte during lexing. Valid rules contain it only in comments and quotes.
const PLACEHOLDER_BYTE: u8 = 1;

/// Detects formats that are often mistaken for rule text: archives, Office documents, Git LFS pointers, compiled rules
/// and UTF-16.
pub(crate) fn detect_non_text(bytes: &[u8]) -> Option<NotRuleText> {
    const EXTRACT_HINT: &str = "extract it and pass the extracted files";
    const UTF8_HINT: &str = "save it as UTF-8; in PowerShell, use `Out-File -Encoding utf8`";
    const ARCHIVES: [(&[u8], &str); 7] = [
        (b"PK\x03\x04", "it is a zip archive"),
        (b"\x1f\x8b", "it is compressed with gzip"),
        (b"BZh", "it is compressed with bzip2"),
        (b"\xfd7zXZ\0", "it is compressed with xz"),
        (b"\x28\xb5\x2f\xfd", "it is compressed with zstd"),
        (b"7z\xbc\xaf\x27\x1c", "it is a 7z archive"),
        (b"Rar!\x1a\x07", "it is a rar archive"),
    ];
    if bytes.starts_with(b"PK\x03\x04") && bytes.get(30..).is_some_and(|name| name.starts_with(b"[Content_Types].xml"))
    {
        let hint = "to load its hashes, pass its own path; save rules as plain text";
        return Some(NotRuleText { description: "it is an Office document", hint });
    }
    if bytes.starts_with(b"version https://git-lfs.") {
        return Some(NotRuleText { description: "it is a Git LFS pointer", hint: "run `git lfs pull` to download it" });
    }
    if let Some((_, description)) = ARCHIVES.iter().find(|(start, _)| bytes.starts_with(start)) {
        return Some(NotRuleText { description, hint: EXTRACT_HINT });
    }
    if bytes.get(257..262) == Some(&b"ustar"[..]) {
        return Some(NotRuleText { description: "it is a tar archive", hint: EXTRACT_HINT });
    }
    // Compiled rules of libyara (`YARA` followed by binary data) or YARA-X.
    if bytes
        .strip_prefix(b"YARA")
        .is_some_and(|rest| rest.starts_with(b"-X") || rest.first().is_some_and(|&byte| byte < b' '))
    {
        let hint = "pass the source files that they were compiled from";
        return Some(NotRuleText { description: "it contains compiled rules", hint });
    }
    types::text::is_utf16(bytes).then_some(NotRuleText { description: "it is UTF-16", hint: UTF8_HINT })
}

/// Decodes a rule file as text. On failure, returns the offset of the first byte that cannot be decoded.
///
/// If `is_lossy` is true, an invalid byte outside comments and quotes becomes U+FFFD instead of an error. Only the
/// affected rule then fails to compile.
pub(crate) fn decode(bytes: &[u8], is_lossy: bool) -> Result<String, usize> {
    // Windows editors add a byte order mark, which libyara rejects.
    let rest = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let text = match std::str::from_utf8(rest) {
        Ok(text) if !rest.contains(&0) => Cow::Borrowed(text),
        _ => Cow::Owned(decode_invalid(rest, is_lossy).map_err(|at| at + bytes.len() - rest.len())?),
    };
    // Convert classic Mac line endings. Otherwise a line comment would extend to the end of the file.
    let text = if text.contains('\n') { text } else { Cow::Owned(text.replace('\r', "\n")) };
    Ok(sanitize_metadata(&text).into_owned())
}

/// Decodes `bytes`, escaping or replacing NUL bytes and invalid UTF-8.
fn decode_invalid(bytes: &[u8], is_lossy: bool) -> Result<String, usize> {
    let mut masked = String::with_capacity(bytes.len());
    let mut invalid = Vec::new();
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if c == '\0' {
                invalid.push(masked.len());
            }
            masked.push(if c == '\0' { char::from(PLACEHOLDER_BYTE) } else { c });
        }
        invalid.extend(masked.len()..masked.len() + chunk.invalid().len());
        masked.extend(chunk.invalid().iter().map(|_| char::from(PLACEHOLDER_BYTE)));
    }
    let mut lexemes = Lexer::new(&masked).peekable();
    let mut text = String::with_capacity(bytes.len() + 4 * invalid.len());
    let mut done = 0;
    for at in invalid {
        while lexemes.next_if(|lexeme| lexeme.range.end <= at).is_some() {}
        text.push_str(&masked[done..at]);
        done = at + 1;
        match lexemes.peek().filter(|lexeme| lexeme.range.start <= at) {
            // In a comment.
            None => text.push('\u{fffd}'),
            Some(Lexeme { kind, range }) if is_quoted(*kind, &masked[range.clone()]) => {
                let backslashes = masked[range.start..at].bytes().rev().take_while(|&byte| byte == b'\\').count();
                // An unpaired backslash has already started the escape.
                text.push_str(if backslashes % 2 == 0 { "\\x" } else { "x" });
                text.push_str(&format!("{:02x}", bytes[at]));
            }
            Some(_) if is_lossy => text.push('\u{fffd}'),
            Some(_) => return Err(at),
        }
    }
    text.push_str(&masked[done..]);
    Ok(text)
}

/// Returns whether a lexeme is a string or a regular expression.
fn is_quoted(kind: Kind, token: &str) -> bool {
    kind == Kind::Quoted || (kind == Kind::Other && token.starts_with('/'))
}

/// Rewrites metadata strings so that their values are valid UTF-8. Call this before checking the rules or computing
/// digests.
///
/// libyara allows arbitrary bytes in metadata, but the `yara` crate aborts the process on a value that is not UTF-8.
/// The offending escapes are therefore turned into plain text: `"caf\xe9"` becomes `"caf\\xe9"`.
pub fn sanitize_metadata(text: &str) -> Cow<'_, str> {
    let invalid = invalid_metadata(text);
    if invalid.is_empty() {
        return Cow::Borrowed(text);
    }
    let mut sanitized = String::with_capacity(text.len() + 64);
    let mut done = 0;
    for Range { start, end } in invalid {
        sanitized.push_str(&text[done..start]);
        sanitized.push_str(&double_high_escapes(&text[start..end]));
        done = end;
    }
    sanitized.push_str(&text[done..]);
    Cow::Owned(sanitized)
}

fn double_high_escapes(quoted: &str) -> String {
    let mut output = String::with_capacity(quoted.len() + 16);
    let mut rest = quoted;
    while let Some(at) = rest.find('\\') {
        output.push_str(&rest[..at]);
        let escape = &rest[at..];
        let is_high = matches!(escape.as_bytes(), [_, b'x', b'8'..=b'9' | b'a'..=b'f' | b'A'..=b'F', ..]);
        let length = escape.char_indices().nth(2).map_or(escape.len(), |(at, _)| at);
        output.push_str(if is_high { "\\" } else { "" });
        output.push_str(&escape[..length]);
        rest = &escape[length..];
    }
    output + rest
}
