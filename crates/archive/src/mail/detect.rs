//! Detects e-mail by its header fields. E-mail has no magic number, and other files also start with `Name: value`
//! lines.

use super::{
    MBOX_SEPARATOR,
    headers::{Fields, Headers, field_name},
    split_line,
    transfer::Encoding,
};

/// Header fields that identify a file as e-mail if their value contains an address or a message ID.
const ADDRESS_FIELDS: [&str; 6] = ["from", "to", "sender", "message-id", "return-path", "delivered-to"];
/// Header fields that identify a file as e-mail regardless of their value.
const MAIL_FIELDS: [&str; 2] = ["mime-version", "received"];
/// Maximum number of header lines that are not valid fields. Real messages have a few, such as values that were folded
/// without an indent.
const MAX_INVALID_FIELDS: usize = 8;
/// Header length from which a message is always unpacked. Detection sees only the start of a file, so with headers this
/// long it might not reach the fields that describe the body.
const LONG_HEADERS_BYTES: usize = 32 << 10;
/// The fixed date that identifies the output of `git format-patch`, whose first line looks like an mbox separator.
const GIT_SEPARATOR_END: &[u8] = b" Mon Sep 17 00:00:00 2001";

/// Returns whether the file should be unpacked as e-mail. An mbox file is always unpacked. A single message is unpacked
/// if its body may hold anything other than plain text.
pub(crate) fn detect(head: &[u8]) -> bool {
    let head = skip_preamble(head);
    let (separator, message) = if head.starts_with(MBOX_SEPARATOR) { split_line(head) } else { (&[][..], head) };
    let Some(header_bytes) = mail_header_bytes(message) else { return false };
    let is_mbox = !separator.is_empty() && !separator.trim_ascii_end().ends_with(GIT_SEPARATOR_END);
    is_mbox || header_bytes >= LONG_HEADERS_BYTES || {
        let (headers, body) = Headers::parse(message, "text/plain");
        // A delivery report quotes the headers of a message without its body.
        let has_body = message.len() >= LONG_HEADERS_BYTES || !body.trim_ascii().is_empty();
        has_body && (!headers.is_inline_text() || headers.encoding != Encoding::Identity)
    }
}

/// Skips a byte order mark, an empty line, or a size line. Apple Mail writes the message's size on the first line.
pub(super) fn skip_preamble(bytes: &[u8]) -> &[u8] {
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes);
    let length = bytes.iter().take(16).take_while(|byte| matches!(byte, b'0'..=b'9' | b' ' | b'\r')).count();
    bytes[length..].strip_prefix(b"\n").unwrap_or(bytes)
}

/// Returns the length of the headers at the start of `message`, or `None` if they are not e-mail headers.
fn mail_header_bytes(message: &[u8]) -> Option<usize> {
    // Nearly all files fail here, within their first few bytes.
    field_name(message)?;
    let mut fields = Fields { rest: message };
    let (mut is_mail, mut invalid) = (false, 0);
    for field in &mut fields {
        match field_name(field) {
            Some(name) => {
                let is_in = |names: &[&str]| names.iter().any(|known| name.eq_ignore_ascii_case(known.as_bytes()));
                is_mail |= is_in(&MAIL_FIELDS) || (is_in(&ADDRESS_FIELDS) && field.contains(&b'@'));
            }
            None if invalid == MAX_INVALID_FIELDS => return None,
            None => invalid += 1,
        }
    }
    is_mail.then_some(message.len() - fields.rest.len())
}
