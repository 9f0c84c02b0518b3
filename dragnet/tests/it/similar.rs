//! Tests `dragnet file similar` and its HTTP API.

use std::{fs, ops::Range, path::Path, process::Command};

use serde_json::{Value, json};
use types::Digest;

use crate::{
    cluster::{Cluster, eventually, stderr, stdout},
    web::Web,
};

const DRAFT: &str = "/tenants/default/search/similar/draft";
const SEARCH: &str = "/tenants/default/search/similar";
const PLAIN_FILES: u64 = 20;

/// Returns lines that are candidates, and that have YARA's quote and escape characters.
fn lines(topic: &str, numbers: Range<u32>) -> String {
    numbers.map(|number| format!("{topic} \"C:\\x41\" {number:04}\n")).collect()
}

fn utf16(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

/// Returns a file with some of 15 ASCII and 3 UTF-16 strings of its own, and the strings of a runtime and a library.
fn implant(own: Range<u32>, wide: Range<u32>) -> Vec<u8> {
    let ascii = [lines("runtime", 0..20), lines("library", 0..9), lines("implant", own)].concat();
    [ascii.into_bytes(), utf16(&lines("beacon", wide))].concat()
}

fn sha256(content: &[u8]) -> String {
    Digest::of(content).to_string()
}

fn write(dir: &Path, name: &str, content: &[u8]) {
    let path = dir.join(name);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

/// Adds the indexed corpora `files` and `clean`, and a rule.
fn add_corpora(web: &Web, files: &[(&str, Vec<u8>)]) {
    let cluster = &web.cluster;
    let dir = cluster.write_dir("files", &[]);
    for (name, content) in files {
        write(&dir, name, content);
        if let Some(host) = name.strip_suffix("/zipped") {
            let zip = Command::new("zip").args(["-qm", "packed.zip", "zipped"]).current_dir(dir.join(host)).status();
            assert!(zip.unwrap().success());
        }
    }
    for number in 0..PLAIN_FILES {
        write(&dir, &format!("pc-9/plain-{number}"), format!("ordinary text {number}").as_bytes());
    }
    let clean = cluster.write_dir("clean", &[]);
    write(&clean, "os/shell", lines("runtime", 0..2_000).as_bytes());
    for (name, url) in [("files", dir), ("clean", clean)] {
        let settings = json!({ "url": url, "index_percent": 8, "host_pattern": "{host}/" });
        web.admin().put(&format!("/tenants/default/corpora/{name}"), &settings).ok();
    }
    let rule = r#"rule marked { strings: $a = "implant \"C:\\x41\" 0000" condition: $a }"#;
    let rules = cluster.write_dir("rules", &[("marked.yar", rule)]);
    cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    cluster.ok(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    for name in ["files", "clean"] {
        eventually("the corpus is indexed", || {
            let corpus = web.admin().get(&format!("/tenants/default/corpora/{name}")).ok();
            corpus["segments"] != 0 && corpus["indexed_segments"] == corpus["segments"]
        });
    }
}

fn similar(cluster: &Cluster, args: &[&str]) -> Value {
    cluster.objects(&[&["file", "similar"], args].concat()).remove(0)
}

/// Describes each content by its number of shared strings and its hosts.
fn describe(result: &Value) -> Vec<String> {
    let line = |content: &Value| {
        let files = content["files"].as_array().unwrap();
        let mut hosts: Vec<_> = files.iter().map(|file| file["host"].as_str().unwrap()).collect();
        hosts.sort_unstable();
        format!("{} {}", content["shared_strings"].as_array().unwrap().len(), hosts.join(" "))
    };
    result["contents"].as_array().unwrap().iter().map(line).collect()
}

fn texts(draft: &Value) -> Vec<&str> {
    draft["rule"]["strings"].as_array().unwrap().iter().map(|string| string["text"].as_str().unwrap()).collect()
}

#[test]
fn variants_are_found_and_rejecting_a_file_refines_the_rule() {
    let web = Web::start();
    let sample = implant(0..15, 0..3);
    let member = implant(8..15, 0..3);
    let unrelated = [lines("runtime", 0..2), lines("library", 0..9)].concat().into_bytes();
    let files = [
        ("pc-1/sample", sample.clone()),
        ("pc-2/copy", sample.clone()),
        ("pc-3/variant", implant(0..12, 0..0)),
        ("pc-4/zipped", member.clone()),
        ("pc-5/unrelated", unrelated.clone()),
        ("pc-6/distant", lines("implant", 0..5).into_bytes()),
    ];
    add_corpora(&web, &files);
    let cluster = &web.cluster;
    let hash = sha256(&sample);

    let first = similar(cluster, &[&hash, "--known-good", "clean"]);
    assert_eq!((texts(&first).len(), &first["rule"]["required"], &first["candidates"]), (27, &json!(9), &json!(47)));
    assert_eq!(describe(&first), ["27 pc-1 pc-2", "21 pc-3", "19 pc-4", "9 pc-5"]);
    assert_eq!((&first["verdict"], &first["notes"], &first["unindexed"]), (&json!("seen"), &json!([]), &json!([])));
    assert_eq!(first["contents"][1]["files"][0]["findings"]["items"][0]["rule"], "marked");
    assert!(first["counts"]["excluded_files"].as_u64().unwrap() >= PLAIN_FILES, "{first}");

    let refining = [&hash, "--known-good", "clean", "--not", &sha256(&unrelated)];
    let refined = similar(cluster, &refining);
    assert_eq!(describe(&refined), ["18 pc-1 pc-2", "12 pc-3", "10 pc-4"]);
    let text = cluster.ok(&[&["file", "similar"][..], &refining].concat());
    assert!(text.starts_with("Files with at least 6 of 18 rare strings\n"), "{text}");
    assert!(text.contains("\n2 similar files in 2 places on 2 hosts; 27 files searched"), "{text}");

    let rule = cluster.ok(&[&["file", "similar", "--rule"][..], &refining].concat());
    assert!(rule.contains(&format!("hash = \"{hash}\"")), "{rule}");
    let rules = cluster.write_dir("drafted", &[("similar.yar", &rule)]);
    let mut yara = Command::new("yara");
    let output = yara.arg("-r").arg(rules.join("similar.yar")).arg(cluster.dir.path().join("files")).output().unwrap();
    let printed = stdout(&output);
    let mut names: Vec<_> = printed.lines().map(|line| line.rsplit('/').next().unwrap()).collect();
    names.sort_unstable();
    assert_eq!(names, ["copy", "sample", "variant"], "{output:?}");

    // The member is a sample too. Without a known-good corpus, the strings of unrelated files are dropped.
    let both = similar(cluster, &[&hash, &sha256(&member), "--corpus", "files"]);
    assert_eq!(texts(&both).len(), 28);
    assert!(texts(&both).iter().all(|text| !text.starts_with("library")), "{both}");
    assert_eq!(both["contents"].as_array().unwrap().iter().filter(|content| content["is_sample"] == true).count(), 2);

    let tar = cluster.write_dir("tars", &[("inner", &lines("stored", 0..10))]);
    assert!(Command::new("tar").args(["-cf", "outer.tar", "inner"]).current_dir(&tar).status().unwrap().success());
    fs::write(tar.join("large"), vec![0; 100_000]).unwrap();
    cluster.ok(&["corpus", "add", "tars", tar.to_str().unwrap(), "--max-file-size", "64KiB"]);
    let outer = sha256(&fs::read(tar.join("outer.tar")).unwrap());
    eventually("the archive is hashed", || cluster.run(&["file", "show", &outer]).status.success());
    let incomplete = cluster.run(&["file", "similar", &outer, "--corpus", "tars"]);
    assert_eq!(incomplete.status.code(), Some(4));
    assert!(stderr(&incomplete).contains("note: The file was not unpacked."), "{incomplete:?}");
    assert!(stderr(&incomplete).contains("not fully read: too_large"), "{incomplete:?}");

    let plain = cluster.run(&["file", "similar", &sha256(b"ordinary text 0")]);
    assert_eq!(plain.status.code(), Some(4));
    assert!(stderr(&plain).contains("a rule needs 4, and there are 1"), "{plain:?}");
}

#[test]
fn analyst_gets_audited_candidates_from_the_whole_file_and_finds_a_copy_in_utf16() {
    let web = Web::start();
    let late = [lines("runtime", 0..1_000), lines("hidden", 0..1_000)].concat().into_bytes();
    let copy = utf16(&format!("\u{feff}{}", lines("hidden", 0..1_000)));
    add_corpora(&web, &[("pc-1/late", late.clone()), ("pc-2/copy", copy.clone())]);
    let analyst = web.login("analyst", Some("default"));
    let request = |content: &[u8]| json!({ "samples": [sha256(content)], "known_good": "clean" });

    let file = format!("/tenants/default/files/{}", sha256(&late));
    analyst.get(&format!("{file}/details")).ok();
    let draft = analyst.post(DRAFT, &request(&late)).ok();
    assert_eq!(texts(&draft).iter().filter(|text| text.starts_with("hidden")).count(), 32);
    assert_eq!((&draft["candidates"], &draft["notes"]), (&json!(1_000), &json!([])));
    let mut records = web.cluster.objects(&["audit"]);
    records.retain(|record| record["about"].as_str().is_some_and(|about| about.starts_with("candidate strings of ")));
    assert_eq!(records.len(), 1, "{records:?}");
    assert_eq!((&records[0]["call"], &records[0]["digest"]), (&json!("Files/Inspect"), &json!(sha256(&late))));
    analyst.get(&format!("{file}/download")).error(403);

    let both = json!({ "samples": [sha256(&late), sha256(&copy)], "known_good": "clean" });
    assert_eq!(texts(&analyst.post(DRAFT, &both).ok()), texts(&draft));

    let mut search = json!({ "strings": draft["rule"]["strings"] });
    let mut items = Vec::new();
    loop {
        let page = analyst.post(SEARCH, &search).ok();
        for item in page["items"].as_array().unwrap() {
            items.push(json!([item["host"], item["shared_strings"]]));
        }
        search["cursor"] = page["next_cursor"].clone();
        if search["cursor"].is_null() {
            break;
        }
    }
    items.sort_by_key(Value::to_string);
    assert_eq!(items, ["pc-1", "pc-2"].map(|host| json!([host, (0..32).collect::<Vec<_>>()])));

    assert!(analyst.post(SEARCH, &json!({ "strings": [] })).error(400).contains("4 to 32 strings"));
    assert!(analyst.post(DRAFT, &json!({ "samples": ["xyz"] })).error(400).contains("hex digits"));
    let typo = json!({ "samples": [sha256(&late)], "known_good": "typo" });
    assert!(analyst.post(DRAFT, &typo).error(404).contains("no corpus typo"));
    web.login("viewer", Some("default")).post(DRAFT, &request(&late)).error(403);
}

#[test]
fn file_without_a_recorded_hash_is_named_by_its_place() {
    let web = Web::start_in(vec![("DRAGNET_RULESET_WAIT", "1h")], |_| ());
    let cluster = &web.cluster;
    let sample = implant(0..15, 0..3);
    let member = implant(8..15, 0..3);
    let dir = cluster.write_dir("files", &[]).canonicalize().unwrap();
    write(&dir, "sample", &sample);
    write(&dir, "zipped", &member);
    assert!(Command::new("zip").args(["-qm", "packed.zip", "zipped"]).current_dir(&dir).status().unwrap().success());
    cluster.ok(&["corpus", "add", "files", dir.to_str().unwrap()]);
    eventually("the files are listed", || cluster.objects(&["corpus", "show", "files"])[0]["files"] == 2);
    let hash = sha256(&sample);
    assert_eq!(cluster.run(&["file", "similar", &hash]).status.code(), Some(4));

    let at = |name: &str| format!("{hash}@{}", dir.join(name).display());
    let result = similar(cluster, &[&at("sample")]);
    assert_eq!((&result["verdict"], &result["contents"][1]["sha256"]), (&json!("seen"), &json!(sha256(&member))));
    let failure = |file: &str| stderr(&cluster.run(&["file", "similar", file]));
    assert!(failure(&at("sampl")).contains("no file has the path"));
    assert!(failure(&at("packed.zip")).contains("no longer has the requested SHA-256"));
    assert!(failure(&hash[..12]).contains("this has 12 digits"));

    let archive = dir.join("packed.zip");
    let places = json!([
        { "sha256": hash, "corpus": "files", "path": dir.join("sample") },
        {
            "sha256": sha256(&member),
            "corpus": "files",
            "path": archive,
            "file_sha256": sha256(&fs::read(&archive).unwrap()),
        },
    ]);
    let draft = web.admin().post(DRAFT, &json!({ "samples": [hash], "not": [sha256(&member)], "places": places })).ok();
    let mut chosen = texts(&draft);
    chosen.sort_unstable();
    assert_eq!(chosen, lines("implant", 0..8).lines().collect::<Vec<_>>());
}
