//! Tests for running out of disk space during a sort or a download. Each test re-executes itself in a mount namespace.

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

use dataset::{FetchError, FetchOptions, build::Build};

use crate::fixture::{Fixture, build_config, list_names, run};

const DISK: &str = "DRAGNET_TEST_SMALL_DISK";

/// Re-executes `test` in a mount namespace with a 4 MiB disk.
fn on_a_small_disk(test: &str) -> Option<PathBuf> {
    if let Some(disk) = env::var_os(DISK) {
        return Some(disk.into());
    }
    if !testkit::can_mount_or_skip() {
        return None;
    }
    let dir = tempfile::tempdir().unwrap();
    let script = format!("mount -t tmpfs -o size=4m tmpfs \"${DISK}\" && exec \"$0\" --exact \"$1\" --nocapture");
    let output = Command::new("unshare")
        .args(["-Urm", "sh", "-c", &script])
        .arg(env::current_exe().unwrap())
        .arg(test)
        .env(DISK, dir.path())
        .output()
        .unwrap();
    let printed = String::from_utf8_lossy(&output.stdout) + String::from_utf8_lossy(&output.stderr);
    // The child also succeeds if no test has this name.
    assert!(output.status.success() && printed.contains(" 1 passed"), "{test} failed on the small disk:\n{printed}");
    None
}

fn many_rows(fixture: &Fixture) -> PathBuf {
    let value = "v".repeat(1000);
    let rows: String = (0..40_000).map(|row| format!("{row},{value}\n")).collect();
    fixture.write("rows.csv", format!("key,value\n{rows}"))
}

fn is_empty(dir: &Path) -> bool {
    list_names(dir).is_empty()
}

#[tokio::test]
async fn build_on_a_full_disk_fails_and_cleans_up() {
    let Some(disk) = on_a_small_disk("disk::build_on_a_full_disk_fails_and_cleans_up") else { return };
    let fixture = Fixture::new();
    let source = many_rows(&fixture);
    // With minimum memory the sort fails. With more, writing the shard fails.
    for memory in [0, 512 << 20] {
        let build = Build { temp_dir: Some(disk.clone()), memory, ..build_config(&source) };
        let error = run(build, &fixture.repository).await.unwrap_err();
        assert!(error.is_full(), "{error:?}");
        assert!(is_empty(&disk) && fixture.dataset_files().is_empty());
    }
    // When the dataset's storage is full, no version or manifest is created.
    let repository = crate::fixture::open(&disk.join("facts"));
    let temp = Some(fixture.dir.path().to_owned());
    let error = run(Build { temp_dir: temp, ..build_config(&source) }, &repository).await.unwrap_err();
    assert!(error.is_full(), "{error:?}");
    assert!(repository.versions().await.unwrap().is_empty());
    assert!(is_empty(&disk.join("facts/versions")), "{:?}", list_names(&disk.join("facts/versions")));
}

#[tokio::test]
async fn download_to_a_full_disk_fails_and_cleans_up() {
    let Some(disk) = on_a_small_disk("disk::download_to_a_full_disk_fails_and_cleans_up") else { return };
    let fixture = Fixture::new();
    let source = many_rows(&fixture);
    let manifest = run(build_config(&source), &fixture.repository).await.unwrap().manifest;
    let dir = disk.join("data").join(manifest.version.to_string());
    let error = fixture.repository.fetch(&manifest, &[0], &dir, &FetchOptions::default()).await.unwrap_err();
    assert!(error.is_full() && error.is_retryable(), "{error:?}");
    assert!(matches!(&error, FetchError::Write { offset: Some(_), .. }), "{error:?}");
    assert!(error.to_string().contains("at offset "), "{error}");
    assert!(is_empty(&disk.join("data")), "{:?}", list_names(&disk.join("data")));
    fs::create_dir(&dir).unwrap(); // the space has been freed
}
