//! A corpus whose bucket needs another endpoint and other keys than the worker has.

use std::{fs, time::Duration};

use protocol::v1::{ruleset_result::Verdict, settle_listing::Result as Listed};
use testbucket::s3::S3;
use tokio::time::{interval, timeout};

use crate::{
    buckets::{MARKER_RULE, listed},
    fixture::{Fixture, target},
};

#[tokio::test]
async fn profile_is_used_until_its_tenant_is_removed() {
    let (own, partner, dir) = (S3::start(), S3::start(), tempfile::tempdir().unwrap());
    partner.put("in/marked", "find me");
    fs::write(dir.path().join("AWS_ACCESS_KEY_ID"), "partner").unwrap();
    fs::write(dir.path().join("AWS_SECRET_ACCESS_KEY"), "secret").unwrap();
    let file = dir.path().join("profiles.yaml");
    let allow = |tenant: &str| {
        let settings = format!("endpoint: 'http://{}', allow_http: true, credentials_dir: .", partner.address);
        fs::write(&file, format!("profiles: [{{prefix: 's3://files/in', tenants: [{tenant}], {settings}}}]")).unwrap();
    };
    allow("default");
    let mut environment = own.environment();
    environment.push(("DRAGNET_STORAGE_PROFILES", file.display().to_string()));
    let fixture = Fixture::with_bucket(environment, "s3://files/in").await;
    fixture.list().await;
    let (segment, rules) = (listed(&fixture, 0).await, fixture.rules(1, MARKER_RULE).await);
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert_eq!(results.done(1).matched, 1);

    allow("other");

    let denied = async {
        let mut poll = interval(Duration::from_millis(100));
        loop {
            poll.tick().await;
            if let Some(Listed::Failed(reason)) = fixture.list().await.result {
                return reason;
            }
        }
    };
    let reason = timeout(Duration::from_secs(60), Box::pin(denied)).await.unwrap();
    let expected = "the storage profile for s3://files/in does not allow the tenant default";
    assert!(reason.contains(expected), "{reason}");
    let reads = partner.bucket().reads;
    let (_, results) = fixture.scan(&segment, vec![target(1, &rules)]).await;
    assert!(matches!(results.verdict(1), Verdict::Hindered(reason) if reason.contains(expected)), "{results:?}");
    assert_eq!(partner.bucket().reads, reads);
    let own = own.bucket();
    assert_eq!((own.lists, own.reads), (0, 0), "the worker's own endpoint is never used");
}
