//! Identifies the files that `documents` must open, by their first bytes.

use memchr::memmem;

/// Number of bytes that are searched for an HTML tag or for the headers of an e-mail.
const HEAD_BYTES: usize = 64 << 10;
/// Number of bytes that may precede the signature of a file that is named like a PDF file.
const PDF_PREAMBLE_BYTES: usize = 1024;
const ARCHIVE_SIGNATURES: [&[u8]; 11] = [
    b"PK\x03\x04",
    b"PK\x05\x06",
    b"\x1f\x8b",
    b"\xfd7zXZ\0",
    b"\x28\xb5\x2f\xfd",
    b"\x04\x22\x4d\x18",
    b"7z\xbc\xaf\x27\x1c",
    b"Rar!\x1a\x07",
    b"MSCF\0\0\0\0",
    // Outlook's winmail.dat
    b"\x78\x9f\x3e\x22",
    OLE_SIGNATURE,
];
/// The signature of Office 97-2003 files and Outlook messages.
pub const OLE_SIGNATURE: &[u8] = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1";

/// A kind of file that is not plain text.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Container {
    Pdf,
    /// A compressed file, an archive, or an Office document.
    Archive,
    Html,
    Mail,
}

/// Returns whether a file must be opened in the sandbox. Looks only at its name and its first 64 KiB.
pub fn is_container(name: &str, bytes: &[u8]) -> bool {
    container(name, bytes).is_some()
}

/// Returns whether a file that is loaded as rules or as a hash list must be opened in the sandbox.
///
/// A web page that is named like a rule file is not opened. It is usually a login page or a repository's view of the
/// rules, whose hashes must not replace them.
pub fn is_list_container(name: &str, bytes: &[u8]) -> bool {
    let stem = name.rsplit_once('.').map_or(name, |(stem, _)| stem);
    let expects_rules = is_rule_file(name) && !has_html_extension(stem);
    container(name, bytes).is_some_and(|kind| kind != Container::Html || !expects_rules)
}

/// Returns the kind of a file, or `None` for plain text.
pub fn container(name: &str, bytes: &[u8]) -> Option<Container> {
    if is_archive(bytes) {
        return Some(Container::Archive);
    }
    let head = types::text::to_utf8(&bytes[..bytes.len().min(HEAD_BYTES)]).to_ascii_lowercase();
    let head = head.trim_ascii_start();
    // YARA rules often quote the signature, so it counts elsewhere only with the extension.
    let has_signature = || contains(&head[..head.len().min(PDF_PREAMBLE_BYTES)], "%pdf-");
    if head.starts_with(b"%pdf-") || (has_extension(name, &["pdf"]) && has_signature()) {
        Some(Container::Pdf)
    } else if is_mail(name, head) {
        Some(Container::Mail)
    } else {
        is_html(name, head).then_some(Container::Html)
    }
}

/// Returns whether `name` has one of `extensions`, in any case.
pub fn has_extension(name: &str, extensions: &[&str]) -> bool {
    name.rsplit_once('.').is_some_and(|(_, found)| extensions.iter().any(|known| found.eq_ignore_ascii_case(known)))
}

/// Returns whether `name` is that of a YARA rule file.
pub fn is_rule_file(name: &str) -> bool {
    has_extension(name, &["yar", "yara"])
}

fn has_html_extension(name: &str) -> bool {
    has_extension(name, &["html", "htm", "xhtml"])
}

fn is_archive(bytes: &[u8]) -> bool {
    let is_bzip2 = bytes.starts_with(b"BZh") && bytes.get(4..10) == Some(&b"1AY&SY"[..]);
    let is_tar = [&b"ustar\0"[..], b"ustar  \0"].iter().any(|it| bytes.get(257..257 + it.len()) == Some(*it));
    is_bzip2 || is_tar || ARCHIVE_SIGNATURES.iter().any(|signature| bytes.starts_with(signature))
}

fn is_html(name: &str, head: &[u8]) -> bool {
    let has_any = |tags: &[&str]| tags.iter().any(|tag| contains(head, tag));
    let is_markup = head.starts_with(b"<");
    // Other XML may quote HTML, and has indicators in attributes and CDATA sections, which a web page does not show.
    if (head.starts_with(b"<?xml") || has_extension(name, &["xml"])) && !has_html_extension(name) {
        let root = head.split(|byte| *byte == b'<').skip(1).find(|tag| !matches!(tag.first(), Some(b'?' | b'!')));
        return root.is_some_and(|tag| tag.starts_with(b"html"));
    }
    // Markdown may start with a tag.
    let may_be_fragment = has_html_extension(name) || (is_markup && !has_extension(name, &["md", "txt"]));
    (is_markup && has_any(&["<!doctype html", "<html"]))
        || (may_be_fragment && has_any(&["<body", "<div", "<table", "<p>", "<p ", "<pre", "<li>", "<br", "<meta "]))
}

/// Returns whether the text starts with the headers of an e-mail. Text that a user copied from a mail program also has
/// `From:`, but no header for transport.
fn is_mail(name: &str, head: &[u8]) -> bool {
    let lines = head.split(|byte| *byte == b'\n').take_while(|line| !matches!(*line, b"" | b"\r"));
    let mut fields = Vec::new();
    for line in lines.skip(usize::from(head.starts_with(b"from "))).filter(|line| !matches!(line[0], b' ' | b'\t')) {
        let name = line.iter().position(|byte| *byte == b':').map(|colon| &line[..colon]);
        match name.filter(|name| name.iter().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(byte))) {
            Some(name) => fields.push(name),
            None => break,
        }
    }
    let has_any = |names: &[&str]| names.iter().any(|name| fields.contains(&name.as_bytes()));
    has_any(&["mime-version", "content-transfer-encoding"])
        || (has_any(&["from"]) && (has_any(&["received", "message-id"]) || has_extension(name, &["eml", "mbox"])))
        || (has_any(&["content-type"]) && has_any(&["from", "subject"]))
}

fn contains(bytes: &[u8], text: &str) -> bool {
    memmem::find(bytes, text.as_bytes()).is_some()
}
