//! Tests the verdicts and events of a file that a curator releases.

use std::{fs, process::Command};

use serde_json::{Value, json};
use types::Digest;

use super::{Fixture, NEEDLE, verdicts::history};

/// Stores an encrypted archive under the key `a.zip`, and returns its hash.
fn upload(fixture: &Fixture, content: &str) -> Digest {
    let dir = fixture.cluster.dir.path();
    fixture.write("payslip", content);
    assert!(
        Command::new("zip").args(["-qP", "secret", "a.zip", "payslip"]).current_dir(dir).status().unwrap().success()
    );
    let sha256 = Digest::of(&fs::read(dir.join("a.zip")).unwrap());
    fs::rename(dir.join("a.zip"), dir.join("files/a.zip")).unwrap();
    sha256
}

#[test]
fn release_covers_one_content_until_it_is_withdrawn_or_matched() {
    let fixture = Fixture::start();
    let receiver = fixture.gate();
    let mut events = 0;
    let mut expect = |sha256: Digest, verdict: &str| {
        events += 1;
        fixture.wait_receipt("app", [events, 0, 0, 0]);
        assert_eq!(fixture.verdict(&format!("a.zip --sha256 {sha256}")), verdict);
    };
    fixture.push("gate", &[NEEDLE]);
    let first = upload(&fixture, "January");
    expect(first, "incomplete");

    let release =
        |sha256: Digest| fixture.ok(&format!("corpus release files a.zip --sha256 {sha256} --reason payroll"));
    release(first);
    expect(first, "clean");
    let answer = fixture.objects("verdict files a.zip").remove(0);
    assert_eq!(json!([answer["released"], answer["causes"]]), json!([true, []]));
    assert!(answer["reasons"].to_string().contains("despite an incomplete scan: encrypted"), "{answer}");

    let second = upload(&fixture, "February");
    expect(second, "incomplete");
    release(second);
    expect(second, "clean");
    fixture.ok(&format!("corpus release files --sha256 {second} --withdraw"));
    expect(second, "incomplete");
    release(second);
    expect(second, "clean");
    fixture.push("gate", &[NEEDLE, r#"rule name { strings: $a = "payslip" condition: $a }"#]);
    expect(second, "matched");

    assert_eq!(history(&receiver, "a.zip"), "incomplete encrypted clean ".repeat(3) + "matched encrypted");
    for event in receiver.alerts("/app") {
        assert_eq!(event["data"]["released"] == true, event["data"]["verdict"] == "clean", "{event}");
    }
    withdrawal_of_a_lost_release_is_recorded_after_the_backup(&fixture, second);
}

fn withdrawal_of_a_lost_release_is_recorded_after_the_backup(fixture: &Fixture, sha256: Digest) {
    let backup = fixture.ok(&format!("cluster backup --to file://{}/backups", fixture.cluster.dir.path().display()));
    let backup_index: u64 = backup.split_whitespace().next_back().unwrap().replace(',', "").parse().unwrap();
    fixture.ok("corpus set files --no-gating-rulesets");
    fixture.ok("corpus set files --gating-ruleset gate");
    assert!(fixture.ok(&format!("corpus release files --sha256 {sha256} --withdraw")).contains("has no release"));

    let records = fs::read_dir(fixture.cluster.data().join("objects/revocations/default")).unwrap();
    let records: Vec<Value> =
        records.map(|it| serde_json::from_slice(&fs::read(it.unwrap().path()).unwrap()).unwrap()).collect();
    assert!(records.iter().any(|it| it["index"].as_u64().unwrap() > backup_index), "{records:?}");
}
