//! Measures the time from a rule to its first match as a query, in 200,000 files of which 1% match.
//!
//! The peer is a whole run of `yara`, whose output to a pipe is buffered. The two alternate on the same files. Each
//! round has a new rule, so that no result or compiled rule is reused.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::time::Instant;
use types::Digest;

use crate::cluster::Cluster;
use crate::measure::timed;
use crate::programs::binary_dir;
use crate::report::{Better, Report, Row, median};
use crate::{machine, peer};

const MARKER: &str = "c2.example.com/beacon";
/// One file in this many has the marker.
const MATCH_PERIOD: u32 = 100;
const FILES_PER_DIRECTORY: u32 = 1_000;
/// Number of digests in a file, each of 64 characters.
const DIGESTS_PER_FILE: usize = 16;
const MAX_FIRST_MATCH_S: f64 = 3.0;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of files of 1 KiB to generate
    #[arg(long, default_value_t = 200_000, value_parser = clap::value_parser!(u32).range(100..=10_000_000))]
    files: u32,
    /// Number of measured rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=50))]
    rounds: u32,
}

/// The result of one query, with times in seconds from the start of its command.
struct Round {
    first_match: f64,
    receipt: f64,
    matches: u64,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let (files, cores) = ([dir.path().join("files")], machine::cores()?);
    generate(&files[0], args.files)?;
    let cluster = Cluster::start(cores, &[])?;
    cluster.add_corpora("files", &files)?;
    time_query(&cluster, &write_rule(dir.path(), 0)?)?; // lists and hashes the files, and warms the page cache

    let expected = u64::from(args.files.div_ceil(MATCH_PERIOD));
    let (mut first_matches, mut receipts, mut peers) = (Vec::new(), Vec::new(), Vec::new());
    for number in 1..=args.rounds {
        let rule = write_rule(dir.path(), number)?;
        peers.push(peer::scan(&rule, &files, cores.get())?.0.as_secs_f64());
        let Round { first_match, receipt, matches } = time_query(&cluster, &rule)?;
        ensure!(matches == expected, "the query has {matches} matches instead of {expected}");
        first_matches.push(first_match);
        receipts.push(receipt);
    }
    let report = Report(vec![
        Row::standalone("first match", "s", median(&first_matches)).with_ours_below(MAX_FIRST_MATCH_S),
        Row::against_peer("all matches, against yara", "s", median(&receipts), median(&peers), Better::Lower),
    ]);
    println!("\n{report}");
    println!("written to {}", report.save("query")?.display());
    Ok(())
}

/// Writes `count` distinct files.
fn generate(root: &Path, count: u32) -> Result<()> {
    for number in 0..count {
        let dir = root.join((number / FILES_PER_DIRECTORY).to_string());
        if number.is_multiple_of(FILES_PER_DIRECTORY) {
            fs::create_dir_all(&dir).with_context(|| format!("failed to create {}", dir.display()))?;
        }
        let filler = Digest::of(&number.to_le_bytes()).to_string().repeat(DIGESTS_PER_FILE);
        let marker = if number.is_multiple_of(MATCH_PERIOD) { MARKER } else { "" };
        let path = dir.join(number.to_string());
        fs::write(&path, filler + marker).with_context(|| format!("failed to write {}", path.display()))?;
    }
    Ok(())
}

fn write_rule(dir: &Path, round: u32) -> Result<PathBuf> {
    let path = dir.join(format!("round_{round}.yar"));
    let rule = format!("rule round_{round} {{ strings: $a = \"{MARKER}\" condition: $a and filesize > {round} }}\n");
    fs::write(&path, rule).with_context(|| format!("failed to write {}", path.display()))?;
    Ok(path)
}

/// Runs `dragnet rules query`, and reads its output as it arrives.
fn time_query(cluster: &Cluster, rule: &Path) -> Result<Round> {
    let mut command = Command::new(binary_dir()?.join("dragnet"));
    command.args(["--json", "--cluster", cluster.address(), "rules", "query"]).arg(rule).stdout(Stdio::piped());
    let (mut first_match, mut matches) = (None, 0);
    let started = Instant::now();
    let (status, receipt) = timed(|| {
        let mut child = command.spawn().context("failed to start `dragnet rules query`")?;
        let output = child.stdout.take().context("the command has no output")?;
        for line in BufReader::new(output).lines() {
            if serde_json::from_str::<Value>(&line?)?["match"].is_object() {
                first_match.get_or_insert_with(|| started.elapsed());
                matches += 1;
            }
        }
        Ok(child.wait()?)
    })?;
    ensure!(status.success(), "`dragnet rules query` failed with {status}");
    let first_match = first_match.context("the query has no match")?.as_secs_f64();
    Ok(Round { first_match, receipt: receipt.as_secs_f64(), matches })
}
