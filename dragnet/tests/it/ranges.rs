//! Tests corpora that are listed by key range.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    path::{Path, PathBuf},
};

use testcluster::S3Server;
use testkit::Process;

use crate::{
    cluster::{Suspended, eventually},
    corpus_fixture::CorpusFixture,
};

fn worker(fixture: &CorpusFixture, name: &str, mut env: Vec<(&str, String)>) -> Process {
    env.push(("DRAGNET_RANGE_FILES", "16".to_owned()));
    fixture.worker_with_env(name, &env)
}

/// Writes files that match the rule. Their paths sort differently by component than by raw bytes.
fn write_files(root: &Path, numbers: std::ops::Range<u32>) {
    for number in numbers {
        let dir = ["a/", "a.", "a-b/c/", "é "][number as usize % 4];
        let path = root.join(format!("{dir}{number:03}"));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        // A listing must not see the file before it has its content.
        fs::write(root.with_file_name("staged"), "needle").unwrap();
        fs::rename(root.with_file_name("staged"), path).unwrap();
    }
}

fn objects_in(fixture: &CorpusFixture, kind: &str) -> BTreeSet<PathBuf> {
    let dirs = fs::read_dir(fixture.path("objects").join(kind)).unwrap().map(|dir| dir.unwrap().path());
    dirs.flat_map(|dir| fs::read_dir(dir).unwrap()).map(|object| object.unwrap().path()).collect()
}

/// Returns the numbers of files that were ever stored and that are gone.
fn stored(fixture: &CorpusFixture) -> [u64; 2] {
    let corpus = fixture.corpus();
    ["files", "gone_files"].map(|field| corpus[field].as_u64().unwrap())
}

fn assert_stored_after_listing(fixture: &CorpusFixture, expected: [u64; 2]) {
    fixture.next_listing();
    assert_eq!(stored(fixture), expected, "{:#}", fixture.corpus());
}

fn add_corpus(fixture: &CorpusFixture, url: &str, flags: &[&str]) {
    fixture.ok(&[&["corpus", "add", "files", url, "--no-compaction"], flags].concat());
}

#[test]
fn growing_directory_is_split_and_every_file_is_stored_once() {
    let fixture = CorpusFixture::start_with(&["--verify-objects-per-s", "5"]);
    let workers = ["worker-a", "worker-b"].map(|name| worker(&fixture, name, Vec::new()));
    write_files(&fixture.path("files"), 0..12);
    add_corpus(&fixture, "files", &["--list-every", "200ms"]);
    assert_stored_after_listing(&fixture, [12, 0]);
    assert!(!fixture.path("objects/catalogs").exists());

    write_files(&fixture.path("files"), 12..80);
    assert_stored_after_listing(&fixture, [80, 0]);
    assert!(fixture.corpus()["ranges"].as_u64().unwrap() >= 5);
    fixture.hunt("first");
    assert_eq!(fixture.counts("first"), [80, 80, 0]);

    // Delete one file, replace one, rewrite one without changing its ETag, and change only the ctime of another.
    let modified = fs::metadata(fixture.path("files/a.001")).unwrap().modified().unwrap();
    fixture.write("replacement", "changed");
    fixture.rename("replacement", "files/é 003");
    fs::remove_file(fixture.path("files/a/000")).unwrap();
    fs::hard_link(fixture.path("files/a/004"), fixture.path("link")).unwrap();
    fixture.rename("files", "away");
    // A listing that has already opened the directory must not see the steps of the rewrite.
    let suspended = workers.each_ref().map(|worker| Suspended::new(worker.id()));
    fixture.write("away/a.001", "clean!");
    File::options().write(true).open(fixture.path("away/a.001")).unwrap().set_modified(modified).unwrap();
    drop(suspended);

    // Simulate an unmounted volume with an empty directory. No key range may report its files as gone.
    fs::create_dir(fixture.path("files")).unwrap();
    eventually("a range fails", || {
        fixture.corpus()["listing_error"].as_str().is_some_and(|it| it.contains("mount its"))
    });
    fixture.rename("away", "files");
    assert_stored_after_listing(&fixture, [82, 3]);

    for (number, catalog) in objects_in(&fixture, "catalogs").iter().enumerate() {
        let _ = if number % 2 == 0 { fs::remove_file(catalog) } else { fs::write(catalog, "damaged") };
    }
    assert_stored_after_listing(&fixture, [82, 3]);

    // Every file is found again, whether its manifest is rebuilt or it gets a new segment.
    objects_in(&fixture, "manifests").iter().for_each(|manifest| fs::remove_file(manifest).unwrap());
    fixture.ok(&["rules", "retire", "first"]);
    fixture.hunt("second");
    fixture.next_listing();
    fixture.catch_up();
    let ([files, gone], [_, matched, _]) = (stored(&fixture), fixture.counts("second"));
    assert_eq!((files - gone, matched), (79, 77));
    assert!(gone < 60, "most manifests can be rebuilt from catalogs, but {gone} files are gone");
}

#[test]
fn events_are_compared_with_catalogs_and_newer_segments() {
    let fixture = CorpusFixture::start();
    let _worker = worker(&fixture, "worker-a", Vec::new());
    write_files(&fixture.path("files"), 0..40);
    add_corpus(&fixture, "files", &["--list-every", "24h", "--events", "inotify"]);
    eventually("the corpus is listed and watched", || {
        let corpus = fixture.corpus();
        corpus["files"] == 40 && corpus["pending_ranges"] == 0 && corpus["watched_by"] == "worker-a"
    });
    let put = |key: &str| {
        fixture.write("staged", "other");
        fixture.rename("staged", key);
    };
    // Opening a file for writing causes an event without a change.
    let touch = |key: &str| drop(File::options().append(true).open(fixture.path(key)).unwrap());
    touch("files/a/004");
    put("files/a/000");
    put("files/new");
    fs::remove_file(fixture.path("files/a.001")).unwrap();
    eventually("the changes are stored", || stored(&fixture) == [42, 2]);

    // The removal fails while a worker adds a catalog.
    eventually("the catalogs are removed", || fs::remove_dir_all(fixture.path("objects/catalogs")).is_ok());
    ["files/a/000", "files/a/004", "files/new"].into_iter().for_each(touch);
    put("files/é 003");
    eventually("only the changed file is stored", || stored(&fixture) == [43, 3]);

    add_corpus(&fixture, "files", &["--list-every", "200ms"]);
    assert_stored_after_listing(&fixture, [43, 3]);
}

#[test]
#[ignore = "needs versitygw, which tools/setup.sh installs"]
fn bucket_is_listed_by_range() {
    let Some(server) = S3Server::start_or_skip("samples") else { return };
    let fixture = CorpusFixture::start();
    let workers = ["worker-a", "worker-b"].map(|name| worker(&fixture, name, server.environment()));
    let root = server.bucket().join("in");
    write_files(&root, 0..80);
    write_files(&server.bucket().join("outside"), 0..4);
    add_corpus(&fixture, "s3://samples/in", &["--list-every", "200ms"]);
    assert_stored_after_listing(&fixture, [80, 0]);
    assert!(fixture.corpus()["ranges"].as_u64().unwrap() >= 5);

    // Remove and restore an object twice. The second restore would produce a segment identical to the one from the
    // first.
    for restored in 1..=2 {
        fs::rename(root.join("a/040"), server.bucket().join("away")).unwrap();
        assert_stored_after_listing(&fixture, [79 + restored, restored]);
        fs::rename(server.bucket().join("away"), root.join("a/040")).unwrap();
        assert_stored_after_listing(&fixture, [80 + restored, restored]);
    }
    let log = workers[0].log();
    assert!(!log.contains("key order"), "{log}");
}
