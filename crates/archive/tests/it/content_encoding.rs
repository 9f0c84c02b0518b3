//! Objects that are stored with a `Content-Encoding`.

use std::ops::ControlFlow;

use types::{
    ArchiveProblem::{Damaged, MemberSizeLimit, Unsupported},
    ContentEncoding, MEMBER_SEPARATOR,
};

use crate::support::{Members, Settings, Unpacked, build, members, python};

const DECODED: &str = "content-encoding/a.html";

fn try_decode(bytes: &[u8], name: &str, header: &str) -> Option<Unpacked> {
    let (mut members, settings) = (Members::new(), Settings { max_member_bytes: 1000, ..Settings::default() });
    let encoding = ContentEncoding::parse(header);
    let (report, _) = archive::unpack_stored(bytes, name, encoding, &settings.options(), &mut |path, content, _| {
        members.push((path.join(MEMBER_SEPARATOR), content.to_vec()));
        ControlFlow::Continue(())
    })?;
    members.sort();
    Some(Unpacked { members, report })
}

#[track_caller]
fn decode(bytes: &[u8], header: &str) -> Unpacked {
    try_decode(bytes, "a.html", header).expect("the object is decoded")
}

/// Returns a Brotli stream with one uncompressed block.
fn brotli(content: &[u8]) -> Vec<u8> {
    let header = ((content.len() - 1) << 4) | (1 << 20);
    [&header.to_le_bytes()[..3], content, &b"\x03"[..]].concat()
}

#[test]
fn codings_are_removed_in_reverse_order() {
    let zlib = python("out.write(zlib.compress(b'text'))");
    for (header, stored) in [
        ("br", brotli(b"text")),
        ("aws-chunked, BR ,utf-8", brotli(b"text")),
        ("gzip, br", brotli(&build("printf text | gzip"))),
        ("zstd,br,br", brotli(&brotli(&build("printf text | zstd")))),
        ("deflate", zlib[2..zlib.len() - 4].to_vec()),
    ] {
        let unpacked = decode(&stored, header);
        assert_eq!(unpacked.problems(), [], "{header}");
        assert_eq!(unpacked.content(DECODED), b"text", "{header}");
    }
}

#[test]
fn header_without_anything_to_decode_changes_nothing() {
    for (stored, header) in [("text", ""), ("text", "identity, utf-8"), ("text", "gzip"), ("", "br")] {
        assert!(try_decode(stored.as_bytes(), "a", header).is_none(), "{header}");
    }
    decode(&build("printf text | gzip"), "gzip,aws-chunked").assert_complete(&members(&[("a.html", "text")]));
}

#[test]
fn content_that_cannot_be_decoded_is_reported() {
    for (header, stored, problem) in [
        ("br", vec![0xff; 9], Damaged),
        ("br", brotli(b"text")[..5].to_vec(), Damaged),
        ("gzip, br", brotli(b"text"), Damaged),
        ("br", brotli(&[b'a'; 1001]), MemberSizeLimit),
        ("br, br", brotli(&brotli(&[b'a'; 1000])), MemberSizeLimit),
        ("dcb", brotli(b"text"), Unsupported),
        ("br,br,br,br,br,br", brotli(b"text"), Unsupported),
    ] {
        assert_eq!(decode(&stored, header).problems(), [problem], "{header}");
    }
}

#[test]
fn wrong_header_hides_no_member() {
    let unpacked = decode(&build("printf text | gzip"), "deflate");
    assert_eq!((unpacked.problems(), unpacked.members), (vec![Damaged], members(&[("a.html", "text")])));
}

#[test]
fn long_name_keeps_its_prefix_and_extension() {
    let unpacked = try_decode(&brotli(b"text"), &("ü".repeat(510) + ".php"), "br").unwrap();
    let name = unpacked.names()[0];
    assert!(name.starts_with(ContentEncoding::MEMBER_PREFIX) && name.ends_with("ü.php"), "{name}");
}

#[test]
fn stream_that_is_recognized_without_the_header_has_one_member() {
    let zlib = python("out.write(zlib.compress(b'text'))");
    for (name, header, stored) in [("a.js.br", "br", brotli(b"text")), ("a.js", "deflate", zlib)] {
        try_decode(&stored, name, header).unwrap().assert_complete(&members(&[("a.js", "text")]));
    }
    let twice = try_decode(&brotli(&brotli(b"text")), "a.br", "br, br").unwrap();
    assert_eq!(twice.content("content-encoding/a.br"), b"text");
}

#[test]
fn gzip_stream_that_is_also_a_tar_file_is_decoded() {
    let stored = python(
        r"
head = bytearray(tarfile.TarInfo('a').tobuf())
head[:12], head[148:156] = b'\x1f\x8b\x08\x04' + bytes(6) + struct.pack('<H', 1524), b' ' * 8
head[148:155] = b'%06o\0' % sum(head)
out.write(head + bytes(1024) + gzip.compress(b'text')[10:])",
    );
    assert_eq!(decode(&stored, "gzip").content("a.html"), b"text");
}
