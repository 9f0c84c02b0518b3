//! Compares `dragnet scan` against a baseline that extracts archives with `bsdtar` and runs `yara` on the result.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context, Result};
use types::Digest;

use crate::measure::timed;
use crate::report::{Better, Report, Row, median};
use crate::scan::command_inputs::{copy, scaled};
use crate::scan::command_report::compare_findings;
use crate::scan::many::Options;
use crate::scan::samples::shuffled;
use crate::scan::whole_command::{Cache, Findings, Rounds, Side, WholeCommand, parse_json, parse_lines, run_timed};

const TARGET: f64 = 10.0;
/// Maximum compressed size of each input with the default `--sample`.
const MAX_INPUT_BYTES: u64 = 32_000_000;
const SIDES: [Side; 3] = [Side::DragnetScan(Cache::Empty), Side::DragnetScan(Cache::Warm), Side::Yara];

type IsWanted = fn(&Path) -> bool;
const INPUTS: [(&str, IsWanted); 3] = [
    ("JARs", |path| is_archive(path, &[".jar"])),
    ("wheels", |path| is_archive(path, &[".whl"])),
    ("tar.gz files", |path| is_archive(path, &[".tar.gz", ".tgz", ".crate"])),
];

/// Measures each kind of archive in the directories `from`. The inputs are copied under `dir`.
pub(super) fn run(
    commands: &WholeCommand,
    options: &Options,
    from: &[PathBuf],
    tmpfs: &Path,
    dir: &Path,
) -> Result<Vec<Row>> {
    let mut rows = Vec::new();
    for (number, (kind, is_wanted)) in INPUTS.into_iter().enumerate() {
        let input = dir.join(format!("archives-{number}"));
        let bytes = copy(from, is_wanted, scaled(MAX_INPUT_BYTES, options), &input)?;
        if bytes == 0 {
            rows.push(Row::skipped(&format!("archives: found no {kind}; specify a directory with --archives")));
            continue;
        }
        let label = format!("archives, {kind} ({} MB)", bytes.div_ceil(1_000_000));
        println!("\n{label}");
        let mut extracted = BTreeSet::new();
        let results = commands.measure(&SIDES, |commands, side| {
            if side == Side::Yara {
                return Extractor { commands, input: &input, tmpfs, threads: options.cores }.run_once(&mut extracted);
            }
            let (seconds, printed) = run_timed(&mut commands.command(side, &input)?)?;
            Ok((seconds, parse_json(&printed, "/member/sha256")?))
        });
        let results = results.into_iter().collect::<Result<Vec<_>>>()?;
        let report = Report(compare(&label, results, &extracted));
        print!("{report}");
        rows.extend(report.0);
    }
    Ok(rows)
}

/// Returns whether the file has one of the suffixes and `bsdtar` can list it. The second check excludes deliberately
/// corrupt archives, which are common in test data.
fn is_archive(path: &Path, suffixes: &[&str]) -> bool {
    suffixes.iter().any(|suffix| path.to_string_lossy().ends_with(suffix))
        && run_timed(Command::new("bsdtar").arg("-tf").arg(path)).is_ok()
}

/// The baseline for the archive benchmark, which extracts all archives and then scans the extracted files.
struct Extractor<'a> {
    commands: &'a WholeCommand,
    input: &'a Path,
    tmpfs: &'a Path,
    threads: NonZeroUsize,
}

impl Extractor<'_> {
    /// Extracts and scans the archives once. Returns the time in seconds, and the findings as (rule, file hash) pairs.
    /// Adds the hash of every extracted file to `extracted`.
    fn run_once(&self, extracted: &mut BTreeSet<String>) -> Result<(f64, Findings)> {
        let temporary = tempfile::tempdir_in(self.tmpfs);
        let temporary = temporary.with_context(|| format!("failed to use {}; see --tmpfs", self.tmpfs.display()))?;
        let tree = temporary.path().canonicalize().context("failed to resolve the temporary directory")?;
        let archives = shuffled(&[self.input.to_owned()])?;
        let ((), extraction) = timed(|| extract(&archives, &tree, self.threads))?;
        let (scan, printed) = run_timed(self.commands.command(Side::Yara, &tree)?.args(["-r", "-N"]))?;

        let mut hashes = BTreeMap::new();
        for (path, _) in shuffled(std::slice::from_ref(&tree))? {
            let content = fs::read(&path).with_context(|| format!("failed to read {}", path.display()))?;
            hashes.insert(path, Digest::of(&content).to_string());
        }
        let pairs = parse_lines(&printed, &tree).into_iter();
        let findings = pairs.filter_map(|(rule, path)| Some((rule, hashes.get(Path::new(&path))?.clone()))).collect();
        extracted.extend(hashes.into_values());
        Ok((extraction.as_secs_f64() + scan, findings))
    }
}

/// Extracts each archive into its own directory under `tree`, running `threads` processes at a time.
fn extract(archives: &[(PathBuf, u64)], tree: &Path, threads: NonZeroUsize) -> Result<()> {
    let next = AtomicUsize::new(0);
    let work = || -> Result<()> {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some((archive, _)) = archives.get(number) else { return Ok(()) };
            let to = tree.join(number.to_string());
            fs::create_dir(&to).with_context(|| format!("failed to create {}", to.display()))?;
            let mut bsdtar = Command::new("bsdtar");
            run_timed(bsdtar.args(["--no-same-owner", "--no-same-permissions", "-xf"]).arg(archive).arg("-C").arg(to))?;
        }
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..threads.get()).map(|_| scope.spawn(work)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("an extracting thread panicked"))
    })
}

/// Returns the report rows for one input.
///
/// `extracted` holds the hashes of the files that `bsdtar` extracted. Findings in other files are ignored, because
/// `bsdtar` does not open nested archives.
fn compare(label: &str, mut results: Vec<Rounds>, extracted: &BTreeSet<String>) -> Vec<Row> {
    for findings in results.iter_mut().flat_map(|rounds| &mut rounds.findings) {
        findings.retain(|(_, hash)| extracted.contains(hash));
    }
    let (peer, ours) = results.split_last().expect("the peer is the last side");
    let speed = |rounds: &Rounds| {
        let label = format!("{label}: {} against bsdtar and yara", rounds.side);
        Row::against_peer(&label, "s", median(&rounds.seconds), median(&peer.seconds), Better::Lower)
            .with_ratio_at_least(TARGET)
    };
    let findings = compare_findings(label, &ours.iter().collect::<Vec<_>>(), peer);
    ours.iter().map(speed).chain([findings]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn findings_in_nested_archives_are_ignored_but_others_must_be_equal() {
        let verdicts = |ours: &[(&str, &str)]| {
            let rounds = |side, seconds, pairs: &[(&str, &str)]| {
                let findings = pairs.iter().map(|&(rule, hash)| (rule.to_owned(), hash.to_owned())).collect();
                Rounds { side, seconds: vec![seconds], findings: vec![findings] }
            };
            let results = vec![rounds(SIDES[1], 1.0, ours), rounds(Side::Yara, 10.0, &[("one", "outer")])];
            let rows = compare("JARs", results, &BTreeSet::from(["outer".to_owned()]));
            rows.iter().map(|row| row.met.unwrap()).collect::<Vec<_>>()
        };
        assert_eq!(verdicts(&[("one", "outer"), ("one", "nested")]), [true, true]);
        assert_eq!(verdicts(&[("one", "nested")]), [true, false]);
        assert_eq!(verdicts(&[("one", "outer"), ("two", "outer")]), [true, false]);
    }
}
