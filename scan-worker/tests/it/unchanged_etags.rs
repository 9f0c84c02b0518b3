//! Files that must be scanned again although a listing shows them unchanged.

use corpus::{Ctime, CtimeAge, Ctimes, Hashes};
use protocol::v1::{self, FileException, SegmentFiles, grant::Job};
use store::keys;
use testbucket::s3::S3;
use types::{ArchiveLimits, Digest, FileOrdinal};

use crate::{
    archives::{pack, run},
    buckets::listed,
    fixture::{Fixture, Segment, target},
    identities::{self, ALL_HASHES},
};

/// Runs a job, and returns the number of segments afterwards.
async fn segments_after(fixture: &Fixture, job: Job) -> usize {
    let lease = fixture.leader.grant(job);
    fixture.leader.listed(lease).await;
    fixture.leader.state().segments.len()
}

fn look_up(corpus: v1::CorpusRef, event_keys: Vec<u32>) -> Job {
    Job::LookUp(v1::LookUpJob { corpus: Some(corpus), keys: vec![b"a".to_vec()], ranges: Vec::new(), event_keys })
}

fn only_file() -> Vec<SegmentFiles> {
    vec![SegmentFiles { ordinal: 0, files: vec![0] }]
}

/// Returns a listing that follows a scan that did not find the file.
fn recheck(corpus: v1::CorpusRef) -> Job {
    let backoff = Some(v1::RescanBackoff { files: Vec::new(), missing: only_file() });
    Job::List(v1::ListJob { corpus: Some(v1::CorpusRef { backoff, ..corpus }), ..v1::ListJob::default() })
}

/// Records `content` as what a scan read in the only file.
async fn record_scan(fixture: &Fixture, content: &[u8]) {
    let digest = listed(fixture, 0).await.manifest.descriptor().manifest;
    fixture.store.put(&keys::hashes(&digest), Hashes::new(vec![Some(Digest::of(content))]).encode()).await.unwrap();
}

async fn edit_ctime(fixture: &Fixture, edit: fn(Ctime) -> Ctime) {
    let key = keys::ctimes(&listed(fixture, 0).await.manifest.descriptor().manifest);
    let mut ctimes = Ctimes::decode(&fixture.store.get(&key).await.unwrap()).unwrap();
    let edited = edit(ctimes.recorded(FileOrdinal(0)).unwrap());
    ctimes.set(FileOrdinal(0), edited);
    fixture.store.put(&key, ctimes.encode()).await.unwrap();
}

async fn directory() -> Fixture {
    let fixture = Fixture::new(&[]).await;
    fixture.write("a", "one");
    fixture.list().await;
    fixture
}

async fn bucket() -> (Fixture, S3) {
    let s3 = S3::start();
    s3.put("a", "one");
    let fixture = Fixture::with_bucket(s3.environment(), "s3://files").await;
    fixture.list().await;
    (fixture, s3)
}

#[tokio::test]
async fn event_finds_a_write_that_moved_no_time() {
    let fixture = directory().await;
    record_scan(&fixture, b"one").await;
    assert_eq!(segments_after(&fixture, look_up(fixture.corpus(), vec![0])).await, 1);
    record_scan(&fixture, b"old").await;
    assert_eq!(segments_after(&fixture, look_up(fixture.corpus(), vec![0])).await, 2);
    assert_eq!(fixture.leader.state().gone, only_file());
}

/// Returns the corpus with limits under which the only file is opened as a container.
fn with_containers(fixture: &Fixture) -> v1::CorpusRef {
    let limits = ArchiveLimits { max_container_bytes: 1 << 30, ..ArchiveLimits::DEFAULT };
    v1::CorpusRef { max_file_bytes: 1, archives: Some(limits.into()), ..fixture.corpus() }
}

#[tokio::test]
async fn event_finds_a_write_to_a_container_that_moved_no_time() {
    let fixture = directory().await;
    record_scan(&fixture, b"one").await;
    assert_eq!(segments_after(&fixture, look_up(with_containers(&fixture), vec![0])).await, 1);
    record_scan(&fixture, b"old").await;
    assert_eq!(segments_after(&fixture, look_up(with_containers(&fixture), vec![0])).await, 2);
}

#[tokio::test]
async fn look_up_without_an_event_hashes_a_container_only_if_its_change_time_has_aged() {
    let fixture = directory().await;
    record_scan(&fixture, b"old").await;
    edit_ctime(&fixture, |ctime| Ctime { age: CtimeAge::Settled, ..ctime }).await;
    assert_eq!(segments_after(&fixture, look_up(with_containers(&fixture), Vec::new())).await, 1);
    edit_ctime(&fixture, |ctime| Ctime { age: CtimeAge::SameTick, ..ctime }).await;
    assert_eq!(segments_after(&fixture, look_up(with_containers(&fixture), Vec::new())).await, 2);
}

#[tokio::test]
async fn listing_stores_a_container_in_a_bucket_again_if_a_scan_missed_its_content() {
    let (fixture, _s3) = bucket().await;
    record_scan(&fixture, b"old").await;
    assert_eq!(segments_after(&fixture, recheck(with_containers(&fixture))).await, 2);
}

#[tokio::test]
async fn listing_compares_a_file_whose_change_time_has_aged() {
    let fixture = directory().await;
    record_scan(&fixture, b"old").await;
    edit_ctime(&fixture, |ctime| Ctime { age: CtimeAge::SameTick, ..ctime }).await;
    fixture.list().await;
    assert_eq!(fixture.leader.state().gone, only_file());
}

#[tokio::test]
async fn new_owner_is_a_change_unless_the_old_one_is_unknown() {
    let fixture = directory().await;
    record_scan(&fixture, b"one").await;
    edit_ctime(&fixture, |ctime| Ctime { owner: None, ..ctime }).await;
    assert_eq!(segments_after(&fixture, look_up(fixture.corpus(), vec![0])).await, 1);
    edit_ctime(&fixture, |ctime| Ctime { owner: ctime.owner.map(|owner| owner + 1), ..ctime }).await;
    assert_eq!(segments_after(&fixture, look_up(fixture.corpus(), vec![0])).await, 2);
}

#[tokio::test]
async fn listing_stores_a_file_again_if_a_scan_found_other_content() {
    let (in_bucket, _s3) = bucket().await;
    for fixture in [directory().await, in_bucket] {
        record_scan(&fixture, b"one").await;
        assert_eq!(segments_after(&fixture, recheck(fixture.corpus())).await, 1);
        record_scan(&fixture, b"old").await;
        assert_eq!(segments_after(&fixture, recheck(fixture.corpus())).await, 2);
    }
}

#[tokio::test]
async fn confirm_only_listing_gives_a_file_that_looks_unchanged_a_new_manifest() {
    let (in_bucket, _s3) = bucket().await;
    for fixture in [directory().await, in_bucket] {
        record_scan(&fixture, b"old").await;
        let Job::List(job) = recheck(fixture.corpus()) else { panic!("a recheck is a listing") };
        assert_eq!(segments_after(&fixture, Job::List(v1::ListJob { confirm_only: true, ..job })).await, 2);
        assert_eq!(fixture.leader.state().gone, only_file());
        let old = listed(&fixture, 0).await.manifest.descriptor().manifest;
        assert_ne!(listed(&fixture, 1).await.manifest.descriptor().manifest, old);
    }
}

#[tokio::test]
async fn only_an_event_has_an_unreadable_object_scanned_again() {
    let (fixture, _s3) = bucket().await;
    assert_eq!(segments_after(&fixture, look_up(fixture.corpus(), vec![0])).await, 1);
    fixture.leader.state().unreadable = only_file();
    assert_eq!(segments_after(&fixture, look_up(fixture.corpus(), Vec::new())).await, 1);
    assert_eq!(segments_after(&fixture, look_up(fixture.corpus(), vec![0])).await, 2);
}

#[tokio::test]
async fn event_is_deferred_while_a_job_reads_its_file() {
    let (in_bucket, _s3) = bucket().await;
    for fixture in [directory().await, in_bucket] {
        record_scan(&fixture, b"one").await;
        fixture.leader.state().being_read.push(0);
        assert_eq!(segments_after(&fixture, look_up(fixture.corpus(), Vec::new())).await, 1);
        assert_eq!(fixture.leader.state().changes, []);
        assert_eq!(segments_after(&fixture, look_up(fixture.corpus(), vec![0])).await, 1);
        let deferred = v1::UnverifiedFiles { segment: 0, keys: vec![b"a".to_vec()], has_event: true };
        assert_eq!(fixture.leader.state().changes[0].unverified, [deferred]);
    }
}

/// Scans the segment with a rule that matches nothing, and returns the exceptions.
async fn scan(fixture: &Fixture, segment: &Segment) -> Vec<FileException> {
    let rules = fixture.rules(1, r#"rule absent { strings: $a = "in none of the files" condition: $a }"#).await;
    let job = identities::job(fixture, segment, ALL_HASHES, vec![target(1, &rules)]);
    let (_, results) = run(fixture, job).await;
    results.done(1).excepted.iter().map(|excepted| excepted.exception()).collect()
}

#[tokio::test]
async fn new_content_encoding_is_a_change() {
    for is_event in [true, false] {
        let s3 = S3::start();
        let fixture = Fixture::with_bucket(s3.environment(), "s3://files").await;
        let gzip = pack(fixture.dir.path(), "gzip -n < text");
        s3.put("a", &gzip[10..gzip.len() - 8]);
        fixture.list().await;
        let segment = listed(&fixture, 0).await;
        let corpus = identities::job(&fixture, &segment, ALL_HASHES, Vec::new()).corpus.unwrap();
        assert!(scan(&fixture, &segment).await.is_empty());
        assert_eq!(segments_after(&fixture, look_up(corpus.clone(), vec![0])).await, 1);

        s3.bucket().encodings.insert("a".to_owned(), "deflate");
        let job = if is_event {
            look_up(corpus, vec![0])
        } else {
            assert_eq!(scan(&fixture, &segment).await, [FileException::Gone]);
            recheck(corpus)
        };
        assert_eq!(segments_after(&fixture, job).await, 2);
    }
}

#[tokio::test]
async fn event_finds_a_new_content_encoding_of_the_same_gated_version() {
    let (fixture, s3) = bucket().await;
    let segment = listed(&fixture, 0).await;
    let corpus = identities::job(&fixture, &segment, ALL_HASHES, Vec::new()).corpus.unwrap();
    let corpus = v1::CorpusRef { is_gated: true, ..corpus };
    assert!(scan(&fixture, &segment).await.is_empty());
    assert_eq!(segments_after(&fixture, look_up(corpus.clone(), vec![0])).await, 1);

    s3.bucket().encodings.insert("a".to_owned(), "br");
    assert_eq!(segments_after(&fixture, look_up(corpus, vec![0])).await, 2);
}

#[tokio::test]
async fn content_encoding_of_an_unpacked_object_is_compared() {
    let changes = [(Some("deflate"), Some("br")), (Some("deflate"), None), (None, Some("deflate"))];
    for (before, after) in changes {
        for is_event in [true, false] {
            let s3 = S3::start();
            let set_header = |header: Option<&'static str>| {
                s3.bucket().encodings.clear();
                s3.bucket().encodings.extend(header.map(|header| ("a".to_owned(), header)));
            };
            let fixture = Fixture::with_bucket(s3.environment(), "s3://files").await;
            let gzip = pack(fixture.dir.path(), "gzip -n < text");
            s3.put("a", if before.is_some() { &gzip[10..gzip.len() - 8] } else { &gzip[..] });
            set_header(before);
            fixture.list().await;
            let segment = listed(&fixture, 0).await;
            let corpus = identities::job(&fixture, &segment, ALL_HASHES, Vec::new()).corpus.unwrap();
            assert!(scan(&fixture, &segment).await.is_empty());
            assert_eq!(segments_after(&fixture, look_up(corpus.clone(), vec![0])).await, 1);

            set_header(after);
            let job = if is_event {
                look_up(corpus, vec![0])
            } else {
                assert_eq!(scan(&fixture, &segment).await, [FileException::Gone]);
                recheck(corpus)
            };
            assert_eq!(segments_after(&fixture, job).await, 2, "{before:?} to {after:?}");
        }
    }
}
