//! Tests looking up files, the pages of files without findings, search exports and the attention list.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde_json::{Value, json};
use types::Digest;
use url::form_urlencoded::byte_serialize;

use super::{Client, Web};
use crate::cluster::eventually;

const T: &str = "/tenants/red";
const MATCHING: &str = "a needle";
const MATCHING_MD5: &str = "50da31e8b6e80f3458d16c5fbb05fd30";
const MATCHING_SHA1: &str = "3238e3410bce9e09495851d4f2171047ef584fdb";
const CLEAN: &str = "=first line\nsecond line\n";
const DELETED: &str = "soon deleted";
const UNKNOWN_MD5: &str = "0123456789abcdef0123456789abcdef";

/// A cluster whose tenant `red` has a corpus with 4 files, one of which is an archive, and no rules.
struct Setup {
    web: Web,
    dir: PathBuf,
    viewer: Client,
    analyst: Client,
    curator: Client,
}

impl Setup {
    fn start() -> Self {
        let web = Web::start_in(vec![("DRAGNET_RULESET_WAIT", "1h")], |_| ());
        let member = member();
        let files = [("match.txt", MATCHING), ("clean.txt", CLEAN), ("deleted.txt", DELETED), ("inner.txt", &member)];
        let dir = web.cluster.write_dir("files", &files).canonicalize().unwrap();
        assert!(Command::new("zip").args(["-qm", "a.zip", "inner.txt"]).current_dir(&dir).status().unwrap().success());
        let [viewer, analyst, curator] = ["viewer", "analyst", "curator"].map(|role| web.login(role, Some("red")));
        let setup = Self { web, dir, viewer, analyst, curator };
        setup.run(&["corpus", "add", "files", setup.dir.to_str().unwrap(), "--list-every", "200ms", "--no-all-hashes"]);
        eventually("the files are listed", || setup.find_paths("/files/").len() == 4);
        setup
    }

    fn run(&self, args: &[&str]) -> Vec<Value> {
        self.web.cluster.objects(&[args, &["--tenant", "red"]].concat())
    }

    fn path(&self, name: &str) -> String {
        self.dir.join(name).to_str().unwrap().to_owned()
    }

    fn archive(&self) -> Digest {
        Digest::of(&fs::read(self.path("a.zip")).unwrap())
    }

    fn find_hashes(&self, text: &str) -> Value {
        self.analyst.post(&format!("{T}/lookup/hashes"), &json!({"text": text})).ok()
    }

    fn find_paths(&self, text: &str) -> Vec<Value> {
        let report = self.analyst.post(&format!("{T}/lookup/paths"), &json!({"path": text})).ok();
        report["places"].as_array().unwrap().clone()
    }

    fn count_audited(&self, call: &str) -> usize {
        self.run(&["audit"]).iter().filter(|record| record["call"] == call && record["refused"].is_null()).count()
    }
}

/// Returns the archive member's content. It compresses well, so that a search does not find it in the archive itself.
fn member() -> String {
    "packed words ".repeat(50)
}

fn sha256(content: &str) -> Digest {
    Digest::of(content.as_bytes())
}

/// Returns the URL of a file's page, followed by `rest`.
fn file(content: &str, rest: &str) -> String {
    format!("{T}/files/{}{rest}", sha256(content))
}

/// Returns the values of an object at some JSON pointers.
#[track_caller]
fn pick(object: &Value, pointers: &[&str]) -> Value {
    pointers.iter().map(|it| object.pointer(it).unwrap_or_else(|| panic!("no {it} in {object}")).clone()).collect()
}

#[test]
fn every_stored_file_can_be_found_and_read() {
    let setup = Setup::start();
    unhashed_files_open_by_path(&setup);
    search_is_exported(&setup);

    let rule = r#"rule needle { strings: $a = "needle" condition: $a and filename != "copy.txt" }"#;
    setup.run(&["rules", "push", setup.web.cluster.write_dir("words", &[("words.yar", rule)]).to_str().unwrap()]);
    setup.run(&["hunt", "watch", "--until-caught-up"]);
    page_with_findings_reads_no_file(&setup);
    hashes_are_looked_up(&setup);
    invalid_look_ups_are_rejected(&setup);
    clean_file_has_a_page(&setup);
    member_has_a_page(&setup);
    content_needs_a_curator(&setup);
    attention_lists_waiting_approvals(&setup);
    deleted_files_keep_their_pages(&setup);
}

/// Starts a cluster with 40 files in several key ranges. Each contains its name. Returns the files' directory too.
fn start_with_ranges(list_every: &str) -> (Web, PathBuf) {
    let web = Web::start_in(vec![("DRAGNET_RULESET_WAIT", "1h"), ("DRAGNET_RANGE_FILES", "16")], |_| ());
    let names: Vec<_> = (10..50).map(|number: u32| number.to_string()).collect();
    let files: Vec<_> = names.iter().map(|name| (name.as_str(), name.as_str())).collect();
    let dir = web.cluster.write_dir("files", &files).canonicalize().unwrap();
    web.cluster.ok(&["corpus", "add", "files", dir.to_str().unwrap(), "--no-compaction", "--list-every", list_every]);
    eventually("all ranges are listed", || {
        let corpus = web.cluster.objects(&["corpus", "show", "files"]).remove(0);
        corpus["files"] == 40 && corpus["ranges"].as_u64() > Some(1) && corpus["pending_ranges"] == 0
    });
    (web, dir)
}

/// Returns the URL of a route of the default tenant, for the file `name` in `dir`.
fn by_path(route: &str, dir: &Path, name: &str) -> String {
    let path: String = byte_serialize(dir.join(name).to_str().unwrap().as_bytes()).collect();
    format!("/tenants/default/{route}?corpus=files&path={path}")
}

#[test]
fn catalogs_find_a_path_and_rule_it_out_without_manifests() {
    let (web, dir) = start_with_ranges("24h");
    let (admin, details) = (web.admin(), format!("files/{}/details", sha256("33")));
    assert_eq!(admin.get(&by_path("lookup/file", &dir, "33")).ok()["size"], 2);
    assert_eq!(admin.get(&by_path(&details, &dir, "33")).ok()["size"], 2);

    // A search of every segment could no longer tell that a file is absent.
    fs::remove_dir_all(web.cluster.data().join("objects/manifests")).unwrap();
    admin.get(&by_path("lookup/file", &dir, "33a")).error(404);
    admin.get(&by_path(&details, &dir, "33a")).error(404);
    admin.get(&by_path("lookup/file", &dir, "33")).error(409);
}

#[test]
fn gone_file_is_found_by_its_path_although_catalogs_omit_it() {
    let (web, dir) = start_with_ranges("200ms");
    fs::remove_file(dir.join("33")).unwrap();
    eventually("the file is gone", || web.cluster.objects(&["corpus", "show", "files"])[0]["gone_files"] == 1);
    assert_eq!(web.admin().get(&by_path("lookup/file", &dir, "33")).ok()["gone"], true);
}

fn unhashed_files_open_by_path(setup: &Setup) {
    let (analyst, member) = (&setup.analyst, member());
    let message = analyst.get(&file(CLEAN, "")).error(409);
    let expected = format!("{}: unknown; compared with 0 files; no hashes for 4 files yet in corpus", sha256(CLEAN));
    assert!(message.starts_with(&expected), "{message}");

    let at = |name| format!("?corpus=files&path={}", byte_serialize(setup.path(name).as_bytes()).collect::<String>());
    let place = analyst.get(&format!("{T}/lookup/file{}", at("clean.txt"))).ok();
    assert_eq!(pick(&place, &["/size", "/sha256", "/gone"]), json!([CLEAN.len(), null, false]));
    let message = analyst.get(&format!("{T}/lookup/file{}", at("clean"))).error(404);
    assert_eq!(message, "corpus files has no file at this path");
    setup.viewer.get(&format!("{T}/lookup/file{}", at("clean.txt"))).error(403);

    let fields = ["/size", "/locations/0/path", "/locations/0/member", "/lookup"];
    let page = analyst.get(&file(CLEAN, &at("clean.txt"))).ok();
    assert_eq!(pick(&page, &fields), json!([CLEAN.len(), setup.path("clean.txt"), [], null]));
    let in_archive = format!("{}&file_sha256={}", at("a.zip"), setup.archive());
    let page = analyst.get(&file(&member, &in_archive)).ok();
    assert_eq!(pick(&page, &fields), json!([member.len(), setup.path("a.zip"), ["inner.txt"], null]));
    assert_eq!(analyst.get(&file(&member, &format!("/details{in_archive}"))).ok()["size"], member.len());
    let message = analyst.get(&file(CLEAN, &at("match.txt"))).error(409);
    assert!(message.contains("no longer has the requested SHA-256") && message.contains(&expected), "{message}");
}

fn search_is_exported(setup: &Setup) {
    let export = |client: &Client, query: &str| client.get(&format!("{T}/search/export?{query}"));
    let csv = export(&setup.analyst, "format=csv&pattern=%3DFIRST&nocase=true&corpus=files&corpus=files");
    let expected = format!(
        "corpus,path,member,sha256,member_sha256,bytes,offset,text,error,host\nfiles,{},,{},,24,0,'=first,,\n",
        setup.path("clean.txt"),
        sha256(CLEAN)
    );
    assert_eq!(csv.text().replace('"', ""), expected);
    assert_eq!(csv.header("content-disposition"), "attachment; filename=\"search.csv\"");

    let row = export(&setup.analyst, "format=ndjson&pattern=words+packed+words").ok();
    let expected = json!(["inner.txt", setup.archive(), sha256(&member()), 7, null]);
    assert_eq!(pick(&row, &["/member", "/sha256", "/member_sha256", "/offset", "/error"]), expected);

    export(&setup.viewer, "format=csv&pattern=line").error(403);
    export(&setup.analyst, "format=csv&pattern=line&corpus=typo").error(404);
    for query in ["pattern=line", "format=xml&pattern=line", "format=csv&pattern=a", "format=csv&pattern=ab&corpora=x"]
    {
        export(&setup.analyst, query).error(400);
    }
}

/// Every read of a file leaves an audit record.
fn page_with_findings_reads_no_file(setup: &Setup) {
    eventually("the finding is indexed", || setup.analyst.get(&format!("{T}/findings")).ok()["total"] == 1);
    let before = setup.count_audited("Files/Inspect");
    let page = setup.analyst.get(&file(MATCHING, "")).ok();
    assert_eq!(pick(&page, &["/total_findings", "/total_locations", "/answer/result"]), json!([1, 1, "matched"]));
    assert_eq!(setup.count_audited("Files/Inspect"), before);
}

fn hashes_are_looked_up(setup: &Setup) {
    let (sha1, sha512) = (MATCHING_SHA1.to_uppercase(), "ab".repeat(64));
    let report = setup.find_hashes(&format!("MD5: {MATCHING_MD5}\r\n({sha1}), {sha512} and {UNKNOWN_MD5}."));
    assert_eq!(pick(&report, &["/ignored", "/cursor", "/errors", "/coverage/files"]), json!([1, null, [], 4]));
    let fields = ["/hash", "/seen", "/first_seen_is_exact", "/place_count", "/files_without_kind"];
    let results: Vec<_> = report["results"].as_array().unwrap().iter().map(|result| pick(result, &fields)).collect();
    let expected = [
        json!([MATCHING_MD5, true, true, 1, 3]),
        json!([MATCHING_SHA1, true, true, 1, 3]),
        json!([UNKNOWN_MD5, null, false, 0, 3]),
    ];
    assert_eq!(results, expected);
    let place = json!({
        "corpus": "files", "path": setup.path("match.txt"), "member": [], "size": MATCHING.len(),
        "sha256": sha256(MATCHING), "sha1": MATCHING_SHA1, "md5": MATCHING_MD5, "file_sha256": sha256(MATCHING),
        "first_seen": report["results"][0]["first_seen"].as_str().unwrap(), "gone": false,
        "host": null, "modified_at": report["results"][0]["places"][0]["modified_at"].as_str().unwrap(),
        "deleted_at": null, "gone_reason": null,
    });
    assert_eq!(report["results"][0]["places"], json!([place]));
    let mut explained = place;
    explained["answer"] = report["results"][0]["answer"].clone();
    assert_eq!(setup.find_paths(" /MATCH.t "), [explained]);
    assert_eq!(setup.find_paths("INNER.txt")[0]["member"], json!(["inner.txt"]));
    let without = setup.analyst.post(&format!("{T}/lookup/paths"), &json!({"path": "inner.txt", "members": false}));
    assert_eq!(without.ok()["places"], json!([]));
    let cut = setup.analyst.post(&format!("{T}/lookup/paths"), &json!({"path": ".txt", "limit": 2})).ok();
    assert_eq!((cut["places"].as_array().unwrap().len(), &cut["truncated"]), (2, &json!(true)));

    let mixed = setup.find_hashes(&format!("{MATCHING_MD5}\ncdn[.]example"));
    let domain = json!({"kind": "domain", "count": 1, "description": "1 domain", "examples": ["cdn.example"]});
    assert_eq!(pick(&mixed, &["/left_out", "/warnings"]), json!([[domain], []]));

    // The text is larger than the default limit for a request.
    let long = format!("{}{MATCHING_MD5}", " ".repeat(1 << 20));
    assert_eq!(setup.find_hashes(&long)["results"][0]["seen"], true);
}

fn invalid_look_ups_are_rejected(setup: &Setup) {
    for (route, request, status, message) in [
        ("hashes", json!({"text": "no hash here"}), 400, "found no hash"),
        ("hashes", json!({"text": UNKNOWN_MD5, "cursor": "x"}), 400, "invalid cursor"),
        ("hashes", json!({"text": UNKNOWN_MD5, "corpora": ["typo"]}), 404, "there is no corpus typo"),
        ("paths", json!({"path": "ab"}), 400, "3 to 4096 bytes"),
        ("paths", json!({"path": "abc", "limit": 0}), 400, "from 1 to 1000"),
    ] {
        let error = setup.analyst.post(&format!("{T}/lookup/{route}"), &request).error(status);
        assert!(error.contains(message), "{error}");
    }
    for stranger in [&setup.viewer, &setup.web.login("admin", Some("blue"))] {
        stranger.post(&format!("{T}/lookup/hashes"), &json!({"text": MATCHING_MD5})).error(403);
        stranger.post(&format!("{T}/lookup/paths"), &json!({"path": "match"})).error(403);
        stranger.get(&file(CLEAN, "")).error(403);
    }
}

fn clean_file_has_a_page(setup: &Setup) {
    let page = setup.analyst.get(&file(CLEAN, "")).ok();
    let fields = ["/size", "/findings", "/total_locations", "/coverage/complete", "/lookup/first_seen_is_exact"];
    assert_eq!(pick(&page, &fields), json!([CLEAN.len(), [], 1, true, true]));
    let location = json!({
        "corpus": "files", "path": setup.path("clean.txt"), "file_sha256": sha256(CLEAN), "member": [], "gone": false,
        "first_seen": page["lookup"]["first_seen"].as_str().unwrap(),
        "host": null, "modified_at": page["locations"][0]["modified_at"].as_str().unwrap(), "deleted_at": null,
    });
    assert_eq!(page["locations"], json!([location]));

    let details = setup.analyst.get(&file(CLEAN, "/details")).ok();
    let fields = ["/location", "/format/mime_type", "/format/name", "/strings/items/0/text"];
    assert_eq!(pick(&details, &fields), json!([location, "text/plain", null, "=first line"]));
    assert!(details["modified_at"].is_string(), "{details}");
    assert_eq!(setup.curator.get(&file(CLEAN, "/download")).status, 200);
}

fn member_has_a_page(setup: &Setup) {
    let member = member();
    let page = setup.analyst.get(&file(&member, "")).ok();
    let fields = ["/size", "/total_findings", "/locations/0/member", "/locations/0/file_sha256"];
    assert_eq!(pick(&page, &fields), json!([member.len(), 0, ["inner.txt"], setup.archive()]));
    let details = setup.analyst.get(&file(&member, "/details")).ok();
    assert_eq!(pick(&details, &["/location/member", "/modified_at"]), json!([["inner.txt"], null]));
    assert_eq!(setup.curator.get(&file(&member, "/bytes?length=2")).ok()["data_hex"], "7061");
    let message = setup.curator.get(&file(&member, "/download")).error(404);
    assert_eq!(message, format!("this is an archive member; download the archive {}", setup.archive()));
}

fn content_needs_a_curator(setup: &Setup) {
    for client in [&setup.viewer, &setup.analyst] {
        client.get(&file(CLEAN, "/bytes")).error(403);
        client.get(&file(CLEAN, "/strings")).error(403);
    }
    let get = |rest: &str| setup.curator.get(&file(CLEAN, rest));
    let string = json!({"offset": 12, "text": "second line", "wide": false, "truncated": false});
    assert_eq!(get("/strings?offset=12").ok(), json!({"items": [string], "next_offset": null}));
    assert_eq!(get("/bytes?offset=1&length=3").ok(), json!({"offset": 1, "size": 24, "data_hex": "666972"}));
    assert_eq!(get("/bytes?offset=22").ok()["data_hex"], "650a");
    assert_eq!(get(&format!("/bytes?offset={}", u64::MAX)).ok()["data_hex"], "");
    for rest in ["/bytes?length=0", "/bytes?length=65537", "/strings?offset=-1"] {
        get(rest).error(400);
    }
    assert_eq!(setup.count_audited("Files/Read"), 2, "one record for the member, and one for this file");
}

fn attention_lists_waiting_approvals(setup: &Setup) {
    let attention = || setup.viewer.get(&format!("{T}/attention")).ok();
    assert_eq!(attention(), json!({"items": [], "errors": []}));
    // The URL is that of the test's own web server, and is never approved.
    setup.analyst.put(&format!("{T}/feeds/community"), &json!({"kind": "url", "url": setup.web.url})).ok();
    let item = json!({
        "kind": "feed_approval", "name": "community", "corpus": null, "count": null,
        "message": "feed community is waiting for approval",
    });
    assert_eq!(attention(), json!({"items": [item], "errors": []}));
    setup.viewer.get("/tenants/blue/attention").error(403);
}

fn deleted_files_keep_their_pages(setup: &Setup) {
    fs::remove_file(setup.path("deleted.txt")).unwrap();
    fs::rename(setup.path("match.txt"), setup.path("copy.txt")).unwrap();
    let page = || setup.analyst.get(&file(DELETED, "")).json();
    eventually("the file is gone", || page()["locations"][0]["gone"] == true);
    assert_eq!(pick(&page(), &["/size", "/lookup/seen"]), json!([DELETED.len(), true]));
    setup.analyst.get(&file(DELETED, "/details")).error(404);

    // The only path with a finding is gone, so the server reads a copy that has none.
    let details = || setup.analyst.get(&file(MATCHING, "/details")).json();
    eventually("the copy is read", || details()["location"]["path"] == setup.path("copy.txt"));
}
