//! Holds, aborts and releases a move, and isolates a large tenant automatically.

use super::{hunt::Hunt, site::Site};
use crate::cluster::stderr;

/// Returns whether a cell accepts a write of the tenant `red`.
fn accepts_writes(site: &Site, cell: &str) -> bool {
    let output = site.run_in(cell, &["corpus", "add", "files", "red", "--list-every", "1s", "--tenant", "red"]);
    assert!(output.status.success() || stderr(&output).contains("red"), "{}", stderr(&output));
    output.status.success()
}

#[test]
fn held_move_keeps_serving_and_can_be_aborted_or_released() {
    let site = Site::start(1, "", "");
    let mut hunt = Hunt::start(&site, "red", "a", 30);
    let stage_after = |args: &[&str]| {
        let printed = site.objects(&[&["tenant", "move", "red"], args].concat());
        printed.last().unwrap()["stage"].as_str().unwrap().to_owned()
    };

    assert_eq!(stage_after(&["--to", "b", "--hold"]), "held");
    hunt.add_files(&site, 10);
    hunt.assert_complete(&site);
    assert_eq!(site.tenant("red")["cell"], "a");

    assert_eq!(stage_after(&["--abort"]), "aborted");
    assert_eq!(site.tenant("red")["cell"], "a");
    hunt.add_rule(&site, "needle1");

    assert_eq!(stage_after(&["--to", "b", "--hold"]), "held");
    hunt.add_files(&site, 10);
    assert_eq!(stage_after(&["--to", "b"]), "completed");
    assert_eq!(["a", "b"].map(|cell| accepts_writes(&site, cell)), [false, true]);
    hunt.assert_complete(&site);
}

#[test]
fn large_tenant_moves_to_the_spare_cell() {
    let site = Site::start(1, "isolate_above_files: 25\nisolate_after: 1s", "spare: true");
    let small = Hunt::start(&site, "blue", "a", 10);
    let large = Hunt::start(&site, "red", "a", 40);

    site.wait_for("red is isolated", || (site.tenant("red")["cell"] == "b").then_some(()));

    let listed = site.objects(&["tenant", "list"]);
    let spare = listed.iter().map(|object| &object["cell"]).find(|cell| cell["name"] == "b").unwrap();
    assert_eq!(spare["kind"], "dedicated");
    large.assert_complete(&site);
    small.assert_complete(&site);
    assert_eq!(site.tenant("blue")["cell"], "a");
}
