//! Benchmarks hunts that follow a known-bad set in a synthetic corpus, against `sha256sum`.
//!
//! One cluster takes all steps in turn: a new set, a version with few changes, a version with too many changes to
//! list, and a full rescan.

mod deployment;
mod set;

use std::collections::BTreeSet;

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;
use service::clock::unix_millis;
use testcluster::Traffic;

use self::deployment::{Deployment, RULESET};
use self::set::{Set, Version};
use crate::hash_hunt::{check_findings, peer};
use crate::machine;
use crate::report::{Better, Report, Row};
use crate::synthetic::{CORPUS, Files};

const TARGET_READ_PERCENT: f64 = 0.2;
const TARGET_NARROWED_SECONDS: f64 = 30.0;
const TARGET_NARROWED_REQUESTS: f64 = 10_000.0;
const TARGET_SECONDS_PER_MILLION: f64 = 15.0;
const TARGET_MEGABYTES_PER_MILLION: f64 = 200.0;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Number of files in the corpus
    #[arg(long, value_name = "N", default_value_t = 5_000_000)]
    #[arg(value_parser = clap::value_parser!(u32).range(100..=1_000_000_000))]
    files: u32,
    /// Number of files in a segment
    #[arg(long, value_name = "N", default_value_t = 4096, value_parser = clap::value_parser!(u32).range(1..=4096))]
    segment_files: u32,
    /// Number of keys in the set that no file has, and that never change
    #[arg(long, value_name = "N", default_value_t = 10_000_000, value_parser = clap::value_parser!(u32).range(1..))]
    keys: u32,
    /// Number of files whose values each version changes; must be even
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(2..=10_000))]
    changed_files: u32,
    /// Number of files that sha256sum reads; its time is scaled to the corpus's size
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..))]
    peer_files: u32,
    /// Steps to leave out
    #[arg(long, value_name = "STEP", value_delimiter = ',')]
    skip: Vec<Step>,
}

/// A step after the hunt for the new set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Step {
    /// Both new versions
    Versions,
    /// The version that has every segment checked
    FullCheck,
    /// The comparison with a full rescan, which downloads every file
    Rescan,
}

/// The measurements of one change, until the hunt has caught up.
struct Change {
    /// Time from the announcement of the version.
    total_seconds: f64,
    /// Time from when the leader recorded it.
    seconds: f64,
    files_read: u64,
    storage: Traffic,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    println!("{}", machine::version_of("sha256sum")?);
    let report = Report(measure(args)?);
    println!("\n{report}");
    println!("written to {}", report.save("dataset-hunt")?.display());
    Ok(())
}

fn measure(args: &Args) -> Result<Vec<Row>> {
    ensure!(args.changed_files.is_multiple_of(2), "--changed-files must be even");
    ensure!(args.files >= 2 * args.changed_files, "--files must be at least twice --changed-files");
    let files = Files::new();
    let peer_files = args.peer_files.min(args.files);
    let peer_seconds = peer::measure(&files, peer_files)?.as_secs_f64() * f64::from(args.files) / f64::from(peer_files);

    let set = Set::write(&files, args)?;
    set.publish(Version::First)?;
    let deployment = Deployment::start(&files, args, &set)?;
    let mut rows = Vec::new();
    // A long run shows each step's results at once, in case a later step fails.
    let mut add = |measured: Vec<Row>| {
        println!("{}", Report(measured.clone()));
        rows.extend(measured);
    };

    let mut version = Version::First;
    add(new_set(&deployment, &set, args, peer_seconds)?);
    if !args.skip.contains(&Step::Versions) {
        version = Version::FewChanges;
        add(narrowed_rows(&change(&deployment, &set, version, args)?, args));
        if !args.skip.contains(&Step::FullCheck) {
            version = Version::ManyChanges;
            add(full_check_rows(&change(&deployment, &set, version, args)?, args));
        }
    }
    if !args.skip.contains(&Step::Rescan) {
        add(rescan(&deployment, &set, version, args)?);
    }
    add(vec![Row::standalone("worker's peak memory", "MiB", deployment.cluster.peak_worker_memory()?)]);
    Ok(rows)
}

/// Declares the set bad, which starts its first hunt.
fn new_set(deployment: &Deployment, set: &Set, args: &Args, peer_seconds: f64) -> Result<Vec<Row>> {
    println!("hunting a new set");
    deployment.take_traffic();
    let started = unix_millis();
    deployment.cluster.dragnet(&["corpus", "set", CORPUS, "--dataset", &format!("{}:bad", set::NAME)])?;
    let (receipt, ended) = deployment.catch_up(RULESET, args.files)?;
    let read_percent = deployment.take_traffic().files.bytes as f64 / receipt.stored_bytes as f64 * 100.0;
    verify(deployment, set, Version::First)?;
    let seconds = seconds_between(started, ended);
    Ok(vec![
        Row::against_peer("new set: file bytes read", "%", read_percent, 100.0, Better::Lower)
            .with_ours_at_most(TARGET_READ_PERCENT),
        Row::against_peer("new set: hunt (peer: sha256sum, scaled)", "s", seconds, peer_seconds, Better::Lower)
            .with_ratio_at_least(1.0),
    ])
}

/// Publishes `version`, and waits until the findings follow it.
fn change(deployment: &Deployment, set: &Set, version: Version, args: &Args) -> Result<Change> {
    deployment.wait_for_index()?;
    let previous = deployment.wait_for_version_after("")?;
    deployment.take_traffic();
    set.publish(version)?;
    let announced = unix_millis();
    let recorded = deployment.wait_for_version_after(&previous.version)?;
    let (_, ended) = deployment.catch_up(RULESET, args.files)?;
    let traffic = deployment.take_traffic();
    verify(deployment, set, version)?;
    Ok(Change {
        total_seconds: seconds_between(announced, ended),
        seconds: seconds_between(recorded.recorded_at_ms.context("the version has no time")?, ended),
        files_read: distinct_paths(&traffic.files),
        storage: traffic.storage,
    })
}

fn narrowed_rows(change: &Change, args: &Args) -> Vec<Row> {
    vec![
        Row::expect_equal("few changes: files read", "files", change.files_read, args.changed_files.into()),
        Row::standalone("few changes: recorded to caught up", "s", change.seconds)
            .with_ours_at_most(TARGET_NARROWED_SECONDS),
        Row::standalone("few changes: announced to caught up", "s", change.total_seconds),
        Row::standalone("few changes: storage requests", "requests", change.storage.requests.len() as f64)
            .with_ours_at_most(TARGET_NARROWED_REQUESTS),
    ]
}

fn full_check_rows(change: &Change, args: &Args) -> Vec<Row> {
    let millions = f64::from(args.files) / 1e6;
    let megabytes = change.storage.bytes as f64 / 1e6;
    vec![
        Row::expect_equal("full check: files read", "files", change.files_read, args.changed_files.into()),
        Row::standalone("full check: recorded to caught up, per million files", "s", change.seconds / millions)
            .with_ours_at_most(TARGET_SECONDS_PER_MILLION),
        Row::standalone("full check: metadata per million files", "MB", megabytes / millions)
            .with_ours_at_most(TARGET_MEGABYTES_PER_MILLION),
        Row::standalone("full check: storage requests", "requests", change.storage.requests.len() as f64),
    ]
}

/// Scans every file again, and checks that this leaves the findings of `version`.
fn rescan(deployment: &Deployment, set: &Set, version: Version, args: &Args) -> Result<Vec<Row>> {
    println!("rescanning every file");
    deployment.take_traffic();
    let started = unix_millis();
    deployment.cluster.dragnet(&["hunt", "rescan", RULESET, "--corpus", CORPUS])?;
    let (_, ended) = deployment.catch_up(RULESET, args.files)?;
    let files_read = distinct_paths(&deployment.take_traffic().files);
    verify(deployment, set, version).context("a full rescan changed the findings")?;
    Ok(vec![
        Row::expect_equal("full rescan with equal findings: files read", "files", files_read, args.files.into()),
        Row::standalone("full rescan", "s", seconds_between(started, ended)),
    ])
}

/// Checks that exactly the files and members that `version` lists have a finding.
fn verify(deployment: &Deployment, set: &Set, version: Version) -> Result<()> {
    let findings = deployment.cluster.findings(RULESET)?;
    check_findings(&findings, set.present(version)).with_context(|| format!("wrong findings for {}", version.label()))
}

fn distinct_paths(traffic: &Traffic) -> u64 {
    let paths: BTreeSet<_> = traffic.requests.iter().map(|request| &request.path).collect();
    paths.len() as u64
}

fn seconds_between(start_ms: u64, end_ms: u64) -> f64 {
    end_ms.saturating_sub(start_ms) as f64 / 1e3
}

#[cfg(test)]
mod tests {
    use testcluster::{Checkout, skip};

    use super::*;

    #[test]
    fn versions_read_only_the_changed_files_and_agree_with_a_rescan() {
        if let Err(reason) = Checkout::find().and_then(|checkout| checkout.s3_server()) {
            return skip(reason);
        }
        let args = Args { files: 320, segment_files: 8, keys: 100, changed_files: 4, peer_files: 10, skip: Vec::new() };
        let rows = measure(&args).unwrap();
        let value = |label: &str| rows.iter().find(|row| row.what == label).unwrap().ours.unwrap();
        let reads = rows.iter().filter(|row| row.unit == "files");
        assert_eq!(reads.map(|row| row.ours.unwrap()).collect::<Vec<_>>(), [4.0, 4.0, 320.0]);
        // 4 of the 40 segments have a changed file.
        assert!(value("few changes: storage requests") * 2.0 < value("full check: storage requests"), "{rows:?}");
    }
}
