//! Tests which versions a server serves when it has an owner.

use std::fs;

use dataset::VersionId;
use kv_admin::{ErrorCode, State};
use serde_json::json;
use testkit::http;

use super::{
    fixture::Fixture,
    owner::{rejection, serve},
    sidecar::manager,
};

pub(super) fn two_versions() -> (Fixture, VersionId, VersionId) {
    let (fixture, first) = Fixture::with_first_version();
    let second = fixture.build("v2");
    (fixture, first, second)
}

#[test]
fn server_without_a_desired_state_reports_the_announcement_and_serves_nothing() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.owned_server("kv-0", &[]);
    let status = server.wait_until_awaiting_owner();
    assert!(status.observed.owned && status.report.announcement.lineage.is_some());
    assert_eq!((status.report.announcement.announced, status.report.counters.downloads), (Some(first), 0));

    fixture.write_desired(&serve("a", 1, first));
    server.wait_for_tag("v1");
    assert_eq!(http::get(&server.admin, "/readyz").unwrap().0, 200);
}

#[test]
fn new_server_never_serves_a_rejected_version_while_its_owner_is_down() {
    let (fixture, first, rejected) = two_versions();
    fixture.write_desired(&serve("a", 3, first));
    let mut server = fixture.owned_server("kv-0", &[]);
    let status = server.wait_for("the server is idle", |status| status.report.state == State::Serving);
    assert_eq!(status.report.announcement.announced, Some(rejected));
    assert_eq!((status.observed.serving, status.switches), (Some(first), 1));
    assert_eq!(fixture.local(), [first.to_string()]);
}

#[test]
fn replaced_canary_does_not_resume_its_version() {
    let (fixture, first, second) = two_versions();
    let servers = json!({ "canary": { "serve": second } });
    fixture.write_desired(&json!({ "owner": "a", "generation": 1, "serve": first, "servers": servers }));
    fixture.owned_server("canary", &[]).wait_for_tag("v2");

    // Only the canary's version is on the disk.
    let mut server = fixture.owned_server("replacement", &[]);
    let status = server.wait_for("a version is served", |status| status.is_served());
    assert_eq!((status.observed.serving, status.switches), (Some(first), 1));
}

#[test]
fn restart_without_storage_or_a_current_file_serves_the_persisted_version() {
    let (fixture, first, second) = two_versions();
    fixture.write_desired(&serve("a", 1, second));
    let mut server = fixture.owned_server("kv-0", &[]);
    server.wait_for_tag("v2");
    server.push(&serve("a", 2, first));
    server.wait_for_tag("v1");
    drop(server);

    fixture.remove_storage();
    fixture.owned_server("kv-0", &[]).wait_for_tag("v1");
    fs::remove_file(fixture.desired_file()).unwrap();
    fixture.owned_server("kv-0", &[]).wait_for_tag("v1");
}

#[test]
fn owner_rolls_back_despite_a_pin_in_storage() {
    let (fixture, first, second) = two_versions();
    fixture.block_on(fixture.repository.pin(second)).unwrap();
    let mut desired = serve("a", 1, first);
    desired.selection.prepare = Some(second);
    fixture.write_desired(&desired);
    let mut server = fixture.owned_server("kv-0", &[]);
    let status = server.wait_for("the next version is ready", |status| status.report.ready == Some(second));
    assert_eq!((status.observed.serving, status.report.announcement.pinned), (Some(first), Some(second)));

    assert_eq!(server.push(&serve("a", 2, second)).observed.serving, Some(second));
    for path in ["/datasets/facts/switch", "/datasets/facts/rollback"] {
        assert_eq!(rejection(http::request(&server.admin, "POST", path, "")), (409, ErrorCode::Owned));
    }
    assert_eq!(server.push(&serve("a", 3, first)).observed.serving, Some(first));
    server.wait_for_tag("v1");
}

#[test]
fn missing_version_has_an_error_code_and_is_retried_when_selected_again() {
    let (fixture, first, second) = two_versions();
    let (manifest, moved) = (fixture.stored(second, "manifest.json"), fixture.dir.path().join("moved"));
    fs::rename(&manifest, &moved).unwrap();
    let mut server = fixture.owned_server("kv-0", &["--retry-backoff", "1h"]);
    server.push(&serve("a", 1, second));
    let status = server.wait_for("the version failed", |status| status.failure_of(second).is_some());
    assert_eq!(status.failure_of(second).unwrap().code, Some(ErrorCode::VersionNotFound));
    let unchanged = server.push(&serve("a", 2, second));
    assert_eq!(unchanged.observed.desired_at_ms, status.observed.desired_at_ms);

    fs::rename(&moved, &manifest).unwrap();
    server.push(&serve("a", 3, first));
    server.wait_for_tag("v1");
    assert_eq!(server.push(&serve("a", 4, second)).failure_of(second), None);
    server.wait_for_tag("v2");
}

#[test]
fn corrupt_announcement_does_not_block_the_owner() {
    let (fixture, first) = Fixture::with_first_version();
    fs::write(fixture.storage().join("announced.json"), "{").unwrap();
    fixture.write_desired(&serve("a", 1, first));
    fixture.owned_server("kv-0", &[]).wait_for_tag("v1");
}

#[test]
fn sidecar_obeys_the_owner_of_its_server() {
    let (fixture, first, second) = two_versions();
    fixture.write_desired(&serve("a", 1, first));
    let mut server = fixture.owned_server("kv-0", &["--manager", "sidecar"]);
    let mut sidecar = manager(&fixture, &server, &[]);
    server.wait_for_tag("v1");
    server.push(&serve("a", 2, second));
    server.wait_for_tag("v2");

    // Rollback and restart work without the manager.
    sidecar.kill();
    assert_eq!(server.push(&serve("a", 3, first)).observed.serving, Some(first));
    let outdated = json!({ "do": "switch", "version": second }).to_string();
    let response = http::request(&server.admin, "POST", "/datasets/facts/manage", &outdated);
    assert_eq!(rejection(response), (409, ErrorCode::NotDesired));
    drop(server);
    assert_eq!(fixture.owned_server("kv-0", &["--manager", "sidecar"]).tag("key-1").unwrap(), "v1");
}

/// The fixture is the state that a released version of the server persisted. In it, dataset version 3 had failed, and
/// the server was then rolled back from version 2 to 1.
#[test]
fn state_of_a_release_opens_with_and_without_an_owner() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    let second = fixture.build("v2");
    server.wait_for_tag("v2");
    drop(server);
    fixture.remove_storage();
    let restore_state = || {
        for file in ["serving.json", "announced.json"] {
            let stored = testkit::package_path("testdata/d835f32").join(file);
            fs::copy(stored, fixture.data_dir().join("facts").join(file)).unwrap();
        }
    };

    restore_state();
    let status = fixture.server(&[]).wait_for("the server is idle", |status| status.report.state == State::Serving);
    assert_eq!((status.observed.serving, status.observed.rolled_back), (Some(first), [second].into()));
    assert_eq!((status.observed.order.unwrap().version, status.report.announcement.epoch), (first, 3));

    restore_state();
    let mut server = fixture.owned_server("kv-0", &[]);
    let status = server.wait_for("the server is idle", |status| status.report.state == State::AwaitingOwner);
    assert_eq!((status.observed.serving, status.observed.last_served), (None, Some(first)));
    server.push(&serve("a", 1, second));
    server.wait_for_tag("v2");
    drop(server);

    let status = fixture.server(&["--switch=when-told"]).wait_for("a version is served", |status| status.is_served());
    assert_eq!(status.observed.serving, Some(second), "the owner's selection replaced the earlier rollback");
}

#[test]
fn server_that_loses_its_owner_keeps_its_version_and_accepts_switches() {
    let (fixture, first, second) = two_versions();
    fixture.write_desired(&serve("a", 1, first));
    fixture.owned_server("kv-0", &[]).wait_for_tag("v1");

    let mut server = fixture.server(&["--switch=when-told"]);
    let status = server.wait_for("the next version is ready", |status| status.report.ready == Some(second));
    assert_eq!((status.observed.serving, status.observed.owned, status.observed.desired), (Some(first), false, None));
    assert_eq!(rejection(server.try_push(&serve("a", 2, second))), (409, ErrorCode::NotOwned));
    assert_eq!(server.post("/datasets/facts/switch", "{}").0, 200);
    server.wait_for_tag("v2");
}
