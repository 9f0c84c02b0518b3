//! Parses one line of the output of `sha256sum`, `sha1sum`, `md5sum` and their relatives.
//!
//! ```text
//! HASH  NAME               text mode
//! HASH *NAME               binary mode
//! SHA256 (NAME) = HASH     --tag
//! ```
//! A backslash before the line means that the name has the escapes `\\`, `\n` and `\r`.

use std::borrow::Cow;

/// The name of each algorithm, and the number of hex digits in its hashes.
const ALGORITHMS: [(&str, usize); 6] =
    [("md5", 32), ("sha1", 40), ("sha224", 56), ("sha256", 64), ("sha384", 96), ("sha512", 128)];

/// A file's hash and name.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Checksum<'a> {
    /// The algorithm's name in lower case.
    pub(super) algorithm: &'static str,
    pub(super) hash: &'a [u8],
    pub(super) name: Cow<'a, [u8]>,
}

/// Returns whether a line is blank or a comment.
pub(super) fn is_ignored(line: &[u8]) -> bool {
    matches!(trim_start(line), [] | [b'#', ..])
}

/// Returns the algorithm if `line`, the first of a file, is a checksum rather than a padded row of CSV.
pub(super) fn detect(line: &[u8]) -> Option<&'static str> {
    let checksum = parse(line)?;
    let is_padding = matches!(checksum.name.trim_ascii_start(), [] | [b',' | b';' | b'|', ..]);
    if is_padding || checksum.name.starts_with(b"\t") { None } else { Some(checksum.algorithm) }
}

/// Parses a line without its line ending.
pub(super) fn parse(line: &[u8]) -> Option<Checksum<'_>> {
    let line = trim_start(line);
    let (is_escaped, line) = line.strip_prefix(b"\\").map_or((false, line), |rest| (true, rest));
    let (first, rest) = line.split_at(line.iter().position(|byte| *byte == b' ')?);
    let is_tagged = ALGORITHMS.iter().any(|(name, _)| first.eq_ignore_ascii_case(name.as_bytes()));
    let (hash, name) = if is_tagged {
        // The name may contain `) = `, but the hash contains no space.
        let rest = rest.strip_prefix(b" (")?.trim_ascii_end();
        let (name, hash) = rest.split_at(rest.iter().rposition(|byte| *byte == b' ')? + 1);
        (hash, name.strip_suffix(b") = ")?)
    } else {
        // BSD's `md5 -r` prints no mode.
        (first, rest.strip_prefix(b"  ").or_else(|| rest.strip_prefix(b" *")).unwrap_or(&rest[1..]))
    };
    let (algorithm, _) = ALGORITHMS.into_iter().find(|(_, digits)| *digits == hash.len())?;
    if !hash.iter().all(u8::is_ascii_hexdigit) || (is_tagged && !first.eq_ignore_ascii_case(algorithm.as_bytes())) {
        return None;
    }
    let name = if is_escaped { Cow::Owned(unescape(name)?) } else { Cow::Borrowed(name) };
    Some(Checksum { algorithm, hash, name })
}

/// Removes indentation, and the byte order mark that remains where two files were concatenated.
fn trim_start(line: &[u8]) -> &[u8] {
    line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line).trim_ascii_start()
}

fn unescape(name: &[u8]) -> Option<Vec<u8>> {
    let mut unescaped = Vec::with_capacity(name.len());
    let mut bytes = name.iter().copied();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            unescaped.push(byte);
            continue;
        }
        unescaped.push(match bytes.next()? {
            b'\\' => b'\\',
            b'n' => b'\n',
            b'r' => b'\r',
            _ => return None,
        });
    }
    Some(unescaped)
}
