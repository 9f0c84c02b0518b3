use std::{
    fs::{self, File, FileTimes},
    io::Read as _,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    time::{Duration, UNIX_EPOCH},
};

use corpus::{FileEntry, FileStatus, OpenError};
use types::Exception;

use crate::test_dir::TestDir;

const NO_LIMIT: u64 = u64::MAX;

fn forged(key: &[u8], like: &FileEntry) -> FileEntry {
    FileEntry { key: key.to_vec(), ..like.clone() }
}

/// Sets an explicit modification time, so that tests need not wait for the clock to advance.
fn touch(dir: &TestDir, key: &str, at: Duration) {
    let file = File::options().write(true).open(dir.path(key)).unwrap();
    file.set_times(FileTimes::new().set_modified(UNIX_EPOCH + at)).unwrap();
}

#[test]
fn opens_a_listed_file() {
    let dir = TestDir::with_files(&["d/file"]);
    let entry = dir.entry("d/file");
    let mut file = dir.source().open_file(&entry, entry.size).unwrap();
    let mut content = String::new();
    file.read_to_string(&mut content).unwrap();
    assert_eq!(content, "d/file");
    assert!(dir.source().is_unchanged(&entry, &file));
}

#[test]
fn status_agrees_with_the_open_file_across_directories() {
    let keys = ["a", "d/a", "d/b", "b", "d/e/a", "d/c"];
    let dir = TestDir::with_files(&keys);
    let source = dir.source();
    let (mut first, mut second) = (source.opener(), source.opener());
    for entry in keys.map(|key| dir.entry(key)) {
        let (_, metadata) = first.open_file(&entry, NO_LIMIT).unwrap();
        let ctime_ns = metadata.ctime() * 1_000_000_000 + metadata.ctime_nsec();
        assert_eq!(second.status(&entry), Some(FileStatus { ctime_ns, owner: Some(metadata.uid()) }));
    }
}

#[test]
fn oversized_file_is_too_large_even_if_deleted() {
    let dir = TestDir::with_files(&["file"]);
    let entry = dir.entry("file");
    assert_eq!(dir.source().open_file(&entry, entry.size - 1).unwrap_err(), OpenError::Outcome(Exception::TooLarge));
    dir.remove("file");
    assert_eq!(dir.source().open_file(&entry, 0).unwrap_err(), OpenError::Outcome(Exception::TooLarge));
}

#[test]
fn changed_or_replaced_file_is_gone() {
    type Change = fn(&TestDir);
    let cases: [(&str, Change); 9] = [
        ("removed", |dir| dir.remove("d/file")),
        ("grown", |dir| dir.write("d/file", "something longer")),
        ("same size, other time", |dir| touch(dir, "d/file", Duration::from_nanos(1_000_000_001))),
        ("a directory", |dir| {
            dir.remove("d/file");
            fs::create_dir(dir.path("d/file")).unwrap();
        }),
        ("a FIFO", |dir| {
            dir.remove("d/file");
            dir.fifo("d/file");
        }),
        ("a socket", |dir| {
            dir.remove("d/file");
            dir.socket("d/file");
        }),
        ("a link to the same file", |dir| {
            fs::rename(dir.path("d/file"), dir.path("moved")).unwrap();
            dir.link("d/file", "../moved");
        }),
        ("below a link to the same directory", |dir| {
            fs::rename(dir.path("d"), dir.path("moved")).unwrap();
            dir.link("d", "moved");
        }),
        ("below a file", |dir| {
            fs::remove_dir_all(dir.path("d")).unwrap();
            dir.write("d", "");
        }),
    ];
    for (case, change) in cases {
        let dir = TestDir::with_files(&["d/file"]);
        let entry = dir.entry("d/file");
        change(&dir);
        assert_eq!(dir.source().opener().status(&entry), None, "{case}");
        assert_eq!(
            dir.source().open_file(&entry, NO_LIMIT).unwrap_err(),
            OpenError::Outcome(Exception::Gone),
            "{case}"
        );
    }
}

#[test]
fn chmod_and_hard_links_do_not_change_the_etag() {
    let dir = TestDir::with_files(&["file"]);
    let entry = dir.entry("file");
    fs::set_permissions(dir.path("file"), fs::Permissions::from_mode(0o400)).unwrap();
    fs::hard_link(dir.path("file"), dir.path("second")).unwrap();
    assert!(dir.source().open_file(&entry, NO_LIMIT).is_ok());
}

#[test]
fn keys_cannot_escape_the_root() {
    let dir = TestDir::with_files(&["root/file", "secret"]);
    dir.link("root/out", "..");
    let source = corpus::Source::open(&format!("{}/root", dir.url())).unwrap();
    let secret = dir.entry("secret"); // a valid etag, so that only the path can be rejected
    let absolute = dir.path("secret").to_str().unwrap().to_owned();
    let traversal = format!("../../../../../../../../{absolute}");
    let keys: [&[u8]; 12] = [
        b"../secret",
        b"./../secret",
        b"file/../../secret",
        b"out/secret",
        b"out/../secret",
        absolute.as_bytes(),
        traversal.as_bytes(),
        b"..",
        b"",
        b"/",
        b"../secret\0",
        b"//secret",
    ];
    for key in keys {
        assert_eq!(source.opener().status(&forged(key, &secret)), None);
        let result = source.open_file(&forged(key, &secret), NO_LIMIT);
        assert!(
            matches!(result, Err(OpenError::Outcome(Exception::Gone | Exception::Unreadable))),
            "{}",
            corpus::display_key(key)
        );
    }
    // The same file can be opened inside the root, which proves that the path caused the rejections above.
    fs::hard_link(dir.path("secret"), dir.path("root/inside")).unwrap();
    assert!(source.open_file(&forged(b"inside", &secret), NO_LIMIT).is_ok());
}

#[test]
fn overlong_key_is_unreadable() {
    let dir = TestDir::with_files(&["file"]);
    let entry = forged(&b"x/".repeat(5000), &dir.entry("file"));
    assert!(dir.source().open_file(&entry, NO_LIMIT).is_err());
    let entry = forged(&b"x".repeat(300), &dir.entry("file"));
    assert_eq!(dir.source().open_file(&entry, NO_LIMIT).unwrap_err(), OpenError::Outcome(Exception::Unreadable));
}

#[test]
fn missing_root_is_a_transient_failure() {
    let dir = TestDir::with_files(&["root/file"]);
    let source = corpus::Source::open(&format!("{}/root", dir.url())).unwrap();
    let entry = source.list().next().unwrap();
    fs::rename(dir.path("root"), dir.path("away")).unwrap();
    assert!(matches!(source.open_file(&entry, NO_LIMIT), Err(OpenError::Transient(_))));
    fs::rename(dir.path("away"), dir.path("root")).unwrap();
    assert!(source.open_file(&entry, NO_LIMIT).is_ok());
}

#[test]
fn detects_a_change_during_the_scan() {
    let dir = TestDir::with_files(&["file"]);
    let (source, entry) = (dir.source(), dir.entry("file"));
    let file = source.open_file(&entry, NO_LIMIT).unwrap();
    dir.remove("file"); // the open file still has the listed content
    assert!(source.is_unchanged(&entry, &file));

    dir.write("file", "x");
    let entry = dir.entry("file");
    let file = source.open_file(&entry, NO_LIMIT).unwrap();
    touch(&dir, "file", Duration::from_secs(7));
    assert!(!source.is_unchanged(&entry, &file));
}

#[test]
fn etag_supports_times_before_the_epoch() {
    let dir = TestDir::with_files(&["file"]);
    let file = File::options().write(true).open(dir.path("file")).unwrap();
    file.set_times(FileTimes::new().set_modified(UNIX_EPOCH - Duration::from_secs(1))).unwrap();
    assert!(dir.source().open_file(&dir.entry("file"), NO_LIMIT).is_ok());
}
