//! Corpora in the bucket of a real S3 server. `buckets` has the keys and failures that such a server cannot produce.

use object_store::{
    ObjectStoreExt as _,
    aws::{AmazonS3, AmazonS3Builder},
};
use protocol::v1::{FileException, settle_listing::Result as Listed};
use testcluster::S3Server;
use types::{Digest, Timestamp};

use crate::{
    archives::run,
    buckets::{MARKER_RULE, listed},
    fixture::{Fixture, target},
    identities,
};

struct Bucket {
    client: AmazonS3,
    _server: S3Server,
}

impl Bucket {
    async fn put(&self, key: &str, content: impl Into<Vec<u8>>) {
        self.client.put(&key.into(), content.into().into()).await.unwrap();
    }
}

/// Starts a worker whose corpus has 13 objects, one of them marked. Returns `None` if the test is skipped.
async fn fixture() -> Option<(Fixture, Bucket)> {
    let server = S3Server::start_or_skip("files")?;
    let configure = |builder: AmazonS3Builder, (name, value): (&str, String)| {
        builder.with_config(name.to_ascii_lowercase().parse().unwrap(), value)
    };
    let builder = server.environment().into_iter().fold(AmazonS3Builder::new().with_bucket_name("files"), configure);
    let fixture = Fixture::with_bucket(server.environment(), "s3://files/in").await;
    let bucket = Bucket { client: builder.build().unwrap(), _server: server };
    for number in 0..12 {
        bucket.put(&format!("in/dir-{}/f{number}", number % 3), format!("file {number}")).await;
    }
    bucket.put("in/dir-1/marked", "please find me here").await;
    bucket.put("outside", "find me").await;
    Some((fixture, bucket))
}

#[tokio::test]
#[ignore = "needs an S3 server; run by `make e2e`"]
async fn a_bucket_is_scanned_and_rules_see_the_url_of_an_object() {
    let Some((fixture, _bucket)) = fixture().await else {
        return;
    };
    let settle = fixture.list().await;
    assert!(matches!(settle.result, Some(Listed::Done(_))), "{settle:?}");
    let segment = listed(&fixture, 0).await;
    assert_eq!(segment.wire.files, 13);
    let rules = fixture.rules(1, r#"rule url { condition: filepath == "s3://files/in/dir-1/marked" }"#).await;

    let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;

    assert_eq!((results.done(1).matched, results.done(1).excepted.len()), (1, 0));
    assert_eq!(fixture.found(1, 1, lease).await, [("dir-1/marked".to_owned(), "url".to_owned())]);
    assert_eq!(fixture.rows(1, 1, lease).await[0].sha256, Digest::of(b"please find me here"));
}

#[tokio::test]
#[ignore = "needs an S3 server; run by `make e2e`"]
async fn changed_and_vanished_objects_are_gone_and_relisted() {
    let Some((fixture, bucket)) = fixture().await else {
        return;
    };
    fixture.list().await;
    let segment = listed(&fixture, 0).await;
    bucket.put("in/dir-1/marked", "something else").await;
    bucket.client.delete(&"in/dir-0/f0".into()).await.unwrap();
    let rules = fixture.rules(1, MARKER_RULE).await;

    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;

    let expected = ["dir-0/f0", "dir-1/marked"].map(|file| (file.to_owned(), FileException::Gone));
    assert_eq!(results.excepted(1, &segment), expected.into());
    fixture.list().await;
    let state = fixture.leader.state();
    assert_eq!(state.segments.iter().map(|segment| segment.files).collect::<Vec<_>>(), [13, 1]);
    assert_eq!(state.gone.iter().map(|gone| gone.files.len()).sum::<usize>(), 2);
}

#[tokio::test]
#[ignore = "needs an S3 server; run by `make e2e`"]
async fn large_objects_are_scanned_like_small_ones() {
    let Some((fixture, bucket)) = fixture().await else { return };
    let mut large = vec![b'x'; 40 << 20];
    large.extend_from_slice(b"find me");
    bucket.put("in/large", large).await;
    bucket.put("in/too-large", vec![0_u8; (64 << 20) + 1]).await;
    fixture.list().await;
    let rules = fixture.rules(1, MARKER_RULE).await;
    let (mut excepted, mut found) = (Vec::new(), Vec::new());
    let segments = u32::try_from(fixture.leader.state().segments.len()).unwrap();
    for ordinal in 0..segments {
        let segment = listed(&fixture, ordinal).await;

        let (lease, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;

        excepted.extend(results.excepted(1, &segment));
        let rows = fixture.rows_of(1, 1, lease, ordinal).await;
        found.extend(rows.iter().map(|row| String::from_utf8_lossy(&row.key).into_owned()));
    }
    assert_eq!(excepted, [("too-large".to_owned(), FileException::TooLarge)]);
    assert_eq!(found, ["dir-1/marked", "large"]);
}

#[tokio::test]
#[ignore = "needs an S3 server; run by `make e2e`"]
async fn scan_records_the_modification_time_of_each_object() {
    let Some((fixture, bucket)) = fixture().await else { return };
    fixture.list().await;
    let (segment, rules) = (listed(&fixture, 0).await, fixture.rules(1, MARKER_RULE).await);

    run(&fixture, identities::job(&fixture, &segment, 1, vec![target(1, &rules)])).await;

    let rows = identities::stored(&fixture, &segment).await.files;
    assert_eq!(rows.len(), 13);
    for (entry, row) in segment.manifest.files.iter().zip(rows) {
        let key = format!("in/{}", String::from_utf8_lossy(&entry.key));
        let secs = bucket.client.head(&key.into()).await.unwrap().last_modified.timestamp();
        assert_eq!(row.unwrap().modified_at, Some(Timestamp(secs.cast_unsigned() * 1000)));
    }
}
