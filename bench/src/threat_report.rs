//! Compares a report of 200 mixed indicators with one rule that has the same strings.
//!
//! The two alternate on the same corpus. Each round has new indicators, so that no result or compiled rule is reused.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use types::Digest;

use crate::cluster::Cluster;
use crate::machine;
use crate::measure::timed;
use crate::report::{Better, Report, Row, median};

/// Number of indicators of each of the 5 kinds.
const PER_KIND: u32 = 40;
const MAX_RATIO: f64 = 1.5;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Directory to search
    #[arg(long, value_name = "FOLDER", default_value = "/usr/lib")]
    files: PathBuf,
    /// Number of measured rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=50))]
    rounds: u32,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let cluster = Cluster::start(machine::cores()?, &[])?;
    cluster.add_corpora("files", std::slice::from_ref(&args.files))?;
    time_rule(&cluster, dir.path(), 0)?; // lists and hashes the files, and warms the page cache
    let (mut ours, mut peer) = (Vec::new(), Vec::new());
    for round in 1..=args.rounds {
        peer.push(time_rule(&cluster, dir.path(), 2 * round)?);
        ours.push(time_report(&cluster, dir.path(), 2 * round + 1)?);
    }
    let label = "200 mixed indicators, against one rule";
    let row = Row::against_peer(label, "s", median(&ours), median(&peer), Better::Lower);
    let report = Report(vec![row.with_ratio_at_least(1.0 / MAX_RATIO)]);
    println!("\n{report}");
    println!("written to {}", report.save("report")?.display());
    Ok(())
}

/// Returns hashes, domains, addresses, URLs and file names that depend on `seed`.
fn indicators(seed: u32) -> Vec<String> {
    let of_each_kind = |number: u32| {
        let hash = Digest::of(format!("{seed} {number}").as_bytes()).to_string();
        let word: String = hash.bytes().take(10).map(|digit| char::from(b'a' + digit % 26)).collect();
        let address = format!("198.18.{seed}.{}", number + 1);
        [hash, format!("{word}.example.com"), address, format!("https://example.net/{word}"), format!("{word}.exe")]
    };
    (0..PER_KIND).flat_map(of_each_kind).collect()
}

/// Returns the seconds from the start of `dragnet rules push` until the findings are listed.
fn time_rule(cluster: &Cluster, dir: &Path, seed: u32) -> Result<f64> {
    let mut rule = "rule all_strings {\n    strings:\n".to_owned();
    for (number, text) in indicators(seed).iter().enumerate() {
        writeln!(rule, "        $s{number} = \"{text}\" ascii wide nocase fullword")?;
    }
    let name = format!("rule-{seed}");
    let file = write(dir, &format!("{name}.yar"), &(rule + "    condition:\n        any of them\n}\n"))?;
    let (_, time) = timed(|| {
        cluster.dragnet(&["rules", "push", &file])?;
        cluster.dragnet(&["hunt", "watch", &name, "--until-caught-up"])?;
        cluster.findings(&name)
    })?;
    cluster.retire(&name)?;
    Ok(time.as_secs_f64())
}

/// Returns the seconds that `dragnet report add` takes.
fn time_report(cluster: &Cluster, dir: &Path, seed: u32) -> Result<f64> {
    let file = write(dir, &format!("report-{seed}.txt"), &indicators(seed).join("\n"))?;
    let (lines, time) = timed(|| cluster.dragnet(&["report", "add", &file]))?;
    let results = lines.iter().filter(|line| line["result"].is_object()).count();
    ensure!(results == 5 * PER_KIND as usize, "the report has {results} results");
    Ok(time.as_secs_f64())
}

fn write(dir: &Path, name: &str, text: &str) -> Result<String> {
    let path = dir.join(name);
    fs::write(&path, text).with_context(|| format!("failed to write {}", path.display()))?;
    Ok(path.to_str().context("the directory path is not UTF-8")?.to_owned())
}
