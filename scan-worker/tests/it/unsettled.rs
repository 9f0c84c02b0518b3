//! Objects whose download disagrees with their listing.

use protocol::v1::{self, FileException};
use testbucket::s3::{MODIFIED, Quirk, S3};

use crate::{
    buckets::{MARKER_RULE, listed},
    fixture::{Fixture, Results, Segment, delta, target},
    identities::{self, run_index},
};

const LATER: &str = "Sat, 23 Nov 2024 20:00:00 GMT";

/// Lists a bucket with the objects `clean` and `marked`, which both have `quirk`.
async fn fixture(quirk: Option<Quirk>) -> (Fixture, S3, Segment, v1::VersionRef) {
    let s3 = S3::start();
    for (key, content) in [("in/clean", "nothing here"), ("in/marked", "find me here")] {
        s3.put(key, content);
        s3.bucket().quirks.extend(quirk.map(|quirk| (key.to_owned(), quirk)));
    }
    let fixture = Fixture::with_bucket(s3.environment(), "s3://files/in").await;
    fixture.list().await;
    let (segment, rules) = (listed(&fixture, 0).await, fixture.rules(1, MARKER_RULE).await);
    (fixture, s3, segment, rules)
}

/// Returns a target that scans `clean` again.
fn retry(rules: &v1::VersionRef, lease: v1::LeaseId) -> Vec<v1::ScanTarget> {
    vec![v1::ScanTarget { excepted: vec![0], ..delta(1, rules, rules, Some(lease)) }]
}

#[track_caller]
fn assert_unreadable(results: &Results, files: &[u32], reason: &str) {
    let done = results.done(1);
    let excepted: Vec<_> = done.excepted.iter().map(|it| (it.file, it.exception())).collect();
    assert_eq!(excepted, files.iter().map(|file| (*file, FileException::Unreadable)).collect::<Vec<_>>(), "{reason}");
    assert!(matches!(&done.reasons[..], [it] if it.files == files && it.reason.contains(reason)), "{done:?}");
}

#[tokio::test]
async fn listed_version_is_recognized_despite_another_etag_or_transcoding() {
    let quirks = [Quirk::ListedAs(""), Quirk::Unquoted, Quirk::Transcoded, Quirk::NewEtagInDownloads(MODIFIED)];
    for quirk in quirks {
        let (fixture, _s3, segment, rules) = fixture(Some(quirk)).await;
        let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
        assert_eq!((results.done(1).matched, results.done(1).excepted.len()), (1, 0), "{quirk:?}");

        let next = fixture.rules(2, r#"rule both { strings: $a = " here" condition: $a and filesize == 12 }"#).await;
        let (_, results) = fixture.scan(&segment, vec![delta(1, &rules, &next, Some(lease))]).await;
        assert_eq!((results.done(1).matched, results.done(1).excepted.len()), (2, 0), "{quirk:?}");
    }
}

#[tokio::test]
async fn content_that_may_be_another_version_can_match_but_is_never_clean() {
    for (quirk, reason) in [
        (Quirk::Long, "more bytes"),
        (Quirk::NewEtagInListings, "in every listing"),
        (Quirk::NewEtagInDownloads(LATER), "another ETag than it lists"),
    ] {
        let (fixture, _s3, segment, rules) = fixture(Some(quirk)).await;
        let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
        assert_unreadable(&results, &[0], reason);
        assert_eq!(results.done(1).matched, 1, "{quirk:?}");
    }
}

#[tokio::test]
async fn backfill_hashes_only_objects_that_are_the_listed_version() {
    for (quirk, level) in [(Quirk::Transcoded, 1), (Quirk::ListedAs(""), 1), (Quirk::Short, 0), (Quirk::Long, 0)] {
        let (fixture, _s3, segment, _) = fixture(Some(quirk)).await;
        let job = v1::IndexJob {
            corpus: Some(v1::CorpusRef { identity_level: 1, ..fixture.corpus() }),
            segment: Some(segment.wire),
            skip_content_index: true,
            ..Default::default()
        };
        assert_eq!(run_index(&fixture, job).await.identity_level, Some(level), "{quirk:?}");
    }
}

#[tokio::test]
async fn short_download_is_unreadable() {
    let (fixture, _s3, segment, rules) = fixture(Some(Quirk::Short)).await;
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_unreadable(&results, &[0, 1], "fewer bytes");
}

#[tokio::test]
async fn listed_object_that_is_never_returned_is_unreadable_at_the_second_attempt() {
    for refusal in [(404, "NoSuchKey"), (412, "PreconditionFailed")] {
        let (fixture, s3, segment, rules) = fixture(None).await;
        s3.bucket().refused.insert("in/clean".to_owned(), refusal);
        let (gone, lists) = ([("clean".to_owned(), FileException::Gone)], s3.bucket().lists);
        let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
        assert_eq!((results.excepted(1, &segment), s3.bucket().lists), (gone.clone().into(), lists));

        let (_, results) = fixture.scan(&segment, retry(&rules, lease)).await;
        assert_unreadable(&results, &[0], "does not return it");

        s3.bucket().objects.remove("in/clean");
        let (_, results) = fixture.scan(&segment, retry(&rules, lease)).await;
        assert_eq!(results.excepted(1, &segment), gone.into());
    }
}

#[tokio::test]
async fn replaced_object_is_gone_and_listed_again() {
    let (fixture, s3, segment, rules) = fixture(None).await;
    s3.put("in/clean", "another text"); // same size and modification time
    let (lease, first) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    let (_, second) = fixture.scan(&segment, retry(&rules, lease)).await;
    for results in [first, second] {
        assert_eq!(results.excepted(1, &segment), [("clean".to_owned(), FileException::Gone)].into());
    }
    fixture.list().await;
    assert_eq!(listed(&fixture, 1).await.wire.files, 1);
}

#[tokio::test]
async fn object_that_is_overwritten_and_restored_is_not_unreadable() {
    let (fixture, s3, segment, rules) = fixture(None).await;
    let (lease, _) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    // The reads are: conditional, unconditional, conditional, HEAD, the copy, and the check after the scan.
    for (overwritten_reads, expected) in
        [(2, None), (5, Some(FileException::Gone)), (100, Some(FileException::Unreadable))]
    {
        let quirk = Quirk::OverwrittenUntil(s3.bucket().reads + overwritten_reads);
        s3.bucket().quirks.insert("in/clean".to_owned(), quirk);
        let (_, results) = fixture.scan(&segment, retry(&rules, lease)).await;
        assert_eq!(results.excepted(1, &segment).remove("clean"), expected, "{overwritten_reads}");
    }
}

#[tokio::test]
async fn first_hash_records_the_modification_time_with_or_without_a_precondition() {
    for (quirk, is_backfill) in [(None, false), (None, true), (Some(Quirk::NewEtagInDownloads(MODIFIED)), false)] {
        let (fixture, _s3, segment, rules) = fixture(quirk).await;
        let job = identities::job(&fixture, &segment, identities::MEMBERS, vec![target(1, &rules)]);
        if is_backfill {
            let (corpus, segment) = (job.corpus, job.segment);
            run_index(&fixture, v1::IndexJob { corpus, segment, skip_content_index: true, ..Default::default() }).await;
        } else {
            crate::archives::run(&fixture, job).await;
        }
        let rows = identities::stored(&fixture, &segment).await.files;
        let times: Vec<_> = rows.into_iter().map(|row| row.unwrap().modified_at.map(|time| time.0)).collect();
        assert_eq!(times, [Some(1_732_305_600_000); 2]);
    }
}
