//! The plain libyara baseline: threads take files from a list and run all rules on each.
//!
//! Its time is a lower bound for any libyara-based program that runs every rule on every file.

use std::fs;
use std::path::PathBuf;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context, Result};
use yara::{Rules, ScanFlags};

use super::peers::{Measurement, is_compared};
use crate::measure::timed;
use crate::peer::FILE_TIMEOUT_S;

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    rules: PathBuf,
    list: PathBuf,
    threads: usize,
}

/// Runs one round. This is a separate process so that it starts as cold as the other programs.
pub(crate) fn run(args: &Args) -> Result<()> {
    let rules = Rules::load_from_file(args.rules.to_str().context("the rules path is not UTF-8")?)?;
    let list = fs::read_to_string(&args.list).with_context(|| format!("failed to read {}", args.list.display()))?;
    let files: Vec<&str> = list.lines().collect();
    let next = AtomicUsize::new(0);

    let (pairs, time) = timed(|| {
        thread::scope(|scope| {
            let threads: Vec<_> = (0..args.threads).map(|_| scope.spawn(|| scan(&rules, &files, &next))).collect();
            threads.into_iter().map(|thread| thread.join().expect("a scan thread panicked")).sum::<Result<u64>>()
        })
    })?;
    let measurement = Measurement { seconds: time.as_secs_f64(), pairs };
    println!("{}", serde_json::to_string(&measurement).context("failed to encode the measurement")?);
    Ok(())
}

fn scan(rules: &Rules, files: &[&str], next: &AtomicUsize) -> Result<u64> {
    let mut scanner = rules.scanner()?;
    // Without this flag, the bindings convert every rule to a Rust value, which takes longer than the scan.
    scanner.set_flags(ScanFlags::REPORT_RULES_MATCHING);
    scanner.set_timeout(FILE_TIMEOUT_S.parse()?);
    let mut pairs = 0;
    while let Some(file) = files.get(next.fetch_add(1, Ordering::Relaxed)) {
        let found = scanner.scan_file(file).with_context(|| format!("failed to scan {file}"))?;
        pairs += found.iter().filter(|rule| is_compared(rule.namespace)).count() as u64;
    }
    Ok(pairs)
}
