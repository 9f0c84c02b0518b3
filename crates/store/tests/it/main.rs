//! Integration tests for the store, against a real directory and fake cloud servers.

#![expect(clippy::unwrap_used, reason = "test helpers panic on failure, as tests do")]

mod cas;
mod clouds;
mod files;

use std::{fs, os::unix::fs::symlink, path::Path};

use bytes::Bytes;
use store::{Error, Store};
use tempfile::TempDir;

const KEY: &str = "manifests/ab/abcd";

fn open(dir: &Path) -> Store {
    Store::open(&format!("file://{}", dir.display())).expect("failed to open a temporary directory")
}

#[tokio::test]
async fn object_round_trips() {
    let dir = TempDir::new().unwrap();
    let store = open(dir.path());
    store.put(KEY, Bytes::from_static(b"content")).await.unwrap();
    assert_eq!(store.get(KEY).await.unwrap(), "content");
    store.put("empty", Bytes::new()).await.unwrap();
    assert_eq!(store.get_optional("empty").await.unwrap(), Some(Bytes::new()));
    assert_eq!(open(dir.path()).get(KEY).await.unwrap(), "content");
}

#[tokio::test]
async fn repeated_put_leaves_no_temporary_files() {
    let dir = TempDir::new().unwrap();
    let store = open(dir.path());
    for _ in 0..3 {
        store.put(KEY, Bytes::from_static(b"content")).await.unwrap();
    }
    let names: Vec<_> =
        fs::read_dir(dir.path().join("manifests/ab")).unwrap().map(|name| name.unwrap().file_name()).collect();
    assert_eq!(names, ["abcd"]);
}

#[tokio::test]
async fn distinguishes_missing_object_from_failure() {
    let dir = TempDir::new().unwrap();
    let store = open(dir.path());
    assert_eq!(store.get_optional(KEY).await.unwrap(), None);
    let error = store.get(KEY).await.unwrap_err();
    assert!(matches!(&error, Error::NotFound { key } if key == KEY) && !error.is_retryable());

    fs::create_dir_all(dir.path().join("manifests/ab")).unwrap();
    symlink("abcd", dir.path().join(KEY)).unwrap(); // a symlink loop fails even for root
    assert!(matches!(store.get_optional(KEY).await, Err(Error::Get { .. })));
}

#[tokio::test]
async fn ignores_temporary_files_left_by_a_crash() {
    let dir = TempDir::new().unwrap();
    let store = open(dir.path());
    fs::create_dir_all(dir.path().join("manifests/ab")).unwrap();
    fs::write(dir.path().join("manifests/ab/abcd#1"), "half").unwrap();
    assert_eq!(store.get_optional(KEY).await.unwrap(), None);
    store.put(KEY, Bytes::from_static(b"whole")).await.unwrap();
    assert_eq!(store.get(KEY).await.unwrap(), "whole");
}

/// Readers see only complete versions of an object while many writers replace it.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn readers_see_only_complete_objects() {
    const BYTES: usize = 1 << 16;
    let dir = TempDir::new().unwrap();
    let store = open(dir.path());
    store.put(KEY, Bytes::from(vec![0; BYTES])).await.unwrap();
    let mut tasks = tokio::task::JoinSet::new();
    for writer in 1..=4 {
        let store = store.clone();
        tasks.spawn(async move {
            for _ in 0..10 {
                store.put(KEY, Bytes::from(vec![writer; BYTES])).await.unwrap();
            }
        });
    }
    while !tasks.is_empty() {
        let read = store.get(KEY).await.unwrap();
        assert!(read.len() == BYTES && read.iter().all(|&byte| byte == read[0]), "read a mix of two versions");
        while let Some(result) = tasks.try_join_next() {
            result.unwrap();
        }
    }
}

#[tokio::test]
async fn keys_cannot_escape_the_root() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir.path().join("inside"));
    fs::write(dir.path().join("secret"), "secret").unwrap();
    for key in ["../secret", "a/../../secret", "./../secret", ""] {
        let error = store.put(key, Bytes::from_static(b"overwritten")).await.unwrap_err();
        assert!(matches!(error, Error::Put { .. }) && !error.is_retryable(), "{key}: {error:?}");
        assert!(store.get_optional(key).await.is_err(), "{key}");
    }
    assert_eq!(fs::read(dir.path().join("secret")).unwrap(), b"secret");
}

#[test]
fn creates_missing_directory_and_explains_invalid_urls() {
    let dir = TempDir::new().unwrap();
    let deep = dir.path().join("a/b c/d");
    let store = Store::open(&format!("file://{}", dir.path().join("a/b%20c/d").display())).unwrap();
    assert!(deep.is_dir());
    assert!(store.url().ends_with("a/b%20c/d"));

    fs::write(dir.path().join("file"), "").unwrap();
    let error = Store::open(&format!("file://{}/file", dir.path().display())).unwrap_err();
    assert!(matches!(error, Error::Open { .. }), "{error:?}");

    let reason = |url: &str| match Store::open(url) {
        Err(error @ Error::Url { .. }) => error.to_string(),
        other => panic!("{url}: {other:?}"),
    };
    assert!(reason("az://container/prefix").contains("az://container@ACCOUNT.blob.core.windows.net/prefix"));
    assert!(reason("memory:///").contains("no memory support"));
    assert!(reason("/var/lib/dragnet").contains("file:///var/lib/dragnet"));
    for relative in ["file:data", "file://data/objects", "data", "", "file:///a?b", "file:///a#b"] {
        reason(relative);
    }
}
