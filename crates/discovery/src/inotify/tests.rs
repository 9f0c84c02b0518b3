//! Tests the watch with real directories.

use std::{ffi::OsStr, fs, io::Write as _, os::unix::ffi::OsStrExt as _, path::Path};

use super::*;
use crate::testing::{Recorder, during};

fn locate(root: &Path) -> Locate {
    let root = root.to_owned();
    Arc::new(move || Ok(Directory { root: root.clone(), excluded: vec![root.join("state")] }))
}

#[tokio::test]
async fn reports_every_kind_of_change() {
    let (dir, sink) = (tempfile::tempdir().unwrap(), Recorder::default());
    let (root, outside) = (dir.path().join("root"), dir.path().join("outside"));
    for dir in [root.join("old"), root.join("state"), outside.join("tree/deep")] {
        fs::create_dir_all(dir).unwrap();
    }
    std::os::unix::fs::symlink(&outside, root.join("link")).unwrap();
    during(Box::pin(watch(locate(&root), &sink)), async {
        sink.wait_for(|recorded| recorded.relists == 1).await;
        for path in [root.join("state/log"), outside.join("file"), outside.join("tree/deep/a")] {
            fs::write(path, "ignored").unwrap();
        }
        fs::write(root.join(OsStr::from_bytes(b"old/\xff")), "x").unwrap();
        sink.expect(&["old/\\xff"]).await;

        fs::hard_link(outside.join("file"), root.join("linked")).unwrap();
        fs::rename(outside.join("tree"), root.join("tree")).unwrap();
        sink.expect(&["linked", "tree/deep/a"]).await;

        fs::rename(root.join("tree/deep/a"), root.join("b")).unwrap();
        fs::remove_file(root.join("linked")).unwrap();
        sink.expect(&["b", "linked", "tree/deep/a"]).await;
        assert_eq!(sink.0.borrow().relists, 1);

        fs::rename(root.join("tree"), root.join("renamed")).unwrap();
        fs::rename(root.join("old"), outside.join("old")).unwrap();
        sink.wait_for(|recorded| recorded.relists > 1).await;
        fs::write(outside.join("old/ignored"), "x").unwrap();
        fs::write(root.join("renamed/deep/c"), "x").unwrap();
        sink.expect(&["renamed/deep/c"]).await;
    })
    .await;
}

#[tokio::test]
async fn recovers_from_a_missing_root_and_a_failed_delivery() {
    let (dir, sink) = (tempfile::tempdir().unwrap(), Recorder::default());
    let root = dir.path().join("root");
    fs::create_dir(&root).unwrap();
    during(Box::pin(watch(locate(&root), &sink)), async {
        sink.wait_for(|recorded| recorded.relists == 1).await;
        fs::remove_dir(&root).unwrap();
        sink.wait_for(|recorded| recorded.problem.as_ref().is_some_and(|it| it.contains("failed to open"))).await;
        fs::create_dir(&root).unwrap();
        sink.wait_for(|recorded| recorded.problem.is_none() && recorded.relists == 2).await;

        sink.0.send_modify(|recorded| recorded.is_down = true);
        fs::write(root.join("a"), "x").unwrap();
        sink.wait_for(|recorded| recorded.refused > 0).await;
        sink.0.send_modify(|recorded| recorded.is_down = false);
        sink.expect(&["a"]).await;
    })
    .await;
}

#[tokio::test]
async fn reports_writes_that_cause_no_event() {
    let (dir, sink) = (tempfile::tempdir().unwrap(), Recorder::default());
    let (root, link) = (dir.path().join("root"), dir.path().join("link"));
    fs::create_dir_all(root.join("deep")).unwrap();
    during(Box::pin(watch(locate(&root), &sink)), async {
        sink.wait_for(|recorded| recorded.relists == 1).await;
        let mut open = fs::File::create(root.join("open")).unwrap();
        for name in ["deep/linked", "unchanged"] {
            fs::write(root.join(name), "x").unwrap();
        }
        sink.expect(&["deep/linked", "open", "unchanged"]).await;

        open.write_all(b"later").unwrap();
        fs::hard_link(root.join("deep/linked"), &link).unwrap();
        fs::write(&link, "later").unwrap();
        sink.expect(&["deep/linked", "open"]).await;
        assert_eq!(sink.0.borrow().relists, 1);
    })
    .await;
}
