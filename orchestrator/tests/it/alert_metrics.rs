//! Tests the metrics of alert destinations, feeds and gates.

use std::sync::Arc;

use client::{
    alerts::{DestinationSettings, PutDestination, Secret},
    feeds::{FeedSettings, PutFeed},
};
use testkit::receiver::{Behaviour, Receiver};
use types::{AlertFormat, CorpusPatch, FeedSource, Tenant};

use crate::{
    cluster::{Cluster, eventually},
    faults::{SEGMENTS, check_complete, script},
    worker::FakeWorker,
};

#[tokio::test]
async fn leader_exports_receipts_and_feed_failures() {
    let (keys, server) = (tempfile::tempdir().unwrap(), Receiver::with(Behaviour::Status(404)));
    outbound::Keyring::create(keys.path()).unwrap();
    let cluster = Cluster::start_with(1, &["--keyring", keys.path().to_str().unwrap()]).await;
    let client = client::Cluster::new(cluster.addresses(), Tenant::default());
    for (name, paused) in [("active", false), ("paused", true)] {
        let settings = DestinationSettings { paused, ..DestinationSettings::new(AlertFormat::Json) };
        let put = PutDestination { url: Some(Secret::new(server.origin())), ..PutDestination::new(settings) };
        client.put_destination(&name.parse().unwrap(), put).await.unwrap();
    }
    let feed = FeedSettings::new(FeedSource::Url { url: format!("{}/rules.yar", server.origin()) });
    client.put_feed(&"community".parse().unwrap(), PutFeed::new(feed)).await.unwrap();

    // The worker reports 2 findings per segment without storing them, so their alerts fail.
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let ledger = Arc::default();
    let _worker = FakeWorker::start(script(&cluster, "w", &ledger));
    check_complete(&cluster, &ledger, 1).await;

    let due = 2 * SEGMENTS;
    let expected = [
        format!(r#"alerts{{tenant="default",destination="active",state="failed"}} {due}"#),
        format!(r#"alerts{{tenant="default",destination="paused",state="pending"}} {due}"#),
        format!(r#"alerts_due{{tenant="default",destination="active"}} {due}"#),
        format!(r#"alerts_due{{tenant="default",destination="paused"}} {due}"#),
        r#"alert_delay_seconds{tenant="default",destination="active"} 0"#.to_owned(),
        r#"alert_destination_paused{tenant="default",destination="active"} 0"#.to_owned(),
        r#"alert_destination_paused{tenant="default",destination="paused"} 1"#.to_owned(),
        r#"feed_update_blocked{tenant="default",ruleset="community"} 0"#.to_owned(),
    ];
    let text = eventually("the metrics show both receipts and a failed poll", async || {
        let (_, text) = cluster.get(0, "/metrics").await?;
        let has = |sample: &str| text.contains(&format!("\ndragnet_orchestrator_{sample}\n"));
        let has_polled = !has(r#"feed_poll_failures{tenant="default",ruleset="community"} 0"#);
        (has_polled && expected.iter().all(|sample| has(sample))).then_some(text)
    })
    .await;
    assert!(text.contains(r#"feed_poll_failures{tenant="default",ruleset="community"}"#), "{text}");
    testkit::metrics::assert_documented("orchestrator", &text);
}

#[tokio::test]
async fn leader_exports_whether_each_gate_is_holding() {
    // With an autoscaler, it is no problem that there is no worker.
    let cluster = Cluster::start_with(1, &["--external-autoscaler"]).await;
    let client = client::Cluster::new(cluster.addresses(), Tenant::default());
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    for (rulesets, expected) in [(vec!["typo"], Some("1")), (vec!["one"], Some("0")), (vec![], None)] {
        let gating_rulesets = Some(rulesets.into_iter().map(|name| name.parse().unwrap()).collect());
        let patch = CorpusPatch { gating_rulesets, ..CorpusPatch::default() };
        client.update_corpus(&"files".parse().unwrap(), &patch).await.unwrap();
        let (_, text) = cluster.wait_for_page(0, "/metrics").await;
        let series = r#"dragnet_orchestrator_gate_holding{tenant="default",corpus="files"} "#;
        assert_eq!(text.lines().find_map(|line| line.strip_prefix(series)), expected);
        testkit::metrics::assert_documented("orchestrator", &text);
    }
}
