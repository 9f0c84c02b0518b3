//! Files and storage that misbehave.

use std::{fs, os::unix::fs::PermissionsExt, process::Command};

use protocol::v1::{FileException, ruleset_result::Verdict};

use crate::fixture::{Fixture, NOBODY, digest_of, target};

#[tokio::test]
async fn files_changed_since_listing_are_scanned_as_they_are_now() {
    let fixture = Fixture::new(&[]).await;
    for name in ["kept", "vanished", "grown", "shrunk", "rewritten", "replaced", "swapped", "fifo", "link", "folder"] {
        fixture.write(name, "one two three");
    }
    let segment = fixture.segment(0).await;
    for name in ["vanished", "fifo", "link", "folder"] {
        fs::remove_file(fixture.path(name)).unwrap();
    }
    fixture.write("grown", "one two three four");
    fixture.write("shrunk", "one");
    fixture.write("rewritten", "eno two three");
    for (name, content) in [("replaced", "only one"), ("swapped", "clean")] {
        fixture.write("new", content);
        fs::rename(fixture.path("new"), fixture.path(name)).unwrap();
    }
    assert!(Command::new("mkfifo").arg(fixture.path("fifo")).status().unwrap().success());
    std::os::unix::fs::symlink(fixture.path("kept"), fixture.path("link")).unwrap();
    fs::create_dir(fixture.path("folder")).unwrap();

    let rules = fixture.rules(1, r#"rule one { strings: $a = "one" condition: $a }"#).await;
    let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;

    let excepted = results.excepted(1, &segment);
    // The listed file could return, so a clean replacement does not make it clean.
    let gone = ["fifo", "folder", "link", "swapped", "vanished"];
    assert_eq!(excepted.keys().map(String::as_str).collect::<Vec<_>>(), gone);
    assert!(excepted.values().all(|exception| *exception == FileException::Gone));
    assert_eq!(results.done(1).matched, 4);
    for row in fixture.rows(1, 1, lease).await {
        let content = fs::read(fixture.path(str::from_utf8(&row.key).unwrap())).unwrap();
        assert_eq!((row.size, row.sha256), (content.len() as u64, digest_of(&content)));
    }
}

#[tokio::test]
#[ignore = "needs root; run by `make e2e`"]
async fn file_without_read_permission_is_unreadable() {
    let fixture = Fixture::with_user(&[], Some(NOBODY)).await;
    make_storage_writable(&fixture);
    fixture.write("open", "one");
    fixture.write("closed", "one");
    let segment = fixture.segment(0).await;
    fs::set_permissions(fixture.path("closed"), fs::Permissions::from_mode(0o0)).unwrap();
    let rules = fixture.rules(1, r#"rule one { strings: $a = "one" condition: $a }"#).await;
    make_storage_writable(&fixture);
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_eq!(results.excepted(1, &segment), [("closed".to_owned(), FileException::Unreadable)].into());
    assert_eq!(results.done(1).matched, 1);
}

#[tokio::test]
#[ignore = "needs root; run by `make e2e`"]
async fn read_only_storage_is_a_transient_failure() {
    let fixture = Fixture::with_user(&[], Some(NOBODY)).await;
    fixture.write("a", "one");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, r#"rule one { strings: $a = "one" condition: $a }"#).await;
    let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert!(matches!(results.verdict(1), Verdict::Hindered(reason) if reason.contains("ermission")), "{results:?}");
    assert!(fixture.found(1, 1, lease).await.is_empty());

    make_storage_writable(&fixture);
    let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_eq!(results.done(1).matched, 1);
    assert_eq!(fixture.found(1, 1, lease).await.len(), 1);
}

#[tokio::test]
#[ignore = "needs root; run by `make e2e`"]
async fn full_disk_is_a_transient_failure() {
    let dir = tempfile::tempdir().unwrap();
    let storage = dir.path().join("storage");
    fs::create_dir(&storage).unwrap();
    let mount = Command::new("mount").args(["-t", "tmpfs", "-o", "size=256k", "tmpfs"]).arg(&storage).status();
    if !mount.is_ok_and(|status| status.success()) {
        return testkit::skip("mounting a tmpfs needs root");
    }
    let fixture = Fixture::with_storage(dir, &storage, &[], None).await;
    fixture.write("a", "one");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, r#"rule one { strings: $a = "one" condition: $a }"#).await;
    // Fill the volume.
    let _ = fs::write(storage.join("ballast"), vec![0; 1 << 20]);
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    let verdict = results.verdict(1).clone();
    fs::remove_file(storage.join("ballast")).unwrap();
    let (_, again) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert!(Command::new("umount").arg("--lazy").arg(&storage).status().unwrap().success());
    assert!(matches!(&verdict, Verdict::Hindered(reason) if reason.contains("No space")), "{verdict:?}");
    assert_eq!(again.done(1).matched, 1);
}

#[tokio::test]
async fn a_missing_manifest_or_ruleset_fails_the_attempt() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    let mut segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule one { condition: true }").await;
    let mut unknown = rules.clone();
    unknown.digest[0] ^= 1;
    let (_, results) = fixture.scan(&segment, vec![target(1, &unknown), target(2, &rules)]).await;
    assert!(matches!(results.verdict(1), Verdict::Failed(_)));
    assert_eq!(results.done(2).matched, 1);
    segment.wire.manifest[0] ^= 1;
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert!(matches!(results.verdict(1), Verdict::Failed(_)));
}

#[tokio::test]
async fn unmounted_corpus_is_a_transient_failure() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule one { condition: true }").await;
    fs::rename(fixture.dir.path().join("files"), fixture.dir.path().join("elsewhere")).unwrap();
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert!(matches!(results.verdict(1), Verdict::Hindered(_)), "{results:?}");
}

#[tokio::test]
async fn unmounted_storage_is_a_transient_failure() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule one { condition: true }").await;
    let storage = fixture.dir.path().join("storage");
    fs::rename(&storage, fixture.dir.path().join("elsewhere")).unwrap();
    fs::create_dir(&storage).unwrap(); // like an empty mount point
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    let verdict = results.verdict(1);
    assert!(matches!(verdict, Verdict::Hindered(reason) if reason.contains("is it mounted?")), "{verdict:?}");
}

#[tokio::test]
async fn ruleset_with_too_many_findings_does_not_affect_others() {
    let fixture = Fixture::new(&[]).await;
    for number in 0..120 {
        fixture.write(&format!("f{number}"), "x");
    }
    let segment = fixture.segment(0).await;
    let noisy: String = (0..5000).map(|number| format!("rule r{number} {{ condition: true }}\n")).collect();
    let (noisy, quiet) = (fixture.rules(1, &noisy).await, fixture.rules(1, "rule one { condition: true }").await);
    let (_, results) = fixture.scan(&segment, vec![target(1, &noisy), target(2, &quiet)]).await;
    let verdict = results.verdict(1);
    assert!(matches!(verdict, Verdict::Failed(reason) if reason.contains("match nearly every file")), "{verdict:?}");
    assert_eq!(results.done(2).matched, 120);
}

fn make_storage_writable(fixture: &Fixture) {
    let opened = Command::new("chmod").args(["-R", "a+rwX"]).arg(fixture.dir.path().join("storage")).status();
    assert!(opened.unwrap().success());
}
