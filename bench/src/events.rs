//! Benchmarks a large corpus that is watched with inotify: the time from a new file to its finding, and idle CPU use.
//!
//! The clock stops when the finding's alert arrives at a webhook, so the times include alert delivery.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, bail};
use serde_json::Value;
use testkit::receiver::Receiver;

use crate::cluster::Cluster;
use crate::machine;
use crate::measure::percentile;
use crate::report::{Report, Row};

const TARGET_LATENCY_MS: f64 = 2000.0;
const TARGET_IDLE_PERCENT: f64 = 1.0;
const FILES_PER_DIR: u32 = 1000;
const ARRIVAL_INTERVAL: Duration = Duration::from_millis(250);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
const SETTLE_INTERVAL: Duration = Duration::from_secs(3);
/// Maximum number of status checks before a wait times out (at least 1 hour).
const MAX_POLLS: u32 = 7200;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Corpus sizes to measure, in files
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "500000,5000000")]
    files: Vec<u32>,
    /// Number of new files whose latency is measured
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    samples: u32,
    /// How long to measure idle CPU use
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..))]
    idle_seconds: u32,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let (receiver, mut rows) = (Receiver::start(), Vec::new());
    for &files in &args.files {
        let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
        let cluster = start(dir.path(), files, &receiver)?;
        let idle = measure_idle(&cluster, args.idle_seconds)?;
        let times = measure_latencies(&cluster, dir.path(), files, args.samples, &receiver)?;
        let row = |label: &str, unit, value| Row::standalone(&format!("{label}, {files} files"), unit, value);
        rows.extend([
            row("new file to alert, median", "ms", percentile(&times, 0.5)),
            row("new file to alert, p95", "ms", percentile(&times, 0.95)).with_ours_below(TARGET_LATENCY_MS),
            row("idle orchestrator and worker", "% of a core", idle).with_ours_below(TARGET_IDLE_PERCENT),
        ]);
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("events")?.display());
    Ok(())
}

/// Creates a corpus in `dir`, and returns a cluster that has listed and scanned it.
fn start(dir: &Path, files: u32, receiver: &Receiver) -> Result<Cluster> {
    println!("creating, listing and scanning {files} files");
    let (root, rules) = (dir.join("files"), dir.join("live.yar"));
    generate(&root, files)?;
    fs::write(&rules, r#"rule needle { strings: $a = "needle" condition: $a }"#)?;
    let cluster = Cluster::start(machine::cores()?, &[])?;
    cluster.dragnet(&["corpus", "add", "files", &root.to_string_lossy(), "--events", "inotify"])?;
    cluster.dragnet(&["rules", "push", &rules.to_string_lossy()])?;
    cluster.dragnet(&["alerts", "add", "live", "--url", &receiver.url("/accept"), "--batch-size", "1"])?;
    wait_for(&cluster, &["receipt", "live"], |receipt| receipt["clean"] == files)?;
    // Starting the inotify watch triggers a second listing, so wait for that listing too.
    wait_for(&cluster, &["corpus", "list"], is_quiet)?;
    wait_until_settled(&cluster)?;
    Ok(cluster)
}

/// Waits until compaction has merged the small segments from the first listing, and returns the corpus.
///
/// Compaction can trigger another listing, so this also waits until no listing is running.
pub(crate) fn wait_until_settled(cluster: &Cluster) -> Result<Value> {
    let mut segments = Value::Null;
    for _ in 0..MAX_POLLS {
        let corpus = cluster.dragnet(&["corpus", "show", "files"])?.pop().context("the corpus is missing")?;
        if corpus["segments"] == segments && corpus["listing_now"] == false {
            return Ok(corpus);
        }
        segments = if corpus["listing_now"] == true { Value::Null } else { corpus["segments"].clone() };
        sleep(SETTLE_INTERVAL);
    }
    bail!("timed out waiting for compaction")
}

/// Returns whether no key range is pending and the next listing is more than 10 minutes away.
fn is_quiet(corpus: &Value) -> bool {
    corpus["next_listing_at_ms"].as_u64().is_some_and(|next| next > service::clock::unix_millis() + 600_000)
        && corpus["pending_ranges"] == 0
}

/// Creates `files` small files below `root`. To save inodes, all files in a directory are hard links to its first file.
pub(crate) fn generate(root: &Path, files: u32) -> Result<()> {
    fs::create_dir(root)?;
    for first in (0..files).step_by(FILES_PER_DIR as usize) {
        let dir = root.join(format!("{:05}", first / FILES_PER_DIR));
        let path = |number: u32| dir.join(format!("sample-{number:010}.bin"));
        fs::create_dir(&dir)?;
        fs::write(path(first), "hay")?;
        for number in first + 1..files.min(first.saturating_add(FILES_PER_DIR)) {
            fs::hard_link(path(first), path(number))?;
        }
    }
    Ok(())
}

fn measure_idle(cluster: &Cluster, seconds: u32) -> Result<f64> {
    println!("idling for {seconds} s");
    let used = || cluster.cpu().map(|cpu| cpu.orchestrator + cpu.supervisor + cpu.scanners);
    let before = used()?;
    sleep(Duration::from_secs(seconds.into()));
    Ok((used()? - before).seconds() / f64::from(seconds) * 100.0)
}

/// Adds files at paths spread across the corpus. Returns the time from each new file to its alert, in milliseconds,
/// sorted.
fn measure_latencies(cluster: &Cluster, dir: &Path, files: u32, samples: u32, receiver: &Receiver) -> Result<Vec<f64>> {
    println!("adding {samples} files, one at a time");
    let mut written = Vec::new();
    for number in 0..samples {
        let subdir = u64::from(number) * u64::from(files.div_ceil(FILES_PER_DIR)) / u64::from(samples);
        let name = format!("new-{number}.bin");
        written.push((name.clone(), SystemTime::now()));
        fs::write(dir.join(format!("files/{subdir:05}/{name}")), format!("needle {number}"))?;
        sleep(ARRIVAL_INTERVAL);
    }
    wait_for(cluster, &["alerts", "show", "live"], |shown| shown["receipt"]["delivered"] == samples)?;
    let requests = receiver.take();
    let latency = |(name, written_at): (String, SystemTime)| -> Result<f64> {
        let alert = requests.iter().find(|request| request.body.contains(&name));
        let alert = alert.with_context(|| format!("no alert for {name} arrived"))?;
        Ok(alert.arrived_at.duration_since(written_at)?.as_secs_f64() * 1e3)
    };
    let mut times = written.into_iter().map(latency).collect::<Result<Vec<_>>>()?;
    times.sort_by(f64::total_cmp);
    Ok(times)
}

/// Waits until a command prints an object that meets the condition.
fn wait_for(cluster: &Cluster, command: &[&str], condition: impl Fn(&Value) -> bool) -> Result<()> {
    let mut shown = Vec::new();
    for _ in 0..MAX_POLLS {
        shown = cluster.dragnet(command)?;
        if shown.iter().any(&condition) {
            return Ok(());
        }
        sleep(POLL_INTERVAL);
    }
    bail!("timed out waiting for `dragnet {}`; last output: {shown:?}", command.join(" "))
}
