//! Tests a disk that is full before or during a download.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
};

use super::fixture::{Fixture, Server};

/// A small, dedicated file system. Mounting requires root; without it, these tests are skipped, or fail in CI.
struct SmallDisk(PathBuf);

impl SmallDisk {
    fn mount(at: &Path, bytes: u64) -> Option<Self> {
        fs::create_dir_all(at).unwrap();
        let size = format!("size={bytes}");
        let mounted = Command::new("mount").args(["-t", "tmpfs", "-o", &size, "tmpfs"]).arg(at).output();
        match mounted {
            Ok(output) if output.status.success() => Some(Self(at.to_owned())),
            refused => {
                testkit::skip(format!("mounting a tmpfs needs root: {refused:?}"));
                None
            }
        }
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[test]
#[ignore = "needs root to mount a tmpfs; run by `make e2e`"]
fn version_that_does_not_fit_is_not_downloaded() {
    let (fixture, first) = Fixture::with_first_version();
    let Some(_disk) = SmallDisk::mount(&fixture.data_dir(), 8 << 20) else { return };
    let mut server = fixture.server(&["--retry-backoff", "1h"]);
    server.wait_for_tag("v1");
    let second = fixture.build_large("v2");
    let status = server.wait_for_status("the error is reported", |status| status["last_error"]["kind"] == "no_space");
    assert_eq!(
        (&status["serving"], &status["last_error"]["version"]),
        (&first.to_string().into(), &second.to_string().into())
    );
    let error = status["last_error"]["error"].as_str().unwrap();
    assert!(error.contains("free up space") && error.contains(fixture.data_dir().to_str().unwrap()), "{error}");
    assert_eq!(server.metric("downloaded_bytes_total", "dataset=\"facts\""), downloaded(&fixture, first));
    assert_eq!(server.metric("failures_total", "dataset=\"facts\",kind=\"no_space\""), 1.0);
    assert_eq!(server.tag("key-9").unwrap(), "v1");
}

fn downloaded(fixture: &Fixture, version: dataset::VersionId) -> f64 {
    fixture.manifest(version).file_bytes() as f64
}

#[test]
#[ignore = "needs root to mount a tmpfs; run by `make e2e`"]
fn full_disk_during_a_download_keeps_the_old_version_in_service() {
    let (fixture, first) = Fixture::with_first_version();
    let Some(_disk) = SmallDisk::mount(&fixture.data_dir(), 24 << 20) else { return };
    // Use a long backoff, so that the test sees the first error. The retry would replace it with an error from the free
    // space check.
    let slow = ["--retry-backoff", "10s", "--download-rate", "2MiB"];
    let mut server = fixture.server(&slow);
    server.wait_for_tag("v1");
    let second = fixture.build_large("v2");
    // Bytes on disk show that the free space check has already passed.
    server.wait_for_status("the download has started", |status| status["progress"]["bytes"].as_u64() > Some(0));

    // Another process fills the disk.
    let hog = fixture.data_dir().join("hog");
    let file = File::create(&hog).unwrap();
    let mut chunk = 16 << 20;
    let mut taken = 0;
    while chunk >= 4096 {
        match rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), taken, chunk) {
            Ok(()) => taken += chunk,
            Err(_) => chunk /= 2,
        }
    }
    let status = server
        .wait_for_status("the download fails with a full disk", |status| status["last_error"]["kind"] == "no_space");
    assert_eq!(status["serving"], first.to_string());
    let error = &status["last_error"];
    let text = error["error"].as_str().unwrap();
    assert!(text.contains("No space left") && text.contains("at offset "), "{status}");
    let named = error["file"].as_str().unwrap();
    assert!(named.starts_with(fixture.data_dir().to_str().unwrap()) && error["offset"].is_u64(), "{status}");
    assert_eq!(server.tag("key-9").unwrap(), "v1");

    // A failed state file write does not block progress, and freeing space completes the update.
    drop(file);
    fs::remove_file(&hog).unwrap();
    server.wait_for_tag("v2");
    assert_eq!(server.status()["serving"], second.to_string());
    restart(server, &fixture);
}

/// Checks that files written while the disk was full do not prevent a restart.
fn restart(server: Server, fixture: &Fixture) {
    drop(server);
    let mut server = fixture.server(&[]);
    server.wait_for_tag("v2");
}
