//! Benchmarks the listing of a large directory: the duration compared with `find`, the worker's memory, and idle CPU
//! use.

use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::events::{generate, wait_until_settled};
use crate::machine;
use crate::measure::timed;
use crate::report::{Better, Report, Row};

const TARGET_MEMORY_MIB: f64 = 300.0;
const TARGET_MEMORY_GROWTH: f64 = 1.5;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of status checks before a wait times out (about 1 hour).
const MAX_POLLS: u32 = 36_000;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Corpus sizes to measure, in files and in ascending order
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "500000,5000000")]
    files: Vec<u32>,
    /// The worker's --range-files
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    range_files: u32,
    /// Number of listings over which the idle cost is averaged, with the adaptive interval and without events
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..))]
    idle_listings: u32,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let (mut rows, mut peaks) = (Vec::new(), Vec::new());
    for &files in &args.files {
        peaks.push(measure(args, files, &mut rows)?);
    }
    if let [smallest, .., largest] = peaks[..] {
        let row = Row::standalone("worker's peak memory, largest to smallest corpus", "times", largest / smallest);
        rows.push(row.with_ours_below(TARGET_MEMORY_GROWTH));
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("listing")?.display());
    Ok(())
}

/// Measures a corpus of `files` files and appends the results to `rows`. Returns the worker's peak memory in MiB.
fn measure(args: &Args, files: u32, rows: &mut Vec<Row>) -> Result<f64> {
    println!("creating and listing {files} files");
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let root = dir.path().join("files");
    generate(&root, files)?;
    find(&root)?; // fills the kernel's caches for both sides
    let peer = timed(|| find(&root))?.1.as_secs_f64();

    let cluster = Cluster::start(machine::cores()?, &["--range-files", &args.range_files.to_string()])?;
    let add =
        |every: &str| cluster.dragnet(&["corpus", "add", "files", &root.to_string_lossy(), "--list-every", every]);
    let (first, first_time) = timed(|| add("auto").and_then(|_| next_listing(&cluster, &Value::Null)))?;
    ensure!(first["files"] == files, "the listing stored {} files instead of {files}", first["files"]);

    let settled = wait_until_settled(&cluster)?;
    println!("idling until the next listing");
    let used = || cluster.cpu().map(|cpu| cpu.orchestrator + cpu.supervisor + cpu.scanners);
    let before = used()?;
    let (last, idle_time) = timed(|| {
        (0..args.idle_listings).try_fold(settled, |corpus, _| {
            sleep_until_due(&corpus);
            next_listing(&cluster, &corpus["last_listed_at_ms"])
        })
    })?;
    let idle_cpu = (used()? - before).seconds();
    ensure!(last["files"] == files && last["gone_files"] == 0, "a listing found unexpected changes: {last}");

    let (peak, listings) = (cluster.peak_worker_memory()?, f64::from(args.idle_listings));
    let label = |what: &str| format!("{what}, {files} files");
    rows.extend([
        Row::against_peer(&label("first listing"), "s", first_time.as_secs_f64(), peer, Better::Lower),
        Row::against_peer(&label("listing without changes"), "CPU s", idle_cpu / listings, peer, Better::Lower),
        Row::standalone(&label("adaptive interval"), "s", idle_time.as_secs_f64() / listings),
        Row::standalone(&label("idle without events"), "% of a core", idle_cpu / idle_time.as_secs_f64() * 100.0),
        Row::standalone(&label("worker's peak memory"), "MiB", peak).with_ours_below(TARGET_MEMORY_MIB),
    ]);
    Ok(peak)
}

/// Runs `find` to read the same file attributes as a corpus listing. `find` is single-threaded, so its elapsed time
/// also serves as its CPU time.
fn find(root: &Path) -> Result<()> {
    let mut command = Command::new("find");
    command.arg(root).args(["-type", "f", "-printf", "%i %s %T@ %C@ %P\n"]).stdout(Stdio::null());
    ensure!(command.status().context("failed to run find")?.success(), "find failed");
    Ok(())
}

/// Sleeps until the corpus's next listing is due. Polling instead would add to the orchestrator's CPU time.
fn sleep_until_due(corpus: &Value) {
    let due = UNIX_EPOCH + Duration::from_millis(corpus["next_listing_at_ms"].as_u64().unwrap_or(0));
    sleep(due.duration_since(SystemTime::now()).unwrap_or_default());
}

/// Waits until the time of the last complete listing differs from `previous`, and returns the corpus.
fn next_listing(cluster: &Cluster, previous: &Value) -> Result<Value> {
    for _ in 0..MAX_POLLS {
        let corpus = cluster.dragnet(&["corpus", "show", "files"])?.pop().context("the corpus is missing")?;
        if corpus["last_listed_at_ms"] != *previous {
            return Ok(corpus);
        }
        sleep(POLL_INTERVAL);
    }
    bail!("timed out waiting for a listing")
}
