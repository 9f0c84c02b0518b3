//! Tests the members of archives in the content index: exclusions, changed settings, upgrades and the self-check.

use std::fs;

use ::content_index::{Builder, FORMAT, Index, MembersBuilder, Signature, Unpacking, encode_as};
use protocol::v1::{self, FileException, ruleset_result::Verdict};
use store::keys;
use types::{ArchiveLimits, ArchiveReport, Digest};

use crate::{
    archives::{self, pack, run, totals},
    buckets::MARKER_RULE,
    fixture::{Fixture, Segment, target},
    identities::run_index,
};

const ABSENT_RULE: &str = r#"rule absent { strings: $a = "in none of the files" condition: $a }"#;

/// Returns a job that opens archives, for a corpus with an index.
async fn job(fixture: &Fixture, segment: &Segment, index_format: u32, rule: &str) -> v1::ScanJob {
    let mut job = archives::job(fixture, segment, vec![target(1, &fixture.rules(1, rule).await)]);
    job.corpus.as_mut().unwrap().index_percent = 4;
    v1::ScanJob { index_format, ..job }
}

/// Runs a job, and returns the numbers of matched and excluded files, and whether it wrote the index.
async fn summary(fixture: &Fixture, job: v1::ScanJob) -> (u32, u32, bool) {
    let (_, results) = run(fixture, job).await;
    let done = results.done(1);
    (done.matched, done.index_excluded, done.index_written == FORMAT)
}

/// Writes a plain file, an archive without the marker, and a nested one with it.
fn write_files(fixture: &Fixture) {
    fixture.write("plain", "only hay");
    fixture.write("hay.gz", pack(fixture.dir.path(), "seq 500 | gzip"));
    fixture.write("nested.zip", pack(fixture.dir.path(), "gzip < text > text.gz; zip -q n.zip text.gz; cat n.zip"));
}

async fn store_index(fixture: &Fixture, segment: &Segment, format: u32, signatures: &[Option<Signature>]) {
    let manifest = segment.manifest.descriptor().manifest;
    fixture.store.put(&keys::index(format, &manifest), encode_as(format, &manifest, signatures).into()).await.unwrap();
}

#[tokio::test]
async fn excluded_archive_counts_as_in_a_full_scan() {
    let fixture = Fixture::new(&[]).await;
    write_files(&fixture);
    fixture.write("cut.gz", pack(fixture.dir.path(), "seq 500 | gzip | head -c 200"));
    let segment = fixture.segment(0).await;
    let (lease, full) = run(&fixture, job(&fixture, &segment, 0, MARKER_RULE).await).await;
    let found = fixture.found(1, 1, lease).await;

    let (lease, indexed) = run(&fixture, job(&fixture, &segment, FORMAT, MARKER_RULE).await).await;
    assert_eq!((indexed.done(1).index_excluded, indexed.done(1).index_written), (2, 0));
    assert_eq!((totals(&indexed), fixture.found(1, 1, lease).await), (totals(&full), found));
    assert_eq!(indexed.excepted(1, &segment), [("cut.gz".to_owned(), FileException::Unreadable)].into());

    let (_, unread) = run(&fixture, job(&fixture, &segment, FORMAT, ABSENT_RULE).await).await;
    assert_eq!((unread.done(1).index_excluded, totals(&unread)), (3, totals(&full)));
}

#[tokio::test]
async fn archives_are_read_and_indexed_again_after_their_settings_change() {
    let passwords = tempfile::NamedTempFile::new().unwrap();
    fs::write(&passwords, "secret").unwrap();
    let fixture = Fixture::new(&["--archive-passwords", passwords.path().to_str().unwrap()]).await;
    write_files(&fixture);
    fixture.write("locked.zip", pack(fixture.dir.path(), "zip -q -P secret locked.zip text; cat locked.zip"));
    let segment = fixture.segment(0).await;
    assert_eq!(summary(&fixture, job(&fixture, &segment, 0, ABSENT_RULE).await).await, (0, 0, true));
    let mut job = job(&fixture, &segment, FORMAT, ABSENT_RULE).await;
    assert_eq!(summary(&fixture, job.clone()).await, (0, 4, false));

    job.corpus.as_mut().unwrap().archives = Some(ArchiveLimits { max_depth: 1, ..ArchiveLimits::DEFAULT }.into());
    assert_eq!(summary(&fixture, job.clone()).await, (0, 1, true));
    assert_eq!(summary(&fixture, job.clone()).await, (0, 3, false), "the nested archive is incomplete");

    fs::write(&passwords, "wrong").unwrap();
    fixture.leader.until("the new passwords", |state| state.unpackers.get(1).copied()).await;
    let (_, results) = run(&fixture, job).await;
    let incomplete = [("locked.zip", FileException::Unreadable), ("nested.zip", FileException::TooLarge)];
    assert_eq!(results.excepted(1, &segment), incomplete.map(|(name, outcome)| (name.to_owned(), outcome)).into());
    assert_eq!(results.done(1).index_excluded, 2, "an archive without encryption does not depend on passwords");
}

#[tokio::test]
async fn older_index_is_used_and_its_upgrade_reads_only_archives() {
    let fixture = Fixture::new(&[]).await;
    write_files(&fixture);
    let segment = fixture.segment(0).await;
    let (manifest, first) = (segment.manifest.descriptor().manifest, job(&fixture, &segment, 0, MARKER_RULE).await);
    run(&fixture, first.clone()).await;
    let key = keys::index(FORMAT, &manifest);
    let built = fixture.store.get(&key).await.unwrap();
    let sizes: Vec<_> = segment.manifest.files.iter().map(|file| file.size).collect();
    let index = Index::open(&built, &manifest, &sizes).unwrap();
    let signatures = [0, 1, 2].map(|file| index.signature(file));
    fixture.store.remove(&key).await.unwrap();
    for format in [1, 2] {
        store_index(&fixture, &segment, format, &signatures).await;
    }

    let mut closed = v1::ScanJob { index_format: 1, ..first.clone() };
    closed.corpus.as_mut().unwrap().archives = None;
    assert_eq!(summary(&fixture, closed).await, (0, 3, false));
    assert_eq!(summary(&fixture, v1::ScanJob { index_format: 2, ..first.clone() }).await, (1, 1, false));

    fs::remove_file(fixture.path("plain")).unwrap();
    let v1::ScanJob { corpus, segment, .. } = first;
    let done = run_index(&fixture, v1::IndexJob { corpus, segment, index_format: Some(2), ..Default::default() }).await;
    assert_eq!(done.format, FORMAT);
    assert!(fixture.store.get(&key).await.unwrap() == built);
}

#[tokio::test]
async fn sampled_check_covers_members() {
    let fixture = Fixture::new(&[]).await;
    let packed = pack(fixture.dir.path(), "gzip < text");
    (0..1_024).for_each(|number| fixture.write(&format!("{number}.gz"), &packed));
    let segment = fixture.segment(0).await;
    let first = job(&fixture, &segment, 0, ABSENT_RULE).await;
    let settings = corpus::unpack_settings(&ArchiveLimits::DEFAULT, first.corpus.as_ref().unwrap().max_file_bytes);
    run(&fixture, first).await;

    for (rule, members, expected) in [(ABSENT_RULE, 2, "other members"), (MARKER_RULE, 1, "a matching file")] {
        let mut blank = MembersBuilder::new(packed.len() as u64, 4);
        (0..members).for_each(|_| blank.add(b"    ", &|| false));
        let blank = blank.finish(&ArchiveReport { members, ..ArchiveReport::default() }, false, &|| false);
        let own = Builder::default().build(&packed, &Digest::of(&packed), true, 4, &|| false).unwrap();
        let wrong = own.with_members(blank).unpacked_with(Some(Unpacking { settings, passwords: 0 }));
        store_index(&fixture, &segment, FORMAT, &vec![Some(wrong); 1_024]).await;

        let (_, results) = run(&fixture, job(&fixture, &segment, FORMAT, rule).await).await;
        assert!(matches!(results.verdict(1), Verdict::Hindered(reason) if reason.contains(expected)), "{results:?}");
        let key = keys::index(FORMAT, &segment.manifest.descriptor().manifest);
        assert_eq!(fixture.store.size(&key).await.unwrap(), None);
    }
}
