//! Measures the latency of scanning one file on demand while a sweep keeps every scanner busy.
//!
//! `dragnet scan --on-cluster` and the `yara` command alternate on the same file with the same rules. Each measurement
//! covers the whole command, from start to exit.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::cluster::Cluster;
use crate::machine;
use crate::measure::{percentile, timed};
use crate::report::{Better, Report, Row};

const FILE_BYTES: usize = 1 << 20;
const RULES: &str = "examples/rules/elf-abilities";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Directory to sweep in the background
    #[arg(long, value_name = "FOLDER", default_value = "/usr/bin")]
    files: PathBuf,
    /// Number of on-demand scans
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(100..))]
    asks: u32,
}

pub(crate) fn run(args: &Args) -> Result<()> {
    for detail in machine::describe() {
        println!("{detail}");
    }
    let dir = tempfile::tempdir().context("failed to create a temporary directory")?;
    let file = dir.path().join("sample");
    fs::write(&file, sample(&args.files)?).context("failed to write the sample")?;
    let file = file.to_str().context("the directory path is not UTF-8")?;
    let cluster = Cluster::start(machine::cores()?, &[])?;
    let corpora = cluster.add_corpora("swept", std::slice::from_ref(&args.files))?;
    cluster.sweep("swept", Path::new(RULES), &corpora)?; // compiles the rules and warms the caches
    let is_over = AtomicBool::new(false);
    let (ours, peer) = std::thread::scope(|scope| {
        let sweeping = scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                cluster.rescan("swept", &corpora)?;
            }
            anyhow::Ok(())
        });
        let latencies = measure_latencies(&cluster, file, args.asks);
        is_over.store(true, Ordering::Relaxed);
        sweeping.join().map_err(|_| anyhow::anyhow!("the sweep panicked"))??;
        latencies
    })?;
    let row = |label: &str, quantile: f64| {
        let (ours, peer) = (percentile(&ours, quantile), percentile(&peer, quantile));
        Row::against_peer(&format!("1 MiB while all scanners are busy, {label}"), "ms", ours, peer, Better::Lower)
    };
    let report = Report(vec![row("median", 0.5), row("p99", 0.99).with_ours_below(100.0)]);
    println!("\n{report}");
    println!("written to {}", report.save("on-demand")?.display());
    Ok(())
}

/// Returns the sorted latencies of Dragnet and of `yara`, in milliseconds.
fn measure_latencies(cluster: &Cluster, file: &str, scans: u32) -> Result<(Vec<f64>, Vec<f64>)> {
    let rules = fs::read_dir(RULES).with_context(|| format!("failed to list {RULES}; run this in the repository"))?;
    let rules: Vec<PathBuf> = rules.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    let yara = || {
        let status = Command::new("yara").args(&rules).arg(file).stdout(Stdio::null()).stderr(Stdio::null()).status();
        ensure!(status.context("failed to start yara")?.success(), "yara failed");
        Ok(())
    };
    let ms = |time: Duration| time.as_secs_f64() * 1e3;
    let (mut ours, mut peer) = (Vec::new(), Vec::new());
    cluster.scan_on_demand(file)?; // untimed, since it waits for the rules to compile
    for _ in 0..scans {
        ours.push(ms(timed(|| cluster.scan_on_demand(file))?.1));
        peer.push(ms(timed(yara)?.1));
    }
    ours.sort_by(f64::total_cmp);
    peer.sort_by(f64::total_cmp);
    Ok((ours, peer))
}

/// Returns the first 1 MiB of the first file in `dir` that is large enough.
fn sample(dir: &Path) -> Result<Vec<u8>> {
    let mut files: Vec<_> = fs::read_dir(dir).context("failed to list the --files directory")?.flatten().collect();
    files.sort_by_key(fs::DirEntry::file_name);
    let is_large =
        |path: &PathBuf| path.is_file() && fs::metadata(path).is_ok_and(|file| file.len() >= FILE_BYTES as u64);
    let large = files
        .iter()
        .map(fs::DirEntry::path)
        .find(is_large)
        .context("the --files directory has no file of at least 1 MiB")?;
    let mut bytes = fs::read(large).context("failed to read the sample file")?;
    bytes.truncate(FILE_BYTES);
    Ok(bytes)
}
