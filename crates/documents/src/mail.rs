//! Reads the subject, the body and the attachments of e-mail messages, mbox files and web archives (MHT).
//!
//! The other headers describe the delivery, and their hosts and IDs are not indicators.

use std::mem;

use mailparse::{DispositionType, MailHeader, MailHeaderMap as _, ParsedMail};

use crate::{
    Error, Result,
    collector::{Collector, plain_domains},
    hex, html,
};

/// Words that mark a header as a line of a report, which only starts like an e-mail.
const INDICATOR_FIELDS: [&str; 9] = ["subject", "md5", "sha", "hash", "url", "domain", "ip", "c2", "file"];
/// The types of parts that only sign or decorate a message.
const IGNORED_TYPES: [&str; 4] = ["signature", "text/css", "font", "pgp-keys"];

pub(crate) fn read(collector: &mut Collector, bytes: &[u8]) -> Result {
    let converted = types::text::from_utf16(bytes);
    let bytes = converted.as_ref().map_or(bytes, String::as_bytes);
    let bytes = bytes.strip_prefix(b"\xef\xbb\xbf").unwrap_or(bytes).trim_ascii_start();
    if !bytes.starts_with(b"From ") {
        return read_message(collector, bytes);
    }
    let mut is_any_read = false;
    for (index, message) in split_mbox(bytes).into_iter().enumerate() {
        let name = format!("message {}", index + 1);
        is_any_read |= collector.try_part(&name, |collector| read_message(collector, message))?;
    }
    if is_any_read { Ok(()) } else { Err(collector.nothing_read()) }
}

/// Returns the messages of an mbox file, without their separators.
fn split_mbox(bytes: &[u8]) -> Vec<&[u8]> {
    // Some programs do not escape a body line that starts like a separator.
    let is_separator = |line: &[u8], next: &[u8]| {
        line.starts_with(b"From ") && next.split(|byte| *byte == b' ').next().is_some_and(|word| word.ends_with(b":"))
    };
    let mut lines = bytes.split_inclusive(|byte| *byte == b'\n').peekable();
    let mut start = lines.next().map_or(0, <[u8]>::len);
    let (mut messages, mut end) = (Vec::new(), start);
    while let Some(line) = lines.next() {
        if lines.peek().is_some_and(|next| is_separator(line, next)) {
            messages.push(&bytes[start..end]);
            start = end + line.len();
        }
        end += line.len();
    }
    messages.push(&bytes[start..]);
    messages
}

fn read_message(collector: &mut Collector, bytes: &[u8]) -> Result {
    let message = mailparse::parse_mail(bytes).map_err(Error::damaged)?;
    if message.ctype.mimetype == "multipart/encrypted" {
        return Err(Error::encrypted());
    }
    if !collector.is_in_mail {
        describe(collector, &message);
    }
    message.headers.iter().filter_map(report_line).try_for_each(|line| collector.add_text(&line))?;
    let was_in_mail = mem::replace(&mut collector.is_in_mail, true);
    let result = read_part(collector, &message);
    collector.is_in_mail = was_in_mail;
    if result? { Ok(()) } else { Err(collector.nothing_read()) }
}

/// Returns a header as a line of text, unless it describes the delivery. The parser takes every line before the first
/// empty one for a header, even if it has no colon.
fn report_line(header: &MailHeader<'_>) -> Option<String> {
    let (key, value) = (header.get_key(), header.get_value());
    let name = key.to_ascii_lowercase();
    if name.starts_with("x-") || name.ends_with("-id") || name.ends_with("-signature") {
        return None;
    }
    if value.is_empty() {
        return Some(key);
    }
    if value.starts_with("//") {
        return Some(format!("{key}:{value}"));
    }
    let is_text = name.contains(|c: char| !c.is_ascii_alphanumeric() && !matches!(c, '-' | '_'))
        || INDICATOR_FIELDS.iter().any(|field| name.starts_with(field))
        || value.split_whitespace().any(hex::is_hash);
    is_text.then(|| format!("{key}: {value}"))
}

fn describe(collector: &mut Collector, message: &ParsedMail<'_>) {
    let headers = &message.headers;
    let senders = headers.get_first_header("From").and_then(|from| mailparse::addrparse_header(from).ok());
    let sender = senders.and_then(mailparse::MailAddrList::extract_single_info);
    let name = sender.as_ref().and_then(|sender| sender.display_name.as_deref());
    collector.describe(&headers.get_first_value("Subject").unwrap_or_default(), name.unwrap_or_default());
    collector.add_publishers(sender.and_then(|sender| Some(sender.addr.rsplit_once('@')?.1.to_owned())));
    // A browser records the address of the page that it saved.
    collector.add_publishers(plain_domains(&headers.get_first_value("Snapshot-Content-Location").unwrap_or_default()));
}

/// Reads a part with those inside it, and returns whether any could be read. The parser limits the nesting.
fn read_part(collector: &mut Collector, part: &ParsedMail<'_>) -> Result<bool> {
    let mimetype = part.ctype.mimetype.as_str();
    if !part.subparts.is_empty() {
        let markup = if mimetype == "multipart/alternative" { html_body(part) } else { None };
        let is_alternative = |part: &ParsedMail<'_>| markup.is_some() && part.ctype.mimetype == "text/plain";
        let (mut is_any_read, mut plain) = (false, String::new());
        for part in &part.subparts {
            if is_alternative(part) {
                collector
                    .try_part("text/plain part", |_| decode_text(part).map(|text| plain.extend([&*text, "\n"])))?;
            } else {
                is_any_read |= read_part(collector, part)?;
            }
        }
        if let Some(markup) = markup.as_deref().filter(|_| !plain.is_empty()) {
            collector.add_plain_alternative(&plain, markup)?;
        }
        return Ok(is_any_read);
    }
    if IGNORED_TYPES.iter().any(|ignored| mimetype.contains(ignored)) && !mimetype.starts_with("multipart/") {
        return Ok(false);
    }
    let disposition = part.get_content_disposition();
    let file_name = disposition.params.get("filename").or_else(|| part.ctype.params.get("name"));
    let is_body = file_name.is_none() && disposition.disposition != DispositionType::Attachment;
    let name = file_name.cloned().unwrap_or_else(|| format!("{mimetype} part"));
    collector.try_part(&name, |collector| match mimetype {
        "text/html" if is_body => collector.add_html(html::parse(&decode_html(part)?)),
        "text/plain" if is_body => collector.add_text(&decode_text(part)?),
        "application/pkcs7-mime" | "application/x-pkcs7-mime" => {
            Err(Error::unreadable("it is encrypted or signed with S/MIME; save its text and attachments"))
        }
        _ if mimetype.starts_with("image/") => Err(Error::unreadable("it is an image")),
        _ => {
            let bytes = part.get_body_raw().map_err(Error::damaged)?;
            collector.add_file(if mimetype == "message/rfc822" { "message.eml" } else { &name }, &bytes).map(drop)
        }
    })
}

/// Returns the source of the first HTML part with visible text, in or below `part`.
fn html_body(part: &ParsedMail<'_>) -> Option<String> {
    if part.ctype.mimetype == "text/html" {
        return decode_html(part).ok().filter(|text| !html::parse(text).blocks.is_empty());
    }
    part.subparts.iter().find_map(html_body)
}

fn decode_html(part: &ParsedMail<'_>) -> Result<String> {
    if part.ctype.params.contains_key("charset") {
        return part.get_body().map_err(Error::damaged);
    }
    Ok(html::decode(&part.get_body_raw().map_err(Error::damaged)?).into_owned())
}

/// Returns a plain body. Joins the lines that the sender wrapped inside words (RFC 3676).
fn decode_text(part: &ParsedMail<'_>) -> Result<String> {
    let text = part.get_body().map_err(Error::damaged)?;
    let has = |name: &str, value: &str| part.ctype.params.get(name).is_some_and(|it| it.eq_ignore_ascii_case(value));
    let is_wrapped = has("format", "flowed") && has("delsp", "yes");
    Ok(if is_wrapped { text.replace("\r\n", "\n").replace(" \n", "") } else { text })
}
