//! Tests the routes that read uploaded documents.

use std::fs;

use serde_json::json;
use types::Digest;

use super::Web;
use crate::documents::fixture;

#[test]
fn uploaded_documents_become_hashes_and_rules() {
    let web = Web::start_in(Vec::new(), |_| ());
    let [viewer, analyst] = ["viewer", "analyst"].map(|role| web.login(role, Some("red")));
    let [look_up, import] =
        ["lookup/documents", "rules/import"].map(|route| format!("/tenants/red/{route}?name=a.xlsx"));
    let workbook = fs::read(fixture("iocs.xlsx")).unwrap();
    let hashes = [b"a", b"b", b"c"].map(|content| Digest::of(content).to_string());

    let read = analyst.upload(&look_up, &workbook).ok();
    assert_eq!([&read["hashes"], &read["left_out"][0]["examples"]], [&json!(hashes), &json!(["203.0.113.7"])]);
    let source = analyst.upload(&import, &workbook).ok();
    assert!(hashes.iter().all(|hash| source["text"].as_str().unwrap().contains(&format!("rule sha256_{hash} "))));
    assert_eq!(source["warnings"].as_array().unwrap().len(), 1, "{source}");

    assert!(analyst.upload(&look_up, "<html><p>203.0.113.7").error(400).contains("left out 1 IPv4 address"));
    for route in [look_up, import] {
        assert!(analyst.upload(&route, &workbook[..20]).error(400).contains("a.xlsx: it is damaged"));
        viewer.upload(&route, &workbook).error(403);
    }
}
