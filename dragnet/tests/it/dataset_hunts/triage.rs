//! Tests what becomes of the IDs and the triage of findings that a dataset ends and restores.

use serde_json::Value;

use super::{hunt_programs, publish_second_version};

#[test]
fn ended_finding_keeps_its_id_and_its_resolution() {
    let (mut fixture, first) = hunt_programs();
    let mut listed = fixture.objects("findings --path approved");
    let Value::String(id) = listed[0]["rules"][0]["id"].take() else { panic!("the finding has no ID") };
    fixture.ok(&format!("triage set resolved {id}"));

    let second = publish_second_version(&mut fixture);
    fixture.wait_for_version("known", &second);
    fixture.catch_up();
    assert_eq!(fixture.findings(), ["never unknown", "withdrawn unknown"]);
    let shown = fixture.ok(&format!("findings --id {id}"));
    let explanation = "Rule unknown is unchanged, but does not report this file with the current datasets.";
    assert!(shown.contains("files/approved") && shown.contains(explanation), "{shown}");
    fixture.ok("triage prune");

    fixture.roll_back("known");
    fixture.wait_for_version("known", &first);
    fixture.catch_up();
    let restored = fixture.objects("findings --path approved").remove(0);
    assert_eq!(restored["rules"][0]["id"], id);
    assert_eq!(restored["rules"][0]["triage"]["state"], "resolved");
}
