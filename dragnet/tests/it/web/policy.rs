//! Tests suppressions, rule overrides, assignees, rule details and held feed updates through the HTTP API.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    thread,
};

use serde_json::{Value, json};
use types::Digest;

use super::{Client, Web};
use crate::cluster::eventually;

const T: &str = "/tenants/default";
const NEEDLE: &str = r#"rule needle { meta: severity = "high" strings: $a = "needle" condition: $a }"#;
const HAY: &str = r#"rule hay { strings: $a = "hay" condition: $a }"#;
const FILES: [(&str, &str); 3] = [("vendor-lib", "needle hay"), ("app", "hay"), ("tool", "needle")];

/// Starts a cluster whose corpus `files` has been listed.
fn start() -> Web {
    let web = Web::start();
    let dir = web.cluster.write_dir("files", &FILES);
    web.cluster.ok(&["corpus", "add", "files", dir.to_str().unwrap(), "--list-every", "1h"]);
    let admin = web.admin();
    eventually("the corpus is listed", || !get(&admin, "/corpora/files")["last_listed_at"].is_null());
    web
}

fn get(client: &Client, path: &str) -> Value {
    client.get(&format!("{T}{path}")).ok()
}

fn total(client: &Client, query: &str) -> Value {
    get(client, &format!("/findings?{query}"))["total"].clone()
}

/// Returns the values at some JSON pointers.
fn pick(object: &Value, pointers: &[&str]) -> Value {
    pointers
        .iter()
        .map(|pointer| object.pointer(pointer).unwrap_or_else(|| panic!("{pointer}: {object}")).clone())
        .collect()
}

/// Like [`pick`], for each element of an array.
fn rows(array: &Value, pointers: &[&str]) -> Value {
    array.as_array().unwrap().iter().map(|item| pick(item, pointers)).collect()
}

fn save(client: &Client, ruleset: &str, text: &str, base_version: u32) -> Value {
    let request = json!({"sources": [{"path": "main.yar", "text": text}], "base_version": base_version});
    client.put(&format!("{T}/rulesets/{ruleset}"), &request).ok()
}

#[test]
fn analyst_silences_assigns_and_inspects_findings() {
    let web = start();
    let analyst = web.login("analyst", Some("default"));
    save(&analyst, "words", &format!("{NEEDLE}\n{HAY}\n"), 0);
    eventually("all findings are indexed", || total(&analyst, "") == 4);
    check_sorting(&analyst);
    check_suppressions(&analyst);
    check_overrides(&analyst);
    let id = check_assignee_and_history(&analyst);
    check_rule_details(&analyst);
    check_roles(&web, &id);

    let corpus = format!("{T}/corpora/files");
    assert_eq!(analyst.get(&corpus).ok()["all_hashes"], true);
    assert_eq!(web.admin().patch(&corpus, &json!({"all_hashes": false})).ok()["all_hashes"], false);
    let saved = save(&analyst, "iocs", &format!("{}\n{}\n", Digest::of(b"hay"), Digest::of(b"")), 0);
    let skipped = "parts of the hash list main.yar are skipped: line 2 (the hash of an empty file)";
    assert_eq!(rows(&saved["warnings"], &["/message"]), json!([[skipped]]));
}

fn check_sorting(client: &Client) {
    let first = get(client, "/findings?sort=severity&limit=2");
    assert_eq!(rows(&first["items"], &["/rule"]), json!([["needle"], ["needle"]]));
    let cursor = first["next_cursor"].as_str().unwrap();
    let second = get(client, &format!("/findings?sort=severity&cursor={cursor}"));
    assert_eq!(rows(&second["items"], &["/rule"]), json!([["hay"], ["hay"]]));
    assert!(client.get(&format!("{T}/findings?cursor={cursor}")).error(400).contains("another sort order"));

    let groups = get(client, "/findings/groups?by=file&path=vendor-lib");
    let fields = ["/severity_level", "/rules", "/has_more_rules"];
    assert_eq!(rows(&groups["items"], &fields), json!([["high", ["needle", "hay"], false]]));
}

fn check_suppressions(client: &Client) {
    let (path, target) = (format!("{T}/suppressions"), json!({"rule": "*", "path": "vendor-*"}));
    let preview = || client.post(&format!("{path}/preview"), &target).ok();
    let before = preview();
    assert_eq!(pick(&before, &["/findings", "/already_suppressed", "/rules/distinct"]), json!([2, 0, 2]));
    let whole = client.post(&format!("{path}/preview"), &json!({"rule": "hay", "path": "/"})).ok();
    assert_eq!([&before["whole_corpora"], &whole["whole_corpora"]], [&json!([]), &json!(["files"])]);
    assert_eq!(rows(&before["sample"], &["/rule", "/suppression"]), json!([["needle", null], ["hay", null]]));

    let add = |expiry: &str| client.post(&path, &json!({"target": target, "reason": "=vendor", "expires_at": expiry}));
    add("2001-01-01T00:00:00Z").error(400);
    let (expiry, sha256) = ("2999-01-01T00:00:00Z", Digest::of(b"hay").to_string());
    let by_path = add(expiry).ok();
    assert_eq!(pick(&by_path, &["/rule", "/path", "/sha256", "/user"]), json!(["*", "vendor-*", null, "analyst"]));
    assert_eq!(preview()["already_suppressed"], 2);
    let by_hash = client.post(&path, &json!({"target": {"sha256": sha256}, "reason": "known"})).ok();

    assert_eq!(["", "suppressed=true", "suppressed=false"].map(|query| total(client, query)), [4, 3, 1]);
    assert_eq!(pick(&get(client, "/findings/facets?suppressed=false"), &["/total", "/suppressed/new"]), json!([1, 3]));
    let finding = &get(client, "/findings?rule=needle&suppressed=true")["items"][0];
    assert_eq!(finding["suppression"], json!({"id": by_path["id"], "reason": "=vendor", "expires_at": expiry}));
    let csv = client.get(&format!("{T}/findings/export?format=csv&rule=needle&suppressed=true")).text();
    assert!(csv.contains(r#""true","'=vendor","""#), "{csv}");

    let listed = get(client, "/suppressions");
    for (added, findings) in [(by_path, 2), (by_hash, 1)] {
        let item = listed["items"].as_array().unwrap().iter().find(|item| item["id"] == added["id"]).unwrap();
        assert_eq!(pick(item, &["/findings", "/expired"]), json!([findings, false]));
        let own = format!("{path}/{}", added["id"].as_str().unwrap());
        assert_eq!(client.delete(&own).status, 204);
        client.delete(&own).error(404);
    }
    assert_eq!(total(client, "suppressed=true"), 0);
}

fn check_overrides(client: &Client) {
    let path = |rule: &str| format!("{T}/rulesets/words/overrides/{rule}");
    let disable = json!({"disabled": true, "reason": "noisy"});
    client.put(&path("hay"), &json!({"reason": "no effect"})).error(400);
    client.put(&path("hay?namespce=main"), &disable).error(400);
    client.put(&path("hya"), &disable).ok();
    client.put(&path("needle?namespace=main"), &json!({"severity": "low", "reason": "common"})).ok();
    client.put(&path("needle"), &disable).ok();
    assert_eq!(total(client, "suppressed=true"), 2, "the rule is also disabled where it has its own severity");
    assert_eq!(client.delete(&path("needle")).status, 204);
    assert_eq!(total(client, "suppressed=true"), 0);
    client.put(&path("needle?namespace=main"), &disable).ok();
    let raised = client.put(&path("hay"), &json!({"severity": "critical", "reason": " campaign "})).ok();
    assert_eq!(pick(&raised, &["/reason", "/user", "/managed"]), json!(["campaign", "analyst", false]));
    let fields = ["/rule", "/namespace", "/disabled", "/severity", "/rule_exists"];
    assert_eq!(
        rows(&get(client, "/rulesets/words/overrides")["items"], &fields),
        json!([
            ["hay", null, false, "critical", true],
            ["hya", null, true, null, false],
            ["needle", "main", true, null, true]
        ])
    );

    let findings = get(client, "/findings?sort=severity&path=vendor-lib");
    let disabled = json!({"id": null, "reason": "noisy", "expires_at": null});
    assert_eq!(
        rows(&findings["items"], &["/rule", "/severity_level", "/suppression"]),
        json!([["hay", "critical", null], ["needle", "high", disabled]])
    );
    client.delete(&path("needle")).error(404);
    assert_eq!(client.delete(&path("hay")).status, 204);
    assert_eq!(total(client, "severity=critical"), 0);
}

/// Returns the ID of a finding of `needle` that is now a false positive.
fn check_assignee_and_history(client: &Client) -> String {
    let id = get(client, "/findings?rule=needle")["items"][0]["id"].as_str().unwrap().to_owned();
    let history = || rows(&get(client, &format!("/findings/{id}/history"))["items"], &["/state", "/note", "/assignee"]);
    assert_eq!(history(), json!([]));
    for request in [
        json!({"ids": [id], "assignee": "bo"}),
        json!({"ids": [id], "note": "asked the vendor"}),
        json!({"ids": [id], "state": "false_positive", "note": "harmless"}),
    ] {
        client.post(&format!("{T}/findings/triage"), &request).ok();
    }
    assert_eq!(history(), json!([["false_positive", "harmless", "bo"], ["new", "asked the vendor", "bo"]]));
    assert_eq!(["assignee=bo", "assignee=", "assignee=al"].map(|query| total(client, query)), [1, 3, 0]);
    id
}

fn check_rule_details(client: &Client) {
    let found = || rows(&get(client, "/rules?q=%20HAY")["items"], &["/ruleset", "/name", "/file", "/line"]);
    assert_eq!(found(), json!([["words", "hay", "main.yar", 2]]));
    assert_eq!(pick(&get(client, "/rules?ruleset=words&limit=1"), &["/total", "/warnings"]), json!([2, []]));
    client.get(&format!("{T}/rules?ruleset=missing")).error(404);

    let rule = get(client, "/rulesets/words/rules/needle");
    assert_eq!(rows(&rule["definitions"], &["/namespace", "/source"]), json!([["main", NEEDLE]]));
    let fields = ["/findings/total", "/findings/false_positive_share", "/suppressed", "/overrides/0/reason"];
    assert_eq!(pick(&rule, &fields), json!([2, 1.0, 2, "noisy"]));
    client.get(&format!("{T}/rulesets/words/rules/missing")).error(404);
    client.get(&format!("{T}/rulesets/words/rules/n*")).error(400);

    let saved = save(client, "words", NEEDLE, 1);
    let version = &saved["ruleset"]["versions"][0];
    assert_eq!(pick(version, &["/units_new", "/units_dropped", "/author"]), json!([0, 1, "analyst"]));
    assert_eq!(found(), json!([]));
    assert_eq!(get(client, "/rulesets/words/rules/needle")["overrides"][0]["disabled"], true);
}

fn check_roles(web: &Web, id: &str) {
    let (history, rule) = (format!("/findings/{id}/history"), format!("{T}/rulesets/words/overrides/hya"));
    let target = json!({"rule": "needle"});
    for client in [web.login("viewer", Some("default")), web.login("analyst", Some("other"))] {
        for path in ["/suppressions", "/rules", "/rulesets/words/rules/needle", "/rulesets/words/overrides", &history] {
            client.get(&format!("{T}{path}")).error(403);
        }
        client.post(&format!("{T}/suppressions/preview"), &target).error(403);
        client.post(&format!("{T}/suppressions"), &json!({"target": target, "reason": "noisy"})).error(403);
        client.delete(&format!("{T}/suppressions/{}", "0".repeat(16))).error(403);
        client.put(&rule, &json!({"disabled": true, "reason": "noisy"})).error(403);
        client.delete(&rule).error(403);
    }
}

/// Serves `text` on loopback until the test process ends, and returns its URL.
fn serve(text: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/community.yar", listener.local_addr().unwrap());
    let response = format!("HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: {}\r\n\r\n{text}", text.len());
    thread::spawn(move || {
        for mut socket in listener.incoming().flatten() {
            if BufReader::new(&socket).lines().map_while(Result::ok).any(|line| line.is_empty()) {
                _ = socket.write_all(response.as_bytes());
            }
        }
    });
    url
}

#[test]
fn held_update_is_reviewed_and_accepted_without_its_noisy_rule() {
    let web = start();
    let [viewer, analyst] = ["viewer", "analyst"].map(|role| web.login(role, Some("default")));
    let (feed, text) = (format!("{T}/feeds/community"), format!("{HAY}\n{}\n", NEEDLE.replace("needle", "straw")));
    web.admin().put(&feed, &json!({"kind": "url", "url": serve(&text), "known_good": "files"})).ok();
    eventually("the update is held", || analyst.get(&feed).ok()["blocked"]["held"] == true);

    let blocked = analyst.get(&feed).ok()["blocked"].clone();
    assert_eq!(rows(&blocked["review"]["rules"], &["/rule", "/findings"]), json!([["hay", 2]]));
    assert_eq!(blocked["review"]["rules"][0]["files"].as_array().unwrap().len(), 2);
    assert_eq!(viewer.get(&feed).ok()["blocked"]["review"], Value::Null);
    viewer.get(&format!("{feed}/held")).error(403);
    let held = analyst.get(&format!("{feed}/held")).ok();
    assert_eq!(pick(&held, &["/revision", "/before", "/after/0/text"]), json!([blocked["revision"], [], text]));

    let accept = |client: &Client, rule: &str, reason: Option<&str>| {
        let request = json!({"revision": blocked["revision"], "without": [{"rule": rule}], "reason": reason});
        client.post(&format!("{feed}/accept"), &request)
    };
    accept(&viewer, "hay", Some("noisy")).error(403);
    assert!(accept(&analyst, "hay", None).error(400).contains("requires a reason"));
    assert!(accept(&analyst, "hya", Some("noisy")).error(400).contains("has no rule"));
    let accepted = accept(&analyst, "hay", Some("noisy")).ok();
    let disabled = json!([{"rule": "hay", "namespace": null}]);
    assert_eq!(pick(&accepted, &["/outcome", "/feed/blocked", "/disabled"]), json!(["updated", null, disabled]));
    let overrides = get(&analyst, "/rulesets/community/overrides");
    assert_eq!(rows(&overrides["items"], &["/rule", "/disabled", "/rule_exists"]), json!([["hay", true, true]]));
    analyst.get(&format!("{feed}/held")).error(404);
}
