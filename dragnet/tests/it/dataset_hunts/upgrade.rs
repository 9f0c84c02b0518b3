//! Tests an upgrade from a release that recorded no dataset values.

use super::{
    FIRST_FINDINGS, PROGRAMS, SECOND_VERSION, UNKNOWN,
    fixture::{Expected, Fixture, row, sha256},
};
use crate::cluster::{PROGRAM, previous_program};

/// Publishes a version whose values set `known_good`, because earlier releases have no roles.
fn publish(fixture: &mut Fixture, contents: [&str; 2]) -> String {
    let mut rows = contents.map(|content| row(&sha256(content)));
    for row in &mut rows {
        row["known_good"] = true.into();
    }
    fixture.publish_rows("known", rows.into())
}

#[test]
#[ignore = "needs an earlier release; run by `cargo xtask upgrade`"]
fn upgrade_reads_no_file_and_sends_no_alert() {
    let mut fixture = Fixture::new(&PROGRAMS);
    let first = publish(&mut fixture, ["MZ kept", "MZ withdrawn"]);
    fixture.up(&previous_program());
    fixture.add_corpus("--dataset known");
    fixture.push(UNKNOWN);
    fixture.expect_first_scan(FIRST_FINDINGS);
    let alerts = fixture.receiver.ids();

    assert!(fixture.cluster.stop().success());
    fixture.up(PROGRAM);
    fixture.wait_for_version("known", &first);
    fixture.expect(&Expected { findings: FIRST_FINDINGS, ..Expected::default() });
    assert_eq!(fixture.receiver.ids(), alerts);
    let receipt = fixture.ok("receipt team");
    assert!(receipt.contains("hunt rescan"), "{receipt}");

    // The upgrade has recorded the values, so the first change reads no more than any later one.
    let second = publish(&mut fixture, ["MZ approved", "MZ kept"]);
    fixture.wait_for_version("known", &second);
    fixture.expect(&SECOND_VERSION);
}
