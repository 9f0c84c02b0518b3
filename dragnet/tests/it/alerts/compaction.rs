//! Tests that merging segments changes nothing that users see, and that retention drops deleted files.

use std::fs;

use serde_json::Value;

use super::{Fixture, NEEDLE, THREAD, receiver::Receiver};
use crate::cluster::eventually;

/// Enough segments for a merge to start at once.
const SEGMENTS: u64 = 16;

fn corpus(fixture: &Fixture) -> Value {
    fixture.objects("corpus show files").remove(0)
}

/// Returns what users see of the results, apart from positions in segments.
fn results(fixture: &Fixture) -> Vec<Vec<Value>> {
    let query = |sql: &str| fixture.cluster.objects(&["sql", sql]);
    let receipt = fixture.objects("receipt words").remove(0);
    let terms = ["stored_files", "stored_bytes", "matched", "clean", "too_large", "gone", "pending_files", "state"];
    let mut findings = fixture.objects("findings --gone");
    findings.sort_by_key(|file| file["path"].to_string());
    for file in &mut findings {
        file.as_object_mut().unwrap().retain(|field, _| field != "segment" && field != "file");
    }
    vec![
        terms.iter().map(|term| receipt[term].clone()).collect(),
        findings,
        query("select name, reason from exceptions order by name"),
    ]
}

#[test]
fn merge_keeps_results_and_retention_drops_deleted_files() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.ok("corpus set files --no-compaction");
    fixture.ok(&format!("alerts add hook --url {}/hook --unscanned", receiver.origin()));
    fixture.push("words", &[NEEDLE]);
    for number in 0..SEGMENTS {
        let content = match number {
            5 => "large ".repeat(1000),
            _ if number % 2 == 0 => "needle and thread".to_owned(),
            _ => "hay".to_owned(),
        };
        fixture.add_files(&format!("{number:02}"), 1, &content);
        fixture.wait_scanned(number + 1);
    }
    fixture.wait_receipt("hook", [9, 0, 0, 0]);
    let ids = fixture.finding_ids("");
    fixture.ok(&format!("triage set false_positive {}", ids.first().unwrap()));
    let root = fixture.cluster.dir.path().join("files");
    fs::remove_dir_all(root.join("02")).unwrap();
    eventually("the deleted file is gone", || corpus(&fixture)["gone_files"] == 1);
    let before = results(&fixture);
    assert_eq!((&corpus(&fixture)["segments"], before[1].len(), before[2].len()), (&SEGMENTS.into(), 8, 1));

    fixture.ok("corpus set files --compaction");
    eventually("the segments are merged", || corpus(&fixture)["segments"] == 1);
    assert_eq!(results(&fixture), before);

    // Listings must not treat the merged files as new, and a new ruleset version must alert only for its new rule.
    fixture.add_files("new", 1, "needle");
    fixture.wait_scanned(SEGMENTS + 1);
    fixture.push("words", &[NEEDLE, THREAD]);
    fixture.wait_scanned(SEGMENTS + 1);
    fixture.wait_receipt("hook", [9 + 1 + 7, 0, 0, 0]);
    assert_eq!(receiver.values("/hook", "/id").len(), 17);

    // A replay reads the merged segment, and repeats the IDs of findings and of unscanned files.
    let is_unscanned = |alert: &&Value| alert["type"] == "dragnet.unscanned_file";
    fixture.ok("alerts replay hook");
    eventually("the unscanned file is replayed", || receiver.alerts("/hook").iter().filter(is_unscanned).count() >= 2);
    assert_eq!(receiver.values("/hook", "/id").len(), 17);

    for entry in fs::read_dir(&root).unwrap().map(Result::unwrap).filter(|entry| entry.file_name() != "new") {
        fs::remove_dir_all(entry.path()).unwrap();
    }
    eventually("retention has dropped the deleted files", || {
        fixture.ok("cluster gc --older-than 1ms");
        corpus(&fixture)["files"] == 1
    });
    fixture.push("later", &[THREAD]);
    fixture.wait_scanned(1);
    let receipt = fixture.objects("receipt later").remove(0);
    assert_eq!((&receipt["clean"], &receipt["gone"]), (&1.into(), &0.into()));
    assert_eq!(fixture.finding_ids("--gone").len(), 1);
}
