//! Reads the headers of a message or of a MIME part.

use std::collections::BTreeMap;

use super::{boundary, split_line, transfer::Encoding};

const MAX_FIELD_NAME_BYTES: usize = 76;
/// Maximum number of bytes parsed per header field. This limits the memory used for the field's parameters.
const MAX_FIELD_BYTES: usize = 64 << 10;
/// Maximum number of boundaries per body. Every line of the body is compared with each.
const MAX_BOUNDARIES: usize = 16;

/// The headers that describe a body.
pub(crate) struct Headers {
    /// The MIME type, in lower case.
    pub(super) mime_type: String,
    /// Every boundary that a mail program may use for this body.
    boundaries: Vec<Vec<u8>>,
    pub(crate) file_name: Option<String>,
    pub(crate) encoding: Encoding,
    smime_type: Option<String>,
    /// The position of a `message/partial` body among the fragments of its message, and their number.
    number: Option<u32>,
    total: Option<u32>,
}

/// An iterator over header fields, each with its continuation lines. Iteration ends at the first empty line.
pub(super) struct Fields<'a> {
    pub(super) rest: &'a [u8],
}

impl Headers {
    /// Returns the headers at the start of `entity`, and its body.
    pub(crate) fn parse<'a>(entity: &'a [u8], default_type: &str) -> (Self, &'a [u8]) {
        let (mut content_type, mut disposition, mut encoding) = (None, None, None);
        let mut boundaries = Vec::new();
        let mut fields = Fields { rest: entity };
        for field in &mut fields {
            let name = field_name(field).unwrap_or_default();
            if name.eq_ignore_ascii_case(b"content-type") {
                boundaries.extend(boundary::candidates(&field_value(field)));
                boundaries.truncate(MAX_BOUNDARIES - 1);
            }
            for (wanted, slot) in [
                ("content-type", &mut content_type),
                ("content-disposition", &mut disposition),
                ("content-transfer-encoding", &mut encoding),
            ] {
                if name.eq_ignore_ascii_case(wanted.as_bytes()) {
                    slot.get_or_insert_with(|| field_value(field));
                }
            }
        }
        let mut content_type = mailparse::parse_content_type(content_type.as_deref().unwrap_or(default_type));
        let mut disposition = mailparse::parse_content_disposition(disposition.as_deref().unwrap_or_default());
        // Some programs take parentheses and spaces for a part of the boundary.
        boundaries.extend(take(&mut content_type.params, "boundary").map(String::into_bytes));
        let headers = Self {
            boundaries,
            number: content_type.params.get("number").and_then(|number| number.parse().ok()),
            total: content_type.params.get("total").and_then(|total| total.parse().ok()),
            file_name: take(&mut disposition.params, "filename").or_else(|| take(&mut content_type.params, "name")),
            smime_type: content_type.params.remove("smime-type"),
            encoding: Encoding::parse(encoding.as_deref().unwrap_or_default()),
            mime_type: content_type.mimetype,
        };
        (headers, split_line(fields.rest).1)
    }

    /// Returns the boundaries, or an empty one if none is declared.
    pub(super) fn boundaries(&self) -> Vec<&[u8]> {
        if self.boundaries.is_empty() {
            vec![b"".as_slice()]
        } else {
            self.boundaries.iter().map(Vec::as_slice).collect()
        }
    }

    pub(super) fn is_multipart(&self) -> bool {
        self.mime_type.starts_with("multipart/")
    }

    pub(super) fn is_message(&self) -> bool {
        matches!(self.mime_type.as_str(), "message/rfc822" | "message/global")
    }

    /// Returns true if the body is one of several fragments of a message.
    pub(super) fn is_fragment(&self) -> bool {
        self.mime_type.starts_with("message/partial") && (self.number, self.total) != (Some(1), Some(1))
    }

    /// Returns true if the body is a fragment that continues an earlier one.
    pub(super) fn is_later_fragment(&self) -> bool {
        self.is_fragment() && self.number != Some(1)
    }

    /// Returns true if the body is inline text that is not encoded.
    pub(super) fn is_plain(&self) -> bool {
        self.is_inline_text() && self.encoding == Encoding::Identity
    }

    /// Returns true if the body is text and is not an attachment. An invalid MIME type is treated as text.
    pub(super) fn is_inline_text(&self) -> bool {
        self.file_name.is_none() && (self.mime_type.starts_with("text") || !self.mime_type.contains('/'))
    }

    /// Returns true for PGP/MIME and S/MIME encryption.
    pub(super) fn is_encrypted(&self) -> bool {
        self.mime_type == "multipart/encrypted"
            || self.smime_type.as_ref().is_some_and(|kind| kind.to_ascii_lowercase().ends_with("enveloped-data"))
    }

    /// Returns the extension for a body that has no file name.
    pub(crate) fn extension(&self) -> &'static str {
        match self.mime_type.as_str() {
            "text/plain" => ".txt",
            "text/html" => ".html",
            _ if self.is_message() => ".eml",
            _ => "",
        }
    }
}

impl<'a> Iterator for Fields<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (line, mut rest) = split_line(self.rest);
        if matches!(line, b"" | b"\n" | b"\r\n") {
            return None;
        }
        while matches!(rest, [b' ' | b'\t', ..]) {
            rest = split_line(rest).1;
        }
        let field = &self.rest[..self.rest.len() - rest.len()];
        self.rest = rest;
        Some(field)
    }
}

/// Returns the name of the header field at the start of `bytes`, or `None` if there is none.
pub(super) fn field_name(bytes: &[u8]) -> Option<&[u8]> {
    let is_name = |byte: &&u8| byte.is_ascii_graphic() && **byte != b':';
    let (name, rest) = bytes.split_at(bytes.iter().take(MAX_FIELD_NAME_BYTES).take_while(is_name).count());
    (!name.is_empty() && matches!(rest, [b':', ..] | [b' ' | b'\t', b':', ..])).then_some(name)
}

/// Like [`field_name`], but accepts only letters, digits and the punctuation that is usual in a name.
pub(super) fn usual_field_name(bytes: &[u8]) -> Option<&[u8]> {
    field_name(bytes).filter(|name| name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(byte)))
}

/// Removes a header parameter and returns its value. Falls back to the encoded form `name*=charset'language'value`,
/// which the parser leaves undecoded if it does not know the character set.
fn take(parameters: &mut BTreeMap<String, String>, name: &str) -> Option<String> {
    parameters.remove(name).or_else(|| Some(parameters.get(&format!("{name}*"))?.splitn(3, '\'').last()?.to_owned()))
}

/// Returns the value of a field, unfolded and with its encoded words decoded.
fn field_value(field: &[u8]) -> String {
    let field = &field[..field.len().min(MAX_FIELD_BYTES)];
    mailparse::parse_header(field).map(|(header, _)| header.get_value()).unwrap_or_default()
}
