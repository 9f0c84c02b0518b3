//! Measures hunts over files that arrived one by one, before and after compaction. The baseline is a hunt over files
//! that were loaded in bulk.
//!
//! The benchmark sends one event per file, and waits until that file is stored. Each file therefore gets its own
//! segment.

use std::fs;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use protocol::client::LeaderClient;
use protocol::v1::{self, discovery_client::DiscoveryClient};

use crate::cluster::{Cluster, Corpora};
use crate::machine;
use crate::measure::timed;
use crate::report::{Better, Report, Row, median};

/// Maximum duration of a hunt over a compacted corpus, as a multiple of the duration over a bulk-loaded corpus.
const TARGET_SLOWDOWN: f64 = 1.5;
const FILE_BYTES: usize = 4096;
/// One in this many files matches.
const MATCH_EVERY: u32 = 10;
const RULE: &str = r#"rule needle { strings: $a = "needle" condition: $a }"#;
const ROUNDS: u32 = 5;
const NOTIFY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of status checks before a wait times out (about 30 minutes).
const MAX_POLLS: u32 = 3600;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Corpus sizes to measure, in files
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "1000,10000")]
    files: Vec<u32>,
}

/// Median measurements over several hunts. Each hunt uses a new ruleset.
struct Hunts {
    milliseconds: f64,
    cpu_seconds: f64,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let mut rows = Vec::new();
    for &files in &args.files {
        rows.extend(measure(files)?);
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("compaction")?.display());
    Ok(())
}

fn measure(files: u32) -> Result<Vec<Row>> {
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let (root, rules) = (dir.path().join("files"), dir.path().join("rules.yar"));
    fs::create_dir(&root)?;
    fs::write(&rules, RULE)?;
    let cluster = Cluster::start(machine::cores()?, &[])?;
    let (name, url) = ("single", root.to_string_lossy());
    cluster.dragnet(&["corpus", "add", name, &url, "--no-archives", "--events", "webhook", "--no-compaction"])?;
    let single = Corpora::named(name);
    // Compaction has to merge the findings of this ruleset.
    cluster.dragnet(&["rules", "push", &rules.to_string_lossy(), "--name", "live", "--corpus", name])?;
    cluster.dragnet(&["hunt", "watch", "--until-caught-up"])?;
    println!("adding {files} files, one at a time");
    add_one_by_one(&cluster, name, &root, files)?;
    cluster.dragnet(&["hunt", "watch", "--until-caught-up"])?;
    let segments_before = segments(&cluster, name)?;
    let before = hunt(&cluster, "before", &rules, &single, files, 1)?;

    println!("compacting");
    cluster.dragnet(&["corpus", "set", name, "--compaction"])?;
    let (segments_after, compaction) = timed(|| wait_until_compacted(&cluster, name, files))?;
    let after = hunt(&cluster, "after", &rules, &single, files, ROUNDS)?;
    let bulk = cluster.add_corpora("bulk", std::slice::from_ref(&root))?;
    let bulk = hunt(&cluster, "bulk", &rules, &bulk, files, ROUNDS)?;

    let label = |what: &str| format!("{files} files, {what}");
    let row = |what: &str, unit, ours, peer| Row::against_peer(&label(what), unit, ours, peer, Better::Lower);
    Ok(vec![
        Row::standalone(&label("segments before compaction"), "segments", segments_before),
        Row::standalone(&label("segments after compaction"), "segments", segments_after),
        Row::standalone(&label("compaction"), "s", compaction.as_secs_f64()),
        row("hunt before compaction", "ms", before.milliseconds, bulk.milliseconds),
        row("hunt after compaction", "ms", after.milliseconds, bulk.milliseconds)
            .with_ratio_at_least(1.0 / TARGET_SLOWDOWN),
        row("CPU before compaction", "s", before.cpu_seconds, bulk.cpu_seconds),
        row("CPU after compaction", "s", after.cpu_seconds, bulk.cpu_seconds),
    ])
}

fn add_one_by_one(cluster: &Cluster, corpus: &str, root: &Path, files: u32) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let _context = runtime.enter();
    let leader = LeaderClient::new(vec![cluster.address().to_owned()]);
    for number in 0..files {
        let name = format!("sample-{number}");
        let word = if number % MATCH_EVERY == 0 { "needle" } else { "hay" };
        fs::write(root.join(&name), format!("{word}{number:FILE_BYTES$}"))?;
        let request = v1::NotifyChangesRequest {
            corpus: Some(v1::Key { tenant: "default".to_owned(), name: corpus.to_owned() }),
            changes: Some(v1::Changes { keys: vec![name.into_bytes()], ..v1::Changes::default() }),
            ..v1::NotifyChangesRequest::default()
        };
        let notify = |channel| {
            let request = request.clone();
            async move { DiscoveryClient::new(channel).notify_changes(request).await }
        };
        runtime.block_on(leader.call(NOTIFY_TIMEOUT, notify)).context("failed to send a file event")?;
    }
    Ok(())
}

fn segments(cluster: &Cluster, corpus: &str) -> Result<f64> {
    let shown = cluster.dragnet(&["corpus", "show", corpus])?;
    shown.first().and_then(|corpus| corpus["segments"].as_f64()).context("the corpus has no segment count")
}

/// Waits until compaction leaves at most 1 segment per 1,000 files, or at most 2 segments. Returns the segment count.
fn wait_until_compacted(cluster: &Cluster, corpus: &str, files: u32) -> Result<f64> {
    for _ in 0..MAX_POLLS {
        let segments = segments(cluster, corpus)?;
        if segments <= f64::from(files / 1000).max(2.0) {
            return Ok(segments);
        }
        sleep(POLL_INTERVAL);
    }
    bail!("timed out waiting for compaction")
}

fn hunt(cluster: &Cluster, name: &str, rules: &Path, corpora: &Corpora, files: u32, rounds: u32) -> Result<Hunts> {
    let (mut times, mut cpu) = (Vec::new(), Vec::new());
    for round in 0..rounds {
        let ruleset = format!("{name}-{round}");
        let sweep = cluster.sweep(&ruleset, rules, corpora)?;
        let expected = u64::from(files.div_ceil(MATCH_EVERY));
        ensure!(sweep.receipt.matched == expected, "{} files matched instead of {expected}", sweep.receipt.matched);
        cluster.retire(&ruleset)?;
        times.push(sweep.time.as_secs_f64() * 1e3);
        cpu.push(sweep.cpu.total().seconds());
    }
    Ok(Hunts { milliseconds: median(&times), cpu_seconds: median(&cpu) })
}
