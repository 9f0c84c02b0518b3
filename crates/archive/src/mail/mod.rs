//! Reads the attachments and encoded bodies of e-mail messages, mbox files and web archives (MHT).
//!
//! Unencoded inline text is not extracted as a member, because scanning the message itself already covers that text.
//! Messages that are quoted in such text, or whose headers are not recognized, are left to the `text` module.

pub(crate) mod bare_cr;
mod boundary;
mod cms;
mod detect;
mod headers;
pub(crate) mod transfer;

use memchr::memmem;

use self::{
    bare_cr::{Endings, Input},
    transfer::{Encoding, decode},
};
pub(crate) use self::{detect::starts_with_field, headers::Headers};
use crate::{
    content::Content,
    error::{Fault, Result},
    walker::Walker,
};

/// Maximum nesting depth of MIME parts. Mail programs produce about 4 levels.
const MAX_NESTING: usize = 32;
const MBOX_SEPARATOR: &[u8] = b"From ";

/// The state of unpacking one message.
struct Message<'a> {
    input: Input<'a>,
    /// The prefix of each member's name.
    prefix: String,
    /// The number of parts so far. Used to name parts that have no file name.
    parts: u64,
    /// Whether parts with bare CRs are converted. It is false if a converted copy of them is read anyway.
    converts: bool,
}

pub(crate) fn detect(bytes: &[u8]) -> bool {
    cms::detect(bytes) || detect::is_mail(bytes) || bare_cr::is_mail(bytes)
}

/// Like [`detect()`], but reads only the start of a message, because a single line can have gigabytes.
pub(crate) fn detect_large(bytes: &[u8]) -> bool {
    let head = &bytes[..bytes.len().min(crate::long_pass::STEP_BYTES)];
    cms::detect(bytes) || detect::is_mail(head) || bare_cr::is_mail(head)
}

pub(crate) fn unpack(bytes: &[u8], walker: &mut Walker<'_>) -> Result {
    if cms::detect(bytes) {
        return cms::unpack(bytes, walker);
    }
    // A file can be e-mail with either line ending, and neither reading may hide the parts of the other.
    let is_cr_mail = bare_cr::is_mail(bytes);
    if detect::is_mail(bytes) {
        unpack_messages(Input { file: bytes, text: bytes }, !is_cr_mail, walker)?;
    }
    if is_cr_mail {
        let text = bare_cr::copy(bytes, walker)?;
        unpack_messages(Input { file: bytes, text: text.bytes() }, true, walker)?;
    }
    Ok(())
}

fn unpack_messages(input: Input<'_>, converts: bool, walker: &mut Walker<'_>) -> Result {
    let mut rest = detect::skip_preamble(input.text);
    if !rest.starts_with(MBOX_SEPARATOR) {
        return Message { input, prefix: String::new(), parts: 0, converts }.unpack(rest, "text/plain", 0, walker);
    }
    let mut number = 0_u64;
    while !rest.is_empty() {
        let message;
        (message, rest) = split_mbox(split_line(rest).1);
        number += 1;
        Message { input, prefix: format!("message {number}/"), parts: 0, converts }.unpack(
            message,
            "text/plain",
            0,
            walker,
        )?;
    }
    Ok(())
}

/// Splits mbox data into the first message and the rest.
///
/// A `From ` line starts a new message only if a field with a usual name follows it, because some programs do
/// not escape such lines in message bodies.
fn split_mbox(bytes: &[u8]) -> (&[u8], &[u8]) {
    let mut starts = memmem::find_iter(bytes, b"\nFrom ").map(|newline| newline + 1);
    let end = starts.find(|&start| headers::usual_field_name(split_line(&bytes[start..]).1).is_some());
    bytes.split_at(end.unwrap_or(bytes.len()))
}

/// Splits after the first line feed.
pub(crate) fn split_line(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.split_at(memchr::memchr(b'\n', bytes).map_or(bytes.len(), |newline| newline + 1))
}

/// Returns the lines of `bytes`, each with its line feed.
pub(crate) fn lines(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let line;
        (line, bytes) = split_line(bytes);
        (!line.is_empty()).then_some(line)
    })
}

/// Returns the boundary of which `line` is a delimiter, and whether it is the closing delimiter.
fn parse_delimiter<'a>(line: &[u8], boundaries: &[&'a [u8]]) -> Option<(&'a [u8], bool)> {
    let line = line.strip_prefix(b"--")?;
    boundaries.iter().find_map(|&boundary| match line.strip_prefix(boundary)?.trim_ascii() {
        b"" => Some((boundary, false)),
        b"--" => Some((boundary, true)),
        _ => None,
    })
}

/// Returns whether the parts of a message are all that can be extracted from it. Binary data or other text may be an
/// archive of another format too.
fn is_only_a_message(message: &[u8]) -> bool {
    let headers = &message[..message.len() - Headers::parse(message, "text/plain").1.len()];
    starts_with_field(message)
        && memchr::memchr(0, message).is_none()
        && (detect::is_mail(message) || !crate::is_archive(headers, ""))
}

impl Message<'_> {
    /// Scans a whole message or one MIME part. Both consist of headers and a body.
    fn unpack(&mut self, entity: &[u8], default_type: &str, nesting: usize, walker: &mut Walker<'_>) -> Result {
        walker.check_deadline()?;
        if nesting > MAX_NESTING {
            walker.problem(Fault::unsupported(format!("more than {MAX_NESTING} levels of MIME parts")));
            return Ok(());
        }
        let (headers, body) = Headers::parse(entity, default_type);
        if self.converts && body.trim_ascii().is_empty() && bare_cr::has_any(entity) {
            return self
                .convert(entity, walker, |message, text, walker| message.unpack(text, default_type, nesting, walker));
        }
        if headers.is_encrypted() {
            walker.problem(Fault::encrypted());
        }
        if headers.is_fragment() {
            walker.problem(Fault::unsupported("a message that is split into fragments"));
        }
        let endings = if self.converts { Endings::of(&headers, body) } else { Endings::Lf };
        let unpack = |message: &mut Message<'_>, body: &[u8], walker: &mut Walker<'_>| {
            if headers.is_multipart() {
                message.unpack_multipart(&headers, body, nesting, walker)
            } else {
                message.unpack_body(&headers, body, nesting, walker)
            }
        };
        if endings != Endings::Cr {
            unpack(self, body, walker)?;
        }
        if endings == Endings::Lf { Ok(()) } else { self.convert(body, walker, unpack) }
    }

    /// Calls `unpack` with a copy of `part` whose bare CRs are converted.
    fn convert(
        &mut self,
        part: &[u8],
        walker: &mut Walker<'_>,
        unpack: impl FnOnce(&mut Message<'_>, &[u8], &mut Walker<'_>) -> Result,
    ) -> Result {
        let text = bare_cr::copy(part, walker)?;
        let input = Input { file: part, text: text.bytes() };
        let mut message = Message { input, prefix: self.prefix.clone(), parts: self.parts, converts: true };
        unpack(&mut message, input.text, walker)?;
        self.parts = message.parts;
        walker.recycle(text);
        Ok(())
    }

    fn unpack_multipart(&mut self, headers: &Headers, body: &[u8], nesting: usize, walker: &mut Walker<'_>) -> Result {
        if body.trim_ascii().is_empty() {
            return Ok(());
        }
        let default_type = if headers.mime_type == "multipart/digest" { "message/rfc822" } else { "text/plain" };
        let mut boundaries = headers.boundaries();
        // `start` is the end of the last delimiter.
        let (mut start, mut end, mut is_in_part) = (0, 0, false);
        for line in lines(body) {
            end += line.len();
            let Some((boundary, is_closing)) = parse_delimiter(line, &boundaries) else { continue };
            // The line break before a delimiter belongs to the delimiter.
            let part = &body[start..end - line.len()];
            let part = part.strip_suffix(b"\r\n").or_else(|| part.strip_suffix(b"\n")).unwrap_or(part);
            if is_in_part {
                self.unpack(part, default_type, nesting + 1, walker)?;
            } else if crate::is_archive(self.input.original(part), "") {
                walker.member(&format!("{}preamble", self.prefix), self.input.original(part))?;
            }
            (start, is_in_part) = (end, !is_closing);
            if is_closing {
                boundaries.retain(|other| *other != boundary);
            }
        }
        if start > 0 && !is_in_part {
            let epilogue = self.input.original(&body[start..]).trim_ascii_start();
            return if crate::is_archive(epilogue, "") { walker.trailing(epilogue) } else { Ok(()) };
        }
        if is_in_part {
            // Bounces often lack the closing delimiter, which hides nothing.
            self.unpack(&body[start..], default_type, nesting + 1, walker)
        } else {
            walker.problem(Fault::damaged("the body has no MIME boundary"));
            self.unpack_body(headers, body, nesting, walker)
        }
    }

    /// Decodes the Base64 with which a fragment starts. The headers that declare it are in an earlier fragment.
    fn unpack_continuation(&self, fragment: &[u8], walker: &mut Walker<'_>) -> Result {
        let encoded = transfer::base64_lines(fragment);
        if encoded.trim_ascii().is_empty() {
            return Ok(());
        }
        let decoded = decode(transfer::base64, encoded, walker)?;
        walker.emit(&format!("{}fragment", self.prefix), decoded)
    }

    fn unpack_body(&mut self, headers: &Headers, body: &[u8], nesting: usize, walker: &mut Walker<'_>) -> Result {
        self.parts += 1;
        let name = match &headers.file_name {
            Some(name) => format!("{}{name}", self.prefix),
            None => format!("{}part {}{}", self.prefix, self.parts, headers.extension()),
        };
        let decoded = match headers.encoding {
            Encoding::Identity => None,
            Encoding::Base64 => Some(decode(transfer::base64, body, walker)?),
            Encoding::QuotedPrintable => Some(decode(transfer::quoted_printable, body, walker)?),
            Encoding::Uuencode => Some(decode(transfer::uuencode, body, walker)?),
        };
        let content = decoded.as_ref().map_or(body, Content::bytes);
        if headers.is_later_fragment() {
            self.unpack_continuation(content, walker)?;
        }
        // The parts of a usual message are `a.eml!/part`, and those of any other are `a.eml/part`. These paths identify
        // findings, so they must not depend on what else the walker can open.
        if headers.is_message() && !detect::is_usual_mail(content) {
            Self { input: self.input, prefix: format!("{name}/"), parts: 0, converts: self.converts }.unpack(
                content,
                "text/plain",
                nesting + 1,
                walker,
            )?;
            if is_only_a_message(content) {
                return match decoded {
                    Some(decoded) => walker.emit_split(&name, decoded, &[]),
                    None => walker.unopened_member(&name, self.input.original(body)),
                };
            }
        }
        let original = self.input.original(body);
        let is_covered = headers.is_inline_text() && content == body && !crate::is_archive(original, "");
        match decoded {
            Some(decoded) if is_covered => walker.recycle(decoded),
            Some(decoded) => walker.emit(&name, decoded)?,
            None if is_covered => {}
            None => walker.member(&name, original)?,
        }
        Ok(())
    }
}
