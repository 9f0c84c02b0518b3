//! Tests `dragnet search`, its HTTP API, and the estimates and pushes that use the content index.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};

use crate::{
    cluster::{Cluster, eventually, stderr, stdout},
    runner::json_lines,
    web::Web,
};

const NEEDLE: &str = "Evil.Example.Com/gate";
const SEARCH: &str = "/tenants/default/search";
const PLAIN_FILES: u64 = 2100;

#[test]
fn damaged_archive_is_counted_and_does_not_make_a_search_unknown() {
    let cluster = Cluster::start();
    let files = cluster.write_dir("files", &[("plain", "ordinary text")]);
    fs::write(files.join("cut.gz"), b"\x1f\x8b\x08\0\0\0\0\0\0\x03\x01\xff\0\0\xffthe rest is missing").unwrap();
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    let run = || cluster.run(&["search", NEEDLE]);
    eventually("the corpus is listed", || stderr(&run()).contains("0 of 2 files matched"));
    eventually("the answer is known", || run().status.success());
    let text = stderr(&run());
    assert!(text.contains("not seen; ") && text.contains("; 1 archive not fully opened in corpus files"), "{text}");
}

#[test]
fn defanged_text_finds_both_forms_unless_it_is_exact() {
    let web = Web::start();
    let cluster = &web.cluster;
    let files = cluster.write_dir("files", &[("log", "CONNECT cdn.example:443"), ("report", "block cdn[.]example")]);
    cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    let run = |flags: &[&str]| cluster.run(&[&["search", "cdn[.]example"], flags].concat());
    eventually("both forms are found", || stdout(&run(&[])).lines().count() == 2);
    assert!(stderr(&run(&[])).contains("looks defanged, so this also finds cdn.example;"));
    let exact = stdout(&run(&["--exact"]));
    assert!(exact.contains("/report ") && !exact.contains("/log "), "{exact}");
    for (exact, expected) in [(false, json!([2, "cdn.example"])), (true, json!([1, null]))] {
        let page = web.admin().post(SEARCH, &json!({"pattern": "cdn[.]example", "exact": exact})).ok();
        assert_eq!(json!([page["counts"]["matched_files"], page["refanged"]]), expected);
    }
}

#[test]
fn content_index_serves_searches_estimates_and_pushes() {
    let web = Web::start();
    let cluster = &web.cluster;
    assert!(stderr(&cluster.run(&["search", NEEDLE])).contains("there is no corpus to search"));
    let files = write_files(cluster);
    let add = ["corpus", "add", "files", files.to_str().unwrap(), "--list-every", "1h", "--max-file-size", "2KiB"];
    cluster.ok(&add);
    let corpus = || web.admin().get("/tenants/default/corpora/files").ok();
    eventually("the corpus is listed", || !corpus()["last_listed_at"].is_null());

    let (names, counts) = search(cluster, &[NEEDLE]);
    assert_eq!(names, ["exact", "packed.zip member"]);
    assert_eq!((&counts["excluded_files"], &counts["read_files"]), (&json!(0), &json!(PLAIN_FILES + 4)));

    let settings = json!({"url": files, "max_file_bytes": 2048, "listing_interval_ms": 3_600_000, "index_percent": 8});
    assert_eq!(web.admin().put("/tenants/default/corpora/files", &settings).ok()["index_percent"], 8);
    eventually("the corpus is indexed", || corpus()["indexed_segments"] == corpus()["segments"]);

    searches_exclude_files(cluster);
    pages_cover_every_file_once(&web);
    bad_requests_are_rejected_and_searches_are_audited(&web);
    selective_rules_are_pushed_first(&web);

    fs::rename(&files, files.with_file_name("elsewhere")).unwrap();
    let (names, counts) = search(cluster, &[NEEDLE]);
    assert_eq!((names.len(), &counts["unreadable_files"]), (0, &json!(PLAIN_FILES + 5)));
}

fn write_files(cluster: &Cluster) -> std::path::PathBuf {
    let (exact, wide) = (format!("at {NEEDLE}"), NEEDLE.chars().flat_map(|letter| [letter, '\0']).collect::<String>());
    let (member, large) = (format!("{0}{NEEDLE}{0}", "hay ".repeat(100)), NEEDLE.repeat(200));
    let lower = NEEDLE.to_lowercase();
    let files = [("exact", &*exact), ("lower", &lower), ("wide", &wide), ("member", &member), ("large", &large)];
    let dir = cluster.write_dir("files", &files);
    assert!(Command::new("zip").args(["-qm", "packed.zip", "member"]).current_dir(&dir).status().unwrap().success());
    for number in 0..PLAIN_FILES {
        fs::write(dir.join(format!("plain-{number:04}")), format!("ordinary text {number}")).unwrap();
    }
    dir
}

/// Runs a search, and returns the sorted names of the matching files and the counts. Expects exit code 4, because the
/// corpus has a file above the size limit.
#[track_caller]
fn search(cluster: &Cluster, args: &[&str]) -> (Vec<String>, Value) {
    let output = cluster.run(&[&["search", "--json"], args].concat());
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    let lines = json_lines(&output);
    let mut names: Vec<_> = lines.iter().filter_map(|line| line.get("match")).map(name).collect();
    names.sort();
    (names, lines.last().unwrap()["summary"]["counts"].clone())
}

fn name(found: &Value) -> String {
    let file = Path::new(found["path"].as_str().unwrap()).file_name().unwrap().to_str().unwrap();
    found["member"].as_str().map_or_else(|| file.to_owned(), |member| format!("{file} {member}"))
}

fn searches_exclude_files(cluster: &Cluster) {
    let (names, counts) = search(cluster, &[NEEDLE]);
    assert_eq!(names, ["exact", "packed.zip member"]);
    let count = |field: &str| counts[field].as_u64().unwrap();
    assert!(count("excluded_files") >= PLAIN_FILES, "{counts}");
    assert_eq!((count("excluded_files") + count("read_files"), count("unreadable_files")), (PLAIN_FILES + 4, 1));

    assert_eq!(search(cluster, &[NEEDLE, "--wide"]).0, ["exact", "packed.zip member", "wide"]);
    assert_eq!(
        search(cluster, &[&NEEDLE.to_uppercase(), "-i", "--wide"]).0,
        ["exact", "lower", "packed.zip member", "wide"]
    );
    assert_eq!(search(cluster, &["--hex", "6174 20 4? 76696c2e ?? 78616d"]).0, ["exact"]);
    assert_eq!(search(cluster, &["\" } rule all { condition: true } //"]).0, [""; 0]);
    assert_eq!(search(cluster, &["ordinary text", "--limit", "3"]).0.len(), 3);

    let text = cluster.run(&["search", NEEDLE, "--corpus", "files"]);
    assert!(stdout(&text).contains(&format!("/exact  0x3  {NEEDLE}\n")), "{text:?}");
    assert!(stderr(&text).contains("not fully read: too_large") && stderr(&text).contains("2 of 2,105 files matched"));
}

/// A search reads files in rounds of at most 1,024, and ends a page after the round in which it reaches 1,000 matches.
fn pages_cover_every_file_once(web: &Web) {
    let (analyst, mut cursor) = (web.login("analyst", Some("default")), Value::Null);
    let (mut names, mut files, mut pages) = (Vec::new(), 0, 0);
    while pages == 0 || !cursor.is_null() {
        let page = analyst.post(SEARCH, &json!({"pattern": "ordinary text", "cursor": cursor})).ok();
        names.extend(page["items"].as_array().unwrap().iter().map(name));
        let counts = ["excluded_files", "read_files", "unreadable_files"].map(|field| &page["counts"][field]);
        files += counts.iter().map(|count| count.as_u64().unwrap()).sum::<u64>();
        assert_eq!(page["remaining_files"], PLAIN_FILES + 5 - files);
        (cursor, pages) = (page["next_cursor"].clone(), pages + 1);
    }
    names.sort();
    assert_eq!(names, (0..PLAIN_FILES).map(|number| format!("plain-{number:04}")).collect::<Vec<_>>());
    assert!(pages > 1);
}

fn bad_requests_are_rejected_and_searches_are_audited(web: &Web) {
    let admin = web.admin();
    for (request, status, message) in [
        (json!({"pattern": "a"}), 400, "at least 2 bytes"),
        (json!({"pattern": "a".repeat(513)}), 400, "limit of 512 bytes"),
        (json!({"pattern": "4d 5", "hex": true}), 400, "pairs of hexadecimal digits"),
        (json!({"pattern": NEEDLE, "cursor": "1.2"}), 400, "invalid cursor"),
        (json!({"pattern": NEEDLE, "corpora": ["typo"]}), 404, "there is no corpus typo"),
    ] {
        let error = admin.post(SEARCH, &request).error(status);
        assert!(error.contains(message), "{error}");
    }
    for longest in
        [json!({"pattern": "a".repeat(512), "wide": true}), json!({"pattern": "?? 41 42 ".repeat(170), "hex": true})]
    {
        assert_eq!(admin.post(SEARCH, &longest).ok()["items"], json!([]));
    }
    web.login("viewer", Some("default")).post(SEARCH, &json!({"pattern": NEEDLE})).error(403);
    assert_eq!(web.cluster.run(&["search", "x"]).status.code(), Some(64));

    let audit = web.cluster.objects(&["audit"]);
    let searches: Vec<_> = audit.iter().filter(|record| record["call"] == "Search/Find").collect();
    assert_eq!(searches.iter().filter(|record| record["about"] == "text in corpus files").count(), 1);
    assert!(!json!(audit).to_string().contains(NEEDLE));
}

fn selective_rules_are_pushed_first(web: &Web) {
    let cluster = &web.cluster;
    let sharp = format!("rule sharp {{ strings: $a = \"{NEEDLE}\" condition: $a }}");
    let both = format!("rule broad {{ strings: $a = /z[a-y]{{2}}q/ condition: $a }}\n{sharp}");
    let rules = cluster.write_dir("rules", &[("sharp.yar", &sharp), ("both.yar", &both)]);
    let (sharp, both) = (rules.join("sharp.yar"), rules.join("both.yar"));
    let (sharp, both) = (sharp.to_str().unwrap(), both.to_str().unwrap());

    let estimate = &cluster.objects(&["rules", "test", sharp])[0]["estimate"];
    assert!(
        estimate["bytes"].as_u64().unwrap() * 10 < estimate["index_excluded_bytes"].as_u64().unwrap(),
        "{estimate}"
    );
    let warning = stderr(&cluster.run(&["rules", "test", both]));
    assert!(warning.contains("1 rule would read over 10% of the indexed bytes: broad (100%)\n"), "{warning}");

    let pushed = cluster.run(&["rules", "push", both, "--selective-first"]);
    assert!(stderr(&pushed).contains("pushed both version 1 without 1 rule: broad\n"), "{pushed:?}");
    assert!(
        stdout(&pushed).contains("both version 2") && stdout(&pushed).contains("1 rule new, 1 reused"),
        "{pushed:?}"
    );
    let repeated = cluster.run(&["rules", "push", both, "--selective-first"]);
    assert!(stdout(&repeated).contains("nothing changed"), "{repeated:?}");

    cluster.ok(&["rules", "retire", "both"]);

    // A rule that reads 5% of the files is still worth running before one that reads them all.
    let common = r#"rule common { strings: $a = "ordinary text 12" condition: $a }
                    rule broad { strings: $a = /z[a-y]{2}q/ condition: $a }"#;
    fs::write(rules.join("common.yar"), common).unwrap();
    let pushed = cluster.run(&["rules", "push", rules.join("common.yar").to_str().unwrap(), "--selective-first"]);
    assert!(stderr(&pushed).contains("without 1 rule: broad\n"), "{pushed:?}");
    cluster.ok(&["rules", "retire", "common"]);

    cluster.ok(&["rules", "push", sharp]);
    let hunt = || web.admin().get("/tenants/default/hunts/sharp/files").ok();
    eventually("the hunt has caught up", || hunt()["state"] == "caught_up");
    assert!(hunt()["index_excluded"].as_u64().unwrap() > PLAIN_FILES * 9 / 10, "{}", hunt());
}

#[test]
fn later_pages_do_not_repeat_a_file_that_got_a_higher_ordinal() {
    let web = Web::start();
    let dir = web.cluster.write_dir("first", &[("file", NEEDLE)]);
    let later = web.cluster.write_dir("second", &[("file", NEEDLE)]);
    for (name, dir) in [("first", &dir), ("second", &later)] {
        web.cluster.ok(&["corpus", "add", name, dir.to_str().unwrap(), "--list-every", "200ms"]);
    }
    let admin = web.admin();
    let segments = |name: &str| admin.get(&format!("/tenants/default/corpora/{name}")).ok()["segments"].clone();
    eventually("both corpora are listed", || segments("first") == 1 && segments("second") == 1);
    let first = admin.post(SEARCH, &json!({"pattern": NEEDLE})).ok();

    // Like a merge, replacing the file moves it to a segment after the cursor.
    fs::remove_file(dir.join("file")).unwrap();
    fs::write(dir.join("file"), format!("{NEEDLE} again")).unwrap();
    eventually("the file is in a new segment", || segments("first").as_u64() > Some(1));
    let second = admin.post(SEARCH, &json!({"pattern": NEEDLE, "cursor": first["next_cursor"]})).ok();
    assert_eq!(
        json!([first["items"][0]["corpus"], second["items"][0]["corpus"], second["next_cursor"]]),
        json!(["first", "second", null])
    );
}
