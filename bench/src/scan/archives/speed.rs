//! Compares `dragnet scan` against a baseline that extracts archives with another tool and runs `yara` on the result.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use anyhow::{Context, Result};
use tempfile::TempDir;
use types::Digest;

use crate::measure::timed;
use crate::report::{Better, Report, Row, median};
use crate::scan::command_report::compare_findings;
use crate::scan::many::Options;
use crate::scan::samples::shuffled;
use crate::scan::whole_command::{Cache, Findings, Rounds, Side, WholeCommand, parse_json, parse_lines, run_timed};

const SIDES: [Side; 3] = [Side::DragnetScan(Cache::Empty), Side::DragnetScan(Cache::Warm), Side::Yara];

/// A program that extracts one kind of archive.
pub(super) struct Tool {
    pub(super) name: &'static str,
    /// Target speedup over the tool and `yara`.
    pub(super) target: f64,
    /// Returns the command that extracts a file into an existing directory.
    pub(super) command: fn(&Path, &Path) -> Command,
}

/// The settings that all comparisons share.
pub(super) struct Comparison<'a> {
    pub(super) commands: &'a WholeCommand,
    pub(super) options: &'a Options<'a>,
    pub(super) tmpfs: &'a Path,
    /// The parent of the input directories.
    pub(super) dir: &'a Path,
}

impl Comparison<'_> {
    /// Measures the files in the directory `input`.
    ///
    /// `ignored` lists extracted files whose findings are not compared, each as `ARCHIVE/PATH`.
    pub(super) fn run(&self, label: &str, tool: &Tool, input: &Path, ignored: &BTreeSet<PathBuf>) -> Result<Vec<Row>> {
        println!("\n{label}");
        let mut extracted = BTreeSet::new();
        let results = self.commands.measure(&SIDES, |commands, side| {
            if side == Side::Yara {
                let extractor = Extractor { commands, tool, input, ignored, threads: self.options.cores };
                return extractor.run_once(&self.temporary_dir()?, &mut extracted);
            }
            let (seconds, printed) = run_timed(&mut commands.command(side, input)?)?;
            Ok((seconds, parse_json(&printed, "/member/sha256")?))
        });
        let results = results.into_iter().collect::<Result<Vec<_>>>()?;
        let report = Report(compare(label, tool, results, &extracted));
        print!("{report}");
        Ok(report.0)
    }

    /// Creates a directory on the tmpfs.
    pub(super) fn temporary_dir(&self) -> Result<TempDir> {
        tempfile::tempdir_in(self.tmpfs).with_context(|| format!("failed to use {}; see --tmpfs", self.tmpfs.display()))
    }
}

/// The baseline for the archive benchmark, which extracts all archives and then scans the extracted files.
struct Extractor<'a> {
    commands: &'a WholeCommand,
    tool: &'a Tool,
    input: &'a Path,
    ignored: &'a BTreeSet<PathBuf>,
    threads: NonZeroUsize,
}

impl Extractor<'_> {
    /// Extracts and scans the archives once. Returns the time in seconds, and the findings as (rule, file hash) pairs.
    /// Adds the hash of every extracted file that is not ignored to `extracted`.
    fn run_once(&self, temporary: &TempDir, extracted: &mut BTreeSet<String>) -> Result<(f64, Findings)> {
        let tree = temporary.path().canonicalize().context("failed to resolve the temporary directory")?;
        let mut archives = shuffled(&[self.input.to_owned()])?;
        // Start with the largest, so that all cores finish at about the same time.
        archives.sort_by_key(|(_, size)| Reverse(*size));
        let ((), extraction) = timed(|| extract(self.tool, &archives, &tree, self.threads))?;
        let (scan, printed) = run_timed(self.commands.command(Side::Yara, &tree)?.args(["-r", "-N"]))?;

        let mut hashes = BTreeMap::new();
        for (path, _) in shuffled(std::slice::from_ref(&tree))? {
            if self.ignored.contains(path.strip_prefix(&tree)?) {
                continue;
            }
            let content = fs::read(&path).with_context(|| format!("failed to read {}", path.display()))?;
            hashes.insert(path, Digest::of(&content).to_string());
        }
        let pairs = parse_lines(&printed, &tree).into_iter();
        let findings = pairs.filter_map(|(rule, path)| Some((rule, hashes.get(Path::new(&path))?.clone()))).collect();
        extracted.extend(hashes.into_values());
        Ok((extraction.as_secs_f64() + scan, findings))
    }
}

/// Extracts each archive into a directory of the same name under `tree`, running `threads` processes at a time.
fn extract(tool: &Tool, archives: &[(PathBuf, u64)], tree: &Path, threads: NonZeroUsize) -> Result<()> {
    let next = AtomicUsize::new(0);
    let work = || -> Result<()> {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            let Some((archive, _)) = archives.get(number) else { return Ok(()) };
            let to = tree.join(archive.file_name().unwrap_or_default());
            fs::create_dir(&to).with_context(|| format!("failed to create {}", to.display()))?;
            run_timed(&mut (tool.command)(archive, &to))?;
        }
    };
    thread::scope(|scope| {
        let threads: Vec<_> = (0..threads.get()).map(|_| scope.spawn(work)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("an extracting thread panicked"))
    })
}

/// Returns the report rows for one input.
///
/// `extracted` holds the hashes of the files that `tool` extracted. Findings in other files are ignored, because
/// the tool does not open nested archives.
fn compare(label: &str, tool: &Tool, mut results: Vec<Rounds>, extracted: &BTreeSet<String>) -> Vec<Row> {
    for findings in results.iter_mut().flat_map(|rounds| &mut rounds.findings) {
        findings.retain(|(_, hash)| extracted.contains(hash));
    }
    let (peer, ours) = results.split_last().expect("the peer is the last side");
    let speed = |rounds: &Rounds| {
        let label = format!("{label}: {} against {} and yara", rounds.side, tool.name);
        Row::against_peer(&label, "s", median(&rounds.seconds), median(&peer.seconds), Better::Lower)
            .with_ratio_at_least(tool.target)
    };
    let findings = compare_findings(label, &ours.iter().collect::<Vec<_>>(), peer);
    ours.iter().map(speed).chain([findings]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scan::archives::packages::BSDTAR;

    #[test]
    fn findings_in_nested_archives_are_ignored_but_others_must_be_equal() {
        let verdicts = |ours: &[(&str, &str)]| {
            let rounds = |side, seconds, pairs: &[(&str, &str)]| {
                let findings = pairs.iter().map(|&(rule, hash)| (rule.to_owned(), hash.to_owned())).collect();
                Rounds { side, seconds: vec![seconds], cpu: Default::default(), findings: vec![findings] }
            };
            let results = vec![rounds(SIDES[1], 1.0, ours), rounds(Side::Yara, 10.0, &[("one", "outer")])];
            let rows = compare("JARs", &BSDTAR, results, &BTreeSet::from(["outer".to_owned()]));
            rows.iter().map(|row| row.met.unwrap()).collect::<Vec<_>>()
        };
        assert_eq!(verdicts(&[("one", "outer"), ("one", "nested")]), [true, true]);
        assert_eq!(verdicts(&[("one", "nested")]), [true, false]);
        assert_eq!(verdicts(&[("one", "outer"), ("two", "outer")]), [true, false]);
    }
}
