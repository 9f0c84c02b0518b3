//! Measures commands from process start to exit, which is the time that a new user would see.
//!
//! All programs use the same rule source file and the same input files. The times include all startup work, such as
//! compiling the rules.

use std::collections::BTreeSet;
use std::fmt;
use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use super::command_inputs::{Input, InputKind};
use super::many::{GENERATED, Options, TIME_BUDGET_SECONDS, format_cores};
use super::peers::Peer;
use super::{concatenate, mixture};
use crate::measure::timed;
use crate::report::{Better, Report, Row, median};
use crate::{cluster, machine};

/// Maximum factor by which `dragnet scan` may be slower than `dragnet yara`.
const MAX_SCAN_SLOWDOWN: f64 = 1.2;
/// Maximum number of differing findings that are printed for each program and input.
const MAX_DIFFERENCES_SHOWN: usize = 10;
/// Control rules that match many ordinary files. Malware rules match no ordinary files, so without the control rules
/// there would be no findings to compare.
const CONTROL_RULES: &str = r#"
rule control_text { strings: $a = "opyright" condition: $a }
rule control_size { condition: filesize > 0 and filesize % 16 == 0 }
"#;

/// The (rule, file) pairs that a command reported.
pub(super) type Findings = BTreeSet<(String, String)>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cache {
    Empty,
    /// The cache is populated by an earlier run of the same command on the same input.
    Warm,
}

/// A command under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Side {
    DragnetYara(Cache),
    DragnetScan(Cache),
    Yara,
    Yr,
}

/// The rounds of one command on one input.
pub(super) struct Rounds {
    pub(super) side: Side,
    pub(super) seconds: Vec<f64>,
    pub(super) findings: Vec<Findings>,
}

#[derive(Clone)]
pub(super) struct WholeCommand {
    dragnet: PathBuf,
    rules: PathBuf,
    control_rules: PathBuf,
    /// The parent of the cache directories.
    caches: PathBuf,
    rounds: u32,
    cores: NonZeroUsize,
}

pub(super) fn run(options: &Options) -> Result<Vec<Row>> {
    let temporary = tempfile::tempdir().context("failed to create a directory for files and rules")?;
    // Findings are compared by path, and some programs resolve links in their arguments.
    let dir = temporary.path().canonicalize().context("failed to resolve the temporary directory")?;
    let (mut rows, mut peers) = (Vec::new(), vec![Peer::Yara]);
    let caches = [Cache::Empty, Cache::Warm];
    let mut sides = [&caches.map(Side::DragnetYara)[..], &caches.map(Side::DragnetScan), &[Side::Yara]].concat();
    match machine::version_of("yr") {
        Ok(version) => {
            println!("yr {version}");
            peers.push(Peer::Yr);
            sides.push(Side::Yr);
        }
        Err(_) => rows.push(Row::skipped("whole command: skipped yr (YARA-X), which is not installed")),
    }

    let bench = WholeCommand::prepare(options, &dir, &peers)?;
    for kind in InputKind::ALL {
        let Some(input) = Input::create(kind, options, &dir)? else {
            rows.push(Row::skipped(&format!("whole command: skipped {kind}, because none were found")));
            continue;
        };
        println!("\nwhole command, {}", input.label);
        let results = bench.measure(&sides, |commands, side| commands.run_once(side, &input.path))?;
        let report = Report(compare(&input.label, kind, &results));
        print!("{report}");
        rows.extend(report.0);
    }
    Ok(rows)
}

impl WholeCommand {
    /// Writes one rule file under `dir` that Dragnet and all `peers` can compile.
    pub(super) fn prepare(options: &Options, dir: &Path, peers: &[Peer]) -> Result<Self> {
        let generated = dir.join("generated");
        if options.rules.is_none() {
            mixture::write(&generated, GENERATED)?;
        }
        let rules = dir.join("rules.yar");
        let count = concatenate::rules(options.rules.unwrap_or(&generated), dir, peers, &rules)?;
        println!("whole commands with {count} rules in one file, {}", format_cores(options.cores));
        let dragnet = cluster::binary_dir()?.join("dragnet");
        let (control_rules, caches) = (dir.join("control.yar"), dir.join("caches"));
        fs::write(&control_rules, CONTROL_RULES).context("failed to write the control rules")?;
        Ok(Self { dragnet, rules, control_rules, caches, rounds: options.rounds, cores: options.cores })
    }

    /// Times the commands in `sides`, which take turns until each has used up its rounds or its time budget.
    ///
    /// So that there are findings to compare, each command also runs once, untimed, with `CONTROL_RULES`, which match
    /// ordinary files. Those findings are added to every round.
    ///
    /// List a command's cold-cache run before its warm-cache run, because the former fills the cache.
    pub(super) fn measure(
        &self,
        sides: &[Side],
        mut run_once: impl FnMut(&Self, Side) -> Result<(f64, Findings)>,
    ) -> Result<Vec<Rounds>> {
        let start = |side: &Side| Rounds { side: *side, seconds: Vec::new(), findings: Vec::new() };
        let mut results: Vec<_> = sides.iter().map(start).collect();
        for _ in 0..self.rounds {
            for rounds in results.iter_mut().filter(|rounds| rounds.seconds.iter().sum::<f64>() < TIME_BUDGET_SECONDS) {
                let (seconds, findings) = self.pinned(|| run_once(self, rounds.side))?;
                rounds.seconds.push(seconds);
                rounds.findings.push(findings);
            }
        }
        let control = Self { rules: self.control_rules.clone(), ..self.clone() };
        for Rounds { side, seconds, findings } in &mut results {
            println!("  {side}: {seconds:.2?} s");
            let (_, controls) = run_once(&control, *side)?;
            findings.iter_mut().for_each(|found| found.extend(controls.iter().cloned()));
        }
        Ok(results)
    }

    /// Runs `work` pinned to a fixed set of cores. There is one core for each thread that a benchmarked command uses.
    pub(super) fn pinned<T>(&self, work: impl FnOnce() -> Result<T>) -> Result<T> {
        machine::pinned_to(&machine::first_cores(self.cores)?, work)?
    }

    fn run_once(&self, side: Side, input: &Path) -> Result<(f64, Findings)> {
        let mut command = self.command(side, input)?;
        if let Side::DragnetScan(_) = side {
            // The other commands do not open archives.
            command.arg("--no-archives");
        }
        let (seconds, printed) = run_timed(&mut command)?;
        let findings = match side {
            Side::DragnetScan(_) => parse_json(&printed, "/path")?,
            Side::DragnetYara(_) | Side::Yara | Side::Yr => parse_lines(&printed, input),
        };
        Ok((seconds, findings))
    }

    /// Returns the command for `side`. If `side` measures a cold start, also empties the command's cache directory.
    pub(super) fn command(&self, side: Side, input: &Path) -> Result<Command> {
        let threads = self.cores.to_string();
        let mut command;
        match side {
            Side::DragnetYara(cache) => {
                command = self.dragnet("yara", cache)?;
                command.args(["-w", "-p", &threads]);
            }
            Side::DragnetScan(cache) => {
                command = self.dragnet("scan", cache)?;
                command.args(["--json", "--threads", &threads, "--rules"]);
            }
            Side::Yara => {
                command = Command::new("yara");
                command.args(["-w", "-p", &threads]);
            }
            Side::Yr => {
                command = Command::new("yr");
                command.args(["scan", "--disable-warnings", "--relaxed-re-syntax", "-p", &threads]);
            }
        }
        command.arg(&self.rules).arg(input);
        Ok(command)
    }

    fn dragnet(&self, subcommand: &str, cache: Cache) -> Result<Command> {
        let dir = self.caches.join(subcommand);
        if cache == Cache::Empty && dir.exists() {
            fs::remove_dir_all(&dir).with_context(|| format!("failed to remove {}", dir.display()))?;
        }
        fs::create_dir_all(&dir).with_context(|| format!("failed to create {}", dir.display()))?;
        let mut command = Command::new(&self.dragnet);
        command.arg(subcommand).env("XDG_CACHE_HOME", dir);
        Ok(command)
    }
}

/// Runs a command that must succeed. Returns its time in seconds and its standard output.
pub(super) fn run_timed(command: &mut Command) -> Result<(f64, String)> {
    let (output, time) = timed(|| command.output().with_context(|| format!("failed to run {command:?}")))?;
    let errors = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?} failed with {}: {}", output.status, errors.trim());
    Ok((time.as_secs_f64(), String::from_utf8_lossy(&output.stdout).into_owned()))
}

/// Returns the report rows for one input.
///
/// The timing rows compare `dragnet yara` with the faster baseline program, and `dragnet scan` with `dragnet yara`. The
/// other rows compare Dragnet's findings with each baseline program's findings.
fn compare(input: &str, kind: InputKind, results: &[Rounds]) -> Vec<Row> {
    let (peers, ours): (Vec<_>, Vec<_>) = results.iter().partition(|it| matches!(it.side, Side::Yara | Side::Yr));
    let seconds = |side| median(&results.iter().find(|it| it.side == side).expect("every side has run").seconds);
    let faster = peers.iter().map(|peer| peer.side).min_by(|a, b| seconds(*a).total_cmp(&seconds(*b)));
    let faster = faster.expect("yara is always a peer");
    let row = |side: Side, baseline: Side, name: &dyn fmt::Display| {
        let label = format!("whole command, {input}: {side} against {name}");
        Row::against_peer(&label, "s", seconds(side), seconds(baseline), Better::Lower)
    };

    let mut rows = Vec::new();
    for cache in [Cache::Empty, Cache::Warm] {
        rows.push(row(Side::DragnetYara(cache), faster, &faster).with_ratio_at_least(target(kind, cache)));
    }
    for cache in [Cache::Empty, Cache::Warm] {
        let row = row(Side::DragnetScan(cache), Side::DragnetYara(cache), &"dragnet yara");
        rows.push(row.with_ratio_at_least(1.0 / MAX_SCAN_SLOWDOWN));
    }
    rows.extend(peers.iter().map(|peer| compare_findings(&format!("whole command, {input}"), &ours, peer)));
    rows
}

/// Returns the target speedup of `dragnet yara` over the faster peer.
fn target(kind: InputKind, cache: Cache) -> f64 {
    let (empty, warm) = match kind {
        InputKind::SmallFile | InputKind::SmallFolder => (0.9, 4.0),
        InputKind::Programs | InputKind::Pe => (3.0, 8.0),
        InputKind::Libraries => (4.0, 10.0),
    };
    if cache == Cache::Empty { empty } else { warm }
}

/// Checks that Dragnet reported the same (rule, file) pairs as `peer` in every round. Prints the first differences.
pub(super) fn compare_findings(label: &str, ours: &[&Rounds], peer: &Rounds) -> Row {
    let expected = &peer.findings[0];
    let mut all = ours.iter().flat_map(|rounds| rounds.findings.iter().map(|found| (rounds.side, found)));
    let different = all.find(|(_, found)| *found != expected);
    if let Some((side, found)) = different {
        for pair @ (rule, file) in found.symmetric_difference(expected).take(MAX_DIFFERENCES_SHOWN) {
            let (with, without) = if found.contains(pair) { (side, peer.side) } else { (peer.side, side) };
            println!("  {rule} matches {file} with {with}, but not with {without}");
        }
    }
    let found = different.map_or(expected, |(_, found)| found);
    let label = format!("{label}: findings against {}", peer.side);
    let row = Row::expect_equal(&label, "pairs", found.len() as u64, expected.len() as u64);
    Row { met: Some(different.is_none()), ..row }
}

/// Parses lines of the form `RULE PATH`. Skips other lines, such as messages of the `console` module.
pub(super) fn parse_lines(printed: &str, input: &Path) -> Findings {
    let pairs = printed.lines().filter_map(|line| line.split_once(' '));
    let pairs = pairs.filter(|(_, path)| Path::new(path).starts_with(input));
    pairs.map(|(rule, path)| (rule.to_owned(), path.to_owned())).collect()
}

/// Parses the output of `dragnet scan --json`. `file` is a JSON pointer to the field that identifies the scanned file.
/// Lines without that field are skipped.
pub(super) fn parse_json(printed: &str, file: &str) -> Result<Findings> {
    let mut findings = Findings::new();
    for line in printed.lines() {
        let object: Value = serde_json::from_str(line).context("failed to parse the output of dragnet scan")?;
        let file = object.pointer(file).and_then(Value::as_str);
        let (Some(file), Some(rules)) = (file, object["rules"].as_array()) else { continue };
        let names = rules.iter().filter_map(|rule| rule["identifier"].as_str());
        findings.extend(names.map(|name| (name.to_owned(), file.to_owned())));
    }
    Ok(findings)
}

impl fmt::Display for Side {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::DragnetYara(Cache::Empty) => "dragnet yara (empty cache)",
            Self::DragnetYara(Cache::Warm) => "dragnet yara (warm cache)",
            Self::DragnetScan(Cache::Empty) => "dragnet scan (empty cache)",
            Self::DragnetScan(Cache::Warm) => "dragnet scan (warm cache)",
            Self::Yara => "yara",
            Self::Yr => "yr",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn findings(rule: &str) -> Findings {
        Findings::from([(rule.to_owned(), "/in/a b".to_owned())])
    }

    #[test]
    fn text_and_json_output_give_the_same_pairs() {
        assert_eq!(parse_lines("a console message\none /in/a b\n", Path::new("/in")), findings("one"));
        let json = "{\"path\":\"/in/a b\",\"rules\":[{\"identifier\":\"one\"}]}\n{\"receipt\":{}}\n";
        assert_eq!(parse_json(json, "/path").unwrap(), findings("one"));
    }

    #[test]
    fn compares_with_the_faster_peer_and_checks_each_pair() {
        let rounds = |side, seconds, rule| Rounds { side, seconds: vec![seconds], findings: vec![findings(rule)] };
        let results = [
            rounds(Side::DragnetYara(Cache::Empty), 2.0, "one"),
            rounds(Side::DragnetYara(Cache::Warm), 1.0, "one"),
            rounds(Side::DragnetScan(Cache::Empty), 4.0, "one"),
            rounds(Side::DragnetScan(Cache::Warm), 1.0, "one"),
            rounds(Side::Yara, 12.0, "one"),
            rounds(Side::Yr, 6.0, "another"),
        ];
        let rows = compare("PE files", InputKind::Pe, &results);
        assert_eq!(rows[0].what, "whole command, PE files: dragnet yara (empty cache) against yr");
        let verdicts: Vec<_> = rows.iter().map(|row| (row.ratio, row.met.unwrap())).collect();
        let speed = [(Some(3.0), true), (Some(6.0), false), (Some(0.5), false), (Some(1.0), true)];
        assert_eq!(verdicts, [&speed[..], &[(None, true), (None, false)]].concat());
    }
}
