//! A corpus that is confined to an approved directory never reads outside it.

use std::{fs, os::unix::fs::symlink, path::Path};

use corpus::{Error, OpenError, Source};
use tempfile::TempDir;

/// Creates `approved/team/mine/file` and `outside/mine/secret`.
fn fixture() -> TempDir {
    let dir = TempDir::new().unwrap();
    for (parent, file) in [("approved/team/mine", "file"), ("outside/mine", "secret")] {
        fs::create_dir_all(dir.path().join(parent)).unwrap();
        fs::write(dir.path().join(parent).join(file), file).unwrap();
    }
    dir
}

fn open(dir: &Path, corpus: &str, approved: &str) -> Result<Source, Error> {
    let url = |path| format!("file://{}/{path}", dir.display());
    Source::open_within(&url(corpus), &[url(approved)])
}

fn keys(source: &Source) -> Vec<String> {
    source.list().map(|entry| String::from_utf8(entry.key).unwrap()).collect()
}

#[test]
fn rejects_links_that_leave_the_approved_directory() {
    let dir = fixture();
    let (dir, outside) = (dir.path(), dir.path().join("outside"));
    symlink(&outside, dir.join("approved/absolute")).unwrap();
    symlink("../outside", dir.join("approved/relative")).unwrap();
    symlink("relative", dir.join("approved/chain")).unwrap();
    symlink("../nothing", dir.join("approved/dangling")).unwrap();
    symlink("../outside/mine/secret", dir.join("approved/file")).unwrap();
    for corpus in ["absolute", "relative/mine", "chain", "dangling", "file", "../outside", "team%2F..%2F..%2Foutside"] {
        let error = open(dir, &format!("approved/{corpus}"), "approved").unwrap_err();
        let is_malformed = corpus.contains('%') && matches!(error, Error::Open { .. });
        assert!(is_malformed || matches!(error, Error::NotApproved { .. }), "{corpus}: {error}");
    }
    assert!(matches!(open(dir, "approved/missing", "approved"), Err(Error::Missing { .. })));
}

#[test]
fn corpus_stays_within_every_boundary() {
    let dir = fixture();
    symlink("../outside", dir.path().join("approved/link")).unwrap();
    let url = |path| format!("file://{}{path}", dir.path().display());
    for boundaries in [[url(""), url("/approved")], [url("/approved"), url("")]] {
        let linked = Source::open_within(&url("/approved/link"), &boundaries);
        assert!(matches!(linked, Err(Error::NotApproved { .. })), "{boundaries:?}");
        assert_eq!(keys(&Source::open_within(&url("/approved/team"), &boundaries).unwrap()), ["mine/file"]);
    }
}

#[test]
fn links_inside_the_approved_directory_and_to_it_are_followed() {
    let dir = fixture();
    let dir = dir.path();
    symlink(dir.join("approved/team"), dir.join("approved/current")).unwrap();
    symlink("approved", dir.join("alias")).unwrap();
    for (corpus, approved) in [
        ("approved/team/mine/", "approved"),
        ("approved//team//mine", "approved/"),
        ("approved/team/mine", "approved/team/mine"),
        ("approved/current/mine", "approved"),
        ("alias/current/mine", "alias"),
    ] {
        assert_eq!(keys(&open(dir, corpus, approved).unwrap()), ["file"], "{corpus} in {approved}");
    }
}

#[test]
fn directory_replaced_by_a_link_is_neither_listed_nor_read() {
    let dir = fixture();
    let dir = dir.path();
    let source = open(dir, "approved/team/mine", "approved").unwrap();
    let entry = source.list().next().unwrap();
    // The file keeps its inode and times, so only its location can cause the errors.
    fs::rename(dir.join("approved/team"), dir.join("outside/team")).unwrap();
    symlink("../outside/team", dir.join("approved/team")).unwrap();

    assert_eq!(keys(&source), [""; 0]);
    assert!(matches!(source.list().finish(), Err(Error::NotApproved { .. })));
    let error = source.open_file(&entry, u64::MAX).unwrap_err();
    assert!(matches!(&error, OpenError::Transient(reason) if reason.contains("approved location")), "{error:?}");
}
