//! Tests for range reads, listings and file uploads.

use std::{fs, ops::ControlFlow, os::unix::fs::MetadataExt as _};

use store::{Error, ListedObject};
use tempfile::TempDir;

use crate::open;

#[tokio::test]
async fn range_read_stops_at_the_end_of_the_object() {
    let dir = TempDir::new().unwrap();
    let store = open(dir.path());
    store.put("a/b", "0123456789".into()).await.unwrap();
    assert_eq!(store.get_range("a/b", 2..5).await.unwrap(), "234");
    assert_eq!(store.get_range("a/b", 8..99).await.unwrap(), "89");
    assert!(matches!(store.get_range("a/c", 0..1).await, Err(Error::NotFound { .. })));
    assert_eq!((store.size("a/b").await.unwrap(), store.size("a/c").await.unwrap()), (Some(10), None));
}

#[tokio::test]
async fn listings_omit_partial_writes() {
    let dir = TempDir::new().unwrap();
    let store = open(dir.path());
    assert_eq!((store.list("a").await.unwrap(), store.list_dirs("a").await.unwrap()), (vec![], vec![]));
    for key in ["a/y/2", "a/x/1", "a/x/z/3", "a/plain", "b/other"] {
        store.put(key, "12".into()).await.unwrap();
    }
    fs::write(dir.path().join("a/x/1#7"), "left over by a crash").unwrap();
    let listed = |key: &str| ListedObject { key: key.to_owned(), bytes: 2 };
    assert_eq!(store.list("a").await.unwrap(), ["a/plain", "a/x/1", "a/x/z/3", "a/y/2"].map(listed));
    assert_eq!(store.list_dirs("a").await.unwrap(), ["x", "y"]);
    store.remove_dir("a/x").await.unwrap();
    store.remove_dir("a/never").await.unwrap();
    assert_eq!(store.list("a").await.unwrap(), ["a/plain", "a/y/2"].map(listed));
}

#[tokio::test]
async fn put_file_links_instead_of_copying() {
    let dir = TempDir::new().unwrap();
    let store = open(&dir.path().join("store"));
    let file = dir.path().join("file");
    fs::write(&file, "content").unwrap();
    let reported = std::sync::atomic::AtomicU64::new(0);
    let progress = |bytes| {
        reported.fetch_add(bytes, std::sync::atomic::Ordering::Relaxed);
        ControlFlow::Continue(())
    };
    assert_eq!(store.put_file("a/b/c", &file, progress).await.unwrap(), 7);
    assert_eq!(reported.into_inner(), 7);
    assert_eq!(store.get("a/b/c").await.unwrap(), "content");
    let object = store.local_path("a/b/c").unwrap();
    assert_eq!(fs::metadata(&object).unwrap().ino(), fs::metadata(&file).unwrap().ino());
    fs::remove_file(&file).unwrap();
    assert_eq!(fs::read(&object).unwrap(), b"content", "the object outlives the file");

    store.put_file("a/b/c", &object, |_| ControlFlow::Continue(())).await.unwrap();
    let siblings = fs::read_dir(object.parent().unwrap()).unwrap();
    assert_eq!(siblings.count(), 1, "a repeated put leaves no temporary file");

    fs::write(&file, "other").unwrap();
    store.put_file("a/b/c", &file, |_| ControlFlow::Continue(())).await.unwrap();
    assert_eq!(store.get("a/b/c").await.unwrap(), "other");
    assert_eq!(store.list("a").await.unwrap().len(), 1, "nothing else is left");
    assert_eq!(store.put_copy("a/copy", &file).await.unwrap(), 5);
    fs::write(&file, "later").unwrap();
    assert_eq!(store.get("a/copy").await.unwrap(), "other", "it does not change with the file");
    assert!(store.put_file("a/b/d", &dir.path().join("none"), |_| ControlFlow::Continue(())).await.is_err());
    assert_eq!(store.size("a/b/d").await.unwrap(), None);
}
