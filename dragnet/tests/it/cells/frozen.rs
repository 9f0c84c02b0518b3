//! Tests that workers, clients and routers leave a frozen leader.

use std::fs;

use rustix::process::Signal;

use super::site::Site;
use crate::cluster::stdout;

#[test]
fn frozen_leader_is_left_before_the_workers_session_expires() {
    let site = Site::start(3, "", "");
    fs::create_dir(site.path("files")).unwrap();
    fs::write(site.path("rules.yar"), "rule every_file { condition: true }").unwrap();
    fs::write(site.path("files/first"), "1").unwrap();
    site.place("default", "a");
    site.objects(&["corpus", "add", "files", "files", "--list-every", "1s"]);
    site.objects(&["rules", "push", "rules.yar"]);
    site.objects(&["hunt", "watch", "--until-caught-up", "--timeout", "60s"]);
    let session = || {
        let status = stdout(&site.run(&["status", "--json"]));
        let status: serde_json::Value = serde_json::from_str(status.lines().next()?).ok()?;
        status["cluster"]["sessions"].as_array()?.iter().find(|it| it["worker"] == "a/worker-a")?["opened_at_ms"]
            .as_u64()
    };
    let before = site.wait_for("the worker has a session", session);

    site.signal(&site.leader("a"), Signal::STOP);
    fs::write(site.path("files/second"), "2").unwrap();

    // The frozen member bootstrapped the cell, so it is the first address that this client tries.
    site.wait_for("the new file is scanned", || {
        stdout(&site.run_in("a", &["findings"])).contains("second").then_some(())
    });
    assert_eq!(site.wait_for("the router finds the new leader", session), before);
}
