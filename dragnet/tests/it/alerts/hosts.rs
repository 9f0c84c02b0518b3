//! Tests the hosts in alerts.

use super::{Fixture, NEEDLE, receiver::Receiver};

#[test]
fn alerts_name_the_hosts_of_findings_and_unscanned_files() {
    let (fixture, receiver) = (Fixture::start(), Receiver::start());
    fixture.ok("corpus set files --host-pattern {host}");
    fixture.push("words", &[NEEDLE]);
    fixture.ok(&format!("alerts add hook --url {}/hook --unscanned", receiver.origin()));
    fixture.add_files("ws-1", 1, "needle");
    fixture.add_files("ws-2", 1, &"large ".repeat(200));
    fixture.wait_receipt("hook", [2, 0, 0, 0]);
    assert_eq!(Vec::from_iter(receiver.values("/hook", "/data/host")), ["ws-1", "ws-2"]);
}
