//! Tests that a gate that holds files says why, and stops saying so once the cause is gone.

use std::fs;

use serde_json::json;

use super::{Fixture, NEEDLE};
use crate::cluster::eventually;

#[track_caller]
fn wait_for_problems(fixture: &Fixture, expected: &[&str]) {
    eventually(&format!("the gate's problems are {expected:?}"), || {
        let problems = fixture.objects("corpus show files").remove(0)["gate_problems"].take();
        if problems == json!(expected) { Ok(()) } else { Err(problems) }
    });
}

#[test]
fn problems_of_a_gate_appear_and_clear() {
    let fixture = Fixture::start();
    fixture.add_files("old", 4, "hay");
    fixture.ok("corpus set files --gating-ruleset gate --read-budget 1%");
    let missing = "gating ruleset gate does not exist";
    assert!(fixture.ok("corpus show files").contains(&format!("holding      {missing}")));
    let line = format!("corpus files is holding files: {missing} (see `dragnet corpus show files`)");
    eventually("the gate needs attention", || fixture.ok("status").contains(&line));

    eventually("the files are listed", || fixture.objects("corpus show files")[0]["files"] == 4);
    fixture.push("gate", &[NEEDLE]);
    wait_for_problems(&fixture, &["gating ruleset gate has rules that a read budget holds"]);
    fixture.ok("rules approve gate");
    fixture.ok("corpus set files --read-budget none");
    fixture.wait_scanned(4);
    wait_for_problems(&fixture, &[]);

    for (change, undo, problem) in [
        ("rules pause gate", "rules resume gate", "is paused"),
        ("rules disable gate needle --reason test", "rules enable gate needle", "has only disabled or private rules"),
    ] {
        fixture.ok(change);
        wait_for_problems(&fixture, &[&format!("gating ruleset gate {problem}")]);
        fixture.ok(undo);
        wait_for_problems(&fixture, &[]);
    }

    let [root, moved] = ["files", "moved"].map(|name| fixture.cluster.dir.path().join(name));
    fs::rename(&root, &moved).unwrap();
    wait_for_problems(&fixture, &["the last listing failed"]);
    fs::rename(moved, root).unwrap();
    wait_for_problems(&fixture, &[]);
}
