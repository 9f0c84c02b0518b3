//! Tests reading stored files, and scanning and uploading new ones, through the HTTP API.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};
use testkit::{Process, free_address, free_ports};
use types::Digest;
use url::form_urlencoded::byte_serialize;

use super::{Client, Web};
use crate::cluster::{ALL_PORTS, Cluster, eventually, stderr, stdout};

const RULE: &str = r#"rule needle { meta: severity = "High" strings: $a = "needle" condition: $a }"#;
const T: &str = "/tenants/red";

/// Returns text with one match at offset 2000. It compresses well, so that an archive of it does not match.
fn sample() -> String {
    format!("{0}needle {0}", "hay ".repeat(500))
}

/// Runs a shell script in the test directory, and returns its output.
fn shell(web: &Web, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(web.cluster.dir.path()).output().unwrap();
    assert!(output.status.success(), "{script}: {}{}", stdout(&output), stderr(&output));
    stdout(&output)
}

fn run(web: &Web, args: &[&str]) -> Vec<Value> {
    web.cluster.objects(&[args, &["--tenant", "red"]].concat())
}

fn absolute(web: &Web, name: &str) -> String {
    web.cluster.dir.path().canonicalize().unwrap().join(name).to_str().unwrap().to_owned()
}

fn push_rules(web: &Web) {
    run(web, &["rules", "push", web.cluster.write_dir("words", &[("words.yar", RULE)]).to_str().unwrap()]);
}

/// Waits until the hash has `count` findings, and returns its summary.
fn summary(client: &Client, sha256: Digest, count: u64) -> Value {
    let get = || client.get(&format!("{T}/files/{sha256}")).json();
    eventually("the file has its findings", || get()["total_findings"] == count);
    get()
}

fn encode(text: &str) -> String {
    byte_serialize(text.as_bytes()).collect()
}

fn hex(text: &str) -> String {
    text.bytes().map(|byte| format!("{byte:02x}")).collect()
}

fn hash_of(path: impl AsRef<Path>) -> Digest {
    Digest::of(&fs::read(path).unwrap())
}

/// Returns the records of a call that was not refused.
fn audited(web: &Web, call: &str) -> Vec<Value> {
    let records = web.cluster.objects(&["audit"]).into_iter();
    records.filter(|record| record["call"] == call && record["refused"].is_null()).collect()
}

/// Downloads a file, and checks that `unzip` and 7-Zip extract it with the password, and only with it.
fn assert_downloads(web: &Web, client: &Client, sha256: Digest, query: &str) {
    let reply = client.get(&format!("{T}/files/{sha256}/download{query}"));
    assert_eq!(reply.status, 200, "{}", reply.text());
    assert_eq!(reply.header("content-disposition"), format!("attachment; filename=\"{sha256}.zip\""));
    fs::write(absolute(web, "download.zip"), &reply.body).unwrap();
    shell(web, "unzip -qo -P infected -d unzip download.zip; 7z x -y -pinfected -o7z download.zip");
    shell(web, "! 7z t -pwrong download.zip");
    for dir in ["unzip", "7z"] {
        assert_eq!(hash_of(absolute(web, &format!("{dir}/{sha256}"))), sha256);
    }
}

#[test]
fn stored_files_are_read_as_the_role_and_approvals_allow() {
    let web = Web::start();
    let member = format!("{}inside", sample());
    web.cluster.write_dir("files", &[("a.txt", &sample()), ("b\n<i>.txt", &sample()), ("empty", "")]);
    web.cluster.write_dir("scratch", &[("member.txt", &member)]);
    shell(&web, "cd scratch; tar czf inner.tgz member.txt; zip -q -P infected ../files/outer.zip inner.tgz");
    // This file has several times more chunks than a download may have in flight.
    shell(&web, "head -c 5000000 /dev/urandom > files/large.bin");
    let (analyst, curator) = (web.login("analyst", Some("red")), web.login("curator", Some("red")));
    run(&web, &["approval", "add", &absolute(&web, "files")]);
    analyst.put(&format!("{T}/corpora/files"), &json!({"url": format!("file://{}", absolute(&web, "files"))})).ok();
    push_rules(&web);
    let sha256 = Digest::of(sample().as_bytes());
    let file = summary(&analyst, sha256, 2);
    assert_eq!((&file["size"], file["locations"].as_array().unwrap().len()), (&json!(sample().len()), 2));
    let context = format!("{T}/findings/{}/context", file["findings"][0]["id"].as_str().unwrap());

    assert_details_and_context(&web, &analyst, sha256, &context);
    assert_nested_member(&web, &analyst, &curator, &member);
    assert_downloads_are_audited(&web, &curator, sha256);
    assert_access_is_limited(&web, sha256, &context);

    run(&web, &["approval", "revoke", &absolute(&web, "files")]);
    assert!(curator.get(&format!("{T}/files/{sha256}/download")).error(409).contains("suspended"));
    assert!(analyst.get(&context).ok()["unavailable_reason"].as_str().unwrap().contains("suspended"));
    run(&web, &["approval", "add", &absolute(&web, "files")]);

    // If a file has changed, the server reads another path that still has the same content.
    let first = file["findings"][0]["path"].as_str().unwrap();
    fs::write(String::from_utf8(corpus::parse_key(first)).unwrap(), sample().replace("hay", "new")).unwrap();
    assert_ne!(analyst.get(&format!("{T}/files/{sha256}/details")).ok()["location"]["path"], first);
    let stored = analyst.get(&context).ok();
    assert_eq!((&stored["source"], &stored["windows"][0]["data_hex"]), (&json!("finding"), &json!(hex("needle"))));
    shell(&web, "rm files/*.txt");
    curator.get(&format!("{T}/files/{sha256}/download")).error(404);
}

fn assert_details_and_context(web: &Web, analyst: &Client, sha256: Digest, context: &str) {
    let details = analyst.get(&format!("{T}/files/{sha256}/details")).ok();
    for name in ["md5", "sha1", "sha256"] {
        assert_eq!(details[name], shell(web, &format!("{name}sum files/a.txt")).split(' ').next().unwrap());
    }
    assert_eq!((&details["head_hex"], &details["archive"]), (&json!(hex(&sample()[..256])), &Value::Null));
    let context = analyst.get(context).ok();
    let window = &context["windows"][0];
    assert_eq!((&context["source"], &window["offset"]), (&json!("file"), &json!(1952)), "{context}");
    assert_eq!((&window["match_offset"], &window["data_hex"]), (&json!(2000), &json!(hex(&sample()[1952..2064]))));
    let records = audited(web, "Files/Inspect");
    assert_eq!(records.len(), 1, "reads of the same file share a record: {records:?}");
    assert_eq!((&records[0]["digest"], &records[0]["tenant"]), (&json!(sha256), &json!("red")));
}

fn assert_nested_member(web: &Web, analyst: &Client, curator: &Client, content: &str) {
    let (outer, sha256) = (hash_of(absolute(web, "files/outer.zip")), Digest::of(content.as_bytes()));
    let members = analyst.get(&format!("{T}/files/{outer}/details")).ok()["archive"]["members"].clone();
    let listed = members.as_array().unwrap().iter().find(|member| member["sha256"] == json!(sha256)).unwrap();
    assert_eq!((&listed["path"][0], &listed["size"]), (&json!("inner.tgz"), &json!(content.len())));

    let inner = summary(analyst, hash_of(absolute(web, "scratch/inner.tgz")), 1);
    let location = &inner["locations"][0];
    assert_eq!((&location["member"], &location["file_sha256"]), (&json!(["inner.tgz"]), &json!(outer)));
    assert_eq!(inner["size"], fs::metadata(absolute(web, "scratch/inner.tgz")).unwrap().len());
    let found = analyst.post(&format!("{T}/search"), &json!({"pattern": "hay inside"})).ok()["items"][0].clone();
    assert_eq!(
        json!([found["sha256"], found["member_sha256"], found["member_bytes"]]),
        json!([outer, sha256, content.len()])
    );

    let file = summary(analyst, sha256, 1);
    assert_eq!((&file["size"], &file["locations"][0]["member"]), (&listed["size"], &listed["path"]));
    let details = analyst.get(&format!("{T}/files/{sha256}/details")).ok();
    assert_eq!(details["md5"], shell(web, "md5sum scratch/member.txt")[..32]);
    let context = analyst.get(&format!("{T}/findings/{}/context", file["findings"][0]["id"].as_str().unwrap())).ok();
    assert_eq!(context["windows"][0]["data_hex"], hex(&content[1952..2064]), "{context}");
    assert!(curator.get(&format!("{T}/files/{sha256}/download")).error(404).contains(&outer.to_string()));
}

fn assert_downloads_are_audited(web: &Web, curator: &Client, sha256: Digest) {
    assert_downloads(web, curator, sha256, "");
    for name in ["files/empty", "files/large.bin"] {
        let path = absolute(web, name);
        assert_downloads(web, curator, hash_of(&path), &format!("?corpus=files&path={}", encode(&path)));
    }
    let records = audited(web, "Files/Download");
    assert_eq!((records.len(), &records[0]["digest"]), (3, &json!(sha256)));
    assert_eq!(records[1]["about"], format!("corpus files, file {}", absolute(web, "files/empty")));
    assert!(records[0]["caller"].as_str().unwrap().contains("curator"), "{}", records[0]);
}

fn assert_access_is_limited(web: &Web, sha256: Digest, context: &str) {
    let [file, details, download] = ["", "/details", "/download"].map(|end| format!("{T}/files/{sha256}{end}"));
    let at = |name| format!("?corpus=files&path={}", encode(&absolute(web, name)));
    web.login("analyst", Some("red")).get(&download).error(403);
    let (viewer, neighbour) = (web.login("viewer", Some("red")), web.login("admin", Some("blue")));
    for path in [&file, &details, &download, context, &format!("{details}{}", at("files/a.txt"))] {
        viewer.get(path).error(403);
        neighbour.get(path).error(403);
        neighbour.get(&path.replace(T, "/tenants/blue")).error(404);
    }

    let (admin, unlisted) = (web.admin(), hash_of(absolute(web, "scratch/member.txt")));
    for action in ["details", "download"] {
        let get = |sha256, name| admin.get(&format!("{T}/files/{sha256}/{action}{}", at(name))).error(404);
        assert!(get(sha256, "files/large.bin").contains("no longer has the requested SHA-256"));
        assert!(get(unlisted, "scratch/member.txt").contains("is not in corpus files"));
        assert!(get(unlisted, "files/../scratch/member.txt").contains("is not in corpus files"));
    }
    assert_eq!(audited(web, "Files/Download").len(), 3, "nothing else was sent");
    admin.get(&format!("{T}/files/abc")).error(400);
    admin.get(&format!("{details}?corpus=files")).error(400);
}

#[test]
fn new_files_are_scanned_and_stored_only_in_an_approved_location() {
    let web = Web::start();
    let (analyst, content) = (web.login("analyst", Some("red")), sample());
    let send = |client: &Client, route, name| client.upload(&format!("{T}/{route}?name={}", encode(name)), &content);
    assert!(send(&analyst, "scans", "a.txt").error(409).contains("no ruleset is active"));
    push_rules(&web);

    let scan = send(&analyst, "scans", "a.txt").ok();
    let (sha256, finding) = (Digest::of(content.as_bytes()), &scan["findings"][0]);
    assert_eq!((&scan["verdict"], &scan["sha256"]), (&json!("matched"), &json!(sha256)));
    assert_eq!((&finding["severity"], &finding["matches"][0]["match_offset"]), (&json!("high"), &json!(2000)));
    assert_eq!(analyst.upload(&format!("{T}/scans?name=empty"), b"").ok()["verdict"], "clean");
    shell(&web, "zip -q -P secret locked.zip words/words.yar");
    let locked = analyst.upload(&format!("{T}/scans?name=a.zip"), fs::read(absolute(&web, "locked.zip")).unwrap()).ok();
    assert_eq!((&locked["verdict"], locked["problems"].as_array().unwrap().len()), (&json!("incomplete"), 1));
    analyst.upload(&format!("{T}/scans?name=a&rulesets=words,nothing"), b"").error(404);
    for route in ["scans", "uploads"] {
        send(&analyst, route, "").error(400);
        send(&web.login("viewer", Some("red")), route, "a.txt").error(403);
        send(&web.login("admin", Some("blue")), route, "a.txt").error(403);
    }

    let uploads = absolute(&web, "data/uploads/red");
    assert!(send(&analyst, "uploads", "a.txt").error(403).contains("approv"));
    run(&web, &["approval", "add", &uploads]);
    for name in ["../../blue/größe 1.txt", "größe 1.txt", "..", "/x/#1\n"] {
        assert_eq!(send(&analyst, "uploads", name).status, 201);
    }
    run(&web, &["approval", "revoke", &uploads]);
    assert!(send(&analyst, "uploads", "late.txt").error(409).contains("suspended"));
    run(&web, &["approval", "add", &uploads]);
    let stored = ["_.", "_1_", "größe 1.txt"].map(|name| format!("./red/{sha256}/{name}\n")).concat();
    assert_eq!(shell(&web, "cd data/uploads; find . -type f | LC_ALL=C sort"), stored);

    assert_eq!(summary(&analyst, sha256, 3)["locations"][0]["corpus"], "uploads");
    assert_downloads(&web, &web.admin(), sha256, "");
    let records = audited(&web, "OnDemand/ScanFile");
    assert_eq!((records.len(), &records[0]["digest"]), (4, &json!(sha256)));
    assert_eq!(records[0]["about"], format!("corpus uploads, file {sha256}/größe 1.txt"));
    assert_server_options_apply(&web);
}

#[test]
fn password_opens_one_upload_and_is_neither_stored_nor_logged() {
    let mut web = Web::start_in(vec![("DRAGNET_LOG", "debug")], |_| {});
    push_rules(&web);
    shell(&web, "zip -q -P 'hunter2 ä' locked.zip words/words.yar");
    let (admin, locked) = (web.admin(), fs::read(absolute(&web, "locked.zip")).unwrap());
    let send = |route: &str, password: &str| {
        admin.with_header("dragnet-password", password).upload(&format!("{T}/{route}?name=a.zip"), &locked)
    };

    let opened = send("scans", "hunter2%20%C3%A4").ok();
    assert_eq!((&opened["verdict"], &opened["problems"]), (&json!("matched"), &json!([])));
    let [absent, wrong] = ["", "hunter2"].map(|password| send("scans", password).ok());
    assert_eq!([&absent["verdict"], &wrong["verdict"]], ["incomplete", "incomplete"]);
    let invalid = send("scans", "hunter2%E4").error(400);
    let stored = send("uploads", "hunter2%20%C3%A4").ok();
    assert_eq!((&stored["scan"]["verdict"], &stored["scan"]["problems"]), (&json!("matched"), &json!([])));

    let records = audited(&web, "OnDemand/ScanFile");
    let shown = format!("{opened}{wrong}{invalid}{stored}{records:?}{}", web.cluster.up_output());
    assert!(!shown.contains("hunter2"), "{shown}");
    web.cluster.stop();
    assert_eq!(shell(&web, "grep -rl hunter2 data || test $? = 1"), "");
}

/// Starts a second server, which has a size limit and no storage for uploads.
fn assert_server_options_apply(web: &Web) {
    let (cluster, listen) = (format!("127.0.0.1:{}", web.cluster.port), free_address());
    let state = absolute(web, "second");
    let args = ["web", "--cluster", &cluster, "--listen", &listen, "--state-dir", &state, "--max-upload-size", "1KiB"];
    let _server = Process::spawn(&mut web.cluster.command(&args));
    let anonymous = Client::new(&format!("http://{listen}"));
    eventually("the second server listens", || anonymous.is_served());
    let admin = anonymous.log_in(&web.cluster.ok(&["web", "login", "--state-dir", &state]));
    assert_eq!(admin.upload(&format!("{T}/scans?name=a"), [0; 1024]).ok()["size"], 1024);
    assert!(admin.upload(&format!("{T}/scans?name=a"), [0; 1025]).error(413).contains("1024 bytes"));
    assert!(admin.upload(&format!("{T}/uploads?name=a"), b"").error(409).contains("--uploads"));
}

#[test]
fn files_pass_through_a_router() {
    let mut site = Cluster::unstarted(free_ports(ALL_PORTS));
    site.up(&["--cells", "2", "--port", &site.port.to_string(), "--scanners", "1", "--web-port", "0"]);
    let web = Web::of(site);
    push_rules(&web);
    let (curator, content) = (web.login("curator", Some("red")), sample().repeat(500));
    let sha256 = Digest::of(content.as_bytes());
    assert_eq!(
        curator.upload(&format!("{T}/uploads?name=a.txt"), content.as_bytes()).ok()["scan"]["verdict"],
        "matched"
    );
    let id = summary(&curator, sha256, 1)["findings"][0]["id"].clone();
    let context = curator.get(&format!("{T}/findings/{}/context", id.as_str().unwrap())).ok();
    assert_eq!((&context["source"], &context["truncated"]), (&json!("file"), &json!(true)), "{context}");
    assert_downloads(&web, &curator, sha256, "");
    web.login("analyst", Some("red")).get(&format!("{T}/files/{sha256}/download")).error(403);
}

#[test]
fn container_is_searched_and_downloaded() {
    let web = Web::start();
    web.cluster.write_dir("scratch", &[("member.txt", &sample())]);
    // The container has several chunks.
    shell(&web, "mkdir files; cd scratch; head -c 3000000 /dev/urandom | split -b 500000; zip -q ../files/c.zip *");
    let (files, path) = (absolute(&web, "files"), absolute(&web, "files/c.zip"));
    run(&web, &["approval", "add", &files]);
    run(&web, &["corpus", "add", "files", &files, "--max-file-size", "1MiB", "--max-container-size", "1GiB"]);
    push_rules(&web);
    let (admin, container, member) = (web.admin(), hash_of(&path), Digest::of(sample().as_bytes()));
    summary(&admin, member, 1);

    let found = admin.post(&format!("{T}/search"), &json!({"pattern": "hay needle"})).ok()["items"][0].clone();
    assert_eq!(json!([found["sha256"], found["member_sha256"]]), json!([container, member]));
    let absent = run(&web, &["search", "absent text"]).pop().unwrap();
    assert_eq!(absent["summary"]["verdict"], "not_seen");
    assert!(absent.to_string().contains("container_bytes"), "{absent}");
    assert_downloads(&web, &admin, container, &format!("?corpus=files&path={}", encode(&path)));
}
