//! Measures the latency and throughput of alert delivery, and the memory that undelivered alerts use.
//!
//! The baseline (the peer) is a plain HTTP client that resends the request bodies that Dragnet sent. Unlike Dragnet, it
//! does not read findings, format or sign alerts, or commit its progress.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use testkit::receiver::{Behaviour, Receiver, Request};

use crate::cluster::Cluster;
use crate::findings::corpus;
use crate::machine;
use crate::measure::{anonymous_memory, peak_memory, percentile, timed};
use crate::report::{Better, Report, Row};

const TARGET_LATENCY_MS: f64 = 1000.0;
const TARGET_FINDINGS_PER_SECOND: f64 = 5000.0;
/// Minimum ratio of memory use with the smallest alert backlog to that with a larger one. It allows 10% growth.
const TARGET_MEMORY_RATIO: f64 = 1.0 / 1.1;
/// The formats and batch sizes whose throughput is measured.
const DELIVERIES: [(&str, u32); 5] = [("json", 100), ("ocsf", 100), ("ecs", 100), ("splunk-hec", 100), ("json", 1)];
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(100);
/// Interval between status checks. It is long enough that polling takes little CPU time away from alert delivery.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of status checks before a wait times out (about 10 minutes).
const MAX_POLLS: u32 = 1200;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Backlog sizes in findings, each a multiple of the first. Throughput is measured at the first size
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "100000,1000000")]
    findings: Vec<u32>,
    /// Number of findings whose latency is measured
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
    samples: u32,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let first = *args.findings.first().context("--findings needs a value")?;
    ensure!(first > 0 && first.is_multiple_of(10_000), "--findings must start with a positive multiple of 10,000");
    let is_valid = |findings: &u32| *findings > 0 && findings.is_multiple_of(first);
    ensure!(args.findings.iter().all(is_valid), "all --findings must be positive multiples of the first");
    for detail in machine::describe() {
        println!("{detail}");
    }
    let receiver = Receiver::start();
    receiver.set("/refuse", Behaviour::Status(503));
    let mut rows = vec![measure_latency(&receiver, args.samples)?];

    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let (rules, dirs) = corpus::generate(dir.path(), first)?;
    // To build a larger backlog, add the same directories several times as separate corpora. This keeps the segment
    // size the same for every backlog.
    let backlog = |findings: u32| {
        let copies = vec![dirs.as_slice(); (findings / first) as usize];
        start_with_backlog(&receiver, &rules, &copies.concat(), findings)
    };
    let cluster = backlog(first)?;
    let baseline = memory(&cluster)?;
    cluster.dragnet(&["alerts", "remove", "down"])?;
    for (format, batch_size) in DELIVERIES {
        rows.push(measure_throughput(&cluster, &receiver, first, format, batch_size)?);
    }
    drop(cluster);
    for &findings in &args.findings[1..] {
        for ((kind, ours), (_, base)) in memory(&backlog(findings)?)?.into_iter().zip(baseline) {
            let label = format!("{kind} memory, {findings} undelivered (peer: {first})");
            rows.push(
                Row::against_peer(&label, "MiB", ours, base, Better::Lower).with_ratio_at_least(TARGET_MEMORY_RATIO),
            );
        }
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("alerts")?.display());
    Ok(())
}

/// Starts a cluster, and runs a hunt until `findings` alerts are pending for the alert destination named `down`.
fn start_with_backlog(receiver: &Receiver, rules: &Path, dirs: &[PathBuf], findings: u32) -> Result<Cluster> {
    println!("hunting for {findings} findings while the receiver is unavailable");
    let cluster = Cluster::start(machine::cores()?, &[])?;
    cluster.dragnet(&["alerts", "add", "down", "--url", &receiver.url("/refuse")])?;
    cluster.sweep("bench", rules, &cluster.add_corpora("files", dirs)?)?;
    wait_for(&cluster, "down", "pending", findings)?;
    Ok(cluster)
}

/// Returns the orchestrator's peak and current memory in MiB.
fn memory(cluster: &Cluster) -> Result<[(&'static str, f64); 2]> {
    let pid = cluster.orchestrator_pid();
    Ok([("peak", peak_memory(pid)?), ("anonymous", anonymous_memory(pid)?)])
}

/// Measures the time from each finding's Raft log entry until the finding's alert arrives at the receiver.
fn measure_latency(receiver: &Receiver, samples: u32) -> Result<Row> {
    println!("adding {samples} files, one at a time");
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let (rules, files) = (dir.path().join("live.yar"), dir.path().join("files"));
    fs::write(&rules, r#"rule needle { strings: $a = "needle" condition: $a }"#)?;
    fs::create_dir(&files)?;
    let cluster = Cluster::start(machine::cores()?, &[])?;
    cluster.dragnet(&["corpus", "add", "files", &files.to_string_lossy(), "--list-every", "100ms"])?;
    cluster.dragnet(&["rules", "push", &rules.to_string_lossy()])?;
    cluster.dragnet(&["alerts", "add", "live", "--url", &receiver.url("/accept"), "--batch-size", "1"])?;
    for number in 0..samples {
        let staged = dir.path().join("staged");
        fs::write(&staged, format!("needle {number}"))?;
        fs::rename(staged, files.join(number.to_string()))?;
        sleep(ARRIVAL_INTERVAL);
    }
    wait_for(&cluster, "live", "delivered", samples)?;
    let requests = receiver.take();
    let ours = requests.iter().map(latency).collect::<Result<_>>()?;
    let [ours, peer] = [ours, repost(receiver, requests)?].map(p95_ms);
    let row = Row::against_peer("committed finding to webhook, p95", "ms", ours, peer, Better::Lower);
    Ok(row.with_ours_below(TARGET_LATENCY_MS))
}

fn latency(request: &Request) -> Result<Duration> {
    let alert: Value = serde_json::from_str(&request.body)?;
    let committed_at: jiff::Timestamp = alert["timestamp"].as_str().context("an alert has no timestamp")?.parse()?;
    Ok(request.arrived_at.duration_since(committed_at.into()).unwrap_or_default())
}

fn p95_ms(times: Vec<Duration>) -> f64 {
    let mut times: Vec<_> = times.iter().map(|time| time.as_secs_f64() * 1e3).collect();
    times.sort_by(f64::total_cmp);
    percentile(&times, 0.95)
}

/// Measures how fast a new destination receives a backlog of all findings.
fn measure_throughput(cluster: &Cluster, receiver: &Receiver, findings: u32, format: &str, batch: u32) -> Result<Row> {
    println!("delivering the findings as {format}, {batch} per request");
    // A signing secret is also a valid Splunk token.
    let secret = tempfile::NamedTempFile::new()?;
    fs::write(&secret, outbound::generate_signing_secret().expose())?;
    let (url, size, secret_file) = (receiver.url("/accept"), batch.to_string(), secret.path().to_string_lossy());
    let options = ["--url", &url, "--format", format, "--batch-size", &size, "--secret-file", &secret_file];
    cluster.dragnet(&[&["alerts", "add", "fast", "--paused"], &options[..]].concat())?;
    cluster.dragnet(&["alerts", "replay", "fast"])?;
    wait_for(cluster, "fast", "pending", findings)?;

    let started = SystemTime::now();
    cluster.dragnet(&["alerts", "resume", "fast"])?;
    wait_for(cluster, "fast", "delivered", findings)?;
    cluster.dragnet(&["alerts", "remove", "fast"])?;
    let requests = receiver.take();
    let ours = requests.last().context("no request arrived")?.arrived_at.duration_since(started)?;
    let arrived = distinct_findings(&requests)?;
    ensure!(arrived == findings as usize, "{arrived} of {findings} findings arrived as {format}");
    let peer: Duration = repost(receiver, requests)?.iter().sum();
    let [ours, peer] = [ours, peer].map(|time| f64::from(findings) / time.as_secs_f64());
    let row = Row::against_peer(&format!("{format}, {batch} per request"), "findings/s", ours, peer, Better::Higher);
    Ok(if batch > 1 { row.with_ours_at_least(TARGET_FINDINGS_PER_SECOND) } else { row })
}

/// Counts the distinct findings in the requests. Takes the IDs from the links to findings, which every format includes.
fn distinct_findings(requests: &[Request]) -> Result<usize> {
    let mut ids = BTreeSet::new();
    for request in requests {
        ids.extend(request.body.split("&finding=").skip(1).filter_map(|rest| rest.get(..32)));
    }
    Ok(ids.len())
}

/// Waits until the counter named `counter` in a destination's receipt equals `expected`.
fn wait_for(cluster: &Cluster, destination: &str, counter: &str, expected: u32) -> Result<()> {
    let mut shown = Value::Null;
    for _ in 0..MAX_POLLS {
        shown = cluster.dragnet(&["alerts", "show", destination])?.pop().context("`alerts show` printed nothing")?;
        if shown["receipt"][counter] == expected {
            return Ok(());
        }
        sleep(POLL_INTERVAL);
    }
    anyhow::bail!("timed out waiting until {expected} alerts are {counter}: {shown}")
}

/// Resends the bodies of `requests` sequentially over one connection, as the baseline for alert delivery. Returns the
/// duration of each request.
fn repost(receiver: &Receiver, requests: Vec<Request>) -> Result<Vec<Duration>> {
    let (client, url) = (reqwest::Client::builder().no_proxy().build()?, receiver.url("/accept"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let send = |request: Request| {
        let request = client.post(&url).header("content-type", "application/json").body(request.body);
        Ok(timed(|| Ok(runtime.block_on(async { request.send().await })?.error_for_status()?))?.1)
    };
    let times = requests.into_iter().map(send).collect();
    receiver.take();
    times
}
