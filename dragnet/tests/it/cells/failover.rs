//! Moves a tenant back and forth during a hunt, while leaders and controllers are killed.

use super::{hunt::Hunt, site::Site};
use crate::cluster::{stderr, stdout};

/// Waits until the tenant's move has ended, and returns whether it completed.
fn await_end(site: &Site, tenant: &str) -> bool {
    site.wait_for("the move ends", || match site.tenant(tenant)["move"]["stage"].as_str() {
        Some("completed") => Some(true),
        Some("aborted") => Some(false),
        _ => None,
    })
}

#[test]
fn moves_with_killed_leaders_lose_and_duplicate_nothing() {
    let mut site = Site::start(3, "", "");
    let neighbour = Hunt::start(&site, "blue", "b", 20);
    let batch_files = testkit::budget(30, 100);
    let mut hunt = Hunt::start(&site, "red", "a", 3 * batch_files);

    // Cell a's leader is killed during the copy, and cell b's leader around the cut-over. Moving in both directions
    // tests each case for both the source and the target.
    for (to, controller, new_rule) in [("b", "controller-1", "needle1"), ("a", "controller-2", "needle33")] {
        let [first, second] = ["a", "b"].map(|cell| site.leader(cell));
        site.objects(&["tenant", "move", "red", "--to", to, "--hold", "--no-wait"]);
        site.wait_for("the move starts", || (site.tenant("red")["move"]["stage"] != "waiting").then_some(()));
        site.kill(&first);
        hunt.add_files(&site, batch_files);
        site.wait_for("the move is held", || (site.tenant("red")["move"]["stage"] == "held").then_some(()));

        hunt.add_rule(&site, new_rule); // every segment is pending during the cut-over
        hunt.add_files(&site, batch_files);
        site.objects(&["tenant", "move", "red", "--to", to, "--no-wait"]);
        site.wait_for("the move is released", || (site.tenant("red")["move"]["stage"] != "held").then_some(()));
        site.kill(&second);
        site.kill(controller);

        // An election can outlast the write fence, which aborts the move.
        if !await_end(&site, "red") {
            site.wait_for("a move completes", || {
                site.run(&["tenant", "move", "red", "--to", to]).status.success().then_some(())
            });
        }
        assert_eq!(site.tenant("red")["cell"], to);
        site.restart_killed();
    }

    hunt.assert_complete(&site);
    neighbour.assert_complete(&site);
    for cell in ["a", "b"] {
        let checked = site.run_in(cell, &["cluster", "check"]);
        assert!(checked.status.success(), "{}{}", stdout(&checked), stderr(&checked));
    }
}
