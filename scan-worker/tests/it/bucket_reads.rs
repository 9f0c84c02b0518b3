//! Tests which objects a scan downloads, and the requests and bytes that it reports.

use std::process::Command;

use protocol::v1;
use testbucket::s3::S3;

use crate::{
    archives::{self, run},
    buckets::{MARKER_RULE, listed},
    fixture::{Fixture, Segment, delta, target},
};

const SMALL_PHP: &str =
    r#"rule php { strings: $a = "find me" condition: filesize < 100 and extension == ".php" and $a }"#;
const LARGE: &str = "rule large { condition: filesize > 1000 }";

/// Lists a bucket with 4 objects, and returns their total size. One is an archive whose member matches `SMALL_PHP`.
async fn fixture(variables: &[(&'static str, &str)]) -> (Fixture, S3, Segment, u64) {
    let s3 = S3::start();
    let mut environment = s3.environment();
    environment.extend(variables.iter().map(|(name, value)| (*name, (*value).to_owned())));
    let fixture = Fixture::with_bucket(environment, "s3://files").await;
    let script = "printf 'find me' > member.php; zip -q a.zip member.php; cat a.zip";
    let zip = Command::new("sh").args(["-ec", script]).current_dir(fixture.dir.path()).output().unwrap();
    assert!(zip.status.success(), "{zip:?}");
    s3.put("a.zip", zip.stdout);
    s3.put("large.php", "find me ".repeat(200));
    s3.put("small.php", "find me");
    s3.put("small.txt", "find me");
    fixture.list().await;
    let segment = listed(&fixture, 0).await;
    let bytes = segment.wire.bytes;
    (fixture, s3, segment, bytes)
}

fn plain_job(fixture: &Fixture, segment: &Segment, targets: Vec<v1::ScanTarget>) -> v1::ScanJob {
    v1::ScanJob { corpus: Some(fixture.corpus()), ..archives::job(fixture, segment, targets) }
}

/// Runs a job for the rulesets 1 and up. Returns the number of reads that the server saw, and ruleset 1's matched files.
async fn reads_and_matches(fixture: &Fixture, s3: &S3, job: v1::ScanJob) -> (u64, u32) {
    let (before, rulesets) = (s3.bucket().reads, job.targets.len());
    let (_, results) = run(fixture, job).await;
    let reads = s3.bucket().reads - before;
    let done: Vec<_> = (1..).take(rulesets).map(|ruleset| results.done(ruleset)).collect();
    assert_eq!(done.iter().map(|done| done.bucket_requests).sum::<u64>(), reads, "{results:?}");
    assert!(done.iter().all(|done| done.excepted.is_empty()), "{results:?}");
    (reads, done[0].matched)
}

#[tokio::test]
async fn object_is_not_read_again_if_its_size_or_name_excludes_all_rules() {
    let (fixture, s3, segment, bytes) = fixture(&[]).await;
    let (php, large) = (fixture.rules(1, SMALL_PHP).await, fixture.rules(1, LARGE).await);
    let scan = async |targets| reads_and_matches(&fixture, &s3, plain_job(&fixture, &segment, targets)).await;

    let (lease, results) = fixture.scan(&segment, vec![target(1, &php)]).await;
    let first = results.done(1);
    assert_eq!((first.bucket_requests, first.bucket_bytes, first.matched), (4, bytes, 1), "all files need a hash");

    assert_eq!(scan(vec![target(1, &php)]).await, (1, 1));
    assert_eq!(scan(vec![target(1, &php), target(2, &large)]).await, (2, 1));
    let marker = fixture.rules(1, MARKER_RULE).await;
    assert_eq!(scan(vec![target(1, &php), target(2, &marker)]).await, (4, 1));

    let both = fixture.rules(2, &format!("{SMALL_PHP} {LARGE}")).await;
    let update = delta(1, &php, &both, Some(lease));
    assert_eq!(scan(vec![update.clone()]).await, (1, 2), "a skipped file keeps its finding");
    let retry = v1::ScanTarget { excepted: vec![segment.ordinal_of("small.txt")], ..update };
    assert_eq!(scan(vec![retry]).await, (2, 2), "a file without a result is read");
}

#[tokio::test]
async fn object_is_read_until_it_is_known_not_to_be_an_archive() {
    let (fixture, s3, segment, _) = fixture(&[]).await;
    let php = fixture.rules(1, SMALL_PHP).await;
    fixture.scan(&segment, vec![target(1, &php)]).await;
    let job = archives::job(&fixture, &segment, vec![target(1, &php)]);

    assert_eq!(reads_and_matches(&fixture, &s3, job.clone()).await, (4, 2));
    assert_eq!(reads_and_matches(&fixture, &s3, job).await, (2, 2));
}

#[tokio::test]
async fn worker_without_the_prefilter_reads_every_object() {
    let (fixture, s3, segment, _) = fixture(&[("DRAGNET_NO_PREFILTER", "true")]).await;
    let job = plain_job(&fixture, &segment, vec![target(1, &fixture.rules(1, SMALL_PHP).await)]);
    for _ in 0..2 {
        assert_eq!(reads_and_matches(&fixture, &s3, job.clone()).await, (4, 1));
    }
}
