//! Tests hosts and the times of places, through the HTTP API and the command line.

use std::{
    fs::{self, File},
    os::unix::fs::symlink,
    time::{Duration, SystemTime},
};

use serde_json::{Value, json};
use types::Digest;

use super::{Client, Web};
use crate::{
    cluster::{eventually, stderr, stdout, write_atomically},
    runner::json_lines,
};

const T: &str = "/tenants/default";
const RULE: &str = r#"rule needle { meta: severity = "high" strings: $a = "needle" condition: $a }"#;
const NEEDLE: &str = "a needle";

fn get(client: &Client, path: &str) -> Value {
    client.get(&format!("{T}{path}")).ok()
}

/// Returns the values at some JSON pointers, for each element of an array.
fn rows(array: &Value, pointers: &[&str]) -> Value {
    let row = |item: &Value| pointers.iter().map(|pointer| item.pointer(pointer).unwrap().clone()).collect::<Value>();
    array.as_array().unwrap().iter().map(row).collect()
}

/// Starts a cluster whose corpus `fleet` has 4 hosts and a loose file. It has no host pattern and no ruleset yet.
fn start() -> Web {
    let web = Web::start();
    for (host, content, day) in
        [("WS-A", NEEDLE, 9), ("WS-B", NEEDLE, 3), ("ok", "hay", 1), ("big", &"x".repeat(2_000), 1)]
    {
        let file = web.cluster.write_dir(&format!("fleet/case/{host}"), &[("file", content)]).join("file");
        let modified = SystemTime::UNIX_EPOCH + Duration::from_secs(day * 86_400);
        File::options().write(true).open(file).unwrap().set_modified(modified).unwrap();
    }
    let dir = web.cluster.write_dir("fleet", &[("loose", "another needle")]);
    web.cluster.ok(&[
        "corpus",
        "add",
        "fleet",
        dir.to_str().unwrap(),
        "--list-every",
        "200ms",
        "--max-file-size",
        "1KiB",
    ]);
    web
}

#[test]
fn hosts_show_in_every_interface_without_a_rescan() {
    let web = start();
    let analyst = web.login("analyst", Some("default"));
    host_is_not_clean_before_a_scan(&web, &analyst);

    web.cluster.ok(&["corpus", "set", "fleet", "--host-pattern", "none"]);
    let rules = web.cluster.write_dir("rules", &[("words.yar", RULE)]).join("words.yar");
    web.cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    eventually("the hunt has caught up", || {
        web.cluster.try_objects(&["receipt"]).is_some_and(|hunts| hunts.iter().any(|hunt| hunt["state"] == "caught_up"))
    });
    eventually("the findings are indexed", || get(&analyst, "/findings")["total"] == 3);
    assert_eq!(rows(&get(&analyst, "/findings")["items"], &["/host"]), json!([[null], [null], [null]]));
    web.admin().patch(&format!("{T}/corpora/fleet"), &json!({"host_pattern": "*/{host}"})).ok();

    findings_have_hosts(&web, &analyst);
    hosts_have_findings_and_coverage(&web, &analyst);
    places_have_their_own_times(&web, &analyst);
    web.login("viewer", Some("default")).get(&format!("{T}/hosts")).error(403);
    assert_eq!(web.admin().get("/tenants/blue/hosts/WS-A").ok()["status"], "unknown");
    host_of_kept_finding_outlives_its_corpus(&web, &analyst);
}

#[test]
fn changed_file_is_one_item_for_its_host_and_in_sql() {
    let web = start();
    web.cluster.ok(&["corpus", "set", "fleet", "--host-pattern", "case/{host}"]);
    let rules = web.cluster.write_dir("rules", &[("words.yar", RULE)]).join("words.yar");
    web.cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    let query = "select transition, gone_reason, in_inbox, alert_id = item_id as has_first_alert \
                 from findings where host = 'WS-A' order by bytes";
    let columns = ["/transition", "/gone_reason", "/in_inbox", "/has_first_alert"];
    let versions = || rows(&web.cluster.objects(&["sql", query]).into(), &columns);
    eventually("the file matches", || versions() == json!([["opened", null, 1, 1]]));

    write_atomically(web.cluster.dir.path().join("fleet/case/WS-A/file"), "a needle and hay");
    let expected = json!([["opened", "replaced", 0, 1], ["continued", null, 1, 1]]);
    eventually("the new version continues the item", || versions() == expected);
    let counts = |host: &Value| json!([host["findings"]["open"], host["findings"]["total"]]);
    assert_eq!(counts(&web.cluster.objects(&["host", "show", "WS-A"])[0]), json!([1, 1]));
    let admin = web.admin();
    eventually("both versions are indexed", || get(&admin, "/findings?host=WS-A&gone=true")["total"] == 2);
    assert_eq!(counts(&get(&admin, "/hosts/WS-A")), json!([1, 1]));
}

#[test]
fn hits_of_a_report_show_for_their_host_file_and_value() {
    let web = Web::start();
    let (absent, loader) = (Digest::of(b"deleted tool").to_string(), Digest::of(b"first stage").to_string());
    let log = format!("CONNECT moth.example.com:443\nstarted {absent}\n");
    web.cluster.write_dir("fleet/case/ws", &[("loader", "first stage"), ("log", log.as_str())]);
    web.cluster.write_dir("fleet/ok", &[("file", "hay")]);
    let dir = web.cluster.dir.path().join("fleet");
    let dir = dir.to_str().unwrap();
    web.cluster.ok(&["corpus", "add", "fleet", dir, "--host-pattern", "case/{host}", "--host-pattern", "{host}"]);
    let rules = web.cluster.write_dir("rules", &[("words.yar", RULE)]).join("words.yar");
    web.cluster.ok(&["rules", "push", rules.to_str().unwrap()]);
    let analyst = web.login("analyst", Some("default"));
    let hosts = || rows(&get(&analyst, "/hosts")["items"], &["/name", "/status"]);
    eventually("the hosts are scanned", || hosts() == json!([["ok", "clean"], ["ws", "clean"]]));

    let text = format!("{loader}\n{absent}\nmoth[.]example[.]com\n");
    let draft = analyst.upload(&format!("{T}/reports/extract?name=moth.txt"), text).ok();
    analyst.post(&format!("{T}/reports"), &json!({"title": "Moth", "indicators": draft["indicators"]})).ok();
    let hits =
        |query: &str| rows(&get(&analyst, &format!("/sightings?{query}"))["items"], &["/indicator", "/evidence"]);
    let expected = json!([[loader, "file_hash"], [absent, "recorded_hash"], ["moth.example.com", "token"]]);
    eventually("the hits are recorded", || hits("host=ws") == expected);
    assert_eq!(hits(&format!("sha256={loader}")), json!([expected[0]]));
    assert_eq!(hits("value=moth%5B.%5Dexample.com"), json!([expected[2]]));
    assert_eq!(hits("host=ok"), json!([]));
    assert_eq!(get(&analyst, "/sightings?host=ws")["items"][0]["sha256"], json!(loader));
    eventually("the record is current", || hosts() == json!([["ws", "no_open_findings"], ["ok", "clean"]]));
    assert_eq!(rows(&get(&analyst, "/hosts/ws")["reports"], &["/title", "/grade"]), json!([["Moth", "strong"]]));

    let shown = web.cluster.ok(&["host", "show", "ws"]);
    assert!(shown.contains("status         affected\n") && shown.contains("Hits of reports (3)"), "{shown}");
    assert!(web.cluster.ok(&["file", "show", &loader]).contains("Hits of reports (1)"));
    let recorded = web.cluster.run(&["file", "show", &absent]);
    assert!(!recorded.status.success() && stdout(&recorded).contains("case/ws/log"), "{recorded:?}");

    for query in ["", "value=%20", "sha256=12", "host=ws&value=a"] {
        analyst.get(&format!("{T}/sightings?{query}")).error(400);
    }
    web.login("viewer", Some("default")).get(&format!("{T}/sightings?host=ws")).error(403);
    assert_eq!(web.admin().get("/tenants/blue/sightings?host=ws").ok()["total"], 0);
}

#[test]
fn preview_lists_only_locations_that_the_caller_may_add() {
    let web = Web::start();
    let dir = web.cluster.write_dir("fleet", &[("WS-01.zip", "hay"), ("notes", "hay")]);
    web.cluster.write_dir("fleet/dc", &[("file", "hay")]);
    symlink(web.cluster.write_dir("other", &[("other.zip", "hay")]), dir.join("link")).unwrap();
    let dir = dir.to_str().unwrap();
    let preview = |client: &Client, url: &str| {
        client.post(&format!("{T}/host-preview"), &json!({"url": url, "host_pattern": "{host}.zip\n{host}/"}))
    };
    let (admin, analyst) = (web.admin(), web.login("analyst", Some("default")));
    let hosts = json!([{"name": "WS-01", "example": "WS-01.zip"}, {"name": "dc", "example": "dc/"}]);
    let expected = json!({"hosts": hosts, "unmatched": ["notes"], "truncated": false});
    eventually("a worker is connected", || preview(&admin, dir).status == 200);
    assert_eq!(preview(&admin, dir).ok(), expected);
    let filtered = |field: &str, glob: &str| {
        let mut body = json!({"url": dir, "host_pattern": "{host}.zip\n{host}/"});
        body[field] = json!([glob]);
        admin.post(&format!("{T}/host-preview"), &body)
    };
    assert_eq!(filtered("exclude", "dc/**").ok()["hosts"], json!([hosts[0]]));
    assert_eq!(filtered("include", "dc/f*").ok(), json!({"hosts": [hosts[1]], "unmatched": [], "truncated": false}));
    filtered("include", "").error(400);
    preview(&admin, &format!("{dir}/typo")).error(404);
    assert_eq!(get(&admin, "/corpora")["items"], json!([]));
    preview(&analyst, dir).error(403);

    // A curator's corpus approves its location.
    admin.put(&format!("{T}/corpora/fleet"), &json!({"url": dir})).ok();
    assert_eq!(preview(&analyst, dir).ok(), expected);
    preview(&analyst, &format!("{dir}/link")).error(404);
    preview(&web.login("viewer", Some("default")), dir).error(403);
}

fn host_of_kept_finding_outlives_its_corpus(web: &Web, analyst: &Client) {
    let start = json!({"filter": {"host": ["WS-A"]}, "state": "in_progress"});
    assert_eq!(analyst.post(&format!("{T}/findings/triage"), &start).ok()["updated"], 1);
    web.cluster.ok(&["corpus", "remove", "fleet"]);
    let hosts = || rows(&get(analyst, "/hosts")["items"], &["/name", "/status"]);
    eventually("only the host with open work is listed", || hosts() == json!([["WS-A", "open_findings"]]));
    assert_eq!(web.cluster.objects(&["host", "show", "WS-A"])[0]["findings"]["open"], 1);
}

fn host_is_not_clean_before_a_scan(web: &Web, analyst: &Client) {
    assert_eq!(get(analyst, "/hosts/ok")["reasons"], json!(["no corpus has a host pattern"]));
    let invalid = web.admin().patch(&format!("{T}/corpora/fleet"), &json!({"host_pattern": "HOST/"})).error(400);
    assert!(invalid.contains("{host} once"), "{invalid}");
    web.cluster.ok(&["corpus", "set", "fleet", "--host-pattern", "case/{host}"]);
    let expected = json!(["1 file pending", "no ruleset scans corpus fleet"]);
    eventually("the corpus is listed", || get(analyst, "/hosts/ok")["reasons"] == expected);
    assert_eq!(get(analyst, "/hosts/ok")["status"], "incomplete");
}

fn findings_have_hosts(web: &Web, analyst: &Client) {
    let facets = get(analyst, "/findings/facets?host=WS-A");
    assert_eq!(rows(&facets["host"]["values"], &["/value", "/count"]), json!([["", 1], ["WS-A", 1], ["WS-B", 1]]));
    assert_eq!(rows(&get(analyst, "/findings?host=WS-B")["items"], &["/host"]), json!([["WS-B"]]));
    assert_eq!(get(analyst, "/findings/groups?by=file&host=WS-A&host=WS-B")["items"][0]["hosts"], 2);
    let warnings = &get(analyst, "/findings?host=ws-a")["coverage"]["warnings"];
    assert_eq!(
        *warnings,
        json!(["host ws-a: no existing file has this host (`dragnet host list` shows the exact names)"])
    );
    let csv = analyst.get(&format!("{T}/findings/export?format=csv&host=WS-A")).text();
    let hosts: Vec<_> = csv.lines().map(|line| line.split("\",\"").nth(24).unwrap()).collect();
    assert_eq!(hosts, ["host", "WS-A"], "{csv}");

    assert_eq!(rows(&web.cluster.objects(&["findings", "--host", "WS-B"]).into(), &["/host"]), json!([["WS-B"]]));
    let typo = web.cluster.run(&["findings", "--host", "ws-a"]);
    assert!((stdout(&typo) + &stderr(&typo)).contains("no existing file has this host"), "{typo:?}");
    let in_sql = web.cluster.objects(&["sql", "select host from findings order by host"]);
    assert_eq!(rows(&in_sql.into(), &["/host"]), json!([[null], ["WS-A"], ["WS-B"]]));
    let found = stdout(&web.cluster.run(&["search", NEEDLE]));
    assert!(found.contains("case/WS-A/file  host WS-A  "), "{found}");
}

fn hosts_have_findings_and_coverage(web: &Web, analyst: &Client) {
    let resolve = json!({"filter": {"host": ["WS-A"]}, "state": "resolved"});
    assert_eq!(analyst.post(&format!("{T}/findings/triage"), &resolve).ok()["updated"], 1);
    let list = get(analyst, "/hosts");
    let expected =
        json!([["WS-B", "open_findings"], ["big", "incomplete"], ["WS-A", "no_open_findings"], ["ok", "clean"]]);
    assert_eq!(rows(&list["items"], &["/name", "/status"]), expected);
    assert_eq!([&list["files_without_host"], &list["findings_without_host"]], [1, 1]);
    assert_eq!(rows(&get(analyst, "/hosts/big")["unscanned_files"], &["/reason"]), json!([["too_large"]]));

    let printed = web.cluster.run(&["host", "list", "--json"]);
    let lines = json_lines(&printed);
    assert_eq!(lines.iter().filter_map(|line| line.get("host").cloned()).collect::<Value>(), list["items"]);
    assert_eq!(printed.status.code(), Some(4));
    assert_eq!(web.cluster.objects(&["host", "show", "WS-B"]), [get(analyst, "/hosts/WS-B")]);
    for (host, code, status) in [("ok", 0, "clean"), ("big", 4, "incomplete"), ("nobody", 4, "unknown")] {
        let shown = web.cluster.run(&["host", "show", host]);
        assert!(stdout(&shown).contains(&format!("status         {status}\n")), "{shown:?}");
        assert_eq!(shown.status.code(), Some(code), "{host}");
    }
}

fn places_have_their_own_times(web: &Web, analyst: &Client) {
    let sha256 = Digest::of(NEEDLE.as_bytes()).to_string();
    let shown = web.cluster.ok(&["file", "show", &sha256]);
    assert!(shown.contains("modified     1970-01-04 00:00:00Z (earliest)\nhosts        2\n"), "{shown}");

    fs::remove_file(web.cluster.dir.path().join("fleet/case/WS-B/file")).unwrap();
    let places = || web.cluster.objects(&["lookup", &sha256])[0]["result"]["places"].clone();
    eventually("the file is gone", || places()[1]["gone"] == true);
    let expected = json!([["WS-A", "1970-01-10T00:00:00Z"], ["WS-B", "1970-01-04T00:00:00Z"]]);
    let places = places();
    assert_eq!(rows(&places, &["/host", "/modified_at"]), expected);
    assert!(places[0]["deleted_at"].is_null() && places[1]["deleted_at"].is_string(), "{places}");
    let emptied = get(analyst, "/hosts/WS-B");
    assert_eq!([&emptied["status"], &emptied["files"]["total"]], [&json!("open_findings"), &json!(0)]);
}
