//! Compressed files, archives, and opening them as hash lists.

use documents::open_list;
use indicators::Limits;
use rules::Opened;

use crate::{fixture, hashes, md5, pack, read, refusal, sha256, zip};

const RULE: &[u8] = b"rule a { meta: hash = \"0123456789abcdef0123456789abcdef\" condition: true }";

#[test]
fn compressed_file_is_read_like_its_content() {
    let list = format!("md5,name\n{},loader\n", md5("a"));
    for command in ["gzip -c a", "bzip2 -c a", "xz -c a", "zstd -qc a", "tar -czf - a", "zip -q - a"] {
        assert_eq!(read("list", pack(command, &[("a", list.as_bytes())])), read("list", &list), "{command}");
    }
    assert_eq!(read("a.gz", pack("gzip -c a", &[("a", &fixture("iocs.xlsx"))])).reading.format, "XLSX");
}

#[test]
fn members_that_cannot_be_read_are_named() {
    let inner = zip(&[("b.xls", &fixture("iocs.xls")), ("c.exe", b"MZ\x90\0\x03\0\0\0\x04\0\0\0")]);
    let document =
        read("a.zip", zip(&[("__MACOSX/._a.txt", b"\0\x05"), ("a.txt", md5("b").as_bytes()), ("in.zip", &inner)]));
    assert_eq!(hashes(&document), [md5("b"), sha256("a")]);
    let [warning] = &document.reading.warnings[..] else { panic!("{document:?}") };
    assert!(warning.starts_with("in.zip!/c.exe: not read, because it is "), "{warning}");
}

#[test]
fn truncated_and_encrypted_archives_are_refused() {
    let list: String = (0..100).map(|number| sha256(&number.to_string()) + "\n").collect();
    let compressed = pack("gzip -c a", &[("a", list.as_bytes())]);
    assert!(refusal("a.gz", &compressed[..compressed.len() / 2]).starts_with("it is damaged"));
    let encrypted = pack("zip -qP secret a.zip a && cat a.zip", &[("a", list.as_bytes())]);
    assert!(refusal("a.zip", encrypted).starts_with("it is encrypted"));
}

#[test]
fn limits_apply_to_all_members_together() {
    let bomb = pack("head -c 300000000 /dev/zero | zstd -q", &[]);
    assert_eq!(refusal("a.zst", bomb), "it unpacks to more than 256 MiB; split it");
    let archive = zip(&[("a", md5("a").as_bytes()), ("b", md5("b").as_bytes())]);
    assert!(documents::read("a.zip", &archive, Limits { hashes: 1, ..Limits::DEFAULT }).unwrap_err().is_limit());
    let nested = (0..9).fold(md5("a").into_bytes(), |bytes, _| pack("gzip -c a", &[("a", &bytes)]));
    assert_eq!(refusal("a.gz", nested), "it is nested too deeply; extract it");
}

#[test]
fn rules_are_never_opened_as_a_list_of_their_hashes() {
    let opened = open_list("a.yar.gz", &pack("gzip -c a.yar", &[("a.yar", RULE)]));
    assert!(matches!(opened, Ok(Some(Opened::Text(text))) if text == RULE));
    let error = open_list("rules.zip", &zip(&[("a.yar", RULE), ("b.yar", RULE)])).unwrap_err();
    assert!(error.to_string().starts_with("it is an archive of rule files"), "{error}");
    let page = [&b"<html><pre>"[..], RULE].concat();
    assert!(matches!(open_list("a.yar", &page), Ok(None)));
    assert!(matches!(open_list("a.html", &page), Ok(Some(Opened::Document(_)))));
}
