//! Tests files whose content or metadata changes, and files that patterns exclude.

use std::{
    fs::{self, File, Permissions},
    os::unix::fs::PermissionsExt as _,
};

use crate::{
    cluster::{Suspended, eventually},
    corpus_fixture::CorpusFixture,
};

/// Replaces a file's content and restores its modification time. No listing may run between these steps.
fn rewrite(fixture: &CorpusFixture, name: &str, content: &str) {
    let modified = fs::metadata(fixture.path(name)).unwrap().modified().unwrap();
    fixture.write(name, content);
    File::options().write(true).open(fixture.path(name)).unwrap().set_modified(modified).unwrap();
}

fn chmod(fixture: &CorpusFixture, name: &str) {
    fs::set_permissions(fixture.path(name), Permissions::from_mode(0o744)).unwrap();
}

fn with_three_files() -> CorpusFixture {
    let fixture = CorpusFixture::start();
    fixture.write("files/rewritten", "clean!");
    fixture.write("files/chmodded", "needle");
    fixture.write("files/untouched", "clean!");
    fixture
}

fn assert_only_the_rewritten_file_is_new(fixture: &CorpusFixture) {
    fixture.next_listing();
    fixture.catch_up();
    assert_eq!(fixture.counts("first"), [4, 2, 0]);
    assert_eq!(fixture.corpus()["gone_files"], 1);
    assert!(fixture.ok(&["findings"]).contains("files/rewritten"));
}

#[test]
fn rewrite_with_old_mtime_is_rescanned_and_chmod_is_not() {
    let fixture = with_three_files();
    let worker = fixture.worker("worker-a");
    fixture.list_every("100ms");
    fixture.hunt("first");
    fixture.next_listing();
    chmod(&fixture, "files/chmodded");
    let suspended = Suspended::new(worker.id());
    rewrite(&fixture, "files/rewritten", "needle");
    drop(suspended);
    assert_only_the_rewritten_file_is_new(&fixture);

    fixture.hunt("second");
    assert_eq!(fixture.counts("second"), [4, 2, 1], "the old entry has the same etag, and must not match too");
}

#[test]
fn segments_without_change_times_are_compared_by_content() {
    let fixture = with_three_files();
    let worker = fixture.worker("worker-a");
    fixture.list_every("100ms");
    fixture.hunt("first");
    drop(worker);
    fs::remove_dir_all(fixture.path("objects/ctimes")).unwrap(); // simulates storage from an older release
    chmod(&fixture, "files/chmodded");
    rewrite(&fixture, "files/rewritten", "needle");
    let _worker = fixture.worker("worker-b");
    assert_only_the_rewritten_file_is_new(&fixture);
}

#[test]
fn rewrite_is_noticed_even_if_another_ruleset_scans_the_file_first() {
    for are_hashes_lost in [false, true] {
        let fixture = with_three_files();
        let _worker = fixture.worker("worker-a");
        fixture.list_every("1h");
        fixture.hunt("first");
        if are_hashes_lost {
            fs::remove_dir_all(fixture.path("objects/hashes")).unwrap();
        }
        rewrite(&fixture, "files/rewritten", "needle");
        fixture.hunt("second");
        fixture.list_every("100ms");
        eventually("the first ruleset finds it", || fixture.counts("first") == [4, 2, 0]);
        let sha256 = types::Digest::of(b"needle").to_string();
        assert!(fixture.objects(&["findings", "--gone"]).iter().all(|file| file["sha256"] == *sha256));
    }
}

#[test]
fn file_touched_before_its_first_scan_is_stored_once() {
    let fixture = with_three_files();
    let worker = fixture.worker("worker-a");
    fixture.list_every("100ms");
    fixture.next_listing();
    chmod(&fixture, "files/chmodded");
    let suspended = Suspended::new(worker.id());
    rewrite(&fixture, "files/rewritten", "needle");
    drop(suspended);
    fixture.next_listing();
    fixture.hunt("first");
    fixture.next_listing();
    assert_eq!(fixture.counts("first"), [3, 2, 0]);
}

#[test]
fn file_scanned_late_gets_a_hash_for_change_detection() {
    let fixture = CorpusFixture::start();
    fixture.write("files/large", &"clean ".repeat(1_000));
    fixture.write("files/small", "clean");
    let _worker = fixture.worker("worker-a");
    fixture.ok(&["corpus", "add", "files", "files", "--list-every", "100ms", "--max-file-size", "1KiB"]);
    fixture.hunt("first");
    fixture.list_every("100ms");
    eventually("the large file is scanned", || fixture.objects(&["receipt"])[0]["clean"] == 2);
    chmod(&fixture, "files/large");
    fixture.next_listing();
    assert_eq!(fixture.counts("first"), [2, 0, 0]);
}

#[test]
fn corpus_shows_its_patterns_and_counts_excluded_files() {
    let fixture = CorpusFixture::start();
    for name in ["a.exe", "B.EXE", "tmp/c.exe"] {
        fixture.write(&format!("files/{name}"), "needle");
    }
    let _worker = fixture.worker("worker-a");
    fixture.ok(&[
        "corpus",
        "add",
        "files",
        "files",
        "--include",
        "**/*.exe",
        "--exclude",
        "tmp/**",
        "--list-every",
        "1h",
    ]);
    fixture.hunt("first");
    let excluded = "2 files filtered out by include and exclude patterns";
    let shown = fixture.ok(&["corpus", "show", "files"]);
    for line in [excluded, "include      **/*.exe", "exclude      tmp/**"] {
        assert!(shown.contains(line), "{shown}");
    }
    assert!(fixture.ok(&["receipt"]).contains(excluded));
    assert_eq!(
        (&fixture.corpus()["skipped"]["filtered"], &fixture.corpus()["exclude"][0]),
        (&2.into(), &"tmp/**".into())
    );
}

#[test]
fn limit_raised_while_a_hunt_had_ended_applies_when_it_resumes() {
    let fixture = CorpusFixture::start();
    fixture.write("files/large", &"needle ".repeat(200));
    let _worker = fixture.worker("worker-a");
    fixture.ok(&["corpus", "add", "files", "files", "--max-file-size", "1000"]);
    fixture.hunt("rules");
    assert_eq!(fixture.counts("rules"), [1, 0, 0]);
    fixture.ok(&["rules", "retire", "rules"]);
    fixture.ok(&["corpus", "add", "files", "files", "--max-file-size", "2000"]);
    fixture.hunt("rules");
    eventually("the file matches", || fixture.counts("rules") == [1, 1, 0]);
}
