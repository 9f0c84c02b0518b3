//! Tests the warning that no destination would receive the findings of a pushed rule.

use serde_json::{Value, json};

use super::{Fixture, NEEDLE, THREAD, receiver::Receiver};
use crate::cluster::stderr;

#[test]
fn push_names_the_rules_that_no_destination_selects() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.write("words.yar", &[NEEDLE, THREAD].join("\n"));
    let push = || stderr(&fixture.command("rules push words.yar").output().unwrap());
    assert_eq!(
        push(),
        "note: there is no alert destination, so findings are not sent anywhere; see `dragnet alerts add --help`\n"
    );
    assert_eq!(push(), "");

    fixture.ok(&format!("alerts add hook --url {}/hook --min-severity high", receiver.origin()));
    let message = "no alert destination would receive the findings of 1 rule: thread";
    assert_eq!(push(), format!("warning: {message}; see `dragnet alerts list`\n"));
    let unrouted = || fixture.objects("rules push words.yar").remove(0)["unrouted"].take();
    assert_eq!(unrouted(), json!({"has_destinations": true, "rule_count": 1, "rules": ["thread"], "message": message}));

    fixture.ok("rules severity words thread critical --reason confirmed");
    assert_eq!((push().as_str(), unrouted()), ("", Value::Null));
    fixture.ok("alerts pause hook");
    assert!(push().contains("2 rules: needle, thread; destination hook is paused or not approved"));
}
