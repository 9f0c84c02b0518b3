//! Tests corpora, hunts and receipts.

use std::path::Path;

use serde_json::{Value, json};

use super::{Client, Web};

const CORPUS: &str = "/tenants/red/corpora/samples";
const HUNT: &str = "/tenants/red/hunts/words/samples";
const EVENTS: &str = "/tenants/red/hunts/events";
const LARGE_FILES: [&str; 3] = ["<b>large\u{1b}.txt", "large-1.txt", "large-2.txt"];

/// Adds a hunt in which 1 file matches, 1 is clean, 1 is a damaged archive and 3 are too large.
pub(super) fn start_hunt(web: &Web, curator: &Client) {
    let large = "hay ".repeat(100);
    let mut files = vec![("match.txt", "a needle"), ("clean.txt", "hay"), ("damaged.zip", "PK\x03\x04\x14\0\0\0")];
    files.extend(LARGE_FILES.map(|name| (name, large.as_str())));
    let settings = json!({"url": web.cluster.write_dir("samples", &files), "max_file_bytes": 100, "datasets": []});
    assert_eq!(curator.put(CORPUS, &settings).status, 201);
    let rule = r#"rule needle { strings: $a = "needle" condition: $a }"#;
    let rules = web.cluster.write_dir("words", &[("words.yar", rule)]);
    web.cluster.ok(&["rules", "push", rules.to_str().unwrap(), "--tenant", "red"]);
    wait_for_event(&mut curator.events(EVENTS), |hunt| hunt["state"] == "caught_up");
}

/// Reads events until the tenant's only hunt meets `condition`, and returns that hunt. Asserts that each receipt adds
/// up.
fn wait_for_event(events: &mut impl Iterator<Item = Value>, condition: impl Fn(&Value) -> bool) -> Value {
    let adds_up = |hunt: &Value| {
        let sum: u64 = hunt["outcomes"].as_object().unwrap().values().map(|files| files.as_u64().unwrap()).sum();
        assert_eq!(hunt["files"], sum, "{hunt}");
    };
    events.map(|event| event["items"][0].clone()).inspect(adds_up).find(condition).expect("the stream ended")
}

#[test]
fn only_a_curator_approves_held_rules_or_lifts_the_budget() {
    const READS: &str = "/tenants/red/rulesets/words/reads";
    let web = Web::start();
    let [viewer, analyst, curator] = ["viewer", "analyst", "curator"].map(|role| web.login(role, Some("red")));
    start_hunt(&web, &curator);
    assert!(curator.patch(CORPUS, &json!({"read_budget": "lots"})).error(400).contains("500GiB"));
    assert_eq!(curator.patch(CORPUS, &json!({"read_budget": "0"})).ok()["read_budget"], "0B");
    assert!(analyst.patch(CORPUS, &json!({"read_budget": "none"})).error(403).contains("read budget"));
    let rules = web.cluster.write_dir("changed", &[("words.yar", "rule weak { condition: true }")]);
    web.cluster.ok(&["rules", "push", rules.to_str().unwrap(), "--name", "words", "--tenant", "red"]);

    let hunt = wait_for_event(&mut viewer.events(EVENTS), |hunt| hunt["awaits_approval"] == true);
    assert_eq!((&hunt["held_rules"], &hunt["outcomes"]["clean"]), (&json!(1), &json!(0)));
    assert_eq!(viewer.get(READS).ok()["corpora"][0]["held"][0]["rule"], "weak");
    assert_eq!(viewer.get("/tenants/red/attention").ok()["items"][0]["kind"], "held_rules");
    let approve = |user: &Client, version: u32| user.post(&format!("{READS}/approve"), &json!({"version": version}));
    approve(&analyst, 2).error(403);
    approve(&curator, 1).error(409);
    assert_eq!(approve(&curator, 2).ok()["version"], 3);
    wait_for_event(&mut viewer.events(EVENTS), |hunt| hunt["state"] == "caught_up");
}

#[test]
fn analyst_cannot_remove_a_corpus_with_settings_of_a_curator() {
    let web = Web::start();
    let [analyst, curator] = ["analyst", "curator"].map(|role| web.login(role, Some("red")));
    let dir = web.cluster.write_dir("samples", &[("clean.txt", "hay")]);
    web.cluster.ok(&["approval", "add", dir.to_str().unwrap(), "--tenant", "red"]);
    let add = || assert_eq!(analyst.put(CORPUS, &json!({"url": dir})).status, 201);
    for setting in [json!({"read_budget": "10%"}), json!({"gating_rulesets": ["gate"]})] {
        add();
        curator.patch(CORPUS, &setting).ok();
        assert!(analyst.delete(CORPUS).error(403).contains("requires the curator role"), "{setting}");
        curator.delete(CORPUS);
    }
    add();
    analyst.delete(CORPUS);
    analyst.get(CORPUS).error(404);
}

#[test]
fn analyst_cannot_escape_a_budget_with_another_corpus_name() {
    let web = Web::start();
    let [analyst, curator] = ["analyst", "curator"].map(|role| web.login(role, Some("red")));
    let dir = web.cluster.write_dir("samples", &[]);
    web.cluster.ok(&["approval", "add", dir.to_str().unwrap(), "--tenant", "red"]);
    assert_eq!(curator.put(CORPUS, &json!({"url": dir.join("mail"), "read_budget": "10%"})).status, 201);
    let (copy, at) = ("/tenants/red/corpora/copy", |path: &str| json!({"url": dir.join(path)}));
    for path in ["", "mail", "mail/", "mail/old"] {
        assert!(analyst.put(copy, &at(path)).error(403).contains("overlaps corpus samples"), "{path}");
    }
    let escaped = json!({"url": format!("file://{}/%6dail", dir.display())});
    assert!(analyst.put(copy, &escaped).error(403).contains("overlaps corpus samples"));
    assert_eq!(curator.put(copy, &at("mail")).status, 201);
    assert_eq!(analyst.put("/tenants/red/corpora/sibling", &at("mailbox")).status, 201);
}

#[test]
fn hunt_is_managed_and_accounted_for_by_role_and_tenant() {
    let web = Web::start();
    let [viewer, analyst, curator] = ["viewer", "analyst", "curator"].map(|role| web.login(role, Some("red")));
    assert_eq!(viewer.first_event(EVENTS), json!({"items": [], "next_cursor": null}));
    start_hunt(&web, &curator);
    let dir = web.cluster.dir.path().join("samples");

    check_receipt(&viewer);
    check_files(&viewer, &analyst);
    check_invalid_corpora(&curator, &dir);
    check_other_tenant(&web);

    let rescan = |user: &Client, scope| user.post(&format!("{HUNT}/rescan"), &json!({"scope": scope}));
    rescan(&viewer, "all").error(403);
    rescan(&analyst, "some").error(400);

    viewer.put(CORPUS, &json!({"url": dir, "create_only": true})).error(403);
    let elsewhere = json!({"url": web.cluster.write_dir("elsewhere", &[])});
    assert!(analyst.put("/tenants/red/corpora/elsewhere", &elsewhere).error(403).contains("approv"));
    let changed = curator.put(CORPUS, &json!({"url": dir, "exclude": ["*.tmp"]}));
    assert_eq!((changed.status, &changed.json()["max_file_bytes"]), (200, &json!(512 << 20)));
    wait_for_event(&mut viewer.events(EVENTS), |hunt| hunt["state"] == "caught_up");
    assert_eq!(rescan(&analyst, "exceptions").ok()["segments"], 1);
    wait_for_event(&mut viewer.events(EVENTS), |hunt| hunt["outcomes"]["clean"] == 4);

    viewer.delete(CORPUS).error(403);
    assert_eq!(curator.delete(CORPUS).ok(), json!({"suspended": []}));
    for reply in [curator.delete(CORPUS), curator.get(CORPUS), curator.get(HUNT), rescan(&curator, "all")] {
        reply.error(404);
    }
}

fn check_receipt(viewer: &Client) {
    let hunt = viewer.get(HUNT).ok();
    let outcomes = json!({
        "matched": 1, "clean": 1, "timed_out": 0, "crashed": 0, "too_large": 3, "unreadable": 1, "gone": 0,
        "abandoned": 0, "pending": 0,
    });
    assert_eq!((&hunt["outcomes"], &hunt["partial_files"]), (&outcomes, &json!(1)));
    assert_eq!(hunt["warnings"], json!(["1 archive not fully scanned (1 damaged)"]));
    assert_eq!(viewer.get("/tenants/red/hunts").ok()["items"], json!([hunt]));
    assert_eq!(viewer.get("/tenants/red/corpora").ok()["items"][0]["files"], 6);
}

fn check_files(viewer: &Client, analyst: &Client) {
    let first = viewer.get(&format!("{HUNT}/files?outcome=too_large&limit=2")).ok();
    let cursor = first["next_cursor"].as_str().unwrap();
    let second = viewer.get(&format!("{HUNT}/files?outcome=too_large&limit=1&cursor={cursor}")).ok();
    assert_eq!((&second["total"], &second["next_cursor"]), (&json!(3), &Value::Null));
    let files = [&first, &second].into_iter().flat_map(|page| page["items"].as_array().unwrap());
    let mut paths: Vec<_> = files.map(|file| file["path"].as_str().unwrap()).collect();
    paths.sort_unstable();
    assert_eq!(paths, [r"<b>large\x1b.txt", "large-1.txt", "large-2.txt"]);
    assert!(first["warnings"][0].as_str().unwrap().contains("analyst role"), "{first}");

    // These cursors have another checksum, as after a rescan, and also another number of segments, as after a merge.
    let start = cursor.split_once('-').unwrap().0;
    viewer.get(&format!("{HUNT}/files?outcome=too_large&cursor={start}-0.0")).ok();
    let moved = viewer.get(&format!("{HUNT}/files?outcome=too_large&cursor={start}-0.999")).error(409);
    assert!(moved.contains("start again"), "{moved}");

    let partial = analyst.get(&format!("{HUNT}/files?outcome=partial")).ok();
    assert_eq!((&partial["items"][0]["path"], &partial["warnings"]), (&json!("damaged.zip"), &json!([])));
    assert!(partial["items"][0]["reason"].as_str().unwrap().starts_with("archive not fully scanned (damaged)"));
    assert_eq!(analyst.get(&format!("{HUNT}/files")).ok()["items"].as_array().unwrap().len(), 4);
    for (query, reason) in [
        ("outcome=clean", "only counts them"),
        ("outcome=matched", "findings/groups"),
        ("cursor=x", "invalid cursor"),
        ("limit=0", "1 to 1000"),
    ] {
        assert!(analyst.get(&format!("{HUNT}/files?{query}")).error(400).contains(reason), "{query}");
    }
}

fn check_invalid_corpora(curator: &Client, dir: &Path) {
    for (settings, status) in [
        (json!({"url": dir, "create_only": true}), 409),
        (json!({"url": dir.join("other")}), 409),
        (json!({"url": "samples"}), 400),
        (json!({"url": dir, "max_file_bytes": 0}), 400),
        (json!({"url": dir, "archives": {"enabled": true, "max_depth": 65}}), 400),
        (json!({"url": dir, "includes": ["*"]}), 400),
    ] {
        let reply = curator.put(CORPUS, &settings);
        assert_eq!(reply.status, status, "{settings}: {}", reply.text());
    }
    assert_eq!(curator.get(CORPUS).ok()["max_file_bytes"], 100);
}

fn check_other_tenant(web: &Web) {
    let stranger = web.login("admin", Some("blue"));
    for path in [CORPUS, HUNT, EVENTS, &format!("{HUNT}/files"), "/tenants/red/corpora", "/tenants/red/hunts"] {
        stranger.get(path).error(403);
        web.anonymous().get(path).error(401);
    }
    for user in [stranger, web.admin()] {
        for list in ["corpora", "hunts"] {
            assert_eq!(user.get(&format!("/tenants/blue/{list}")).ok()["items"], json!([]));
        }
        user.get("/tenants/blue/hunts/words/samples/files").error(404);
    }
}

#[test]
fn events_outlive_a_leader_change_and_end_with_the_session() {
    let web = Web::start_with(&["--orchestrators", "3"]);
    let curator = web.login("curator", Some("red"));
    start_hunt(&web, &curator);
    let leader = || {
        let overview = curator.get("/tenants/red/overview").ok();
        overview["members"].as_array().unwrap().iter().find(|it| it["role"] == "leader").unwrap()["id"].clone()
    };
    let (mut events, before) = (curator.events(EVENTS), leader());
    web.cluster.ok(&["cluster", "transfer"]);
    web.cluster.ok(&["rules", "pause", "words", "--tenant", "red"]);
    wait_for_event(&mut events, |hunt| hunt["state"] == "paused");
    assert_ne!(leader(), before);

    let brief = web.anonymous().log_in(&web.link(&["--session", "3s"]));
    assert_eq!(brief.events(EVENTS).count(), 1);
    brief.get(EVENTS).error(401);
}
