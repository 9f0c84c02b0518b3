//! Tests of listing jobs.

use std::{fs::File, io::Write as _, os::unix::fs::MetadataExt as _};

use protocol::v1::{self, SegmentFiles, Skipped, ruleset_result::Verdict, settle_listing::Result as Listed};

use crate::{
    buckets::listed,
    fixture::{Fixture, Segment, target},
};

#[tokio::test]
async fn a_listing_finds_new_changed_and_vanished_files() {
    let fixture = Fixture::new(&[]).await;
    for name in ["kept", "changed", "vanished"] {
        fixture.write(name, "one");
    }
    std::os::unix::fs::symlink("kept", fixture.path("link")).unwrap();
    let settle = fixture.list().await;
    assert_eq!(settle.result, Some(Listed::Done(Skipped { symlinks: 1, ..Skipped::default() })));
    assert_eq!(fixture.leader.state().segments.iter().map(|segment| segment.files).collect::<Vec<_>>(), [3]);

    // Nothing changed, so nothing is reported.
    fixture.list().await;
    assert_eq!(fixture.leader.state().segments.len(), 1);

    fixture.write("changed", "two!");
    fixture.write("new", "three");
    std::fs::remove_file(fixture.path("vanished")).unwrap();
    fixture.list().await;
    let state = fixture.leader.state();
    assert_eq!(state.segments.iter().map(|segment| segment.files).collect::<Vec<_>>(), [3, 2]);
    // In the order of the listing: changed, kept, vanished.
    assert_eq!(state.gone, [SegmentFiles { ordinal: 0, files: vec![0, 2] }]);
}

#[tokio::test]
async fn restored_files_get_a_new_segment() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    fixture.list().await;
    let away = fixture.dir.path().join("away");
    for stored in 2..4 {
        // The same file with the same time, so the manifest would be the same as well.
        std::fs::rename(fixture.path("a"), &away).unwrap();
        fixture.list().await;
        std::fs::rename(&away, fixture.path("a")).unwrap();
        for _ in 0..2 {
            fixture.list().await;
            assert_eq!(fixture.leader.state().segments.len(), stored);
        }
    }
    let manifests: std::collections::BTreeSet<_> =
        fixture.leader.state().segments.iter().map(|segment| segment.manifest.clone()).collect();
    assert_eq!(manifests.len(), 3, "each manifest has a distinct digest");
}

#[tokio::test]
async fn listed_segment_can_be_scanned() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    fixture.list().await;
    let wire = fixture.leader.state().segments[0].clone();
    let manifest = fixture.segment(0).await.manifest;
    let rules = fixture.rules(1, "rule every { condition: true }").await;
    let (_, results) = fixture.scan(&Segment { wire, manifest }, vec![target(1, &rules)]).await;
    assert_eq!(results.done(1).matched, 1);
}

#[tokio::test]
async fn large_corpus_is_split_into_segments() {
    let fixture = Fixture::new(&[]).await;
    for number in 0..5000 {
        fixture.write(&format!("f{number}"), "x");
    }
    fixture.list().await;
    assert_eq!(
        fixture.leader.state().segments.iter().map(|segment| segment.files).collect::<Vec<_>>(),
        [&[512; 9][..], &[392]].concat()
    );
    fixture.list().await;
    let state = fixture.leader.state();
    assert_eq!((state.segments.len(), state.gone.len()), (10, 0));
}

#[tokio::test]
async fn a_missing_corpus_fails_the_listing_and_nothing_is_gone() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    fixture.list().await;
    std::fs::remove_dir_all(fixture.dir.path().join("files")).unwrap();
    let settle = fixture.list().await;
    assert!(matches!(&settle.result, Some(Listed::Failed(reason)) if reason.contains("does not exist")), "{settle:?}");
    std::fs::write(fixture.dir.path().join("files"), "a file").unwrap();
    let settle = fixture.list().await;
    assert!(matches!(&settle.result, Some(Listed::Failed(reason)) if reason.contains("not a directory")), "{settle:?}");
    assert!(fixture.leader.state().gone.is_empty());
}

#[tokio::test]
async fn buckets_only_worker_rejects_directories() {
    let fixture = Fixture::new(&["--buckets-only"]).await;
    fixture.write("token", "secret");
    let settle = fixture.list().await;
    assert!(matches!(&settle.result, Some(Listed::Failed(reason)) if reason.contains("buckets only")), "{settle:?}");
    let segment = fixture.segment(0).await;
    let rules = fixture.rules(1, "rule every { condition: true }").await;
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    let verdict = results.verdict(1);
    assert!(matches!(verdict, Verdict::Hindered(reason) if reason.contains("buckets only")), "{verdict:?}");
}

#[tokio::test]
async fn listing_skips_object_storage_inside_the_corpus() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    fixture.list().await;
    let before = fixture.leader.state().segments.len();
    // Move the storage into the corpus, as when users scan their home directory.
    let inside = fixture.dir.path().join("files/storage");
    std::fs::rename(fixture.dir.path().join("storage"), &inside).unwrap();
    std::os::unix::fs::symlink(&inside, fixture.dir.path().join("storage")).unwrap();
    for _ in 0..2 {
        let settle = fixture.list().await;
        assert!(matches!(&settle.result, Some(Listed::Done(skipped)) if skipped.special == 1), "{settle:?}");
    }
    assert_eq!(fixture.leader.state().segments.len(), before);
}

#[tokio::test]
async fn equal_listings_of_different_corpora_have_different_manifests() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    let key = |tenant: &str, name: &str| Some(v1::Key { tenant: tenant.to_owned(), name: name.to_owned() });
    let corpora = [(key("red", "a"), 1), (key("blue", "a"), 1), (key("red", "b"), 1), (key("red", "a"), 2)];
    let mut manifests = std::collections::BTreeSet::new();
    for (id, (key, created_at_ms)) in (1..).zip(corpora) {
        let corpus = Some(v1::CorpusRef { id, key, created_at_ms, ..fixture.corpus() });
        let lease = fixture.leader.grant(v1::grant::Job::List(v1::ListJob { corpus, ..v1::ListJob::default() }));
        fixture.leader.listed(lease).await;
        manifests.extend(fixture.leader.state().segments.drain(..).map(|segment| segment.manifest));
    }
    assert_eq!(manifests.len(), 4);
}

/// Overwrites the start of a file until it has a new change time, and restores its modification time.
fn rewrite(fixture: &Fixture, name: &str, content: &str) {
    let mut file = File::options().write(true).open(fixture.path(name)).unwrap();
    let before = file.metadata().unwrap();
    file.write_all(content.as_bytes()).unwrap();
    loop {
        file.set_modified(before.modified().unwrap()).unwrap();
        let after = file.metadata().unwrap();
        if (after.ctime(), after.ctime_nsec()) != (before.ctime(), before.ctime_nsec()) {
            return;
        }
    }
}

#[tokio::test]
async fn rewritten_file_without_a_hash_is_reported_only_while_a_job_reads_its_segment() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("kept", "one");
    fixture.write("rewritten", "one");
    fixture.list().await;
    rewrite(&fixture, "rewritten", "two");
    fixture.list().await;
    assert_eq!(fixture.leader.state().changes, []);

    fixture.leader.state().being_read.push(0);
    fixture.list().await;
    let state = fixture.leader.state();
    let expected = v1::UnverifiedFiles { segment: 0, keys: vec![b"rewritten".to_vec()], has_event: false };
    assert_eq!(state.changes[0].unverified, [expected]);
    assert_eq!((state.segments.len(), state.gone.len()), (1, 0));
}

#[tokio::test]
async fn rewritten_file_with_a_hash_is_stored_again_although_it_has_no_result() {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    fixture.list().await;
    // The leader does not record this scan.
    let rules = fixture.rules(1, "rule never { condition: false }").await;
    fixture.scan(&listed(&fixture, 0).await, vec![target(1, &rules)]).await;
    rewrite(&fixture, "a", "two");
    fixture.list().await;
    let state = fixture.leader.state();
    assert_eq!((state.segments.len(), &state.gone[..]), (2, &[SegmentFiles { ordinal: 0, files: vec![0] }][..]));
}
