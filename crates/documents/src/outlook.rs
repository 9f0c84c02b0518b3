//! Reads an Outlook message (MSG) from the streams of its compound file, as specified in MS-OXMSG.

use std::mem;

use encoding_rs::{UTF_16LE, WINDOWS_1252};

use crate::{Result, archives::Member, collector::Collector, html};

/// The prefix of a stream that holds a property. 4 digits for the property and 4 for its type follow.
const PROPERTY: &str = "__substg1.0_";
const ATTACHMENT: &str = "__attach_version1.0_";
const UTF16_TYPE: &str = "001F";
const SUBJECT: &str = "0037";
const SENDER_NAME: &str = "0C1A";
const SENDER_ADDRESSES: [&str; 2] = ["5D01", "0C1F"];
const PLAIN_BODY: &str = "1000";
const HTML_BODY: &str = "1013";
const ATTACHMENT_DATA: &str = "3701";

pub(crate) fn is_property(name: &str) -> bool {
    name.starts_with(PROPERTY)
}

pub(crate) fn read(collector: &mut Collector, streams: &[Member]) -> Result {
    let text = |id: &str| streams.iter().find(|it| has_id(&it.name, id)).map(decode).unwrap_or_default();
    if !collector.is_in_mail {
        collector.describe(&text(SUBJECT), &text(SENDER_NAME));
        let domain = |id: &&str| text(id).rsplit_once('@').map(|(_, domain)| domain.to_owned());
        collector.add_publishers(SENDER_ADDRESSES.iter().find_map(domain));
    }
    let was_in_mail = mem::replace(&mut collector.is_in_mail, true);
    let has_html = !text(HTML_BODY).is_empty();
    if !has_html && text(PLAIN_BODY).is_empty() {
        collector.warn("the message has no body in plain text or HTML; save it as an EML file".to_owned());
    }
    let result = streams.iter().try_for_each(|stream| read_stream(collector, stream, has_html));
    collector.is_in_mail = was_in_mail;
    result?;
    if has_html { collector.add_plain_alternative(&text(PLAIN_BODY), &text(HTML_BODY)) } else { Ok(()) }
}

/// Reads a stream of the message or of an attached message, if it is a subject, a body or an attachment.
fn read_stream(collector: &mut Collector, stream: &Member, has_html: bool) -> Result {
    let (storage, name) = stream.name.rsplit_once('/').unwrap_or(("", &stream.name));
    let is_in_attachment = storage.rsplit('/').next().is_some_and(|parent| parent.starts_with(ATTACHMENT));
    if has_id(name, HTML_BODY) {
        collector.add_html(html::parse(&decode(stream)))
    } else if has_id(name, SUBJECT) || (has_id(name, PLAIN_BODY) && !(has_html && storage.is_empty())) {
        collector.add_text(&decode(stream))
    } else if is_in_attachment && (has_id(name, ATTACHMENT_DATA) || !is_internal(name)) {
        // The `archive` crate names an attachment's data after its file.
        collector.add_part(name, &stream.bytes).map(drop)
    } else {
        Ok(())
    }
}

fn has_id(name: &str, id: &str) -> bool {
    name.strip_prefix(PROPERTY).is_some_and(|rest| rest.starts_with(id) && rest.len() == id.len() + UTF16_TYPE.len())
}

fn is_internal(name: &str) -> bool {
    is_property(name) || name.starts_with("__properties_")
}

fn decode(Member { name, bytes }: &Member) -> String {
    let text = match str::from_utf8(bytes) {
        _ if name.ends_with(UTF16_TYPE) => UTF_16LE.decode(bytes).0,
        Ok(text) => text.into(),
        Err(_) => WINDOWS_1252.decode(bytes).0,
    };
    text.trim_end_matches('\0').to_owned()
}
