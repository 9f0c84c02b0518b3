//! Reads `ar` archives, which include static libraries and Debian packages.

use crate::{
    error::{Fault, Result},
    names,
    source::{clamp, to_usize},
    walker::Walker,
};

const SIGNATURE: &[u8] = b"!<arch>\n";
const HEADER_BYTES: usize = 60;
const HEADER_END: &[u8] = b"`\n";
/// Maximum number of bytes to read when looking up a member's name in the table of long names.
const MAX_LONG_NAME_BYTES: u64 = 4096;

pub(crate) fn detect(head: &[u8]) -> bool {
    head.starts_with(SIGNATURE)
}

pub(crate) fn unpack(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    let mut rest = &bytes[SIGNATURE.len()..];
    let mut long_names: &[u8] = &[];
    while !rest.is_empty() {
        walker.check_deadline()?;
        let Some((field, size)) = parse_header(rest) else {
            walker.problem(Fault::damaged("invalid member header"));
            return walker.trailing(rest);
        };
        let body = clamp(rest, HEADER_BYTES as u64, size);
        if field == b"//" {
            long_names = body;
        } else {
            let (name, content) = resolve_name(field, body, long_names);
            if !is_symbol_table(name) {
                walker.member(&names::unix(name.strip_suffix(b"/").unwrap_or(name)), content)?;
            }
        }
        if (body.len() as u64) < size {
            return Err(Fault::truncated().into());
        }
        rest = rest.get(HEADER_BYTES + body.len().next_multiple_of(2)..).unwrap_or_default();
    }
    Ok(())
}

/// Returns the name field and the size of the member at the start of `bytes`.
fn parse_header(bytes: &[u8]) -> Option<(&[u8], u64)> {
    let header = bytes.get(..HEADER_BYTES)?.strip_suffix(HEADER_END)?;
    Some((header[..16].trim_ascii_end(), decimal(&header[48..])?))
}

/// Returns the name and the content of a member. GNU archives store long names in a separate table. BSD archives store
/// a long name directly before the member's content.
fn resolve_name<'a>(field: &'a [u8], body: &'a [u8], long_names: &'a [u8]) -> (&'a [u8], &'a [u8]) {
    let first_line = |text: &'a [u8]| &text[..memchr::memchr2(b'\n', 0, text).unwrap_or(text.len())];
    if let Some(offset) = field.strip_prefix(b"/").and_then(decimal) {
        return (first_line(clamp(long_names, offset, MAX_LONG_NAME_BYTES)), body);
    }
    let length = field.strip_prefix(b"#1/").and_then(decimal);
    match length.and_then(|length| body.split_at_checked(to_usize(length))) {
        Some((name, content)) => (first_line(name), content),
        None => (field, body),
    }
}

/// Returns true if `name` is the name of a library's symbol table, which `ar` does not extract.
fn is_symbol_table(name: &[u8]) -> bool {
    matches!(name, b"/" | b"/SYM64/" | b"/<ECSYMBOLS>/" | b"__.SYMDEF" | b"__.SYMDEF SORTED" | b"__.SYMDEF_64")
}

fn decimal(field: &[u8]) -> Option<u64> {
    str::from_utf8(field.trim_ascii()).ok()?.parse().ok()
}
