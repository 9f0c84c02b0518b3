//! Tests the findings and alerts of files that are deleted or keep changing.

use std::{
    collections::BTreeSet,
    fs,
    io::Write as _,
    time::{Duration, UNIX_EPOCH},
};

use super::{Fixture, NEEDLE, THREAD, receiver::Receiver, text};
use crate::cluster::{Cluster, eventually};

fn append(fixture: &Fixture, text: &str) {
    let path = fixture.cluster.dir.path().join("files/log");
    fs::File::options().create(true).append(true).open(path).unwrap().write_all(text.as_bytes()).unwrap();
}

/// Waits until the log's current content has this many findings.
fn wait_current(fixture: &Fixture, findings: usize) {
    let content = fs::read(fixture.cluster.dir.path().join("files/log")).unwrap();
    let sha256 = types::Digest::of(&content).to_string();
    eventually("the current content is scanned", || {
        let files = fixture.objects("findings");
        files.len() == 1 && files[0]["sha256"] == *sha256 && files[0]["rules"].as_array().unwrap().len() == findings
    });
}

#[test]
fn growing_file_alerts_only_for_new_matches() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.ok(&format!("alerts add hook --url {}/hook", receiver.origin()));
    fixture.push("words", &[NEEDLE, THREAD]);
    fixture.write("staged", "needle\n");
    fs::rename(fixture.cluster.dir.path().join("staged"), fixture.cluster.dir.path().join("files/log")).unwrap();
    for _ in 0..6 {
        wait_current(&fixture, 1);
        append(&fixture, "hay\n");
    }
    append(&fixture, "thread\n");
    wait_current(&fixture, 2);
    fixture.wait_receipt("hook", [2, 0, 0, 0]);

    // A file that returns after a deletion is a new event.
    fs::remove_file(fixture.cluster.dir.path().join("files/log")).unwrap();
    eventually("the log is gone", || fixture.objects("findings").is_empty());
    append(&fixture, "needle\n");
    wait_current(&fixture, 1);
    fixture.wait_receipt("hook", [3, 0, 0, 0]);
}

#[test]
fn unchanged_finding_alerts_once_and_is_replayed_with_the_current_version() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.ok(&format!("alerts add hook --url {}/hook", receiver.origin()));
    fixture.push("words", &[NEEDLE]);
    fixture.add_files("dir", 1, "needle");
    fixture.wait_receipt("hook", [1, 0, 0, 0]);
    fixture.push("words", &[NEEDLE, THREAD]);
    fixture.wait_scanned(1);
    fixture.ok("alerts replay hook");
    fixture.wait_receipt("hook", [2, 0, 0, 0]);
    let versions: Vec<_> = receiver.alerts("/hook").iter().map(|alert| alert["data"]["version"].clone()).collect();
    assert_eq!(versions, [1, 2]);
}

#[test]
fn finding_of_a_deleted_file_survives_updates_rescans_repairs_and_merges() {
    let fixture = Fixture::of(Cluster::start_with_scrub());
    let corpus = || fixture.objects("corpus show files").remove(0);
    fixture.ok("corpus set files --no-compaction");
    fixture.push("words", &[NEEDLE]);
    for number in 0..16 {
        fixture.add_files(&format!("{number:02}"), 1, if number == 0 { "needle" } else { "hay" });
        fixture.wait_scanned(number + 1);
    }
    let ids = fixture.finding_ids("");
    assert_eq!(ids.len(), 1);
    fs::remove_dir_all(fixture.cluster.dir.path().join("files/00")).unwrap();
    eventually("the deleted file is gone", || corpus()["gone_files"] == 1);
    let assert_kept = |step: &str| {
        fixture.wait_scanned(16);
        assert_eq!((fixture.finding_ids("--gone"), fixture.finding_ids("").len()), (ids.clone(), 0), "{step}");
    };

    fixture.push("words", &[NEEDLE, THREAD]);
    assert_kept("a rule was added");
    fixture.push("words", &[THREAD]);
    assert_kept("its rule was removed");
    fixture.ok("hunt rescan words");
    assert_kept("a full rescan");
    fs::remove_dir_all(fixture.cluster.data().join("objects/hashes")).unwrap();
    fixture.push("words", &[&NEEDLE.replace("\"needle\"", "\"pin\"")]);
    assert_kept("hashes were lost and its rule was changed");
    fixture.ok("corpus set files --compaction");
    eventually("the segments are merged", || corpus()["segments"] == 1);
    assert_kept("a merge");
}

#[test]
fn repair_of_a_lost_manifest_keeps_times_and_triage_and_alerts_only_for_changes() {
    let (mut fixture, receiver) = (Fixture::of(Cluster::start_with_scrub()), Receiver::start());
    fixture.ok(&format!("alerts add hook --url {}/hook", receiver.origin()));
    fixture.push("words", &[NEEDLE]);
    fixture.add_files("dir", 3, "needle");
    fixture.wait_receipt("hook", [3, 0, 0, 0]);
    let unchanged = types::Digest::of(b"needle dir 0").to_string();
    let describe = |fixture: &Fixture| {
        let file = fixture.objects("findings").into_iter().find(|file| file["sha256"] == *unchanged).unwrap();
        let places = fixture.objects(&format!("lookup {unchanged}")).remove(0)["result"]["places"].take();
        let times: BTreeSet<_> = places.as_array().unwrap().iter().map(|it| it["first_seen"].to_string()).collect();
        (text(&file["rules"][0]["id"]), file["rules"][0]["first_found_ms"].as_u64().unwrap(), times)
    };
    let before = describe(&fixture);
    fixture.ok(&format!("triage set in_progress {}", before.0));

    fixture.cluster.stop();
    fs::remove_dir_all(fixture.cluster.data().join("objects/manifests")).unwrap();
    fixture.write("files/dir/1", "another needle");
    fixture.cluster.up(&[]);
    fixture.wait_scanned(6);
    fixture.wait_receipt("hook", [4, 0, 0, 0]);
    assert_eq!(describe(&fixture), before);
    assert_eq!(fixture.finding_ids("--state in_progress"), [before.0.clone()].into());

    // The lost segment's findings still have the old namespace.
    fixture.cluster.write_dir("words", &[("moved.yar", NEEDLE)]);
    for command in ["rules push words", "hunt rescan words"] {
        fixture.ok(command);
        fixture.wait_scanned(6);
        assert_eq!(describe(&fixture), before, "{command}");
    }
}

#[test]
fn touched_file_keeps_the_id_and_time_of_a_moved_rules_finding() {
    let fixture = Fixture::start();
    let rules = fixture.cluster.write_dir("words", &[("a.yar", NEEDLE)]);
    fixture.ok("rules push words");
    fixture.add_files("dir", 1, "needle");
    fixture.wait_scanned(1);
    let describe = || {
        let rule = fixture.objects("findings").remove(0)["rules"][0].take();
        (text(&rule["namespace"]), text(&rule["id"]), rule["first_found_ms"].as_u64().unwrap())
    };
    let (_, id, first_found) = describe();
    fs::rename(rules.join("a.yar"), rules.join("b.yar")).unwrap();
    fixture.ok("rules push words");
    fixture.ok("hunt watch --until-caught-up --timeout 60s");

    let file = fs::File::open(fixture.cluster.dir.path().join("files/dir/0")).unwrap();
    file.set_modified(UNIX_EPOCH + Duration::from_secs(1_000_000_000)).unwrap();
    eventually("the old entry is gone", || fixture.objects("corpus show files")[0]["gone_files"] == 1);
    fixture.wait_scanned(2);
    assert_eq!(describe(), ("b".to_owned(), id, first_found));
}
