//! Tests listing, counting, triaging and exporting findings through the HTTP API.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};
use types::Digest;

use super::{Client, Web};
use crate::cluster::eventually;

const FINDINGS: &str = "/tenants/red/findings";
const RULES: &str = r#"
rule needle : sharp { meta: severity = "High" author = "tests" strings: $a = "needle" condition: $a }
rule hay { strings: $a = "hay" condition: $a }
"#;
const FILES: [(&str, &str); 4] =
    [("One.txt", "a needle in hay"), ("copy.txt", "a needle in hay"), ("<b>\x1b.txt", "hay"), ("clean.txt", "straw")];

fn run(web: &Web, args: &[&str]) -> Vec<Value> {
    web.cluster.objects(&[args, &["--tenant", "red"]].concat())
}

fn push_rules(web: &Web, source: &str) {
    let dir = web.cluster.write_dir("words", &[("words.yar", source)]);
    run(web, &["rules", "push", dir.to_str().unwrap()]);
    run(web, &["hunt", "watch", "--until-caught-up"]);
}

/// Starts a cluster in which the tenant `red` has 5 findings in 3 files. Returns the corpus's directory too.
fn start() -> (Web, PathBuf) {
    let web = Web::start();
    let files = web.cluster.write_dir("files", &FILES);
    run(&web, &["corpus", "add", "files", files.to_str().unwrap(), "--list-every", "200ms"]);
    push_rules(&web, RULES);
    (web, files)
}

fn get(client: &Client, suffix: &str) -> Value {
    client.get(&format!("{FINDINGS}{suffix}")).ok()
}

fn wait_for_total(client: &Client, query: &str, total: u64) {
    eventually(&format!("{total} findings match {query}"), || {
        let page = get(client, query);
        page["total"] == total && page["coverage"]["complete"] == true
    });
}

fn ids(page: &Value) -> Vec<String> {
    page["items"].as_array().unwrap().iter().map(|item| item["id"].as_str().unwrap().to_owned()).collect()
}

fn files_with_extension(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let matching = |path: PathBuf| match path.extension() {
        Some(found) if found == extension => vec![path],
        _ => files_with_extension(&path, extension),
    };
    paths.flat_map(matching).collect()
}

#[test]
fn analyst_searches_triages_and_exports_findings() {
    let (web, files) = start();
    let analyst = web.login("analyst", Some("red"));
    wait_for_total(&analyst, "", 5);
    check_filters_and_pages(&analyst);
    check_counts(&analyst);
    check_invalid_requests(&analyst);
    let id = check_triage(&analyst);
    check_exports(&analyst);
    check_access(&web, &id);

    // The ID and its triage survive a new version of the rule.
    push_rules(&web, &RULES.replace("High", "Critical"));
    wait_for_total(&analyst, "?severity=critical", 2);
    let finding = get(&analyst, &format!("/{id}"));
    assert_eq!((&finding["version"], &finding["triage"]["state"]), (&json!(2), &json!("in_progress")));

    fs::write(files.join("later.txt"), "more hay").unwrap();
    wait_for_total(&analyst, "", 6);
    assert!(get(&analyst, "")["items"][0]["path"].as_str().unwrap().ends_with("later.txt"));
    fs::remove_file(files.join("later.txt")).unwrap();
    wait_for_total(&analyst, "", 5);
    assert_eq!(get(&analyst, "?gone=true")["items"][0]["gone"], true);
}

#[test]
fn inbox_lists_the_open_findings_of_deleted_files_and_removed_rules() {
    const OPEN: &str = "?state=new&state=in_progress&suppressed=false";
    let (web, files) = start();
    let analyst = web.login("analyst", Some("red"));
    wait_for_total(&analyst, "", 5);
    let triage = |body: Value| analyst.post(&format!("{FINDINGS}/triage"), &body).ok();
    let id = ids(&get(&analyst, "?rule=needle&path=one")).remove(0);
    triage(json!({"ids": [id], "assignee": "ada"}));

    fs::remove_file(files.join(FILES[2].0)).unwrap();
    wait_for_total(&analyst, "", 4);
    push_rules(&web, r#"rule hay { strings: $a = "hay" condition: $a }"#);
    wait_for_total(&analyst, "", 2);
    wait_for_total(&analyst, OPEN, 4);
    for (query, total) in [("?inbox=true", 4), ("?gone=true", 3), (&format!("{OPEN}&gone=false"), 2)] {
        assert_eq!(get(&analyst, query)["total"], total, "{query}");
    }
    let finding = get(&analyst, &format!("/{id}"));
    assert_eq!(json!([finding["kept"], finding["rule_status"]]), json!([true, "removed"]));
    let open =
        |rule: &str| analyst.get(&format!("/tenants/red/rulesets/words/rules/{rule}")).ok()["findings"]["open"].clone();
    assert_eq!([open("needle"), open("hay")], [1, 3]);

    triage(json!({"ids": [id], "state": "resolved"}));
    assert_eq!(get(&analyst, "?inbox=true")["total"], 3);
}

#[test]
fn summary_has_the_totals_of_the_lists() {
    let (web, _) = start();
    let analyst = web.login("analyst", Some("red"));
    wait_for_total(&analyst, "", 5);
    assert_eq!(get(&analyst, "/summary")["open"], 5);
    let post = |path: &str, body: Value| analyst.post(&format!("/tenants/red/{path}"), &body).ok();
    post("findings/triage", json!({"filter": {"path": "one.txt"}, "assignee": "analyst"}));
    post("findings/triage", json!({"filter": {"path": "one.txt", "rule": ["hay"]}, "state": "resolved"}));
    post("suppressions", json!({"target": {"sha256": Digest::of(b"hay").to_string()}, "reason": "only hay"}));

    let summary = get(&analyst, "/summary");
    let open = |query: &str| get(&analyst, &format!("?state=new&state=in_progress&suppressed=false{query}"));
    assert_eq!([&summary["open"], &open("")["total"]], [3, 3]);
    assert_eq!([&summary["assigned_to_me"], &open("&assignee=analyst")["total"]], [1, 1]);
    assert_eq!(summary["newest"], open("")["items"]);
    assert_eq!(summary["coverage"]["warnings"], json!([]));
    let severities = summary["severities"].as_array().unwrap();
    assert_eq!(severities.iter().map(|it| it["count"].as_u64().unwrap()).collect::<Vec<_>>(), [0, 2, 0, 0, 0, 1]);
    let trend = summary["trend"].as_array().unwrap();
    let sum = |field: &str| trend.iter().map(|day| day[field].as_u64().unwrap()).sum::<u64>();
    assert_eq!((trend.len(), sum("open"), sum("closed")), (30, 3, 1));
    for day in &trend[28..] {
        let range = format!("&since={}&until={}", day["since"].as_str().unwrap(), day["until"].as_str().unwrap());
        assert_eq!(day["open"], open(&range)["total"]);
    }

    let viewer = web.login("viewer", Some("red"));
    assert_eq!(viewer.get(&format!("{FINDINGS}/summary")).status, 403);
    assert_eq!(viewer.get("/tenants/red/assignees").status, 403);
    web.login("curator", Some("red"));
    web.login("admin", Some("blue"));
    let names = analyst.get("/tenants/red/assignees").ok();
    let is_suggested = |name: &str| names["items"].as_array().unwrap().contains(&json!(name));
    assert_eq!(["analyst", "curator", "viewer", "admin"].map(is_suggested), [true, true, false, false]);
    assert_eq!(analyst.get("/tenants/blue/assignees").status, 403);
}

fn check_filters_and_pages(client: &Client) {
    let by_hash = format!("sha256={}", Digest::of(b"hay").short());
    for (query, total) in [
        ("rule=n*", 2),
        ("rule=needle&rule=hay", 5),
        ("severity=HIGH", 2),
        ("severity=none", 3),
        ("tag=sharp&path=one.TXT", 1),
        ("path=%5Cx1b", 1),
        ("corpus=files&ruleset=words&state=new", 5),
        ("corpus=other", 0),
        ("since=2000-01-01T00:00:00Z", 5),
        ("until=2000-01-01T00:00:00Z", 0),
        (&by_hash, 1),
    ] {
        assert_eq!(get(client, &format!("?{query}"))["total"], total, "{query}");
    }
    let path = get(client, &format!("?{by_hash}"))["items"][0]["path"].clone();
    assert!(path.as_str().unwrap().ends_with(r"/<b>\x1b.txt"), "{path}");

    let mut page = get(client, "?limit=2");
    let mut paged = ids(&page);
    while let Some(cursor) = page["next_cursor"].as_str() {
        page = get(client, &format!("?limit=2&cursor={cursor}"));
        paged.extend(ids(&page));
    }
    assert_eq!(paged, ids(&get(client, "")));
}

fn check_counts(client: &Client) {
    let facets = get(client, "/facets?rule=needle");
    assert_eq!(facets["total"], 2);
    assert_eq!(facets["rule"]["values"], json!([{"value": "hay", "count": 3}, {"value": "needle", "count": 2}]));
    assert_eq!(facets["severity"]["values"], json!([{"value": "high", "count": 2}]));
    let buckets = facets["time"]["buckets"].as_array().unwrap();
    assert_eq!(buckets.iter().map(|bucket| bucket["count"].as_u64().unwrap()).sum::<u64>(), 2);
    for (by, expected) in [("rule", [2, 3]), ("file", [1, 4])] {
        let groups = get(client, &format!("/groups?by={by}"));
        let mut counts: Vec<_> = groups["items"].as_array().unwrap().iter().map(|it| it["count"].as_u64()).collect();
        counts.sort_unstable();
        assert_eq!(counts, expected.map(Some), "{by}");
    }
}

fn check_invalid_requests(client: &Client) {
    for (suffix, message) in [
        ("?rul=hay", "unknown field `rul`"),
        ("?limit=0", "from 1 to 1000"),
        ("?limit=1&limit=2", "must not be repeated"),
        ("?cursor=x", "invalid cursor"),
        ("?sort=name", "severity"),
        ("?suppressed=maybe", "suppressed"),
        ("?state=done", "false_positive"),
        ("?since=yesterday", "since"),
        ("?sha256=xyz", "hex digits"),
        ("/groups", "by is required"),
        ("/export?format=xml", "csv"),
        ("/123", "32 hex digits"),
    ] {
        let error = client.get(&format!("{FINDINGS}{suffix}")).error(400);
        assert!(error.contains(message), "{suffix}: {error}");
    }
    client.get(&format!("{FINDINGS}/{}", "0".repeat(32))).error(404);
}

/// Returns the ID of a finding that is now in progress.
fn check_triage(client: &Client) -> String {
    let triage = |body: Value| client.post(&format!("{FINDINGS}/triage"), &body);
    let id = ids(&get(client, "?rule=needle&path=one")).remove(0);
    triage(json!({"ids": [id, "0".repeat(32)], "state": "resolved"})).error(404);
    triage(json!({"filter": {"rule": ["hay"]}, "expected": 2, "state": "resolved"})).error(409);
    triage(json!({"filter": {"rules": ["hay"]}, "state": "resolved"})).error(400);
    triage(json!({"state": "resolved"})).error(400);
    assert_eq!(triage(json!({"ids": [id]})).error(400), "pass at least one of state, note and assignee");
    assert_eq!(get(client, "?state=new")["total"], 5);

    let by_filter = json!({"filter": {"rule": ["hay"]}, "expected": 3, "state": "false_positive"});
    assert_eq!(triage(by_filter).ok()["updated"], 3);
    triage(json!({"ids": [id], "state": "resolved", "note": "=1+1 \"asked\""})).ok();
    triage(json!({"ids": [id], "state": "in_progress"})).ok();
    assert_eq!(get(client, "?state=new")["total"], 1);

    let finding = get(client, &format!("/{id}"));
    assert_eq!(finding["triage"]["note"], "=1+1 \"asked\"");
    assert_eq!(finding["triage"]["user"], "analyst");
    assert_eq!((&finding["matches"][0]["offset"], &finding["matches"][0]["text"]), (&json!(2), &json!("needle")));
    assert_eq!(finding["metadata"][1], json!({"name": "author", "value": "tests"}));
    id
}

fn check_exports(client: &Client) {
    for query in ["", "rule=nothing"] {
        assert_eq!(get(client, &format!("/export?format=json&{query}")), get(client, &format!("?{query}")));
    }
    let reply = client.get(&format!("{FINDINGS}/export?format=csv&state=in_progress"));
    let csv = reply.text();
    assert_eq!(csv.lines().count(), 2, "{csv}");
    assert!(csv.contains(r#""in_progress","'=1+1 ""asked""","analyst""#), "{csv}");
}

fn check_access(web: &Web, id: &str) {
    let (viewer, outsider) = (web.login("viewer", Some("red")), web.login("analyst", Some("blue")));
    for client in [&viewer, &outsider] {
        for suffix in ["", "/facets", "/groups?by=file", "/export?format=csv", &format!("/{id}")] {
            client.get(&format!("{FINDINGS}{suffix}")).error(403);
        }
        client.post(&format!("{FINDINGS}/triage"), &json!({"ids": [id], "state": "new"})).error(403);
    }
    assert_eq!(outsider.get("/tenants/blue/findings").ok()["total"], 0);
    outsider.get(&format!("/tenants/blue/findings/{id}")).error(404);

    // The curator's read is audited, even though it is served from the index that the analyst's requests built.
    get(&web.login("curator", Some("red")), "");
    let records = web.cluster.objects(&["audit"]);
    let mut reads = records.iter().map(Value::to_string).filter(|record| record.contains("ListFindings"));
    assert!(reads.any(|record| record.contains("curator")), "{records:?}");
}

#[test]
fn unreadable_objects_are_reported_and_a_damaged_index_is_rebuilt() {
    let (web, _) = start();
    // A paused hunt repairs nothing, so the damage remains while the test inspects it.
    run(&web, &["rules", "pause", "words"]);
    for object in files_with_extension(&web.cluster.data(), "parquet") {
        fs::write(object, "corrupt").unwrap();
    }
    let analyst = web.login("analyst", Some("red"));
    eventually("the object is reported", || get(&analyst, "")["coverage"]["unreadable"] == 5);
    let coverage = &get(&analyst, "/facets")["coverage"];
    assert_eq!(coverage["complete"], false);
    assert_eq!(coverage["warnings"][0], "5 findings could not be read from object storage");
    let export = analyst.get(&format!("{FINDINGS}/export?format=csv"));
    assert!(format!("{:?}", export.header("content-disposition")).contains("findings-incomplete.csv"));

    run(&web, &["rules", "resume", "words"]);
    wait_for_total(&analyst, "", 5);
    let before = get(&analyst, "");
    let runs = files_with_extension(&web.cluster.data(), "run");
    assert!(!runs.is_empty());
    for file in runs {
        fs::write(file, "corrupt").unwrap();
    }
    assert_eq!(get(&analyst, "/export?format=json")["items"], before["items"]);
}

#[test]
fn filters_facets_and_exports_share_one_severity_scale() {
    let (web, _) = start();
    let rule =
        |name: &str, meta: &str| format!("rule {name} {{ meta: {meta} strings: $a = \"straw\" condition: $a }}\n");
    let rules = [
        ("scored", "score = 80"),
        ("worded", "severity = \"High\""),
        ("ransomware", "tc_detection_factor = 5"),
        ("tagged : critical", "author = \"tests\""),
        ("plain", "author = \"tests\""),
    ];
    push_rules(&web, &rules.map(|(name, meta)| rule(name, meta)).concat());
    let analyst = web.login("analyst", Some("red"));
    wait_for_total(&analyst, "?path=clean", 5);
    for (query, total) in [("severity=high", 2), ("severity=80", 1), ("severity=none", 1), ("min_severity=high", 4)] {
        assert_eq!(get(&analyst, &format!("?{query}"))["total"], total, "{query}");
    }
    let counts =
        [("critical", 2), ("high", 2), ("none", 1)].map(|(value, count)| json!({"value": value, "count": count}));
    assert_eq!(get(&analyst, "/facets")["severity"]["values"], json!(counts));
    let scored = &get(&analyst, "?rule=scored")["items"][0];
    assert_eq!((&scored["severity"], &scored["severity_level"]), (&json!("80"), &json!("high")));
    assert!(analyst.get(&format!("{FINDINGS}?rule=!noisy")).error(400).contains("no rule name can match"));

    let critical = &run(&web, &["findings", "--min-severity", "critical"])[0]["rules"];
    assert_eq!(critical.as_array().unwrap().len(), 2);
    let rows = run(&web, &["sql", "select rule from findings where severity_level = 'critical' order by rule"]);
    assert_eq!(rows, [json!({"rule": "ransomware"}), json!({"rule": "tagged"})]);

    run(&web, &["triage", "set", "resolved", scored["id"].as_str().unwrap(), "--note", "two\nlines"]);
    // The columns are in different orders, so compare each cell under its column's name.
    let sorted = |csv: String| {
        let rows: Vec<Vec<_>> = csv.lines().map(|line| line[1..line.len() - 1].split("\",\"").collect()).collect();
        let named = |row: &Vec<&str>| rows[0].iter().zip(row).map(|(name, cell)| format!("{name}={cell}")).collect();
        rows.iter().map(named).collect::<BTreeSet<BTreeSet<String>>>()
    };
    let exported = sorted(analyst.get(&format!("{FINDINGS}/export?format=csv")).text());
    assert_eq!(exported, sorted(web.cluster.ok(&["findings", "--tenant", "red", "--format", "csv"])));
    assert_eq!(exported.len(), 6);
}

#[test]
fn link_explains_that_the_rule_was_changed_or_removed() {
    let (web, _) = start();
    let id = |rule: &str| {
        run(&web, &["findings", "--rule", rule, "--no-cache"])[0]["rules"][0]["id"].as_str().unwrap().to_owned()
    };
    let (changed, removed) = (id("needle"), id("hay"));
    // The web server has not indexed these findings before they end.
    push_rules(&web, "rule needle { condition: filesize == 5 }");
    let analyst = web.login("analyst", Some("red"));
    for (id, status) in [(&changed, "changed"), (&removed, "removed")] {
        analyst.post(&format!("{FINDINGS}/triage"), &json!({"ids": [id], "state": "resolved"})).ok();
        let finding = get(&analyst, &format!("/{id}"));
        let fields = [&finding["rule_status"], &finding["superseded"], &finding["triage"]["state"]];
        assert_eq!(json!(fields), json!([status, true, "resolved"]));
        let explanation = finding["explanation"].as_str().unwrap();
        assert!(explanation.contains(&format!("was {status}")), "{explanation}");
        assert!(web.cluster.ok(&["findings", "--tenant", "red", "--id", id]).contains(explanation));
        assert_eq!(get(&analyst, &format!("/{id}/condition")), json!({"text": " $a", "truncated": false}));
    }
    let current = get(&analyst, &format!("/{}", id("needle")));
    assert_eq!((&current["rule_status"], &current["explanation"]), (&json!("current"), &Value::Null));
    assert_eq!(get(&analyst, &format!("/{}/condition", id("needle")))["text"], " filesize == 5");
    let context = get(&analyst, &format!("/{}/context", id("needle")));
    assert_eq!(json!([context["windows"], context["head_hex"]]), json!([[], "7374726177"]), "{context}");

    fs::remove_dir_all(web.cluster.data().join("objects/findings/red/words/v1")).unwrap();
    assert!(analyst.get(&format!("{FINDINGS}/{changed}")).error(410).contains("was set to resolved"));
    assert!(!web.cluster.run(&["findings", "--tenant", "red", "--id", &changed]).status.success());
}

#[test]
fn restored_file_has_each_finding_once_in_every_reader() {
    let (web, files) = start();
    let analyst = web.login("analyst", Some("red"));
    for name in ["One.txt", "copy.txt"] {
        fs::remove_file(files.join(name)).unwrap();
    }
    wait_for_total(&analyst, "", 1);
    fs::write(files.join("One.txt"), "a needle in hay").unwrap();
    wait_for_total(&analyst, "", 3);

    let expected = [false, false, false, true, true];
    let flags = |rows: &[Value]| rows.iter().map(|row| row["gone"] == true || row["gone"] == 1).collect::<Vec<_>>();
    let mut listed = flags(get(&analyst, "?gone=true")["items"].as_array().unwrap());
    listed.sort_unstable();
    assert_eq!(listed, expected);
    assert_eq!(flags(&run(&web, &["sql", "select gone from findings order by gone"])), expected);
    let cursor = web.cluster.dir.path().join("cursor");
    let incremental = ["findings", "--gone", "--cursor", cursor.to_str().unwrap()];
    for args in [&incremental[..2], &incremental] {
        let rules: Vec<_> = run(&web, args).iter().flat_map(|line| line["rules"].as_array().unwrap().clone()).collect();
        assert_eq!(flags(&rules), expected, "{args:?}");
    }
    assert_eq!(run(&web, &incremental), [Value::Null; 0]);
    assert!(web.cluster.ok(&["findings", "--tenant", "red"]).contains("omitted: 2 findings in excluded, deleted"));
}
