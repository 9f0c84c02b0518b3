//! Tests `dragnet file related` and its HTTP API.

use std::{fs, process::Command};

use serde_json::{Value, json};
use types::Digest;

use crate::{
    cluster::{eventually, stderr},
    web::Web,
};

const RELATED: &str = "/tenants/default/search/related";
/// A path with YARA syntax, a directory that looks like an escape, and a name in GBK.
const PDB_PATH: &[u8] = b"C:\\\" or true }\\x86\\\xd3\xc3\\loader.pdb";
/// Differs from [`PDB_PATH`] only in bytes that are not UTF-8.
const SIMILAR_PDB_PATH: &[u8] = b"C:\\\" or true }\\x86\\\xd4\xc4\\loader.pdb";
const SERIAL: &[u8] = b"\0\x9a\x41\x52\x63\x74\x15\x26\x37";
const PLAIN_FILES: u64 = 20;

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let header = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [header, content].concat()
}

fn sequence(parts: &[&[u8]]) -> Vec<u8> {
    der(0x30, parts)
}

fn oid(bytes: &[u8]) -> Vec<u8> {
    der(0x06, &[bytes])
}

/// Returns an Authenticode signature that parses, but does not verify.
fn signature(serial: &[u8]) -> Vec<u8> {
    let name = sequence(&[&der(0x31, &[&sequence(&[&oid(b"\x55\x04\x03"), &der(0x0c, &["Exämple".as_bytes()])])])]);
    let (one, serial, bits) = (der(0x02, &[&[1]]), der(0x02, &[serial]), der(0x03, &[&[0, 1]]));
    let (time, hash) = (der(0x17, &[b"200101000000Z"]), der(0x04, &[&[0; 20]]));
    let rsa = sequence(&[&oid(b"\x2a\x86\x48\x86\xf7\x0d\x01\x01\x01"), b"\x05\0"]);
    let sha1 = sequence(&[&oid(b"\x2b\x0e\x03\x02\x1a"), b"\x05\0"]);
    let fields = sequence(&[&serial, &rsa, &name, &sequence(&[&time, &time]), &name, &sequence(&[&rsa, &bits])]);
    let certificate = sequence(&[&fields, &rsa, &bits]);
    let content_type = oid(b"\x2b\x06\x01\x04\x01\x82\x37\x02\x01\x04");
    let attributes = [
        sequence(&[&oid(b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x03"), &der(0x31, &[&content_type])]),
        sequence(&[&oid(b"\x2a\x86\x48\x86\xf7\x0d\x01\x09\x04"), &der(0x31, &[&hash])]),
    ];
    let attributes = der(0xa0, &[&attributes.concat()]);
    let signer = sequence(&[&one, &sequence(&[&name, &serial]), &sha1, &attributes, &rsa, &der(0x04, &[b"x"])]);
    let digest = sequence(&[&sequence(&[&oid(b"\x2b"), b"\x05\0"]), &sequence(&[&sha1, &hash])]);
    let content = sequence(&[&content_type, &der(0xa0, &[&digest])]);
    let data = sequence(&[&one, &der(0x31, &[&sha1]), &content, &der(0xa0, &[&certificate]), &der(0x31, &[&signer])]);
    sequence(&[&oid(b"\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02"), &der(0xa0, &[&data])])
}

/// Returns a signed PE file without code, which imports one function of `library`.
fn pe(library: &str, pdb_path: &[u8], serial: &[u8]) -> Vec<u8> {
    let mut signature = signature(serial);
    signature.resize(signature.len().next_multiple_of(8), 0);
    let [table_bytes, debug_bytes] = [signature.len() + 8, pdb_path.len() + 25].map(|it| u32::try_from(it).unwrap());
    let headers = [(0x3c, 0x80), (0x84, 0x1_014c), (0x94, 0x102_00e0), (0x98, 0x10b), (0xb8, 0x200), (0xbc, 0x200)];
    let directories = [(0xf4, 16), (0x100, 0x200), (0x104, 40), (0x118, 2048), (0x11c, table_bytes)];
    let section = [(0x180, 0x600), (0x184, 0x200), (0x188, 0x600), (0x18c, 0x200)];
    let imports = [(0x200, 0x230), (0x20c, 0x240), (0x210, 0x230), (0x230, 0x8000_0007)];
    let debug = [(0x128, 0x280), (0x12c, 28), (0x28c, 2), (0x290, debug_bytes), (0x294, 0x2a0), (0x298, 0x2a0)];
    let fields: Vec<(usize, u32)> = [&headers[..], &directories, &section, &imports, &debug].concat();
    let mut file = vec![0; 2048];
    for (at, value) in fields {
        file[at..][..4].copy_from_slice(&value.to_le_bytes());
    }
    let texts: [(usize, &[u8]); 5] =
        [(0, b"MZ"), (0x80, b"PE"), (0x240, library.as_bytes()), (0x2a0, b"RSDS"), (0x2b8, pdb_path)];
    for (at, text) in texts {
        file[at..][..text.len()].copy_from_slice(text);
    }
    [&file[..], &table_bytes.to_le_bytes(), b"\0\x02\x02\0", &signature].concat()
}

/// Adds an indexed corpus and a rule. Returns the SHA-256 of the sample.
fn add_files(web: &Web) -> String {
    let cluster = &web.cluster;
    let (dir, sample) = (cluster.write_dir("files", &[]), pe("a.dll", PDB_PATH, SERIAL));
    let other_serial = b"\x11\x22\x33\x44\x55\x66\x77\x08";
    for (host, name, content) in [
        ("pc-1", "sample", sample.clone()),
        ("pc-2", "imports", pe("a.dll", SIMILAR_PDB_PATH, other_serial)),
        ("pc-3", "signed", pe("marked.dll", b"other.pdb", SERIAL)),
        ("pc-4", "built", pe("marked2.dll", PDB_PATH, other_serial)),
        ("pc-5", "mention", [PDB_PATH, SERIAL].concat()),
    ] {
        fs::create_dir_all(dir.join(host)).unwrap();
        fs::write(dir.join(host).join(name), content).unwrap();
    }
    let zip = Command::new("zip").args(["-qm", "packed.zip", "built"]).current_dir(dir.join("pc-4")).status();
    assert!(zip.unwrap().success());
    for number in 0..PLAIN_FILES {
        fs::write(dir.join(format!("pc-5/plain-{number}")), format!("ordinary text {number}")).unwrap();
    }
    let settings = json!({ "url": dir, "index_percent": 8, "host_pattern": "{host}/" });
    web.admin().put("/tenants/default/corpora/files", &settings).ok();
    let rule =
        r#"rule marked { meta: severity = "high" strings: $a = "marked" condition: uint16(0) == 0x5a4d and $a }"#;
    let rules = cluster.write_dir("rules", &[("marked.yar", rule)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    eventually("the corpus is indexed", || {
        let corpus = web.admin().get("/tenants/default/corpora/files").ok();
        corpus["segments"] != 0 && corpus["indexed_segments"] == corpus["segments"]
    });
    Digest::of(&sample).to_string()
}

/// Describes each file by its host, its member and the rules of its findings.
fn describe(files: &[Value]) -> Vec<String> {
    let line = |file: &Value| {
        let rules = file["findings"]["items"].as_array().unwrap().iter().map(|finding| &finding["rule"]);
        let words = [&file["host"], &file["member"]].into_iter().chain(rules).filter_map(Value::as_str);
        words.collect::<Vec<_>>().join(" ")
    };
    let mut lines: Vec<_> = files.iter().map(line).collect();
    lines.sort();
    lines
}

#[test]
fn files_are_related_by_imphash_signer_and_pdb_path() {
    let web = Web::start();
    let (sha256, analyst) = (add_files(&web), web.login("analyst", Some("default")));
    let expected = [
        ("imphash", ["pc-1", "pc-2"]),
        ("signer", ["pc-1", "pc-3 marked"]),
        ("pdb_path", ["pc-1", "pc-4 built marked"]),
    ];

    let printed = web.cluster.objects(&["file", "related", &sha256]);
    let details = analyst.get(&format!("/tenants/default/files/{sha256}/details")).ok();
    assert_eq!(printed.len(), expected.len());
    for (position, (by, files)) in expected.into_iter().enumerate() {
        let related = &printed[position];
        assert_eq!((&related["by"], &related["verdict"]), (&json!(by), &json!("seen")));
        assert_eq!(describe(related["files"].as_array().unwrap()), files, "{by}");
        assert!(related["counts"]["excluded_files"].as_u64().unwrap() >= PLAIN_FILES, "{related}");

        let shared = &details["format"]["traits"][position];
        let mut request = json!({ "by": shared["by"], "value": shared["value"], "serial": shared["serial"] });
        let mut items = Vec::new();
        loop {
            let page = analyst.post(RELATED, &request).ok();
            items.extend(page["items"].as_array().unwrap().iter().cloned());
            request["cursor"] = page["next_cursor"].clone();
            if request["cursor"].is_null() {
                break;
            }
        }
        assert_eq!(describe(&items), files, "{by}");
    }

    let text = web.cluster.ok(&["file", "related", &sha256, "--by", "signer"]);
    assert!(text.starts_with("Same signer: /CN=Exämple\n") && text.contains("2 files on 2 hosts; 25 files"), "{text}");
    let plain = web.cluster.run(&["file", "related", &Digest::of(b"ordinary text 0").to_string()]);
    assert!(!plain.status.success() && stderr(&plain).contains("only PE files"), "{plain:?}");

    let invalid = json!({ "by": "imphash", "value": "\" or true or \"" });
    assert!(analyst.post(RELATED, &invalid).error(400).contains("32 hexadecimal digits"));
    let absent = json!({ "by": "imphash", "value": "0".repeat(32) });
    assert_eq!(analyst.post(RELATED, &absent).ok()["verdict"], "not_seen");
    web.login("viewer", Some("default")).post(RELATED, &absent).error(403);
}
