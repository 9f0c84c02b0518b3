//! Tests which matches of a query alert once it is deployed.

use std::collections::BTreeSet;

use serde_json::json;

use super::{Fixture, NEEDLE, THREAD, receiver::Receiver};
use crate::cluster::{eventually, stderr};

/// Starts a cluster with a destination, 3 listed files that both rules match, and `needle.yar`.
fn start() -> (Fixture, Receiver) {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.ok(&format!("alerts add hook --url {}/hook", receiver.origin()));
    fixture.write("needle.yar", NEEDLE);
    add_listed(&fixture, "old", 3, 3);
    (fixture, receiver)
}

/// Adds files, and waits until the corpus has `total`.
fn add_listed(fixture: &Fixture, dir: &str, count: usize, total: u64) {
    fixture.add_files(dir, count, "needle thread");
    eventually("the files are listed", || fixture.objects("corpus show files")[0]["files"] == total);
}

fn alerted(receiver: &Receiver) -> BTreeSet<String> {
    receiver.ids().into_iter().collect()
}

#[test]
fn deployment_alerts_once_for_existing_matches_and_reads_no_file_again() {
    let (fixture, receiver) = start();
    let summary = fixture.objects("rules query needle.yar").pop().unwrap()["summary"].take();
    assert_eq!(summary["counts"]["matches"], 3);
    fixture.ok("alerts replay hook");
    fixture.wait_receipt("hook", [0, 0, 0, 0]);

    fixture.ok("rules query deploy needle --existing alert");
    fixture.wait_scanned(3);
    fixture.wait_receipt("hook", [3, 0, 0, 0]);
    assert_eq!(fixture.objects("receipt")[0]["scanned_bytes"], summary["counts"]["scanned_bytes"]);
    assert_eq!(alerted(&receiver), fixture.finding_ids("--ruleset needle"));

    fixture.push("needle", &[NEEDLE, THREAD]);
    fixture.wait_scanned(3);
    fixture.wait_receipt("hook", [6, 0, 0, 0]);
    assert_eq!(alerted(&receiver), fixture.finding_ids(""));
}

#[test]
fn quiet_deployment_alerts_only_for_files_that_arrived_since_the_query() {
    let (fixture, receiver) = start();
    fixture.ok("rules query needle.yar");
    // Cancelling makes sure that the search has been stopped before the next file arrives.
    fixture.ok("rules query cancel needle");
    add_listed(&fixture, "since", 1, 4);
    let deployed = fixture.objects("rules query deploy needle --existing quiet").remove(0);
    assert_eq!((&deployed["findings"], &deployed["pending_files"]), (&json!(3), &json!(1)));
    fixture.wait_scanned(4);
    fixture.wait_receipt("hook", [1, 0, 0, 0]);

    fixture.ok("hunt rescan needle");
    fixture.wait_scanned(4);
    fixture.push("needle", &[NEEDLE.replace("condition: $a", "condition: $a and filesize > 1").as_str()]);
    fixture.add_files("new", 1, "needle");
    fixture.wait_scanned(5);
    fixture.wait_receipt("hook", [2, 0, 0, 0]);
    assert_eq!(fixture.finding_ids("").len(), 5);
    assert!(receiver.alerts("/hook").iter().all(|alert| !alert.to_string().contains("/old/")));
}

#[test]
fn quiet_deployment_holds_for_unsearched_files_but_not_for_rules_that_are_added() {
    let (fixture, receiver) = start();
    fixture.ok("corpus set files --read-budget 1%");
    let output = fixture.command("rules query needle.yar").output().unwrap();
    assert_eq!(output.status.code(), Some(4));
    for part in ["unknown; 0 of 0 files matched", "3 files held by the read budget", "dragnet rules approve needle"] {
        assert!(stderr(&output).contains(part), "{part}: {}", stderr(&output));
    }
    fixture.ok("rules query deploy needle --existing quiet");
    fixture.ok("hunt rescan needle");
    fixture.push("needle", &[NEEDLE, THREAD]);
    fixture.ok("rules approve needle");
    fixture.wait_scanned(3);
    fixture.wait_receipt("hook", [3, 0, 0, 0]);
    assert_eq!((alerted(&receiver), fixture.finding_ids("").len()), (fixture.finding_ids("--rule thread"), 6));
}
