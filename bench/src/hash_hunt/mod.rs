//! Benchmarks a hunt with a long hash list in a synthetic corpus, on both engines, against `sha256sum`.

pub(crate) mod bucket;
pub(crate) mod peer;

use std::fs;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use service::clock::unix_millis;
use testcluster::S3Proxy;
use types::Engine;

use self::bucket::Bucket;
use crate::cluster::{Cluster, Corpora, Environments};
use crate::machine;
use crate::measure::timed;
use crate::report::{Better, Report, Row};
use crate::synthetic::{self, CORPUS, Files, Segments, Sizes, Wanted};

/// Number of hashes in the list that the corpus has.
const PRESENT_HASHES: u32 = 100;
const FILES_PER_SEGMENT: u32 = 4096;
const TARGET_READ_PERCENT: f64 = 1.0;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    sizes: Sizes,
    /// Number of hashes in the list, of which 100 match
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    #[arg(value_parser = clap::value_parser!(u32).range(100..=200_000))]
    hashes: u32,
    /// Number of files that sha256sum reads; its time is scaled to the corpus's size
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = clap::value_parser!(u32).range(1..))]
    peer_files: u32,
}

/// The measurements of one hunt.
struct Hunt {
    push_seconds: f64,
    hunt_seconds: f64,
    read_percent: f64,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    println!("{}", machine::version_of("sha256sum")?);
    let files = Files::new();
    let peer_seconds_per_file = peer::measure(&files, args.peer_files)?.as_secs_f64() / f64::from(args.peer_files);
    let mut rows = Vec::new();
    for &total in &args.sizes.files {
        let measured = measure(&files, total, args.hashes, peer_seconds_per_file * f64::from(total))?;
        rows.extend(measured.into_iter().map(|row| Row { what: format!("{total} files: {}", row.what), ..row }));
    }
    let report = Report(rows);
    println!("\n{report}");
    println!("written to {}", report.save("hash-hunt")?.display());
    Ok(())
}

fn measure(files: &Files, total: u32, hashes: u32, peer_seconds: f64) -> Result<Vec<Row>> {
    println!("{total} files: writing the segments");
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let (storage, list) = (dir.path().join("objects"), dir.path().join("hashes.txt"));
    let wanted = synthetic::wanted(files, total, PRESENT_HASHES, hashes - PRESENT_HASHES);
    fs::write(&list, wanted.iter().map(|it| it.hash.to_string()).collect::<Vec<_>>().join("\n"))?;
    let put = |key: &str, content: &[u8]| synthetic::write_object(&storage, key, content);
    let segments = Segments::write(files, total, FILES_PER_SEGMENT, put)?;
    let bucket = Bucket::start()?;
    let proxy = S3Proxy::start(bucket.address())?;
    let url = format!("file://{}", storage.display());
    let cluster = segments.start_cluster(&url, Environments::same(&proxy.environment()))?;

    let mut rows = vec![Row::standalone("metadata that each hunt reads", "MB", segments.object_bytes as f64 / 1e6)];
    for engine in Engine::ALL.map(Engine::name) {
        let Hunt { push_seconds, hunt_seconds, read_percent } = hunt(&cluster, &proxy, engine, &list, total)?;
        println!("{total} files: {engine} pushed in {push_seconds:.1} s, and caught up in {hunt_seconds:.1} s");
        check_findings(&cluster.findings(engine)?, &wanted).with_context(|| format!("{engine} has wrong findings"))?;
        cluster.retire(engine)?;
        let (label, seconds) = (format!("{engine}, both (peer: sha256sum, scaled)"), push_seconds + hunt_seconds);
        rows.extend([
            Row::against_peer(&format!("{engine}, file bytes read"), "%", read_percent, 100.0, Better::Lower)
                .with_ours_below(TARGET_READ_PERCENT),
            Row::standalone(&format!("{engine}, push"), "s", push_seconds),
            Row::standalone(&format!("{engine}, hunt"), "s", hunt_seconds),
            Row::against_peer(&label, "s", seconds, peer_seconds, Better::Lower),
        ]);
    }
    rows.push(Row::standalone("worker's peak memory", "MiB", cluster.peak_worker_memory()?));
    rows.push(Row::standalone("scanner's peak memory", "MiB", cluster.peak_scanner_memory()?));
    Ok(rows)
}

/// Pushes `list` as a ruleset that is named after its engine, and waits until all `total` files have a result.
fn hunt(cluster: &Cluster, proxy: &S3Proxy, engine: &str, list: &Path, total: u32) -> Result<Hunt> {
    let list = list.to_str().context("the list's path is not UTF-8")?;
    proxy.take_traffic();
    let push = ["rules", "push", list, "--name", engine, "--engine", engine, "--no-cache"];
    let (_, push_time) = timed(|| cluster.dragnet(&push))?;
    let (receipt, hunt_time) = cluster.catch_up(engine, &Corpora::named(CORPUS), unix_millis())?;
    ensure!(receipt.matched + receipt.clean == u64::from(total), "expected {total} files with a result: {receipt:?}");
    Ok(Hunt {
        push_seconds: push_time.as_secs_f64(),
        hunt_seconds: hunt_time.as_secs_f64(),
        read_percent: proxy.take_traffic().bytes as f64 / receipt.stored_bytes as f64 * 100.0,
    })
}

/// Checks that the `lines` of `dragnet findings` name exactly the files and members that have a wanted hash.
pub(crate) fn check_findings<'w>(lines: &[Value], wanted: impl IntoIterator<Item = &'w Wanted>) -> Result<()> {
    let place = |line: &Value| {
        let members = line["member"]["path"].as_array().into_iter().flatten().filter_map(Value::as_str);
        synthetic::place(line["path"].as_str().unwrap_or_default(), members)
    };
    let mut found: Vec<_> = lines.iter().map(place).collect();
    found.sort();
    let expected: Vec<_> = wanted.into_iter().filter_map(|wanted| wanted.place.clone()).collect();
    ensure!(found == expected, "found {found:?} instead of {expected:?}");
    Ok(())
}
