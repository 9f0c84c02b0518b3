//! E-mail messages and mbox files.

use types::ArchiveProblem::{Damaged, Encrypted, MemberSizeLimit, Unsupported};

use crate::support::{
    Sample, Settings, assert_survives_damage, members, noise, python, try_unpack, unpack, unpack_with,
};

const PRELUDE: &str = "
import email.policy, mailbox, pathlib
from email.message import EmailMessage
def message(**attachments):
    m = EmailMessage()
    m['From'] = 'a@example.com'
    m.set_content('plain body')
    for name, content in attachments.items():
        m.add_attachment(content, 'application', 'octet-stream', filename=name)
    return m
";

fn mail(program: &str) -> Vec<u8> {
    python(&format!("{PRELUDE}{program}"))
}

fn single_part(headers: &str, body: &str) -> Vec<u8> {
    format!("From: a@example.com\n{headers}\n\n{body}").into_bytes()
}

#[test]
fn attachments_equal_the_original_files() {
    let sample = Sample::new();
    let files = sample.files();
    for policy in ["default", "SMTP"] {
        let message = sample.pack(&format!(
            "python3 - <<'END'{PRELUDE}
m = message(**{{str(path): path.read_bytes() for path in pathlib.Path().rglob('*') if path.is_file()}})
pathlib.Path('../out.eml').write_bytes(m.as_bytes(policy=email.policy.{policy}))\nEND"
        ));
        for preamble in ["", "\u{feff}", "\r\n", "1234      \n", "X-First: 1\nnot a header\n"] {
            unpack(&[preamble.as_bytes(), &message].concat()).assert_complete(&files);
        }
    }
}

#[test]
fn lines_may_end_in_cr_alone() {
    for text in ["text\r".to_owned(), "text\r".repeat(8000)] {
        let message = format!(
            "From: a@example.com\rContent-Type: multipart/mixed;\r boundary=b\r\r--b\r\r{text}\
             --b\rContent-Transfer-Encoding: base64\r\rYWJj\rZGVm\r\
             --b\rContent-Transfer-Encoding: quoted-printable\r\ra=\rb\r\
             --b\rContent-Type: application/x; name=raw\r\ra\rb\nc\r\nd\r--b--\r"
        );
        let expected = members(&[("part 2.txt", "abcdef"), ("part 3.txt", "ab"), ("raw", "a\rb\nc\r\nd")]);
        unpack(message.as_bytes()).assert_complete(&expected);
    }
}

#[test]
fn body_may_end_its_lines_in_cr_alone() {
    let multipart = "Content-Type: multipart/mixed; boundary=b";
    let encoded = "Content-Transfer-Encoding: base64\r\rYWJj\rZGVm";
    let body = format!("--b\r{encoded}\r--b\rContent-Type: application/x; name=raw\r\ra\rb\r--b--\r");
    for empty_line in ["\n\n", "\r\n\r\n", "\n\r"] {
        let message = format!("From: a@example.com\n{multipart}{empty_line}{body}");
        unpack(message.as_bytes()).assert_complete(&members(&[("part 1.txt", "abcdef"), ("raw", "a\rb")]));
    }
    let uuencoded = "begin 644 a\r&86)C9&5F\r`\rend\r";
    for (headers, body, name) in [
        (multipart, format!("--b\n{encoded}\n--b--\n").as_str(), "part 1.txt"),
        ("Content-Transfer-Encoding: quoted-printable", "abc=\rdef", "part 1.txt"),
        ("Content-Transfer-Encoding: x-uuencode", uuencoded, "part 1.txt"),
        ("Subject: plain", uuencoded, "a"),
        ("Subject: plain", "one\rtwo\nbegin 644 a\n&86)C9&5F\n`\nend\n", "a"),
    ] {
        unpack(&single_part(headers, body)).assert_complete(&members(&[(name, "abcdef")]));
    }
}

#[test]
fn cr_in_ordinary_mail_is_preserved() {
    let message = single_part("Subject: a\r\rb\nContent-Type: application/x; name=raw", "a\r\rb");
    unpack(&message).assert_complete(&members(&[("raw", "a\r\rb")]));
}

#[test]
fn only_encoded_bodies_and_attachments_are_members() {
    let message = mail(
        r"
m = message()
m.add_alternative('<p>' + 'ä' * 40, 'html', cte='quoted-printable')
m.add_alternative('nothing to decode', cte='quoted-printable')
m.add_attachment('echo', filename='run.bat')
out.write(m.as_bytes())",
    );
    let html = format!("<p>{}\n", "ä".repeat(40));
    unpack(&message).assert_complete(&members(&[("part 2.html", &html), ("run.bat", "echo\n")]));
}

#[test]
fn encoded_names_are_decoded() {
    for header in [
        "Content-Type: application/x; name=\"=?koi8-r?B?08ej1C5leGU=?=\"",
        "Content-Disposition: attachment;\n filename*0*=utf-8''%D1%81%D0%B3%D1%91%D1%82;\n filename*1=.exe",
    ] {
        unpack(&single_part(header, "MZ")).assert_complete(&members(&[("сгёт.exe", "MZ")]));
    }
}

#[test]
fn invalid_transfer_encodings_are_tolerated() {
    for (encoding, body, expected) in [
        ("BASE64", "YW Jj!\nZA==\nZWY", "abcdef"),
        ("base64 (comment)", "YWJjZ", "abc"),
        ("quoted-printable", "a=3d=3D= \r\nb=zz ä=", "a==b=zz ä"),
    ] {
        let message = single_part(&format!("Content-Transfer-Encoding: {encoding}"), body);
        unpack(&message).assert_complete(&members(&[("part 1.txt", expected)]));
    }
}

#[test]
fn uuencoded_attachment_with_an_unknown_character_set_is_decoded() {
    let lines = python(
        "import binascii\nfor at in range(0, 256, 45): out.write(binascii.b2a_uu(bytes(range(256))[at:at + 45]))",
    );
    let headers = "Content-Type: application/x; name*=unknown''a.exe\nContent-Transfer-Encoding: x-uuencode";
    let message = single_part(headers, &format!("begin 644 a\n{}`\nend\n", String::from_utf8(lines).unwrap()));
    unpack(&message).assert_complete(&vec![("a.exe".to_owned(), (0..=255).collect())]);
}

#[test]
fn attached_messages_are_opened() {
    let message = mail("m = message(); m.add_attachment(message(a=b'inner')); out.write(m.as_bytes())");
    let unpacked = unpack(&message);
    assert_eq!(unpacked.names(), ["part 2.eml", "part 2.eml!/a"]);
    assert_eq!(unpacked.content("part 2.eml!/a"), b"inner");

    let without_sender = single_part("Content-Type: message/rfc822", "Content-Transfer-Encoding: base64\n\nYWJj");
    assert_eq!(unpack(&without_sender).content("part 1.eml/part 1.txt"), b"abc");
}

#[test]
fn parts_of_unusual_attached_messages_keep_their_paths_and_occur_once() {
    let part = "Content-Type: x/y; name=x\nContent-Transfer-Encoding: base64\n\nTVo=\n";
    for fields in ["", "$Item: 1\nFrom: b@example.com\n", &format!("From: b@example.com\n{}", "$Item: 1\n".repeat(9))] {
        for encoding in ["7bit", "quoted-printable"] {
            let headers = format!("Content-Type: message/rfc822; name=a.eml\nContent-Transfer-Encoding: {encoding}");
            let body = format!("{fields}{part}").replace("=\n", "\n");
            assert_eq!(unpack(&single_part(&headers, &body)).names(), ["a.eml", "a.eml/x"], "{fields}");
        }
    }
    let forwarded = single_part("Content-Type: message/rfc822", &format!("Subject: a\n\nFrom: b@example.com\n{part}"));
    assert_eq!(unpack(&forwarded).names(), ["part 1.eml", "part 1.eml/part 1.txt", "part 1.eml/part 1.txt!/x"]);
}

#[test]
fn archive_that_is_attached_as_a_message_is_opened() {
    let zip = python("with zipfile.ZipFile(out, 'w') as z: z.writestr('a', 'text')");
    let message = [single_part("Content-Type: message/rfc822", "Subject: a\n"), zip].concat();
    assert_eq!(unpack(&message).content("part 1.eml!/a"), b"text");
}

#[test]
fn mbox_gives_the_attachments_of_all_messages() {
    let mbox = mail(
        r"
box = mailbox.mbox('box')
long = message()
long.set_content('From here on\n' * 5000)
for m in [long, message(a=b'1'), message(a=b'2')]:
    box.add(m)
box.close()
out.write(pathlib.Path('box').read_bytes())",
    );
    unpack(&mbox).assert_complete(&members(&[("message 2/a", "1"), ("message 3/a", "2")]));
}

#[test]
fn headers_can_be_long() {
    let headers = "Received: by example.com\n".repeat(2000) + "Content-Transfer-Encoding: base64";
    assert_eq!(unpack(&single_part(&headers, "YWJj")).content("part 1.txt"), b"abc");
}

#[test]
fn faults_are_reported_and_other_attachments_are_scanned() {
    let message = mail(
        "packed = io.BytesIO()
with zipfile.ZipFile(packed, 'w') as z: z.writestr('inner', bytes(50000))
out.write(message(a=b'first', b=packed.getvalue(), c=b'last').as_bytes())",
    );
    let truncated = unpack(&message[..message.len() / 2]);
    assert_eq!(truncated.names()[..2], ["a", "b"]);
    assert_eq!(truncated.problems(), [Damaged]);

    let limited = unpack_with(&message, Settings { max_member_bytes: 1000, ..Settings::default() });
    assert_eq!(limited.names(), ["a", "c"]);
    assert_eq!(limited.problems(), [MemberSizeLimit]);
}

#[test]
fn bounce_without_its_last_boundary_is_complete() {
    let body = "--b\n\nundeliverable\n--b\nContent-Transfer-Encoding: base64\n\nYWJj\n";
    let bounce = single_part("Content-Type: multipart/report; boundary=b", body);
    unpack(&bounce).assert_complete(&members(&[("part 2.txt", "abc")]));
}

#[test]
fn bodies_that_cannot_be_decoded_are_reported() {
    for (headers, body, problem) in [
        ("Content-Type: multipart/encrypted; boundary=b", "--b\n\ntext\n--b--\n", Encrypted),
        ("Content-Type: application/pkcs7-mime; smime-type=enveloped-data", "data", Encrypted),
        ("Content-Transfer-Encoding: x-uuencode", "no first line", Damaged),
        ("Content-Type: multipart/mixed; boundary=b", "no parts", Damaged),
    ] {
        assert_eq!(unpack(&single_part(headers, body)).problems(), [problem], "{headers}");
    }
}

#[test]
fn unusual_fields_do_not_hide_a_message() {
    // Only a recognized message yields an attachment that is not encoded.
    let message = single_part("Content-Type: application/x; name=a", "MZ");
    for fields in ["X-$Route: 1\n".to_owned(), "$Item: 1\n".repeat(1000), "X-Filter: aaaaaaaa\n".repeat(5000)] {
        unpack(&[fields.as_bytes(), &message].concat()).assert_complete(&members(&[("a", "MZ")]));
    }
}

#[test]
fn every_reading_of_the_boundary_is_tried() {
    for parameters in [
        "boundary=a-b (the (nested; \\) ) parts)",
        "(first) boundary = (second) \"a-b\" (third)",
        "boundary=a-b; boundary=other",
        "boundary=other; BOUNDARY=\"a\\-b \"",
        "boundary=other\nContent-Type: multipart/mixed; boundary=a-b",
        "boundary*=''a%2Db",
        "boundary=other; boundary*1=b; boundary*0*=unknown'en'a%2d",
    ] {
        let headers = format!("Content-Type: multipart/mixed; {parameters}");
        let message = single_part(&headers, "--a-b\nContent-Type: application/x; name=a\n\nMZ\n--a-b--\n");
        unpack(&message).assert_complete(&members(&[("a", "MZ")]));
    }
}

#[test]
fn decoy_boundary_does_not_hide_parts() {
    let part = |boundary: &str| {
        format!("--{boundary}\nContent-Type: x/y; name={boundary}\nContent-Transfer-Encoding: base64\n\nTVo=\n")
            + &format!("--{boundary}--\n")
    };
    let body = ["x", "a", "b", "y"].map(part).concat();
    let unpacked = unpack(&single_part("Content-Type: multipart/mixed; boundary=a; boundary=b", &body));
    assert_eq!(unpacked.names(), ["[trailing data]", "[trailing data]!/y", "a", "b", "preamble", "preamble!/x"]);
    assert_eq!(unpacked.problems(), []);
}

#[test]
fn messages_in_bounces_and_after_junk_are_opened() {
    let quoted = String::from_utf8(mail("out.write(message(a=b'1', b=b'2' * 120).as_bytes())")).unwrap();
    let body = format!("Your message follows.\n\n{quoted}\nEnd of report\n");
    let expected = members(&[("a", "1"), ("b", &"2".repeat(120))]);
    unpack(&single_part("Subject: Not delivered", &body)).assert_complete(&expected);
    unpack(&[&b"\xd0junk \x01\n\n".repeat(5000), quoted.as_bytes()].concat()).assert_complete(&expected);

    let report = single_part("Content-Type: multipart/report; boundary=r", &format!("--r\n\n{body}--r--\n"));
    assert_eq!(unpack(&report).names(), ["part 1.txt", "part 1.txt!/a", "part 1.txt!/b"]);
    let forwarded = single_part("Content-Type: message/rfc822", &format!("From: b@example.com\n\n{body}"));
    assert_eq!(
        unpack(&forwarded).names(),
        ["part 1.eml", "part 1.eml/part 1.txt", "part 1.eml/part 1.txt!/a", "part 1.eml/part 1.txt!/b"]
    );
}

#[test]
fn fragments_are_scanned_and_reported() {
    let body = "YWJj\nZGVm\n\n--b\nContent-Type: x/y; name=next\nContent-Transfer-Encoding: base64\n\nTVo=\n--b--\n";
    let later = unpack(&single_part("Content-Type: message/partial; id=1; number=2; total=2", body));
    assert_eq!((later.content("fragment"), later.content("part 1!/next")), (&b"abcdef"[..], &b"MZ"[..]));
    assert_eq!(later.problems(), [Unsupported]);

    let body = "From: a@example.com\nContent-Transfer-Encoding: base64\n\nYWJj\n";
    for (total, problems) in [(1, &[][..]), (2, &[Unsupported])] {
        let first = unpack(&single_part(&format!("Content-Type: message/partial; number=1; total={total}"), body));
        assert_eq!(first.content("part 1!/part 1.txt"), b"abc");
        assert_eq!(first.problems(), problems);
    }
}

/// Runs an `openssl cms` command on `content`, with a new key and certificate in the file `key`.
fn cms(content: &[u8], arguments: &str) -> Vec<u8> {
    let dir = tempfile::TempDir::new().expect("a temporary directory");
    std::fs::write(dir.path().join("in"), content).expect("the directory is writable");
    let key = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout key -out key";
    crate::support::sh(&dir, &format!("{key}; openssl cms -binary -in in {arguments}"))
}

#[test]
fn opaque_signatures_are_opened() {
    let content = noise(10_000);
    for form in ["-outform DER", "-outform DER -stream", "-outform PEM"] {
        let signed = cms(&content, &format!("-sign -nodetach -signer key {form}"));
        unpack(&signed).assert_complete(&vec![("content".to_owned(), content.clone())]);
        assert_survives_damage(&signed);
        let limited = unpack_with(&signed, Settings { max_member_bytes: 1000, ..Settings::default() });
        assert_eq!(limited.problems(), [MemberSizeLimit]);
    }
    let inner = single_part("Content-Type: application/x; name=a", "MZ");
    let unpacked = unpack(&cms(&inner, "-sign -nodetach -signer key -stream"));
    assert_eq!(unpacked.content("smime.p7m!/content!/a"), b"MZ");
    assert_eq!(unpacked.problems(), []);
}

#[test]
fn signed_zip_file_is_opened_as_a_zip_file() {
    let zip = python("with zipfile.ZipFile(out, 'w') as z: z.writestr('a', 'text')");
    assert_eq!(unpack(&cms(&zip, "-sign -nodetach -signer key -outform DER")).content("a"), b"text");
}

#[test]
fn cms_without_readable_content_is_encrypted_or_not_an_archive() {
    assert_eq!(unpack(&cms(b"text", "-encrypt -aes128 -outform DER key")).problems(), [Encrypted]);
    assert!(try_unpack(&cms(b"text", "-sign -signer key -outform DER"), &Settings::default()).is_none());
}

#[test]
fn deep_nesting_is_refused() {
    let nested = "Content-Type: message/rfc822\n\n".repeat(10_000);
    assert_eq!(unpack(&single_part("Content-Type: message/rfc822", &nested)).problems(), [Unsupported]);
}

#[test]
fn other_text_is_not_an_archive() {
    for text in [
        "From: a@example.com\nSubject: plain\nContent-Type: text/plain; charset=utf-8\n\nNothing is encoded.\n",
        "From 12ab Mon Sep 17 00:00:00 2001\nFrom: a@example.com\nSubject: [PATCH] x\n\n---\n",
        "From: a@example.com\nSubject: only headers\nContent-Type: multipart/mixed; boundary=b\n\n",
        "From the beginning\nthere was: nothing\n",
        "POST / HTTP/1.1\r\nFrom: a@example.com\r\nContent-Type: multipart/form-data; boundary=b\r\n\r\n--b\r\n",
        "Date: Mon, 1 Jan 2024 00:00:00 GMT\r\nServer: x\r\nContent-Type: application/json\r\n\r\n{}",
        "Package: x\nMaintainer: A <a@example.com>\nDescription: x\n more\n\nPackage: y\n",
        "Metadata-Version: 2.1\nAuthor-email: a@example.com\nDescription-Content-Type: text/markdown\n\n# x\n",
        "from: a@example.com\nto: b@example.com\nheaders:\n  content-type: multipart/mixed\n",
        "MAIL = '''\nFrom: a@example.com\nContent-Type: multipart/mixed; boundary=b\n\n'''\n",
    ] {
        assert!(try_unpack(text.as_bytes(), &Settings::default()).is_none(), "{text}");
    }
}
