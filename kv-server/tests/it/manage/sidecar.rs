//! Tests the version lifecycle with `kv-server manage` as a sidecar.

use std::process::Command;

use testkit::{Process, http};

use super::fixture::{Fixture, Server};

pub(super) fn manager(fixture: &Fixture, server: &Server, extra: &[&str]) -> Process {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kv-server"));
    command.args(["manage", "--server", &format!("http://{}", server.admin), "--dataset", &fixture.url, "--data-dir"]);
    command.arg(fixture.data_dir()).args(["--poll-interval", "50ms", "--disk-reserve", "1"]).args(extra);
    Process::spawn(&mut command)
}

#[test]
fn sidecar_delivers_versions_and_the_server_works_without_it() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&["--manager", "sidecar"]);
    assert!(server.redis(&["GET", "key-1"]).unwrap_err().starts_with("-LOADING"));
    let mut sidecar = manager(&fixture, &server, &[]);
    server.wait_for_tag("v1");
    let second = fixture.build("v2");
    server.wait_for_tag("v2");
    let status = server.wait_for_status("the manager is idle", |status| {
        status["state"] == "serving" && status["serving"] == second.to_string()
    });
    assert_eq!(status["announced"], second.to_string());
    assert!(
        server.metric("downloaded_bytes_total", "dataset=\"facts\"") > 0.0,
        "the server exports the manager's counters"
    );

    // Rollback and restart work without the manager.
    sidecar.kill();
    let (code, status) = server.post("/datasets/facts/rollback", "");
    assert_eq!((code, &status["serving"]), (200, &first.to_string().into()));
    drop(server);
    let mut server = fixture.server(&["--manager", "sidecar"]);
    server.wait_for_tag("v1");

    let mut sidecar = manager(&fixture, &server, &[]);
    server.wait_for_status("the manager is back", |status| status["state"] == "serving");
    assert_eq!(server.tag("key-1").unwrap(), "v1", "the manager respects the rollback");
    fixture.build("v3");
    server.wait_for_tag("v3");
    sidecar.kill();
}

#[test]
fn overrides_use_the_last_announcement_while_the_sidecar_is_down() {
    let (fixture, first) = Fixture::with_first_version();
    let mut server = fixture.server(&["--manager", "sidecar"]);
    let mut sidecar = manager(&fixture, &server, &[]);
    server.wait_for_tag("v1");
    let second = fixture.build("v2");
    server.wait_for_tag("v2");
    server.wait_for_status("the manager is idle", |status| {
        status["state"] == "serving" && status["serving"] == second.to_string()
    });
    sidecar.kill();
    drop(server);

    let mut server = fixture.server(&["--manager", "sidecar"]);
    let (code, status) = server.post("/datasets/facts/switch", &format!("{{\"version\":\"{first}\"}}"));
    assert_eq!((code, &status["order"]["epoch"]), (200, &2.into()));
    let mut sidecar = manager(&fixture, &server, &[]);
    server.wait_for_status("the manager is back", |status| {
        status["announcement_read_at_ms"].is_number() && status["state"] == "serving"
    });
    assert_eq!(server.tag("key-1").unwrap(), "v1");

    fixture.block_on(fixture.repository.pin(first)).unwrap();
    server.wait_for_status("the pin is reported", |status| status["pinned"] == first.to_string());
    sidecar.kill();
    drop(server);
    let server = fixture.server(&["--manager", "sidecar"]);
    let (code, refused) = server.post("/datasets/facts/switch", &format!("{{\"version\":\"{second}\"}}"));
    assert_eq!(code, 409, "{refused}");
}

#[test]
fn only_one_sidecar_runs_and_it_outlives_its_server() {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&["--manager", "sidecar"]);
    let mut sidecar = manager(&fixture, &server, &[]);
    server.wait_for_tag("v1");
    let mut second = manager(&fixture, &server, &[]);
    assert_eq!(second.wait().code(), Some(1));
    assert!(second.log().contains("another manager uses"), "{}", second.log());

    server.process.kill();
    fixture.build("v2");
    assert!(sidecar.try_wait().is_none(), "the manager outlives its server");
}

/// Returns a server that serves the first version and has no manager, plus a second version of about 40 MB.
fn between_versions() -> (Fixture, Server, dataset::VersionId) {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&["--manager", "sidecar"]);
    let mut sidecar = manager(&fixture, &server, &[]);
    server.wait_for_tag("v1");
    server.wait_for_status("the manager is idle", |status| status["state"] == "serving");
    sidecar.kill();
    let second = fixture.build_with("v2", 2, 200_000, true);
    (fixture, server, second)
}

/// Runs a manager until the second version is served, and returns the bytes that it fetched.
fn finish_update(fixture: &Fixture, server: &mut Server, second: dataset::VersionId) -> u64 {
    assert_eq!(server.tag("key-1").unwrap(), "v1");
    assert!(!fixture.local().contains(&second.to_string()));
    let _sidecar = manager(fixture, server, &[]);
    server.wait_for_tag("v2");
    let status = server.wait_for_status("the manager is idle", |status| {
        status["state"] == "serving" && status["serving"] == second.to_string()
    });
    status["counters"]["downloaded_bytes"].as_u64().unwrap()
}

#[test]
fn killed_sidecar_resumes_its_download() {
    let (fixture, mut server, second) = between_versions();
    let mut sidecar = manager(&fixture, &server, &["--download-rate", "16MiB"]);
    let bytes = |status: &serde_json::Value| status["progress"]["bytes"].as_u64().unwrap_or_default();
    let status = server.wait_for_status("part of the version is downloaded", |status| bytes(status) > 10 << 20);
    sidecar.kill();
    let total = fixture.manifest(second).file_bytes();
    let fetched = finish_update(&fixture, &mut server, second);
    assert!(fetched + bytes(&status) <= total, "{fetched} of {total} bytes were fetched after the restart: {status}");
}

#[test]
fn sidecar_killed_during_verification_does_not_download_again() {
    let (fixture, mut server, second) = between_versions();
    let mut sidecar = manager(&fixture, &server, &["--prepare-rate", "100kB", "--download-rate", "1GiB"]);
    server.wait_for_status("verification is running", |status| status["state"] == "verifying");
    sidecar.kill();
    assert_eq!(finish_update(&fixture, &mut server, second), 0);
}

#[test]
fn version_stays_verified_if_the_server_is_killed_while_opening_it() {
    let (fixture, mut server, second) = between_versions();
    let mut sidecar = manager(&fixture, &server, &["--prepare-rate", "16MiB", "--download-rate", "1GiB"]);
    server.wait_for_status("the version is being opened", |status| {
        status["state"] == "opening" && status["version"] == second.to_string()
    });
    server.process.kill();
    let dir = fixture.data_dir().join("facts");
    sidecar.wait_until("the manager has recorded the failure", || {
        std::fs::read_to_string(dir.join("announced.json")).unwrap().contains("the server is unreachable")
    });
    assert!(dir.join(format!("{second}/verified.json")).is_file());
}

#[test]
fn sidecar_uses_a_rotated_token() {
    let (fixture, _) = Fixture::with_first_version();
    let file = fixture.dir.path().join("token");
    std::fs::write(&file, "a-secret-of-24-characters\n").unwrap();
    let token = file.to_str().unwrap();
    let mut server = fixture.server(&["--manager", "sidecar", "--admin-token-file", token]);
    let _sidecar = manager(&fixture, &server, &["--admin-token-file", token]);
    server.wait_for_tag("v1");

    std::fs::write(&file, "another-secret-of-30-characters\n").unwrap();
    let call = |token: &str| {
        let header = format!("Authorization: Bearer {token}\r\n");
        http::request_with(&server.admin, "GET", "/datasets/facts", "", &header).unwrap().0
    };
    assert_eq!(call("another-secret-of-30-characters"), 200);
    assert_eq!(call("a-secret-of-24-characters"), 401);
    fixture.build("v2");
    server.wait_for_tag("v2");
}
