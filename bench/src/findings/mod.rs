//! Benchmarks queries over many findings. Compares the HTTP API with an indexed SQLite database, without and with
//! suppressions, and also times `dragnet findings --rule`.
//!
//! The findings come from a real hunt. Dragnet's times cover whole HTTP requests, including the calls to the leader.
//! SQLite runs in this process on the exported rows, so its times include no protocol or JSON overhead.

pub(crate) mod corpus;
mod queries;
pub(crate) mod server;
mod sqlite;
mod suppressions;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::json;

use self::queries::Query;
use self::server::Server;
use self::sqlite::Database;
use crate::cluster::Cluster;
use crate::machine;
use crate::measure::{percentile, timed};
use crate::programs::binary_dir;
use crate::report::{Better, Report, Row, median};

const TARGET_MS: f64 = 200.0;
/// Number of runs of each SQLite query and each command.
const SLOW_ROUNDS: usize = 3;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Numbers of findings, each a multiple of 10,000
    #[arg(long, value_name = "N", value_delimiter = ',', default_value = "100000,1000000")]
    findings: Vec<u32>,
    /// Number of times that each HTTP request is sent
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    requests: u32,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    let is_valid = |findings: &u32| *findings > 0 && findings.is_multiple_of(10_000);
    ensure!(args.findings.iter().all(is_valid), "--findings must be positive multiples of 10,000");
    for detail in machine::describe() {
        println!("{detail}");
    }
    println!("SQLite {}", rusqlite::version());
    let mut rows = Vec::new();
    for &findings in &args.findings {
        let measured = measure(findings, args.requests)?;
        rows.extend(measured.into_iter().map(|row| Row { what: format!("{findings}: {}", row.what), ..row }));
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("findings")?.display());
    Ok(())
}

fn measure(findings: u32, requests: u32) -> Result<Vec<Row>> {
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    println!("hunting for {findings} findings");
    let (rules, corpora) = corpus::generate(dir.path(), findings)?;
    let cluster = Cluster::start(machine::cores()?, &[])?;
    cluster.sweep("bench", &rules, &cluster.add_corpora("files", &corpora)?)?;

    println!("querying the findings");
    let mut rows = measure_command(cluster.address(), &dir.path().join("cache"))?;
    let server = Server::start(cluster.address(), &dir.path().join("web"))?;
    let (indexed, build_time) = timed(|| server.wait_for_index())?;
    rows.push(Row::expect_equal("indexed findings", "findings", indexed, findings.into()));
    let triage = json!({ "filter": { "rule": [corpus::COMMON_RULE] }, "state": "false_positive" });
    let (_, triage_time) = timed(|| server.post("/triage", &triage))?;
    let export = dir.path().join("findings.csv");
    let ((), export_time) = timed(|| server.download("/export?format=csv", &export))?;
    let (database, load_time) = timed(|| Database::load(&dir.path().join("findings.db"), &export))?;
    let [build, load] = [build_time, load_time].map(|time| time.as_secs_f64());
    rows.push(Row::against_peer("build the index (peer: from CSV)", "s", build, load, Better::Lower));
    rows.push(Row::standalone("triage 10% of them", "s", triage_time.as_secs_f64()));
    rows.push(Row::standalone("export as CSV", "s", export_time.as_secs_f64()));

    for query in queries::all(&server)? {
        rows.push(measure_query(&query, &server, &database, requests)?);
    }
    let [ours, peer] = [dir.path().join("web"), dir.path().join("findings.db")].map(|path| disk_usage(&path));
    rows.push(Row::against_peer("size on disk", "MiB", ours?, peer?, Better::Lower));
    rows.extend(suppressions::measure(&server, &database, requests)?);
    rows.push(Row::standalone("peak memory of the web server", "MiB", server.peak_memory()?));
    Ok(rows)
}

fn measure_query(query: &Query, server: &Server, database: &Database, requests: u32) -> Result<Row> {
    let send = || -> Result<_> { Ok(server.get(&query.path)?["total"].as_u64()) };
    measure_request(query.label, send, &query.statements, database, requests)
}

/// Compares Dragnet's 95th percentile with SQLite's median, and checks that both count the same findings.
/// `send` returns Dragnet's count.
fn measure_request(
    label: &str,
    send: impl Fn() -> Result<Option<u64>>,
    statements: &[String],
    database: &Database,
    requests: u32,
) -> Result<Row> {
    let (mut ours, mut peer, mut total) = (Vec::new(), Vec::new(), None);
    for _ in 0..requests {
        let (count, time) = timed(&send)?;
        total = count;
        ours.push(ms(time));
    }
    for _ in 0..SLOW_ROUNDS {
        let (expected, time) = timed(|| database.run(statements))?;
        ensure!(total == Some(expected), "{label}: Dragnet counts {total:?}, but SQLite counts {expected}");
        peer.push(ms(time));
    }
    ours.sort_by(f64::total_cmp);
    let label = format!("{label}, p95 (peer: median)");
    Ok(Row::against_peer(&label, "ms", percentile(&ours, 0.95), median(&peer), Better::Lower)
        .with_ours_below(TARGET_MS))
}

/// Times `dragnet findings --rule` with and without the findings index.
fn measure_command(cluster: &str, cache: &Path) -> Result<Vec<Row>> {
    let run = |rule: &str, flags: &[&str]| {
        let mut command = Command::new(binary_dir()?.join("dragnet"));
        command.args(["--json", "--cluster", cluster, "findings", "--rule", rule]).args(flags);
        command.env("XDG_CACHE_HOME", cache).stderr(Stdio::inherit());
        let (output, time) = timed(|| command.output().context("failed to start dragnet"))?;
        ensure!(output.status.success() && !output.stdout.is_empty(), "`dragnet findings --rule {rule}` failed");
        Ok((output.stdout, ms(time)))
    };
    let mut rows = vec![Row::standalone("findings --rule, empty cache", "ms", run(corpus::RAREST_RULE, &[])?.1)];
    for (rule, label) in [(corpus::RAREST_RULE, "1 file"), (corpus::RARE_RULE, "1% of files")] {
        let (mut with, mut without) = (Vec::new(), Vec::new());
        for _ in 0..SLOW_ROUNDS {
            let (indexed, plain) = (run(rule, &[])?, run(rule, &["--no-cache"])?);
            ensure!(indexed.0 == plain.0, "the index changed the output for {rule}");
            with.push(indexed.1);
            without.push(plain.1);
        }
        let label = format!("findings --rule, in {label} (peer: --no-cache)");
        rows.push(Row::against_peer(&label, "ms", median(&with), median(&without), Better::Lower));
    }
    Ok(rows)
}

/// Returns the total size of the files at or below `path`, in MiB.
fn disk_usage(path: &Path) -> Result<f64> {
    if path.is_file() {
        return Ok(path.metadata()?.len() as f64 / f64::from(1 << 20));
    }
    let entries: Vec<PathBuf> = path.read_dir()?.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    entries.iter().map(|entry| disk_usage(entry)).sum()
}

fn ms(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}
