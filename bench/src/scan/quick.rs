//! Compares the engine with plain libyara in one thread.
//!
//! Both scan the same in-memory files in alternating batches. The metric is thread CPU time, which is less sensitive to
//! other load. No file is scanned twice, so neither benefits from caching. The full findings of every file are
//! compared.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use cpu_time::ThreadTime;
use engine::{FileVars, Hit, PrefilterMode, Program, ProgramPart, ProgramScanner, UnitCost};
use rules::{RuleLoader, Severity, SymlinkPolicy, Units};
use types::Engine;

use super::samples::{is_pe, shuffled};
use super::{Benchmark, as_f64, mixture};
use crate::report::{Better, Report, Row};

const TIMEOUT: Duration = Duration::from_mins(1);
/// Number of files per batch. Dragnet's engine and libyara take turns, one batch at a time.
const BATCH: usize = 100;
/// Maximum file size. A larger file would dominate its round.
const MAX_BYTES: u64 = 64 << 20;
const SMALL_FILE_BYTES: usize = 4 << 10;
const GENERATED: u32 = 10_000;
/// Number of slowest rules to print. Rules are ranked by their time in libyara.
const TOP_RULES: usize = 8;

/// A category of files to measure.
struct Category {
    name: &'static str,
    from: Vec<PathBuf>,
    is_wanted: fn(&Path) -> bool,
    /// Number of files per round.
    files: usize,
    /// Files are truncated to this size.
    max_bytes: usize,
}

struct File {
    path: PathBuf,
    variables: FileVars,
    bytes: Vec<u8>,
}

pub(super) struct Options<'a> {
    /// The rules to use, or `None` for generated rules.
    pub(super) rules: Option<&'a Path>,
    pub(super) files: &'a [PathBuf],
    pub(super) pe: &'a [PathBuf],
    pub(super) rounds: u32,
    /// The benchmarks to run. Empty means all.
    pub(super) only: &'a [Benchmark],
}

pub(super) fn run(options: &Options) -> Result<Vec<Row>> {
    let generated = tempfile::tempdir().context("failed to create a directory for rules")?;
    let rules = options.rules.unwrap_or(generated.path());
    if options.rules.is_none() {
        mixture::write(rules, GENERATED)?;
    }
    let (units, seconds) = timed(|| load_units(rules))?;
    println!("loaded and analysed {} rules in {seconds:.1} s", units.len());
    let program = |mode| {
        let part = ProgramPart { name: "rules".to_owned(), units: Arc::clone(&units) };
        timed(|| Program::new(vec![part], mode).context("failed to compile the rules together"))
    };
    // Disable the prefilter's spot checks. They take 1% of the time on average, but this sample is so small that it
    // would get either one check or none.
    let (ours, seconds) = program(PrefilterMode::On { check_every: 0 })?;
    let (libyara, libyara_seconds) = program(PrefilterMode::Off)?;
    println!("ready to scan in {seconds:.1} s, libyara in {libyara_seconds:.1} s\n");

    let mut rows = Vec::new();
    let mut kind = |benchmark, name, from: &[PathBuf], is_wanted, files, max_bytes| {
        if options.only.is_empty() || options.only.contains(&benchmark) {
            let kind = Category { name, from: from.to_vec(), is_wanted, files, max_bytes };
            rows.extend(kind.measure(&ours, &libyara, &units, options.rounds)?);
        }
        anyhow::Ok(())
    };
    kind(Benchmark::Ordinary, "ordinary files", options.files, |_| true, 1_000, usize::MAX)?;
    kind(Benchmark::Small, "first 4 KiB of ordinary files", options.files, |_| true, 1_500, SMALL_FILE_BYTES)?;
    kind(Benchmark::Pe, "PE files", options.pe, is_pe, 250, usize::MAX)?;
    kind(Benchmark::Sources, "rule sources", &[rules.to_owned()], |_| true, 300, usize::MAX)?;
    ensure!(!rows.is_empty(), "--quick supports only `ordinary`, `small`, `pe` and `sources`");
    Ok(rows)
}

/// Loads the rule files in a directory and returns their units. Skips files that fail to compile.
fn load_units(rules: &Path) -> Result<Arc<Units>> {
    let mut sources = RuleLoader::open(rules, SymlinkPolicy::Report)?.sources()?;
    let problems = engine::check_each(Engine::Libyara, &sources, &[]);
    let mut is_good = problems.iter().map(|found| found.iter().all(|problem| problem.severity != Severity::Error));
    sources.retain(|_| is_good.next().unwrap_or(false));
    ensure!(!sources.is_empty(), "none of the rules in {} compiles", rules.display());
    Ok(Arc::new(rules::program(&rules::split_loaded(Engine::Libyara, &sources, &[]).0, None).units))
}

/// The throughput of one round, in MB/s or files/s.
#[derive(Clone, Copy)]
struct Speeds {
    ours: f64,
    libyara: f64,
}

impl Category {
    fn measure(&self, ours: &Program, libyara: &Program, units: &Units, rounds: u32) -> Result<Vec<Row>> {
        let rounds = usize::try_from(rounds)? + 1;
        let files = self.choose(rounds * self.files)?;
        let in_round = files.len() / rounds;
        if in_round == 0 {
            return Ok(vec![Row::skipped(&format!("found no {}; specify a directory that has some", self.name))]);
        }
        let (mut ours, mut libyara) = (ours.scanner(), libyara.scanner());
        let mut speeds = Vec::new();
        let mut findings = 0;
        // Time and run count in libyara, by unit.
        let mut spent: BTreeMap<usize, (Duration, u32)> = BTreeMap::new();
        for files in files.chunks_exact(in_round) {
            let (mut seconds, mut libyara_seconds) = (0.0, 0.0);
            for batch in files.chunks(BATCH) {
                let (found, time) = timed(|| scan(&mut ours, batch))?;
                let (expected, libyara_time) = timed(|| scan(&mut libyara, batch))?;
                for ((file, found), expected) in batch.iter().zip(&found).zip(&expected) {
                    let rules = |hits: &[Hit]| hits.iter().map(|hit| hit.rule.clone()).collect::<Vec<_>>().join(", ");
                    let is_same = found == expected;
                    ensure!(
                        is_same,
                        "{}: found [{}], but libyara found [{}]",
                        file.path.display(),
                        rules(found),
                        rules(expected)
                    );
                    findings += found.len();
                }
                seconds += time;
                libyara_seconds += libyara_time;
            }
            let mut in_libyara = Duration::ZERO;
            for UnitCost { index, files, time, .. } in ours.take_costs() {
                let (unit_time, runs) = spent.entry(index).or_default();
                (*unit_time, *runs, in_libyara) = (*unit_time + time, *runs + files, in_libyara + time);
            }
            println!(
                "  ours: {seconds:.2} s ({:.2} s in libyara); plain libyara: {libyara_seconds:.2} s",
                in_libyara.as_secs_f64()
            );
            let amount = self.amount(files);
            speeds.push(Speeds { ours: amount / seconds, libyara: amount / libyara_seconds });
        }
        let bytes: usize = files.iter().map(|file| file.bytes.len()).sum();
        println!("{} {}: {bytes} bytes, {findings} findings, identical on both sides", files.len(), self.name);
        let mut spent: Vec<_> = spent.into_iter().collect();
        spent.sort_by_key(|(_, (time, _))| std::cmp::Reverse(*time));
        for (unit, (time, runs)) in spent.iter().take(TOP_RULES) {
            println!("  {}: {runs} files, {:.2} s", units.get(*unit).rules.join(", "), time.as_secs_f64());
        }
        let first = speeds.remove(0);
        speeds.sort_by(|one, other| (one.ours / one.libyara).total_cmp(&(other.ours / other.libyara)));
        let rows = vec![
            self.row(&format!("{}, {in_round} per round", self.name), speeds[speeds.len() / 2]),
            self.row(&format!("{}: first round of {in_round}", self.name), first),
        ];
        print!("{}", Report(rows.clone()));
        Ok(rows)
    }

    fn row(&self, label: &str, Speeds { ours, libyara }: Speeds) -> Row {
        let unit = if self.is_small() { "files/s" } else { "MB/s" };
        Row::against_peer(label, unit, ours, libyara, Better::Higher)
    }

    fn is_small(&self) -> bool {
        self.max_bytes == SMALL_FILE_BYTES
    }

    fn amount(&self, files: &[File]) -> f64 {
        if self.is_small() {
            as_f64(files.len() as u64)
        } else {
            as_f64(files.iter().map(|file| file.bytes.len() as u64).sum()) / 1e6
        }
    }

    /// Reads up to `count` files in a deterministic pseudorandom order.
    fn choose(&self, count: usize) -> Result<Vec<File>> {
        let min_bytes = if self.is_small() { SMALL_FILE_BYTES as u64 } else { 1 };
        let existing: Vec<_> = self.from.iter().filter(|dir| dir.is_dir()).cloned().collect();
        let paths = shuffled(&existing)?.into_iter().filter(|(_, size)| (min_bytes..MAX_BYTES).contains(size));
        let read = |(path, _): (PathBuf, u64)| {
            let mut bytes = fs::read(&path).ok()?; // deleted or unreadable
            bytes.truncate(self.max_bytes);
            let variables = FileVars::new(path.as_os_str().as_encoded_bytes(), bytes.len() as u64);
            Some(File { path, variables, bytes })
        };
        Ok(paths.filter(|(path, _)| (self.is_wanted)(path)).filter_map(read).take(count).collect())
    }
}

fn scan(scanner: &mut ProgramScanner<'_>, files: &[File]) -> Result<Vec<Vec<Hit>>> {
    let scan = |File { path, variables, bytes }: &File| {
        scanner.scan_mem(bytes, variables, TIMEOUT).with_context(|| format!("failed to scan {}", path.display()))
    };
    files.iter().map(scan).collect()
}

/// Runs `work` and returns its result and this thread's CPU time in seconds.
fn timed<T>(work: impl FnOnce() -> Result<T>) -> Result<(T, f64)> {
    let start = ThreadTime::now();
    let result = work()?;
    Ok((result, start.elapsed().as_secs_f64()))
}
