//! Tests that liveness probes and shutdown keep working while the disk hangs.

use std::{
    os::fd::OwnedFd,
    path::{Path, PathBuf},
    process::Command,
};

use rustix::fs::{CWD, FileType, Mode, OFlags, mknodat, open};
use testkit::{Process, Signal, eventually, http};

use super::{
    fixture::{Client, Fixture, Server},
    sidecar::manager,
};

/// Creates a FIFO. Opening it for writing blocks until there is a reader, and vice versa.
fn pipe(path: &Path) {
    mknodat(CWD, path, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).unwrap();
}

/// Makes the next write of this state file hang.
fn hang(fixture: &Fixture, state_file: &str) -> PathBuf {
    let state_file = fixture.data_dir().join(format!("facts/{state_file}.new"));
    pipe(&state_file);
    state_file
}

/// Returns a server that has switched versions and is blocked writing its state file.
fn server_with_hung_disk() -> (Fixture, Server, PathBuf) {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v1");
    // Keys are served shortly before the state file is written.
    server.wait_for_status("the manager is idle", |status| status["state"] == "serving");
    let state_file = hang(&fixture, "serving.json");
    fixture.build("v2");
    server.wait_for_tag("v2");
    (fixture, server, state_file)
}

#[test]
fn hung_disk_does_not_block_liveness_reads_or_metrics() {
    let (_fixture, mut server, state_file) = server_with_hung_disk();
    for _ in 0..3 {
        assert_eq!(http::get(&server.admin, "/healthz").unwrap(), (200, "ok\n".to_owned()));
    }
    // Version metrics may be omitted, because the blocked switch holds their lock.
    let (status, text) = http::get(&server.admin, "/metrics").unwrap();
    assert_eq!(status, 200);
    assert!(text.contains("\ndragnet_kv_hits_total ") && text.ends_with("# EOF\n"), "{text}");
    // A status request blocks, but other requests do not.
    let mut blocked_client = Client::connect(&server.kv);
    blocked_client.send(&["KV.DATASETS"]).unwrap();
    assert!(server.redis(&["GET", "key-7"]).unwrap().starts_with("v2:"));
    assert_eq!(http::get(&server.admin, "/healthz").unwrap().0, 200);

    // Unblock the write, so that the pending requests complete.
    let _reader = std::fs::File::open(&state_file).unwrap();
    assert!(blocked_client.reply().unwrap().contains("facts"));
    server.process.wait_until("all metrics are back", || {
        http::get(&server.admin, "/metrics").is_some_and(|(_, text)| text.contains("dragnet_kv_dataset_up"))
    });
}

#[test]
fn server_with_a_hung_disk_exits_on_sigterm() {
    let (_fixture, mut server, _state_file) = server_with_hung_disk();
    assert_eq!(server.process.stop(Signal::TERM).code(), Some(0));
}

#[test]
fn sidecar_with_a_hung_disk_exits_on_sigterm() {
    let (fixture, _) = Fixture::with_first_version();
    let mut server = fixture.server(&["--manager", "sidecar"]);
    let mut sidecar = manager(&fixture, &server, &[]);
    server.wait_for_tag("v1");
    server.wait_for_status("the manager is idle", |status| status["state"] == "serving");
    let _state_file = hang(&fixture, "announced.json");
    fixture.build("v2");
    eventually("the manager starts saving the announcement", || {
        sidecar.log().matches("\"announcement changed\"").count() == 2
    });
    assert_eq!(sidecar.stop(Signal::TERM).code(), Some(0));
}

/// Waits until the process reads from a FIFO. The process stays blocked as long as the returned write end is open.
fn until_read(process: &mut Process, pipe: &Path) -> OwnedFd {
    // Opening fails until there is a reader.
    process.wait_until("the process opens the FIFO", || open(pipe, OFlags::WRONLY | OFlags::NONBLOCK, Mode::empty()))
}

/// Returns the command for a server on ephemeral ports.
fn server(source: &str, location: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_kv-server"));
    command.args(["--listen", "127.0.0.1:0", "--admin-listen", "127.0.0.1:0", source, location]);
    command
}

#[test]
fn server_blocked_opening_a_directory_exits_on_sigterm() {
    let dir = tempfile::tempdir().unwrap();
    let records = dir.path().join("records");
    std::fs::create_dir(&records).unwrap();
    let current = records.join("CURRENT"); // the first file that RocksDB reads
    pipe(&current);
    let mut server = Process::spawn(&mut server("--rocksdb", records.to_str().unwrap()));
    let _writer = until_read(&mut server, &current);
    assert_eq!(server.stop(Signal::TERM).code(), Some(0));
}

#[test]
fn server_blocked_reading_its_state_exits_on_sigterm() {
    let fixture = Fixture::new();
    let state_file = fixture.data_dir().join("facts/serving.json");
    std::fs::create_dir_all(state_file.parent().unwrap()).unwrap();
    pipe(&state_file);
    let mut command = server("--dataset", &fixture.url);
    command.arg("--data-dir").arg(fixture.data_dir());
    let mut server = Process::spawn(&mut command);
    let _writer = until_read(&mut server, &state_file);
    assert_eq!(server.stop(Signal::TERM).code(), Some(0));
}

#[test]
fn sidecar_blocked_reading_its_state_exits_on_sigterm() {
    let fixture = Fixture::new();
    let server = fixture.server(&["--manager", "sidecar"]);
    let state_file = fixture.data_dir().join("facts/announced.json");
    pipe(&state_file);
    let mut sidecar = manager(&fixture, &server, &[]);
    let _writer = until_read(&mut sidecar, &state_file);
    assert_eq!(sidecar.stop(Signal::TERM).code(), Some(0));
}
