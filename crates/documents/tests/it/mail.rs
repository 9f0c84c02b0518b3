//! E-mail.

use base64::{Engine as _, prelude::BASE64_STANDARD};

use crate::{fixture, hashes, md5, pack, read, refusal, sha256, values};

const HEADERS: &str = "Received: from relay.example ([198.51.100.1])\r\nFrom: Vendor CERT <cert@vendor.example>\r\n\
                       Message-ID: <0123456789abcdef0123456789abcdef@vendor.example>\r\n\
                       Subject: =?utf-8?q?Lantern_M=C3=B6th?=\r\nMIME-Version: 1.0\r\n";

fn multipart(kind: &str, parts: &[&str]) -> String {
    let parts: String = parts.iter().map(|part| format!("--{kind}\r\n{part}\r\n")).collect();
    format!("Content-Type: multipart/{kind}; boundary={kind}\r\n\r\n{parts}--{kind}--\r\n")
}

fn attachment(name: &str, bytes: &[u8]) -> String {
    let headers = "Content-Type: application/octet-stream\r\nContent-Transfer-Encoding: base64\r\nContent-Disposition:";
    format!("{headers} attachment; filename={name}\r\n\r\n{}", BASE64_STANDARD.encode(bytes))
}

#[test]
fn body_and_attachments_are_read_but_not_the_transport_headers() {
    let hash = md5("body");
    let headers = "Content-Type: text/html\r\nContent-Transfer-Encoding: quoted-printable\r\n\r\n";
    let html = format!("{headers}<a href=3D'https://tracker.example/1'>{}=\r\n{}</a>", &hash[..9], &hash[9..]);
    let body = multipart("alternative", &["Content-Type: text/plain\r\n\r\n<https://tracker.example/1>", &html]);
    let forwarded = "Content-Type: message/rfc822\r\n\r\nFrom: a@phish.example\r\nSubject: Pay\r\n\r\n203.0.113.7";
    let (sheet, scan) = (attachment("iocs.xls", &fixture("iocs.xls")), attachment("scan.pdf", b"%PDF-1.4 cut"));
    let document = read("-", HEADERS.to_owned() + &multipart("mixed", &[&body, &sheet, &scan, forwarded]));
    assert_eq!(values(&document), [&hash, &sha256("a"), "203.0.113.7"]);
    assert_eq!((document.title.as_deref(), document.author.as_deref()), (Some("Lantern Möth"), Some("Vendor CERT")));
    assert_eq!(document.publisher_domains, ["vendor.example"]);
    let [warning] = &document.reading.warnings[..] else { panic!("{document:?}") };
    assert!(warning.starts_with("scan.pdf: not read, because it is damaged"), "{warning}");
}

#[test]
fn every_message_of_an_mbox_is_read() {
    let message =
        |hash| format!("From cert@vendor.example Mon May  6 10:00:00 2024\n{HEADERS}\nFrom now on, {hash}\n\n");
    assert_eq!(hashes(&read("a", message(md5("a")) + &message(md5("b")))), ["a", "b"].map(md5));
}

#[test]
fn report_that_starts_like_a_message_keeps_its_hashes() {
    let text =
        format!("From: a@phish.example\nMessage-ID: <1@phish.example>\nSHA256: {}\n\n{}\n", sha256("a"), md5("b"));
    assert_eq!(hashes(&read("a.txt", text)), [sha256("a"), md5("b")]);
}

#[test]
fn lines_that_follow_quoted_headers_are_read() {
    let [a, b, id] = ["a", "b", "id"].map(md5);
    let text = format!("{HEADERS}X-Trace: {id}\nPayload: {a}\nSender IP: 203.0.113.7\n{b}\n\nRegards\n");
    assert_eq!(values(&read("a.txt", text)), [a.as_str(), "203.0.113.7", b.as_str()]);
}

#[test]
fn plain_alternative_is_read_if_the_html_has_no_text() {
    let plain = format!("Content-Type: text/plain\r\n\r\n{}", md5("a"));
    let body = multipart("alternative", &[&plain, "Content-Type: text/html\r\n\r\n<img src=cid:1>"]);
    assert_eq!(hashes(&read("a.eml", HEADERS.to_owned() + &body)), [md5("a")]);
}

#[test]
fn plain_alternative_adds_only_what_the_html_lacks() {
    let [a, b, benign] = ["a", "b", "benign"].map(md5);
    let link = "https://news.example.com/?a=1&b=2";
    let plain = format!("Content-Type: text/plain\r\n\r\n{a}\n\n{benign}\n\n{b}\n\nMore <{link}>\n203.0.113.7");
    let table = format!("<table><tr><td>MD5<td>Action<tr><td>{a}<td>Block<tr><td>{benign}<td>Allowed</table>");
    let html = format!("Content-Type: text/html\r\n\r\n{table}<a href='{}'>More</a>", link.replace('&', "&amp;"));
    let document = read("a.eml", HEADERS.to_owned() + &multipart("alternative", &[&plain, &html]));
    assert_eq!(values(&document), [a.as_str(), benign.as_str(), b.as_str(), "203.0.113.7"]);
    assert_eq!(hashes(&document), [a, b]);
}

#[test]
fn plain_body_of_an_outlook_message_adds_to_its_html() {
    let (html, plain) = (format!("<p>{}</p>", md5("a")), md5("b"));
    let files = [("__substg1.0_10130102", html.as_bytes()), ("__substg1.0_1000001E", plain.as_bytes())];
    let document = read("a.msg", pack("gsf createole out __* >&2 && cat out", &files));
    assert_eq!(hashes(&document), ["a", "b"].map(md5));
}

#[test]
fn encrypted_message_is_refused() {
    let pgp = multipart("encrypted", &["Content-Type: application/pgp-encrypted\r\n\r\nVersion: 1"]);
    assert!(refusal("a.eml", HEADERS.to_owned() + &pgp).starts_with("it is encrypted"));
    let smime = format!("{HEADERS}Content-Type: application/pkcs7-mime; name=smime.p7m\r\n\r\nMIAG");
    assert!(refusal("a.eml", smime).contains("smime.p7m: not read, because it is encrypted or signed with S/MIME"));
}

#[test]
fn outlook_message_is_read() {
    let utf16 = |text: &str| text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<_>>();
    let streams = [
        ("__substg1.0_0037001F", utf16("Lantern")),
        ("__substg1.0_007D001F", utf16("Received: from [198.51.100.1]")),
        ("__substg1.0_1000001F", utf16(&md5("body"))),
        ("__substg1.0_5D01001F", utf16("cert@vendor.example")),
        ("__attach_version1.0_#00000000/__substg1.0_3707001F", utf16("iocs.xls")),
        ("__attach_version1.0_#00000000/__substg1.0_37010102", fixture("iocs.xls")),
    ];
    let files: Vec<_> = streams.iter().map(|(name, bytes)| (*name, &bytes[..])).collect();
    let document = read("a.msg", pack("gsf createole out __* >&2 && cat out", &files));
    let mut found = values(&document);
    found.sort_by_key(|value| value.len());
    assert_eq!(found, [md5("body"), sha256("a")]);
    assert_eq!(
        (document.title.as_deref(), &document.publisher_domains[..]),
        (Some("Lantern"), &["vendor.example".to_owned()][..])
    );
}
