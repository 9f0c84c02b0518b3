//! Tests the health and metrics endpoints.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
};

use rustix::process::Signal;

use crate::{
    cluster::{Cluster, eventually},
    faults::{check_complete, script},
    worker::{FakeWorker, Ledger},
};

/// Parses Prometheus text into samples by labelled name and types by name. Panics on an invalid line.
fn parse(text: &str) -> (BTreeMap<String, f64>, BTreeMap<String, String>) {
    let (mut samples, mut types) = (BTreeMap::new(), BTreeMap::new());
    for line in text.lines() {
        let fields: Vec<_> = line.split(' ').collect();
        match fields.as_slice() {
            ["#", "EOF"] => {}
            ["#", "TYPE", name, kind] => {
                let before = types.insert((*name).to_owned(), (*kind).to_owned());
                assert_eq!(before, None, "{name} appears twice");
            }
            ["#", "HELP", _, help @ ..] => assert!(!help.is_empty(), "{line}"),
            ["#", "UNIT", ..] => {}
            [series, value] => {
                let before = samples.insert((*series).to_owned(), value.parse().unwrap());
                assert_eq!(before, None, "{series} appears twice");
            }
            _ => panic!("invalid metrics line: {line}"),
        }
    }
    assert!(text.ends_with("# EOF\n"), "the output is truncated");
    (samples, types)
}

#[tokio::test]
async fn metrics_parse_and_match_the_documentation() {
    let cluster = Cluster::start(3).await;
    cluster.put_corpus("files").await;
    cluster.put_ruleset("one", "rule one {condition: true}").await;
    let ledger: Arc<Mutex<Ledger>> = Arc::default();
    let worker = FakeWorker::start(script(&cluster, "w", &ledger));
    check_complete(&cluster, &ledger, 1).await;
    drop(worker);
    cluster.put_ruleset("two", "rule two {condition: true}").await;

    let (leader, samples, types) = eventually("a leader is ready and has the worker's session", async || {
        let leader = cluster.leader().await?;
        let (status, text) = cluster.get(leader, "/metrics").await?;
        assert_eq!(status, 200);
        testkit::metrics::assert_documented("orchestrator", &text);
        let (samples, types) = parse(&text);
        let is_one = |name: &str| samples[&format!("dragnet_orchestrator_{name}")] == 1.0;
        ["leading", "ready", "sessions"].into_iter().all(is_one).then_some((leader, samples, types))
    })
    .await;

    let documented = testkit::metrics::documented("orchestrator");
    assert!(documented.len() > 25, "{documented:?}");
    for name in documented.keys().map(|name| name.trim_end_matches("_total")) {
        // Backlog series exist only while work is pending, which it is here.
        assert!(types.contains_key(name), "{name} is documented but not exported: {types:#?}");
    }
    let value = |name: &str| samples[&format!("dragnet_orchestrator_{name}")];
    assert_eq!(value("members{role=\"voter\"}"), 3.0);
    assert_eq!(value("settlements_total"), f64::from(crate::faults::SEGMENTS));
    assert!(value("proposal_seconds_count") > 0.0 && value("grant_seconds_count") > 0.0);
    assert!(value("entry_commands_sum") >= value("entry_commands_count"));
    // The remaining metrics change while members apply the last proposals.
    eventually("all pending work is reported and the log is applied", async || {
        let samples = samples_of(&cluster, leader).await;
        let value = |name: &str| samples[&format!("dragnet_orchestrator_{name}")];
        // The worker left without `Goodbye`, so its last grants stay leased until its session expires.
        let pending = value("backlog_segments{tenant=\"default\",class=\"sweep\"}") + value("leased_segments");
        let is_applied = value("applied_entries_total") >= value("log_entries_since_snapshot");
        (pending == f64::from(crate::faults::SEGMENTS) && is_applied).then_some(())
    })
    .await;
    eventually("a follower reports the backlog", async || {
        let samples = samples_of(&cluster, (leader + 1) % 3).await;
        let backlog = samples.get("dragnet_orchestrator_backlog_segments{tenant=\"default\",class=\"sweep\"}")?;
        (samples["dragnet_orchestrator_leading"] == 0.0 && *backlog > 500.0).then_some(())
    })
    .await;
}

async fn samples_of(cluster: &Cluster, index: usize) -> BTreeMap<String, f64> {
    parse(&cluster.wait_for_page(index, "/metrics").await.1).0
}

#[tokio::test]
async fn member_without_a_majority_is_live_but_not_ready() {
    let mut cluster = Cluster::start(3).await;
    for index in 0..3 {
        eventually("the member is ready", async || {
            cluster.get(index, "/readyz").await.filter(|(code, _)| *code == 200)
        })
        .await;
    }
    let survivor = (cluster.wait_for_leader().await + 1) % 3;
    for index in (0..3).filter(|index| *index != survivor) {
        cluster.signal(index, Signal::STOP);
    }

    let (_, reason) = eventually("the member is not ready", async || {
        cluster.get(survivor, "/readyz").await.filter(|(code, _)| *code == 503)
    })
    .await;

    assert!(reason.contains("no leader contact"), "{reason}");
    assert_eq!(cluster.wait_for_page(survivor, "/healthz").await.0, 200);
    let status = cluster.wait_for_status(survivor).await; // needs no majority
    assert_eq!((status.ready, status.not_ready_reason.is_empty()), (false, false));
    for index in (0..3).filter(|index| *index != survivor) {
        cluster.signal(index, Signal::CONT);
    }
    for index in 0..3 {
        eventually("the member is ready", async || {
            cluster.get(index, "/readyz").await.filter(|(code, _)| *code == 200)
        })
        .await;
    }
    let leader = cluster.wait_for_leader().await;
    for index in (0..3).filter(|index| *index != leader) {
        cluster.kill(index);
    }
    let (_, reason) = eventually("a leader without followers is not ready", async || {
        cluster.get(leader, "/readyz").await.filter(|(code, _)| *code == 503)
    })
    .await;
    assert!(
        reason.contains("this node is the leader but cannot reach a majority") || reason.contains("no leader"),
        "{reason}"
    );
}

#[tokio::test]
async fn restarted_member_is_ready_after_catching_up() {
    let mut cluster = Cluster::start(3).await;
    let away = (cluster.wait_for_leader().await + 1) % 3;
    cluster.kill(away);
    cluster.put_plain_corpus("while-it-was-away").await;
    let leader = cluster.wait_for_leader().await;
    let committed = cluster.wait_for_status(leader).await.committed_index;

    cluster.restart(away);

    let status =
        eventually("the member is ready", async || cluster.status(away).await.filter(|status| status.ready)).await;
    assert!(status.committed_index > 0 && status.term > 0);
    eventually("the member has applied the entries that it missed", async || {
        cluster.status(away).await.filter(|status| status.applied_index >= committed)
    })
    .await;
}
