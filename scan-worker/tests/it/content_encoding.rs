//! Tests that neither the result cache, the content index nor stored facts hide the decoded content of an object.

use ::content_index::FORMAT;
use corpus::Contents;
use protocol::v1;
use testbucket::s3::S3;
use types::{Digest, FileOrdinal};

use crate::{
    archives::{pack, run, text},
    buckets::{MARKER_RULE, listed},
    fixture::{Fixture, Segment, target},
    identities::{self, ALL_HASHES},
};

const ENCODED: &str = "b/page.html";
const ABSENT_RULE: &str = r#"rule absent { strings: $a = "in none of the files" condition: $a }"#;
/// The stored bytes are too short for this rule.
const SIZE_RULE: &str = r#"rule large { condition: filesize > 1000 and filename == "page.html" }"#;

/// A bucket with 3 copies of one content. The default is a raw Deflate stream, which has no signature.
struct Twins {
    fixture: Fixture,
    s3: S3,
    segment: Segment,
    job: v1::ScanJob,
}

impl Twins {
    async fn new(index_percent: u32) -> Self {
        Self::with_content(index_percent, |fixture| deflate(fixture, "cat text")).await
    }

    async fn with_content(index_percent: u32, content: fn(&Fixture) -> Vec<u8>) -> Self {
        let s3 = S3::start();
        let fixture = Fixture::with_bucket(s3.environment(), "s3://files").await;
        let stored = content(&fixture);
        for key in ["a/page.html", ENCODED, "c/page.html"] {
            s3.put(key, &stored);
        }
        fixture.list().await;
        let segment = listed(&fixture, 0).await;
        let mut job = identities::job(&fixture, &segment, ALL_HASHES, Vec::new());
        job.corpus.as_mut().unwrap().index_percent = index_percent;
        Self { fixture, s3, segment, job: v1::ScanJob { may_reuse_results: true, results_epoch: vec![1], ..job } }
    }

    fn add_header(&self) {
        self.s3.bucket().encodings.insert(ENCODED.to_owned(), "deflate");
    }

    /// Scans with a new ruleset, and asserts which objects match.
    async fn scan(&mut self, rule: &str, expected: &[&str]) -> v1::ScanDone {
        let targets = vec![target(1, &self.fixture.rules(1, rule).await)];
        let (lease, results) = run(&self.fixture, v1::ScanJob { targets, ..self.job.clone() }).await;
        let done = results.done(1).clone();
        let keys: Vec<_> = self.fixture.found(1, 1, lease).await.into_iter().map(|(key, _)| key).collect();
        assert_eq!(keys, expected, "{rule}");
        assert!(done.excepted.is_empty(), "{done:?}");
        self.job.index_format = self.job.index_format.max(done.index_written);
        done
    }
}

fn deflate(fixture: &Fixture, command: &str) -> Vec<u8> {
    let gzip = pack(fixture.dir.path(), &format!("{command} | gzip -n"));
    gzip[10..gzip.len() - 8].to_vec()
}

fn hash_rule() -> String {
    let sha256 = Digest::of(text().as_bytes());
    format!(r#"import "hash" rule listed {{ condition: hash.sha256(0, filesize) == "{sha256}" }}"#)
}

#[tokio::test]
async fn encoded_object_shares_no_result_with_equal_bytes() {
    let mut twins = Twins::new(0).await;
    twins.add_header();
    twins.scan(ABSENT_RULE, &[]).await;
    let done = twins.scan(MARKER_RULE, &[ENCODED]).await;
    assert_eq!((done.reused_files, done.bucket_requests), (1, 2), "the plain copies share one download");

    // Without stored hashes, the scanner is offered the cached contents.
    let hashes = store::keys::hashes(&twins.segment.manifest.descriptor().manifest);
    for _ in 0..2 {
        twins.fixture.store.remove(&hashes).await.unwrap();
        twins.scan(MARKER_RULE, &[ENCODED]).await;
    }
}

#[tokio::test]
async fn rescan_corrects_what_was_stored_without_the_header() {
    let mut twins = Twins::new(4).await;
    assert_eq!(twins.scan(MARKER_RULE, &[]).await.index_written, FORMAT);
    twins.add_header();

    (twins.job.is_full_rescan, twins.job.may_reuse_results) = (true, false);
    assert!(twins.scan(SIZE_RULE, &[ENCODED]).await.index_lost);
    let stored = identities::stored(&twins.fixture, &twins.segment).await;
    let contents = &stored.get(FileOrdinal(twins.segment.ordinal_of(ENCODED))).unwrap().contents;
    let [member] = contents.members() else { panic!("{contents:?}") };
    assert!(member.path == ["content-encoding/page.html"] && member.hashes.is_complete(), "{member:?}");

    (twins.job.is_full_rescan, twins.job.may_reuse_results) = (false, true);
    assert_eq!(twins.scan(MARKER_RULE, &[ENCODED]).await.index_written, FORMAT);
    for rule in [MARKER_RULE, SIZE_RULE, hash_rule().as_str()] {
        assert!(!twins.scan(rule, &[ENCODED]).await.index_lost);
    }
    assert_eq!(twins.scan(ABSENT_RULE, &[]).await.index_excluded, 3);
}

#[tokio::test]
async fn index_from_before_archives_were_opened_does_not_exclude_an_encoded_object() {
    let mut twins = Twins::new(4).await;
    twins.add_header();
    let limits = twins.job.corpus.as_mut().unwrap().archives.take();
    assert_eq!(twins.scan(MARKER_RULE, &[]).await.index_written, FORMAT);
    twins.job.corpus.as_mut().unwrap().archives = limits;
    twins.scan(MARKER_RULE, &[ENCODED]).await;
}

#[tokio::test]
async fn copy_of_a_replaced_object_is_decoded() {
    let mut twins = Twins::new(0).await;
    twins.s3.put(ENCODED, deflate(&twins.fixture, "cat text text"));
    twins.add_header();
    twins.scan(MARKER_RULE, &[ENCODED]).await;
}

#[tokio::test]
async fn undecodable_header_invalidates_a_complete_member_list() {
    let mut twins = Twins::with_content(0, |fixture| pack(fixture.dir.path(), "gzip < text")).await;
    twins.scan(ABSENT_RULE, &[]).await;
    twins.add_header();

    let targets = vec![target(1, &twins.fixture.rules(1, ABSENT_RULE).await)];
    let rescan = v1::ScanJob { targets, is_full_rescan: true, may_reuse_results: false, ..twins.job.clone() };
    run(&twins.fixture, rescan).await;
    let stored = identities::stored(&twins.fixture, &twins.segment).await;
    for (key, expected) in [("a/page.html", true), (ENCODED, false)] {
        let contents = &stored.get(FileOrdinal(twins.segment.ordinal_of(key))).unwrap().contents;
        assert_eq!(matches!(contents, Contents::Archive { is_complete: true, .. }), expected, "{key}");
        assert_eq!(contents.members().len(), 1, "{key}");
    }
}
