//! Measures the time from an object's event to its alert at a webhook, and the time to read those findings.

use anyhow::{Result, ensure};
use testkit::receiver::Receiver;

use super::results::Results;
use super::setup::{RULESET, Setup, first_hunt};
use super::workloads::{BUCKET, MARKER};
use super::{CLOUD_MS, DELAYS_MS};
use crate::arrivals::{Arrivals, CORPUS};
use crate::cluster::Cluster;
use crate::measure::{percentile, timed};
use crate::report::Row;

const TARGET_LATENCY_MS: f64 = 1000.0;
const SAMPLES: u32 = 40;

pub(super) fn measure(setup: &Setup, results: &mut Results) -> Result<()> {
    let receiver = Receiver::start();
    for delay_ms in DELAYS_MS {
        let prefix = format!("{CORPUS}/{delay_ms}");
        let cluster = start(setup, &prefix, &receiver)?;
        setup.set_delay(delay_ms);
        let arrivals = Arrivals { server: &setup.server, prefix: &prefix, marker: MARKER, receiver: &receiver };
        let (times, _) = setup.observe(|| arrivals.latencies(&cluster, 0..SAMPLES))?;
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
    cluster.dragnet(&["alerts", "add", "live", "--url", &receiver.url("/accept"), "--batch-size", "1"])?;
    Ok(cluster)
}
