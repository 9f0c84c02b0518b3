//! Tests the list of all rules and the actions on a selection, through the HTTP API and `dragnet rules find`.

use std::fs;

use serde_json::{Value, json};

use super::{Client, Web};
use crate::cluster::{eventually, stderr, stdout};

const RULES: &str = "/tenants/default/rules";
const LOADER: &str = r#"import "math"
private rule small { condition: math.min(filesize, 100) < 100 }
rule loader { meta: cve = "CVE-2021-44228" strings: $a = "needle" condition: small and $a }
rule twin { strings: $a = "hay" condition: $a }"#;
const TWIN: &str = r#"rule twin { meta: score = 80 strings: $a = "needle" condition: $a }"#;
const EXPLOIT: &str = r#"rule EXPL_CVE_2021_44228 { strings: $a = "absent" condition: $a }"#;

fn push(web: &Web, ruleset: &str, files: &[(&str, &str)]) {
    let dir = web.cluster.write_dir(ruleset, files);
    web.cluster.ok(&["rules", "push", dir.to_str().unwrap()]);
}

/// Returns the first page, once the last changes are known.
fn find(client: &Client, query: &str) -> Value {
    let get = || client.get(&format!("{RULES}?{query}")).ok();
    eventually("the earlier versions are read", || get()["pending"] == false);
    get()
}

/// Returns the values at some JSON pointers, for each rule.
fn columns(rules: &Value, pointers: &[&str]) -> Value {
    let row = |rule: &Value| pointers.iter().map(|pointer| rule.pointer(pointer).unwrap().clone()).collect::<Value>();
    rules.as_array().unwrap().iter().map(row).collect()
}

fn change(client: &Client, request: &Value) -> Value {
    client.post(&format!("{RULES}/overrides"), request).ok()
}

#[test]
fn api_and_cli_list_the_same_rules_with_their_findings_and_last_changes() {
    let web = Web::start();
    let analyst = web.login("analyst", Some("default"));
    let files = web.cluster.write_dir("files", &[("one", "needle hay"), ("two", "hay"), ("three", "more hay")]);
    web.cluster.ok(&["corpus", "add", "files", files.to_str().unwrap()]);
    push(&web, "own", &[("a.yar", &LOADER.replace("44228", "1")), ("b.yar", TWIN)]);
    push(&web, "public", &[("c.yar", EXPLOIT)]);
    assert_eq!(find(&analyst, "q=cve-2021-44228")["total"], 1);
    push(&web, "own", &[("a.yar", LOADER), ("b.yar", TWIN)]);
    web.cluster.ok(&["hunt", "watch", "--until-caught-up"]);
    web.cluster.ok(&["rules", "default-severity", "public", "low"]);
    eventually("the findings are indexed", || find(&analyst, "")["coverage"]["warnings"] == json!([]));
    let triage = json!({"filter": {"rule": ["loader"]}, "state": "false_positive"});
    analyst.post("/tenants/default/findings/triage", &triage).ok();

    let found = find(&analyst, "q=cve-2021-44228");
    let shown = columns(&found["items"], &["/name", "/matches/0/field", "/matches/0/text", "/severity_from"]);
    let expected = json!([
        ["EXPL_CVE_2021_44228", "name", "CVE_2021_44228", "ruleset_default"],
        ["loader", "metadata", "CVE-2021-44228", null],
    ]);
    assert_eq!((shown, &found["searched"]), (expected, &json!(5)));

    let fields = ["/name", "/file", "/severity", "/findings/total", "/findings/open", "/last_change/version"];
    let expected = json!([
        ["twin", "a.yar", null, 3, 3, 1],
        ["loader", "a.yar", null, 1, 0, 2],
        ["twin", "b.yar", "high", 1, 1, 1],
        ["EXPL_CVE_2021_44228", "c.yar", "low", 0, 0, 1],
        ["small", "a.yar", null, 0, 0, 1],
    ]);
    let first = find(&analyst, "sort=findings&limit=3");
    let second = find(&analyst, &format!("sort=findings&cursor={}", first["next_cursor"].as_str().unwrap()));
    let pages = [&first, &second].map(|page| page["items"].as_array().unwrap().clone()).concat();
    assert_eq!((columns(&pages.into(), &fields), &second["next_cursor"]), (expected.clone(), &Value::Null));
    let cli = |flags: &[&str]| Value::from(web.cluster.objects(&[&["rules", "find"], flags].concat()));
    assert_eq!(columns(&cli(&["--sort", "findings"]), &fields), expected);
    let page = cli(&["--sort", "findings", "--offset", "3", "--limit", "1"]);
    assert_eq!(columns(&page, &fields), json!([expected[3]]));
    for query in ["sort=false_positives", "sort=changed"] {
        assert_eq!(find(&analyst, query)["items"][0]["name"], "loader", "{query}");
    }

    web.cluster.ok(&["rules", "retire", "public"]);
    let totals =
        ["retired=false", "retired=false&ruleset=public", ""].map(|query| find(&analyst, query)["total"].clone());
    assert_eq!(totals, [4, 1, 5]);
    assert_eq!([cli(&[]), cli(&["--retired"])].map(|rules| rules.as_array().unwrap().len()), [4, 5]);
    assert_eq!(web.admin().get("/tenants/other/rules").ok()["searched"], 0);
}

#[test]
fn selection_is_changed_across_rulesets_and_copied_with_its_dependencies() {
    let web = Web::start();
    let analyst = web.login("analyst", Some("default"));
    let many: String =
        (0..300).map(|number| format!("rule bulk_{number} {{ condition: filesize == {number} }}\n")).collect();
    push(&web, "own", &[("a.yar", LOADER), ("b.yar", TWIN)]);
    push(&web, "many", &[("a.yar", &many)]);
    let rule =
        |ruleset: &str, namespace: &str, name: &str| json!({"ruleset": ruleset, "namespace": namespace, "name": name});
    let mut rules: Vec<_> = (0..300).map(|number| rule("many", "a", &format!("bulk_{number}"))).collect();
    rules.extend([rule("own", "b", "twin"), rule("own", "b", "removed")]);

    let result = change(&analyst, &json!({"rules": rules, "action": "disable", "reason": "noisy"}));
    assert_eq!((&result["changed"], columns(&result["failed"], &["/rule/name"])), (&json!(301), json!([["removed"]])));
    assert_eq!(find(&analyst, "disabled=true")["total"], 301);
    let twins = [rule("own", "a", "twin"), rule("own", "b", "twin")];
    change(&analyst, &json!({"rules": twins, "action": "set_severity", "severity": "low", "reason": "tuned"}));
    let shown = columns(&find(&analyst, "severity=low")["items"], &["/file", "/disabled", "/last_change/version"]);
    assert_eq!(shown, json!([["a.yar", false, 1], ["b.yar", true, 1]]));
    assert_eq!(change(&analyst, &json!({"rules": rules, "action": "enable"}))["changed"], 301);
    assert_eq!(find(&analyst, "disabled=true")["total"], 0);

    let selection = json!({"rules": [rule("own", "a", "loader"), rule("own", "b", "twin")]});
    let copied = analyst.post(&format!("{RULES}/copy"), &selection).ok();
    assert_eq!(columns(&copied["sources"], &["/path", "/dependencies"]), json!([["a.yar", ["small"]], ["b.yar", []]]));
    let sources = copied["sources"].as_array().unwrap().iter();
    let sources: Vec<_> = sources.map(|source| json!({"path": source["path"], "text": source["text"]})).collect();
    assert_eq!(analyst.post(&format!("{RULES}/check"), &json!({"sources": sources})).ok()["rules"], 3);

    let disable = json!({"rules": twins, "action": "disable", "reason": " "});
    analyst.post(&format!("{RULES}/overrides"), &disable).error(400);
    analyst.post(&format!("{RULES}/copy"), &json!({"rules": [rule("none", "a", "twin")]})).error(404);
    for client in [web.login("viewer", Some("default")), web.login("analyst", Some("other"))] {
        client.get(RULES).error(403);
        client.post(&format!("{RULES}/overrides"), &disable).error(403);
        client.post(&format!("{RULES}/copy"), &selection).error(403);
    }
}

#[test]
fn version_that_cannot_be_read_is_reported() {
    let web = Web::start();
    push(&web, "own", &[("a.yar", TWIN)]);
    push(&web, "own", &[("a.yar", &format!("{TWIN}\n{EXPLOIT}"))]);
    push(&web, "lost", &[("a.yar", LOADER)]);
    for ruleset in ["own", "lost"] {
        let first = &web.cluster.objects(&["rules", "show", ruleset])[0]["versions"][0];
        let object = format!("objects/rulesets/{}.json", first["digest"].as_str().unwrap());
        fs::remove_file(web.cluster.data().join(object)).unwrap();
    }

    let found = find(&web.admin(), "q=twin");
    assert_eq!(columns(&found["items"], &["/last_change/version", "/last_change/exact"]), json!([[2, false]]));
    assert!(found["warnings"][0].as_str().unwrap().starts_with("ruleset lost was not searched"), "{found}");
    assert!(found["notes"][0].as_str().unwrap().starts_with("rules of own may be older than shown"), "{found}");
    let output = web.cluster.run(&["rules", "find", "twin"]);
    assert_eq!(output.status.code(), Some(1));
    assert!(stdout(&output).contains("(v2) or earlier"), "{}", stdout(&output));
    assert!(stderr(&output).contains("ruleset lost was not searched"), "{}", stderr(&output));
}
