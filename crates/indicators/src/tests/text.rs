//! Tests reports and lists without a header.

use std::borrow::Cow;

use super::{MD5, SHA1, SHA256, assert_finds, describe, labels, reading};
use crate::refang;

#[test]
fn defanged_values_are_restored() {
    for (text, expected) in [
        ("hXXps[://]a[.]example[:]8443/x", "https://a.example:8443/x"),
        ("hxxp[:]//a(.)example", "http://a.example"),
        ("a [dot] example, b{.}test", "a.example, b.test"),
        ("user[at]a[.]example", "user@a.example"),
    ] {
        assert_eq!(refang(text), expected);
    }
    assert!(matches!(refang("fxp is [not] (defanged) é["), Cow::Borrowed(_)));
    let flags: Vec<_> = reading("a[.]example and b.example").indicators.iter().map(|it| it.defanged).collect();
    assert_eq!(flags, [true, false]);
}

#[test]
fn punctuation_of_the_sentence_is_not_part_of_a_value() {
    assert_finds(&[
        ("It calls (A.example), then 192.0.2.1:443.", "domain a.example, ipv4 192.0.2.1"),
        ("(see hxxp://A[.]example/Gate.php?id=1).", "url http://a.example/Gate.php?id=1, domain a.example (Embedded)"),
        ("[report](https://a.example/x)", "url https://a.example/x (Mentioned), domain a.example (Embedded)"),
        ("a.example/p.php, “b.example”", "url a.example/p.php, domain a.example (Embedded), domain b.example"),
        ("域名a.example是, 哈希{md5}是", "{md5}, domain a.example"),
        ("[2001:DB8:0::1]:443 or 2001:db8::2.", "ipv6 2001:db8::1, ipv6 2001:db8::2"),
        ("http://[2001:db8::1]/a", "url http://[2001:db8::1]/a, ipv6 2001:db8::1 (Embedded)"),
    ]);
}

#[test]
fn file_names_are_told_from_domains() {
    assert_finds(&[
        ("It unpacks evil.zip and runs setup.py.", "file_name evil.zip, file_name setup.py"),
        ("It resolves evil[.]zip and www.evil.sh", "domain evil.zip, domain www.evil.sh"),
        ("Domains:\nevil.zip", "domain evil.zip"),
        ("It drops Loader[.]exe", "file_name Loader.exe"),
        (r"C:\Program Files\A\up.dll and /tmp/run.pl", "file_name up.dll, file_name run.pl"),
        ("File name: Pay slip (1).xyz1", "file_name Pay slip (1).xyz1"),
        ("ASP.NET, System.Net, WScript.Shell, e.g. Node.js, std::fs at 12:30:45", ""),
        ("It sends user.name", "domain user.name (Mentioned)"),
    ]);
}

#[test]
fn versions_are_told_from_addresses() {
    assert_finds(&[
        ("Fixed in version 10.2.0.1, v10.2.0.2 and Agent/10.2.0.3; OID 1.3.6.1.4; 300.1.1.1", ""),
        ("It exploits Reader 10.1.2.3", "ipv4 10.1.2.3 (Mentioned)"),
        ("It connects to 10.1.2.3", "ipv4 10.1.2.3"),
        ("192.0.2.0/24 192.0.2.1/32 192.0.2.1-192.0.2.9 a@b.example", "ipv4 192.0.2.1, 3 unsupported"),
    ]);
}

#[test]
fn other_digests_are_told_from_file_hashes() {
    assert_finds(&[
        ("JA3 hash: {other}\nMD5: {md5}", "{md5}, 1 other_digest"),
        ("Certificate SHA1: {sha1}\nIts thumbprint is {sha1}", "2 other_digest"),
        ("Imphashes\n{other}\n\n{md5}", "{md5}, 1 other_digest"),
        ("Loader with a stolen certificate {sha1}\nimphash: - MD5: {md5}", "{sha1}, {md5}"),
        ("PE hash: {md5}", "{md5}"),
        ("{12345678-1234-1234-1234-123456789abc} {sha256}{sha256} x{sha1} 0xbeef", "1 wrong_length"),
    ]);
}

#[test]
fn hashes_inside_other_values_are_found() {
    assert_finds(&[
        (r#""a\n{md5}" file%2F{sha1} 0x{sha256}"#, "{md5} (Embedded), {sha1} (Embedded), {sha256}"),
        ("{md5}.exe", "{md5} (Embedded), file_name {md5}.exe"),
        ("{md5} loads {other}\n# {sha1}", "{md5}, {other} (Mentioned), {sha1} (Mentioned)"),
        ("# {md5}\n{md5}", "{md5}"),
    ]);
}

#[test]
fn wrapped_hashes_are_joined() {
    for at in [40, 50, 63] {
        let joined = reading(&format!("{} \r\n  {}", &SHA256[..at], &SHA256[at..]));
        assert_eq!((describe(&joined).as_str(), joined.warnings.len()), ("{sha256}", usize::from(at == 40)), "{at}");
    }
    let (first, second) = SHA256.split_at(32);
    for text in [
        format!("SHA-256: {first}\n{second}"),
        format!("SHA256\n{first}\n{second}"),
        format!("{}\n{}\n{}\n{}", &SHA256[..20], &SHA256[20..40], &SHA256[40..60], &SHA256[60..]),
        format!("{}\u{200b}{}", &SHA256[..10], &SHA256[10..]),
    ] {
        assert_eq!(describe(&reading(&text)), "{sha256}", "{text}");
    }
    let columns = reading(&format!("{}   First\n{}   stage\n{MD5}", &SHA256[..45], &SHA256[45..]));
    assert_eq!((labels(&columns), columns.indicators[1].line), (vec!["First stage", ""], 3));
}

#[test]
fn unrelated_lines_are_not_joined() {
    let id = "64f0c2d19b7e3a5c8d2e4f6a";
    for text in
        [format!("{id},{SHA1}\n{id},{SHA1}"), format!("{id} {SHA1}\n{id} {SHA1}"), format!("{id}\n{SHA1}\n{id}")]
    {
        assert_eq!(describe(&reading(&text)), "{sha1}, 2 wrong_length", "{text}");
    }
    assert_finds(&[("{md5}\n20240101\n{other}\n{md5}", "{md5}, {other}")]);
    assert_eq!(describe(&reading(&format!("{}\n1. Next", &SHA256[..63]))), "1 wrong_length");
}

#[test]
fn label_is_the_rest_of_the_line_or_the_heading() {
    let list = reading("{md5};Loader\n\nC2 servers:\n- a.example\n- 192.0.2.1 (backup)\nReferences\nb.example");
    assert_eq!(describe(&list), "{md5}, domain a.example, ipv4 192.0.2.1, domain b.example (Mentioned)");
    assert_eq!(labels(&list), ["Loader", "C2 servers", "backup", "References"]);
    let sentence = "The loader starts cmd.exe, and then contacts its server.";
    assert_eq!(labels(&reading(sentence)), [sentence]);
    assert_eq!(labels(&reading(&format!("{MD5} a\x1b\t{}", "é".repeat(200)))), [format!("a {}", "é".repeat(99))]);
}

#[test]
fn rules_are_cut_out_with_their_imports() {
    let rule = "private rule a : tag\n{\n meta: hash = \"{md5}\" // }\n strings: $a = \"}\\\"b.example\" $b = /}/\n \
                condition: pe.is_dll() and $a and $b /* } */\n}";
    let report = reading(&format!("import \"pe\"\nrule broken {{ strings:\n{rule} a.example"));
    let expected = format!("yara_rule import \"pe\"\n{rule}, {{md5}} (Mentioned), domain a.example, 1 incomplete_rule");
    assert_eq!((describe(&report), labels(&report)[0]), (expected, "a"));
}

#[test]
fn prose_is_told_from_a_list_of_mixed_indicators() {
    assert!(reading("Access to a.example denied.\nSee https://a.example/help\nRequest {md5}").is_prose);
    assert!(!reading("Domains:\na.example\nb.example\ndomain,c.example,C2\n{md5}").is_prose);
}

#[test]
fn link_text_and_footnotes_are_not_part_of_a_url() {
    for (text, expected) in [
        ("https://moth.example[Moth]", "https://moth.example"),
        ("https://moth.example/a.pdf[The paper]", "https://moth.example/a.pdf"),
        ("https://moth.example/gate[1].", "https://moth.example/gate"),
        ("https://moth.example/gate?id[0]", "https://moth.example/gate?id[0]"),
        ("https://moth.example/a[1].exe", "https://moth.example/a[1].exe"),
    ] {
        let reading = crate::read(text.as_bytes(), crate::Limits::DEFAULT).unwrap();
        assert_eq!(reading.indicators[0].value, expected);
    }
}

#[test]
fn url_needs_a_whole_host() {
    assert_finds(&[
        ("hxxps://[.]com/", ""),
        ("hxxps://.a[.]example/x", "url a.example/x, domain a.example (Embedded)"),
        ("hxxps[:]//]a[.]example/x", "url a.example/x, domain a.example (Embedded)"),
        ("hxxp://192.0.2[.]1%20", "url http://192.0.2.1, ipv4 192.0.2.1 (Embedded)"),
        ("http://domain/", "1 unsupported"),
        ("http://intranet/gate.php", "url http://intranet/gate.php"),
    ]);
}

#[test]
fn url_with_a_placeholder_for_its_host_is_skipped() {
    assert_finds(&[
        ("http://[url]", "1 unsupported"),
        ("http://[url", "1 unsupported"),
        ("hxxp://[ip]:8080/gate", "1 unsupported"),
        ("http://[host.name]/", "1 unsupported"),
        ("https://{host}/api", "1 unsupported"),
        ("http://[2001:db8::1]", "url http://[2001:db8::1], ipv6 2001:db8::1 (Embedded)"),
    ]);
}

#[test]
fn detection_name_is_only_mentioned() {
    assert_finds(&[
        ("- PHP/Agent.JS", "file_name Agent.JS (Mentioned)"),
        ("Backdoor:Linux/Moth.SH", "file_name Moth.SH (Mentioned)"),
        ("Temp/Agent.js", "file_name Agent.js"),
        ("C:/Agent.JS", "file_name Agent.JS"),
    ]);
}

#[test]
fn target_of_a_link_is_only_mentioned() {
    assert_finds(&[
        ("https://a.example/[Moth Labs]", "url https://a.example/ (Mentioned), domain a.example (Embedded)"),
        ("[https://a.example/x](https://a.example/x)", "url https://a.example/x, domain a.example (Embedded)"),
        ("https://a.example/[GUID]", "url https://a.example/[GUID], domain a.example (Embedded)"),
    ]);
}

#[test]
fn row_that_calls_its_value_harmless_makes_it_informational() {
    for (row, expected) in [
        ("- a[.]example - address check (not inherently malicious)", "domain a.example (Informational)"),
        ("- a[.]example, b[.]example (not malicious)", "domain a.example, domain b.example"),
        ("Most scanners still rate a[.]example as not malicious.", "domain a.example"),
        (r"C:\ProgramData\lamp.exe (not malicious)", "file_name lamp.exe"),
    ] {
        assert_eq!(describe(&reading(row)), expected, "{row}");
    }
}
