//! Payloads in markup and in plain text.

use base64::{Engine, engine::general_purpose::STANDARD};
use types::ArchiveProblem::{Damaged, MemberLimit, MemberSizeLimit};

use crate::support::{
    Settings, assert_survives_damage, build, members, noise, python, try_unpack, unpack, unpack_with,
};

/// Returns Base64 with `separator` after every `width` symbols.
fn wrapped(bytes: &[u8], width: usize, separator: &str) -> String {
    let encoded = STANDARD.encode(bytes);
    encoded.as_bytes().chunks(width).map(String::from_utf8_lossy).collect::<Vec<_>>().join(separator)
}

#[track_caller]
fn assert_payload(text: impl AsRef<[u8]>, name: &str, content: &[u8]) {
    unpack(text.as_ref()).assert_complete(&vec![(name.to_owned(), content.to_vec())]);
}

fn uuencoded() -> String {
    let program =
        "import binascii\nfor at in range(0, 256, 45): out.write(binascii.b2a_uu(bytes(range(256))[at:at + 45]))";
    format!("begin 644 a b.exe\n{}`\nend\n", String::from_utf8_lossy(&python(program)))
}

#[test]
fn smuggled_archive_is_opened() {
    let page = build(r#"printf text > a; zip -q x.zip a; echo "<script>save(atob('$(base64 -w0 x.zip)'))</script>""#);
    assert_eq!(unpack(&page).content("part 1!/a"), b"text");
}

#[test]
fn base64_is_found_anywhere_in_markup() {
    let (content, junk) = (noise(1000), "junk, ".repeat(1000));
    let encoded = STANDARD.encode(&content);
    for (before, after) in [
        ("<!DOCTYPE html><a href=\"data:application/zip;base64,", "\">a</a>"),
        ("<svg><a href='DATA:;BASE64,", "'/></svg>"),
        ("\u{feff}\n<div hidden>the data\n", "\n</div>"),
        ("<p>\0<input value=", ">"),
        ("<HTA:APPLICATION/><!--", "-->"),
        (&format!("{junk}<SCRIPT>a=b+`"), "`+c"),
    ] {
        assert_payload(format!("{before}{encoded}{after}"), "part 1", &content);
    }
}

#[test]
fn shortest_literal_is_found_at_every_offset() {
    let content = noise(120);
    for offset in 0..300 {
        assert_payload(format!("<p>{}'{}'", ".".repeat(offset), STANDARD.encode(&content)), "part 1", &content);
    }
}

#[test]
fn escapes_and_line_breaks_are_decoded() {
    let content = noise(1000);
    for separator in ["\r\n", "\n    ", "&#13;&#xA;", "\\n", "\\\n", "%0A", "\" +\n \"", "\" & _\r\n\""] {
        assert_payload(format!("<script>a = \"{}\";", wrapped(&content, 70, separator)), "part 1", &content);
    }
    for (plus, slash) in [("&#43;", "&#x02f;"), ("&plus;", "&sol;"), ("%2B", "%2f"), ("\\u002b", "\\/")] {
        let encoded = STANDARD.encode(&content).replace('+', plus).replace('/', slash);
        assert_payload(format!("<script>a = \"{encoded}\";"), "part 1", &content);
    }
}

#[test]
fn declared_base64_can_be_short_or_scattered() {
    let content = b"<script>alert(1)</script>";
    for separator in ["", " ", "&#10;", "<!-- a -->", "<![CDATA[]]>"] {
        let encoded = wrapped(content, 1, separator);
        assert_payload(format!("<iframe src='data:text/html; base64,{encoded}'>"), "part 1", content);
        for element in ["w:binData", "pkg:binaryData", "office:binary-data"] {
            let document = format!("<?xml version='1.0'?><{element} name='a'>{encoded}</{element}>");
            assert_payload(document, "part 1", content);
        }
    }
}

#[test]
fn utf16_is_read() {
    let content = noise(300);
    for (mark, is_little_endian) in ["", "\u{feff}"].into_iter().flat_map(|it| [(it, true), (it, false)]) {
        let page = format!("{mark}<p>文<script>'{}'</script>", STANDARD.encode(&content));
        let units = page.encode_utf16().flat_map(if is_little_endian { u16::to_le_bytes } else { u16::to_be_bytes });
        assert_payload(units.collect::<Vec<_>>(), "part 1", &content);
    }
}

#[test]
fn payloads_are_numbered_in_order() {
    let [a, b, c] = ["first ", "second ", "third "].map(|word| word.repeat(30));
    let [x, y, z] = [&a, &b, &c].map(|text| STANDARD.encode(text));
    let page = format!("<p id='{x}'><img src='data:image/png;base64,{y}'><p>{z}</p>");
    unpack(page.as_bytes()).assert_complete(&members(&[("part 1", &a), ("part 2", &b), ("part 3", &c)]));
}

#[test]
fn web_archive_with_junk_and_odd_spelling_is_opened() {
    let content = noise(1000);
    let archive = format!(
        "<junk>\n\nxMIME-version: 1.0\n\n--b\nContent-Type: text/html\nContent-Transfer-Encoding: quoted-printable\n\n\
         a=3D\n-->\n--b\nCONTENT-TRANSFER-ENCODING : BASE64\nContent-Type: image/jpeg\n\n{}\n--b--\n",
        wrapped(&content, 76, " !\n")
    ) + &"Padding".repeat(50);
    let unpacked = unpack(archive.as_bytes());
    assert_eq!((unpacked.content("part 1.html"), unpacked.content("part 2")), (&b"a=\n-->\n"[..], &content[..]));
}

#[test]
fn uuencoded_blocks_are_decoded() {
    let content: Vec<u8> = (0..=255).collect();
    let base64 = format!("begin-base64 0644 a b.exe\n{}\n====\n", wrapped(&content, 60, "\n"));
    for block in [uuencoded(), base64] {
        assert_payload(&block, "a b.exe", &content);
        let message = format!("From: a@example.com\n\nWe\nbegin 2 days later.\n{block}Goodbye\n");
        assert_payload(message.replace('\n', "\r\n"), "a b.exe", &content);
        assert_eq!(unpack(block.repeat(2).as_bytes()).names(), ["a b.exe"; 2]);
        assert_eq!(unpack(&block.as_bytes()[..200]).problems(), [Damaged]);
        assert_survives_damage(block.as_bytes());
    }
}

#[test]
fn encoded_lines_are_found_at_every_offset_of_a_long_text() {
    let part = |encoding: &str, body: &str| format!("--b\nContent-Transfer-Encoding: {encoding}\n\n{body}\n--b--\n");
    let blocks = [
        uuencoded(),
        part("base64", &wrapped(&noise(600), 76, "!\n")),
        part("quoted-printable", &format!("{}=\n", "=4D=5A".repeat(12)).repeat(3)),
    ];
    for (block, offset) in blocks.iter().flat_map(|block| (5000..5150).map(move |offset| (block, offset))) {
        assert!(archive::is_archive(format!("{}\n{block}", ".".repeat(offset)).as_bytes(), ""), "{offset} {block}");
    }
}

#[test]
fn short_payloads_are_found_late_in_a_text() {
    let filler = "Some words.\n".repeat(1000);
    assert_payload(format!("<p>{filler}<a href='data:;base64,TVpNWk1aTVpNWk1a'>"), "part 1", b"MZMZMZMZMZMZ");
    assert_payload(format!("{filler}begin 644 a\n#86)C\n`\nend\n"), "a", b"abc");
}

#[test]
fn indented_base64_is_found_at_every_offset() {
    let lines = wrapped(&noise(600), 64, "\n       ");
    for offset in 0..72 {
        assert!(archive::is_archive(format!("<p>{}'{lines}'", ".".repeat(offset)).as_bytes(), ""), "{offset}");
    }
}

#[test]
fn limits_apply_to_payloads() {
    let page = format!("<a href='data:;base64,{}'>", STANDARD.encode(noise(2000))).repeat(10);
    let small = Settings { max_member_bytes: 1000, ..Settings::default() };
    assert_eq!(unpack_with(page.as_bytes(), small).problems(), [MemberSizeLimit]);
    let mut few = Settings::default();
    few.limits.max_members = 5;
    assert_eq!(unpack_with(page.as_bytes(), few).problems(), [MemberLimit]);

    let bomb = format!("begin 644 a\n{}end\n", "M\n".repeat(10_000));
    let small = Settings { max_member_bytes: 100_000, ..Settings::default() };
    assert_eq!(unpack_with(bomb.as_bytes(), small).problems(), [MemberSizeLimit]);
}

#[test]
fn percent_encoded_url_is_decoded_between_any_delimiters() {
    let (url, image) = ("data:image/svg+xml;charset=utf-8,%3Csvg%3e100%%20%E2%82%ac%3C/svg%3E", "<svg>100% €</svg>");
    for page in [
        format!("<object data=\"{url}\"></object>"),
        format!("<img src = ' {}'>", url.replace("data", "DATA")),
        format!("<iframe src={url} width=1>"),
        format!("<meta content=\"0;url={url}\">"),
        format!("<style>a {{ background: url({url}) }}</style>"),
        format!("<p style=\"background: url(&quot;{url}&quot;)\">"),
        format!("<script>location = `{url}`</script>"),
        format!("<a href='{url}"),
    ] {
        assert_payload(page, "url 1", image.as_bytes());
    }
    assert_payload("<a href=\"data:,&lt;b id='a'&gt;&#65; &b\">", "url 1", b"<b id='a'>A &b");
    assert_payload(format!("<a href='data:,{}'>", "%00a".repeat(20_000)), "url 1", &b"\0a".repeat(20_000));
}

#[test]
fn percent_encoded_url_does_not_renumber_other_parts() {
    let page = "<a href='data:,plain'><a href='data:,a%20b'><a href='data:;base64,TVpNWk1aTVpNWk1a'>";
    let unpacked = unpack(page.as_bytes());
    assert_eq!((unpacked.content("part 1"), unpacked.content("url 1")), (&b"MZMZMZMZMZMZ"[..], &b"a b"[..]));
}

#[test]
fn truncated_markup_yields_the_start_of_its_payload() {
    let content = noise(150);
    let page = format!("<a href='data:;base64,{}'>", wrapped(&content, 50, "&#10;%0A\\u000a<!---->' + '"));
    for end in 0..page.len() {
        if let Some(cut) = try_unpack(&page.as_bytes()[..end], &Settings::default()) {
            assert!(content.starts_with(cut.content("part 1")) && cut.problems().is_empty(), "cut at {end}");
        }
    }
}

#[test]
fn repeated_markers_take_linear_time() {
    for marker in [
        "<!--;base64,]]>",
        "<w:binData ",
        "(data:,",
        " data:, ",
        "begin 644 a\n",
        "Content-Transfer-Encoding: 7bit\n",
        "Content-Transfer-Encoding: quoted-printable\n\n",
        "Abcdefghijklmnopqrstuvwxyz ",
    ] {
        let text = format!("<?xml?>{}\n{}", "Words".repeat(100), marker.repeat(5000));
        assert!(try_unpack(text.as_bytes(), &Settings::default()).is_none(), "{marker}");
    }
}

#[test]
fn ordinary_text_is_not_an_archive() {
    let encoded = STANDARD.encode(noise(1000));
    for text in [
        format!("<script integrity='sha512-{}'></script>", STANDARD.encode(noise(64))).repeat(10),
        format!("<p>{}</p>", "0123456789ABCDEFabcdef".repeat(50)),
        format!("<p>{}</p>", "AbstractSingletonProxyFactoryBean".repeat(20)),
        format!("<pre>{}</pre>", "GATTACA".repeat(100)),
        "<script>send({data: a, b: c%20}); let s = 'data:text/plain,plain', t = '%20'</script>".to_owned(),
        "<p>Write data:image/png;base64, followed by the encoded picture.</p>".to_owned(),
        format!("-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n", wrapped(&noise(1000), 64, "\n")),
        format!("const KEY: &str = \"{encoded}\";\nconst PAGE: &str = \"<html>\";\n"),
        format!("\x01\0binary <script>'{encoded}'"),
        "begin 644 name\nThe data follows this line.\nend\n".to_owned(),
        "Content-Transfer-Encoding: base64\n\nThis field declares the encoding.\n".to_owned(),
    ] {
        assert!(try_unpack(text.as_bytes(), &Settings::default()).is_none(), "{text}");
    }
}
