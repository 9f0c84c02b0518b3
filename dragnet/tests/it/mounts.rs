//! Tests temporarily missing files and unmounted volumes.

use std::fs;

use testkit::can_mount_or_skip;

use crate::{
    cluster::{eventually, write_atomically},
    corpus_fixture::CorpusFixture,
};

fn with_needles(directory: &str, files: u32) -> CorpusFixture {
    let fixture = CorpusFixture::start();
    for number in 0..files {
        fixture.write(&format!("{directory}/{number}"), &format!("needle {number}"));
    }
    fixture
}

fn listing_error(fixture: &CorpusFixture) -> String {
    let mut error = None;
    eventually("a listing fails", || {
        error = fixture.corpus()["listing_error"].as_str().map(str::to_owned);
        error.is_some()
    });
    error.unwrap()
}

#[test]
fn directory_missing_during_a_hunt_is_scanned_once_when_it_returns() {
    let fixture = with_needles("files/share", 3);
    let _worker = fixture.worker("worker-a");
    fixture.list_every("1h");
    eventually("the first listing", || !fixture.corpus()["last_listed_at_ms"].is_null());
    fixture.rename("files/share", "away");
    fixture.hunt("first");
    assert_eq!(fixture.corpus()["gone_files"], 3, "an early listing should confirm the loss");

    fixture.rename("away", "files/share");
    fixture.list_every("100ms");
    fixture.next_listing();
    fixture.hunt("second");
    assert_eq!((fixture.counts("first"), fixture.counts("second")), ([6, 3, 3], [6, 3, 3]));
}

#[test]
fn empty_directory_at_the_root_fails_the_listing_on_any_worker() {
    let fixture = with_needles("files", 3);
    let first = fixture.worker("worker-a");
    fixture.list_every("100ms");
    fixture.hunt("first");
    drop(first);
    fixture.rename("files", "volume");
    fs::create_dir(fixture.path("files")).unwrap();
    let _second = fixture.worker("worker-b");
    eventually("the error names the mount", || listing_error(&fixture).contains("mount its volume"));

    fixture.rename("volume", "files");
    fixture.next_listing();
    assert_eq!((fixture.counts("first"), &fixture.corpus()["gone_files"]), ([3, 3, 0], &0.into()));
}

#[test]
fn unmounted_volume_gives_one_item_for_all_its_corpora() {
    let fixture = with_needles("files/mail", 1);
    fixture.write("files/web/site/a", "hay");
    fixture.write("deleted/a", "hay");
    let _worker = fixture.worker("worker-a");
    for (name, dir) in [("files", "files"), ("mail", "files/mail"), ("web", "files/web/site"), ("other", "deleted")] {
        fixture.ok(&["corpus", "add", name, dir, "--list-every", "100ms"]);
        eventually("the corpus is listed", || {
            !fixture.objects(&["corpus", "show", name])[0]["last_listed_at_ms"].is_null()
        });
    }
    fixture.rename("files", "volume");
    fs::create_dir(fixture.path("files")).unwrap();
    fs::remove_dir_all(fixture.path("deleted")).unwrap();
    let expected = format!("mount {} cannot be read", fixture.path("files").display());
    eventually("the volume and the deleted directory have one item each", || {
        let status = fixture.objects(&["status"]).remove(0);
        match status["attention"]["items"].as_array().map(Vec::as_slice) {
            Some([volume, other]) if other["name"] == "other" => {
                let message = volume["message"].as_str().unwrap();
                if message.starts_with(&expected) && message.ends_with("corpora files, mail and web") {
                    return Ok(());
                }
                Err(volume.clone())
            }
            _ => Err(status["attention"].clone()),
        }
    });
}

#[test]
fn replaced_root_is_accepted_once_it_holds_a_file() {
    let fixture = with_needles("files", 3);
    let _worker = fixture.worker("worker-a");
    fixture.list_every("100ms");
    fixture.hunt("first");
    fs::create_dir(fixture.path("empty")).unwrap();
    fixture.rename("files", "old");
    fixture.rename("empty", "files");
    eventually("the error says what to do", || listing_error(&fixture).contains("create any file"));

    fixture.write("files/.keep", "");
    fixture.next_listing();
    fs::remove_file(fixture.path("files/.keep")).unwrap();
    fixture.next_listing();
    fixture.catch_up();
    assert_eq!(fixture.corpus()["gone_files"], 4);
}

#[test]
fn worker_with_the_volume_scans_files_that_another_cannot_see() {
    if !can_mount_or_skip() {
        return;
    }
    for mount_point in ["files", "files/nested"] {
        let fixture = with_needles("volume", 1_500);
        fs::create_dir_all(fixture.path(mount_point)).unwrap();
        // Start the worker without the mount first, so that each job is offered to it first.
        let _blind = fixture.worker("worker-blind");
        let _mounted = fixture.worker_with_mount("worker-mounted", mount_point);
        fixture.list_every("500ms");
        eventually("the files are listed", || fixture.corpus()["files"] == 1_500);
        fixture.hunt("first");
        fixture.next_listing();
        assert_eq!(fixture.counts("first"), [1_500, 1_500, 0], "{mount_point}");
        assert_eq!(fixture.corpus()["gone_files"], 0, "{mount_point}");
    }
}

#[test]
fn worker_releases_a_removed_corpus() {
    let fixture = with_needles("files", 1);
    let mut worker = fixture.worker("worker-a");
    fixture.list_every("100ms");
    fixture.next_listing();
    assert!(!worker.log().contains("released the memory"));
    fixture.ok(&["corpus", "remove", "files"]);
    worker.wait_for_log("released the memory");
}

#[test]
fn watch_leaves_a_worker_that_lacks_the_volume() {
    if !can_mount_or_skip() {
        return;
    }
    let fixture = with_needles("volume", 1);
    let first = fixture.worker_with_mount("first", "files");
    fixture.ok(&["corpus", "add", "files", "files", "--events", "inotify"]);
    fixture.hunt("rules");
    let _unmounted = fixture.worker("unmounted");
    drop(first);
    let error = || fixture.corpus()["events_error"].as_str().map(str::to_owned).unwrap_or_default();
    eventually("the watch fails", || error().contains("mount its volume"));

    let _mounted = fixture.worker_with_mount("second", "files");
    eventually("the watch moves", || fixture.corpus()["watched_by"] == "second" && error().is_empty());
    write_atomically(fixture.path("volume/new"), "needle");
    eventually("the new file matches", || fixture.counts("rules") == [2, 2, 0]);
}
