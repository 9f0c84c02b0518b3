//! Tests reports over HTTP.

use serde_json::json;

use super::Web;
use crate::cluster::eventually;

const REPORTS: &str = "/tenants/red/reports";

#[test]
fn analyst_reviews_opens_exports_activates_and_deletes_a_report() {
    let web = Web::start();
    let log = "\n".repeat(8_000) + "CONNECT moth.example.com:443";
    let dir = web.cluster.write_dir("files", &[("proxy.log", log.as_str())]);
    web.cluster.ok(&["corpus", "add", "files", dir.to_str().unwrap(), "--tenant", "red"]);
    let [analyst, viewer] = ["analyst", "viewer"].map(|role| web.login(role, Some("red")));
    let extract = format!("{REPORTS}/extract?name=moth.txt");
    viewer.upload(&extract, "moth[.]example[.]com").error(403);
    assert!(analyst.upload(&extract, "nothing to see").error(400).contains("no indicator"));
    let too_many: String = (0..10_001).map(|number| format!("host{number}.example.com\n")).collect();
    assert!(analyst.upload(&extract, too_many).error(413).contains("10,000"));

    let mut draft =
        analyst.upload(&extract, "moth[.]example[.]com\n\nThe loader is then started by cmd.exe on each host.\n").ok();
    assert_eq!((&draft["title"], &draft["indicators"][1]["excluded"]), (&json!("moth"), &json!("a common file name")));
    draft["indicators"][0]["label"] = json!("=1+1");
    let body = json!({"title": "Lantern Moth", "indicators": draft["indicators"]});
    let report = analyst.post(REPORTS, &body).ok();
    let name = report["name"].as_str().unwrap();
    let path = format!("{REPORTS}/{name}");
    let mut listed = report.clone();
    for (field, value) in [("verdict", json!("seen")), ("grade", json!("strong")), ("affected_hosts", json!(0))] {
        assert!(std::mem::replace(&mut listed[field], value).is_null());
    }
    eventually("the list has the verdict", || analyst.get(REPORTS).ok()["items"] == json!([listed]));
    viewer.get(&path).error(403);
    web.admin().get(&format!("/tenants/blue/reports/{name}")).error(404);

    eventually("the search has ended", || analyst.get(&format!("{path}/progress")).ok()["searching"] == false);
    let answer = analyst.get(&path).ok();
    assert_eq!(
        answer["counts"],
        json!({"seen": 1, "possible": 0, "dismissed": 0, "not_seen": 0, "unknown": 0, "excluded": 1})
    );
    let csv = analyst.get(&format!("{path}/export?format=csv"));
    assert_eq!(csv.header("content-disposition"), format!("attachment; filename=\"{name}.csv\""));
    assert!(csv.text().contains(r#""moth.example.com","'=1+1","seen""#), "{}", csv.text());
    assert_eq!(analyst.get(&format!("{path}/export?format=json")).ok()["indicators"], answer["indicators"]);

    let (place, context) = (&answer["indicators"][0]["places"][0], format!("{path}/context"));
    let mut hit = place["context"].clone();
    hit["corpus"] = place["corpus"].clone();
    hit["path"] = place["path"].clone();
    let around = analyst.post(&context, &hit).ok();
    assert_eq!((&around["text"], &around["after"]), (&json!("moth.example.com"), &json!(":443")));
    viewer.post(&context, &hit).error(403);
    hit["offset"] = json!(6_000);
    assert!(analyst.post(&context, &hit).error(409).contains("requires the role curator"));

    let dismiss = format!("{path}/dismiss");
    viewer.post(&dismiss, &json!({"indicator": 0})).error(403);
    analyst.post(&dismiss, &json!({"indicator": 1})).error(400);
    for (undo, grade) in [(false, "dismissed"), (true, "strong")] {
        assert_eq!(analyst.post(&dismiss, &json!({"indicator": 0, "undo": undo})).status, 204);
        assert_eq!(analyst.get(&path).ok()["grade"], grade);
        let reason = (!undo).then_some("Dismissed in the report: moth.example.com");
        let listed = || analyst.get("/tenants/red/suppressions").ok();
        eventually("the suppressions are current", || listed()["items"][0]["reason"].as_str() == reason);
    }

    let findings = || analyst.get("/tenants/red/findings").ok()["total"].clone();
    assert_eq!(findings(), 0);
    assert_eq!(analyst.post(&format!("{path}/activate"), &json!({})).ok()["active"], true);
    eventually("the inbox has the finding", || findings() == 1);
    let preview = analyst.post("/tenants/red/suppressions/preview", &json!({"rule": "domain_*"})).ok();
    assert_eq!(preview["indicators"][preview["rules"]["values"][0]["value"].as_str().unwrap()], "moth.example.com");
    assert_eq!(analyst.delete(&path).status, 204);
    eventually("the inbox is empty", || findings() == 0);
    analyst.get(&path).error(404);
}

#[test]
fn viewer_sees_that_a_report_is_held_but_not_its_indicator() {
    let web = Web::start();
    let [viewer, analyst, curator] = ["viewer", "analyst", "curator"].map(|role| web.login(role, Some("red")));
    super::hunts::start_hunt(&web, &curator);
    curator.patch("/tenants/red/corpora/samples", &json!({"read_budget": "0"})).ok();
    // Without a file name, the title is the first indicator.
    let draft = analyst.upload(&format!("{REPORTS}/extract"), "embargoed[.]example.com").ok();
    let report = analyst.post(REPORTS, &json!({"title": draft["title"], "indicators": draft["indicators"]})).ok();
    let name = report["name"].as_str().unwrap();
    analyst.post(&format!("{REPORTS}/{name}/activate"), &json!({})).ok();
    let destination = json!({"format": "json", "url": "http://127.0.0.1:1", "filter": {"rules": ["*embargoed*"]}});
    analyst.put("/tenants/red/destinations/siem", &destination).ok();

    for path in ["attention", &format!("rulesets/{name}/reads"), "destinations"] {
        let path = format!("/tenants/red/{path}");
        eventually(&format!("{path} names the rule"), || analyst.get(&path).text().contains("embargoed"));
        let text = viewer.get(&path).text();
        assert!(text.contains("hidden_1") && !text.contains("embargoed"), "{text}");
    }
    let others = ["overview", "hunts", "rulesets"].map(|path| viewer.get(&format!("/tenants/red/{path}")).ok());
    let text = json!([others, viewer.first_event("/tenants/red/hunts/events")]).to_string();
    assert!(!text.contains("embargoed"), "{text}");
}
