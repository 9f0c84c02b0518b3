//! Measures the time from an object's event to its alert at a webhook, and the time to read those findings.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use futures::future::try_join_all;
use protocol::client::channel;
use protocol::v1::{self, discovery_client::DiscoveryClient};
use testcluster::{Deadline, eventually};

use super::results::Results;
use super::setup::{RULESET, Setup, first_hunt};
use super::workloads::{BUCKET, MARKER};
use super::{CLOUD_MS, DELAYS_MS};
use crate::alerts::receiver::Receiver;
use crate::cluster::Cluster;
use crate::measure::{percentile, timed};
use crate::report::Row;

const TARGET_LATENCY_MS: f64 = 1000.0;
const SAMPLES: u32 = 40;
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(150);
const TIMEOUT: Duration = Duration::from_secs(60);
const CORPUS: &str = "incoming";

pub(super) fn measure(setup: &Setup, results: &mut Results) -> Result<()> {
    let receiver = Receiver::start()?;
    for delay_ms in DELAYS_MS {
        let prefix = format!("{CORPUS}/{delay_ms}");
        let cluster = start(setup, &prefix, &receiver)?;
        setup.set_delay(delay_ms);
        let (times, _) = setup.observe(|| latencies(setup, &cluster, &prefix, &receiver))?;
        let row = |name: &str, quantile: f64| {
            Row::standalone(&format!("event to alert, {name}, {delay_ms} ms"), "ms", percentile(&times, quantile))
        };
        results.add(row("median", 0.5));
        let p95 = row("p95", 0.95);
        results.add(if delay_ms == CLOUD_MS { p95.with_ours_below(TARGET_LATENCY_MS) } else { p95 });

        let ((findings, time), _) = setup.observe(|| timed(|| cluster.findings(RULESET)))?;
        ensure!(findings.len() == SAMPLES as usize, "expected {SAMPLES} findings, got {}", findings.len());
        results.add_time(&format!("reading the findings of {SAMPLES} events"), delay_ms, time);
    }
    Ok(())
}

/// Starts a cluster that has listed the corpus at `prefix`, and sends its alerts to `receiver`.
fn start(setup: &Setup, prefix: &str, receiver: &Receiver) -> Result<Cluster> {
    setup.server.put(&format!("{prefix}/clean"), b"hay")?;
    let cluster = setup.start_cluster(&setup.first_rule)?;
    first_hunt(&cluster, CORPUS, &format!("s3://{BUCKET}/{prefix}"), &["--events", "webhook", "--no-compaction"], 1)?;
    cluster.dragnet(&["alerts", "add", "live", "--url", &receiver.url(), "--batch-size", "1"])?;
    Ok(cluster)
}

/// Adds matching objects at a fixed rate. Returns the time from each event to its alert, in milliseconds, sorted.
fn latencies(setup: &Setup, cluster: &Cluster, prefix: &str, receiver: &Receiver) -> Result<Vec<f64>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let sent = runtime.block_on(async {
        let client = DiscoveryClient::new(channel(cluster.address())?);
        let events = (0..SAMPLES).map(|number| {
            let mut client = client.clone();
            async move {
                tokio::time::sleep(ARRIVAL_INTERVAL * number).await;
                let key = format!("new-{number}.bin");
                setup.server.put(&format!("{prefix}/{key}"), format!("{MARKER}{number}").as_bytes())?;
                let sent_at = SystemTime::now();
                client.notify_changes(event(&key)).await.context("failed to send an event")?;
                anyhow::Ok((key, sent_at))
            }
        });
        try_join_all(events).await
    })?;

    let mut alerts = Vec::new();
    let mut times = eventually("every alert has arrived", Deadline::after(TIMEOUT), || {
        alerts.extend(receiver.take());
        let latency = |(key, sent_at): &(String, SystemTime)| {
            let alert = alerts.iter().find(|alert| String::from_utf8_lossy(&alert.body).contains(key.as_str()))?;
            Some(alert.arrived_at.duration_since(*sent_at).ok()?.as_secs_f64() * 1e3)
        };
        Ok(sent.iter().map(latency).collect::<Option<Vec<f64>>>())
    })?;
    times.sort_by(f64::total_cmp);
    Ok(times)
}

fn event(key: &str) -> v1::NotifyChangesRequest {
    v1::NotifyChangesRequest {
        corpus: Some(v1::Key { tenant: "default".to_owned(), name: CORPUS.to_owned() }),
        changes: Some(v1::Changes { keys: vec![key.as_bytes().to_vec()], ..Default::default() }),
        may_queue: true,
        ..Default::default()
    }
}
