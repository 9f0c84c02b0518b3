//! Tests reports over HTTP.

use serde_json::json;

use super::Web;
use crate::cluster::eventually;

const REPORTS: &str = "/tenants/red/reports";

#[test]
fn analyst_reviews_opens_exports_activates_and_deletes_a_report() {
    let web = Web::start();
    let dir = web.cluster.write_dir("files", &[("proxy.log", "CONNECT moth.example.com:443")]);
    web.cluster.ok(&["corpus", "add", "files", dir.to_str().unwrap(), "--tenant", "red"]);
    let [analyst, viewer] = ["analyst", "viewer"].map(|role| web.login(role, Some("red")));
    let extract = format!("{REPORTS}/extract?name=moth.txt");
    viewer.upload(&extract, "moth[.]example[.]com").error(403);
    assert!(analyst.upload(&extract, "nothing to see").error(400).contains("no indicator"));
    let too_many: String = (0..10_001).map(|number| format!("host{number}.example.com\n")).collect();
    assert!(analyst.upload(&extract, too_many).error(413).contains("10,000"));

    let mut draft = analyst.upload(&extract, "moth[.]example[.]com\ncmd.exe\n").ok();
    assert_eq!((&draft["title"], &draft["indicators"][1]["excluded"]), (&json!("moth"), &json!("a common file name")));
    draft["indicators"][0]["label"] = json!("=1+1");
    let body = json!({"title": "Lantern Moth", "indicators": draft["indicators"]});
    let report = analyst.post(REPORTS, &body).ok();
    let name = report["name"].as_str().unwrap();
    let path = format!("{REPORTS}/{name}");
    assert_eq!(analyst.get(REPORTS).ok()["items"], json!([report]));
    viewer.get(&path).error(403);
    web.admin().get(&format!("/tenants/blue/reports/{name}")).error(404);

    eventually("the search has ended", || analyst.get(&format!("{path}/progress")).ok()["searching"] == false);
    let answer = analyst.get(&path).ok();
    assert_eq!(answer["counts"], json!({"seen": 1, "not_seen": 0, "unknown": 0, "excluded": 1}));
    let csv = analyst.get(&format!("{path}/export?format=csv"));
    assert_eq!(csv.header("content-disposition"), format!("attachment; filename=\"{name}.csv\""));
    assert!(csv.text().contains(r#""moth.example.com","'=1+1","seen""#), "{}", csv.text());
    assert_eq!(analyst.get(&format!("{path}/export?format=json")).ok()["indicators"], answer["indicators"]);

    let findings = || analyst.get("/tenants/red/findings").ok()["total"].clone();
    assert_eq!(findings(), 0);
    assert_eq!(analyst.post(&format!("{path}/activate"), &json!({})).ok()["active"], true);
    eventually("the inbox has the finding", || findings() == 1);
    assert_eq!(analyst.delete(&path).status, 204);
    eventually("the inbox is empty", || findings() == 0);
    analyst.get(&path).error(404);
}
