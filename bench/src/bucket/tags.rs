//! Measures the time from the end of an upload until its tag can be read. There is no peer that runs locally.

use std::thread::{scope, sleep};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use protocol::client::channel;
use protocol::v1::discovery_client::DiscoveryClient;
use testcluster::{Delays, S3Proxy, VersionedBucket};
use tokio::time::Instant;

use super::results::Results;
use super::setup::{RULESET, Setup, first_hunt};
use super::workloads::MARKER;
use super::{CLOUD_MS, DELAYS_MS};
use crate::arrivals::{CORPUS, INTERVAL, TIMEOUT, event};
use crate::cluster::Cluster;
use crate::machine;
use crate::measure::percentile;
use crate::report::Row;

const TARGET_LATENCY_MS: f64 = 1000.0;
/// Enough uploads for several merges, during which events wait.
const SAMPLES: u32 = 100;
const POLL_INTERVAL: Duration = Duration::from_millis(40);

pub(super) fn measure(setup: &Setup, results: &mut Results) -> Result<()> {
    for delay_ms in DELAYS_MS {
        let bucket = &VersionedBucket::start_or_skip().context("MinIO is not installed; run `make setup`")?;
        let proxy = S3Proxy::start(bucket.address())?;
        let cluster = start(setup, bucket, &proxy)?;
        let address = cluster.address();
        proxy.set_delays(Delays::cloud(Duration::from_millis(delay_ms)));
        let mut times = scope(|threads| {
            let uploads: Vec<_> =
                (0..SAMPLES).map(|it| threads.spawn(move || time_to_tag(bucket, address, it))).collect();
            uploads
                .into_iter()
                .map(|it| it.join().map_err(|_| anyhow!("an upload panicked"))?)
                .collect::<Result<Vec<_>>>()
        })?;
        times.sort_by(f64::total_cmp);
        let [median, p95] = [("median", 0.5), ("p95", 0.95)].map(|(name, quantile)| {
            Row::standalone(&format!("upload to tag, {name}, {delay_ms} ms"), "ms", percentile(&times, quantile))
        });
        results.add(median);
        results.add(if delay_ms == CLOUD_MS { p95.with_ours_below(TARGET_LATENCY_MS) } else { p95 });
    }
    Ok(())
}

/// Starts a cluster whose storage, scans and tags all pass through `proxy`.
fn start(setup: &Setup, bucket: &VersionedBucket, proxy: &S3Proxy) -> Result<Cluster> {
    bucket.enable_versioning()?;
    bucket.upload("files/first", "hay", "")?;
    let [storage, url] = ["storage", "files"].map(|prefix| format!("s3://{}/{prefix}", VersionedBucket::NAME));
    let cluster = Cluster::start_with_storage(machine::cores()?, &[], Some(&storage), &proxy.environment())?;
    cluster.dragnet(&["rules", "push", &setup.first_rule.to_string_lossy(), "--name", RULESET])?;
    first_hunt(&cluster, CORPUS, &url, &["--events", "webhook", "--gating-ruleset", RULESET], 1)?;
    let key = setup.dir.path().join("tagger.key");
    std::fs::write(&key, VersionedBucket::access_key())?;
    let (url, key) = (format!("--url=http://{}", proxy.address()), format!("--secret-file={}", key.display()));
    cluster.dragnet(&["alerts", "add", "tags", "--format=s3-tags", "--corpus", CORPUS, &url, &key])?;
    Ok(cluster)
}

/// Uploads an object at its turn, and sends its event. Every other object matches. Returns milliseconds.
fn time_to_tag(bucket: &VersionedBucket, cluster: &str, number: u32) -> Result<f64> {
    sleep(INTERVAL * number);
    let (content, expected) = if number.is_multiple_of(2) { ("hay", "clean") } else { (MARKER, "matched") };
    let object = bucket.upload(&format!("files/{number}"), &format!("{content}{number}"), "")?;
    let started = Instant::now();
    let notify =
        async { anyhow::Ok(DiscoveryClient::new(channel(cluster)?).notify_changes(event(&number.to_string())).await?) };
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(notify)?;
    loop {
        sleep(POLL_INTERVAL);
        if let Some(verdict) = bucket.tags(&object)?.get("dragnet-verdict") {
            ensure!(verdict == expected, "object {number} is tagged {verdict}");
            return Ok(started.elapsed().as_secs_f64() * 1e3);
        }
        ensure!(started.elapsed() < TIMEOUT, "object {number} got no tag");
    }
}
