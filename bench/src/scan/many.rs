//! Benchmarks the worker with thousands of rules. Compares it with other scanners (peers) that run every rule on every
//! file.
//!
//! The scanners take turns, using precompiled rules and copies of the same files. The peers would take minutes to scan
//! all files, so they scan a subset, and the benchmark compares throughput. The peers' startup time is subtracted.
//! Dragnet's time includes the orchestrator, the worker and object storage.

use std::fs;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use tempfile::TempDir;

use super::peers::{Measurement, Peer, count_matches};
use super::ruleset::Ruleset;
use super::samples::{Amount, Sample, is_pe};
use super::{Benchmark, EXAMPLES};
use crate::cluster::{Cluster, Corpora};
use crate::machine;
use crate::report::{Better, Report, Row, median};

pub(super) const GENERATED: u32 = 10_000;
const RULE_COUNTS: [u32; 4] = [10, 100, 1_000, GENERATED];

/// The baseline programs scan a subset of the sample: 1 in every `SUBSET_DIVISOR` files.
const SUBSET_DIVISOR: usize = 8;
/// The baseline programs scan one in this many PE files. They are fast on these files, so with the smaller subset of
/// `SUBSET_DIVISOR`, startup time would dominate.
const PE_SUBSET_DIVISOR: usize = 2;
/// Number of times that a baseline program scans its files in each round, if a single scan is shorter than its startup.
/// Repeating keeps the noisy startup time from dominating.
const REPEATS: u8 = 8;
/// Time budget per program. A program that has used up its budget runs no more rounds. Slow programs need few rounds,
/// because long measurements vary little.
pub(super) const TIME_BUDGET_SECONDS: f64 = 5.0;

/// Target speedup over `yara` with the example rules.
const EXAMPLES_TARGET: f64 = 4.0;
/// Minimum speedup from enabling the prefilter. It must not slow the worker down by more than the 5% noise between
/// identical runs.
const MIN_RATIO_WITH_PREFILTER: f64 = 0.95;

/// The name of the benchmark's ruleset.
const RULESET: &str = "rules";

pub(super) struct Options<'a> {
    pub(super) only: &'a [Benchmark],
    /// The rules to use, or `None` for generated rules.
    pub(super) rules: Option<&'a Path>,
    pub(super) files: &'a [PathBuf],
    /// Directories of PE files. Missing ones are skipped.
    pub(super) pe: &'a [PathBuf],
    pub(super) sample_bytes: u64,
    pub(super) rounds: u32,
    pub(super) cores: NonZeroUsize,
}

impl Options<'_> {
    fn selects(&self, one_of: &[Benchmark]) -> bool {
        one_of.iter().any(|benchmark| self.only.contains(benchmark))
    }
}

pub(super) fn run(options: &Options) -> Result<Vec<Row>> {
    use Benchmark::{
        Archives, Clamd, Examples, FewRules, FirstAnswer, Growth, Hunts, Memory, Ordinary, Pe, Small, Sources,
        WholeCommand,
    };
    if options.only.iter().all(|benchmark| matches!(benchmark, FewRules | Hunts | WholeCommand | Archives | Clamd)) {
        return Ok(Vec::new());
    }
    let dir = tempfile::tempdir().context("failed to create a directory for files and rules")?;
    let mut peers = vec![Peer::Yara, Peer::Libyara];
    let mut skipped = Vec::new();
    if Command::new("yr").arg("--version").output().is_ok() {
        println!("yr {}", machine::version_of("yr")?);
        peers.push(Peer::Yr);
    } else {
        skipped.push(Row::skipped("skipped yr (YARA-X), which is not installed"));
    }
    let ruleset = match options.rules {
        Some(rules) => Ruleset::prepare(rules, dir.path().join("given"), &peers)?,
        None => Ruleset::generated(GENERATED, dir.path().join("given"), &peers)?,
    };

    let to = dir.path().join("files");
    let bytes = options.sample_bytes;
    let mut samples = Vec::new();
    if options.selects(&[Ordinary, Growth, Examples, Memory]) {
        let ordinary = Sample::collect("ordinary files", 20.0, options.files, (bytes, SUBSET_DIVISOR), |_| true, &to)?;
        samples.push((Ordinary, ordinary.context("found no files to scan; specify a directory with --files")?));
    }
    if options.selects(&[Small, Examples]) {
        samples.push((Small, Sample::small(40.0, (bytes, SUBSET_DIVISOR), &to)?));
    }
    if options.selects(&[Pe, Examples]) {
        let pe: Vec<_> = options.pe.iter().filter(|dir| dir.is_dir()).cloned().collect();
        match Sample::collect("PE files", 12.0, &pe, (bytes, PE_SUBSET_DIVISOR), is_pe, &to)? {
            Some(sample) => samples.push((Pe, sample)),
            None => skipped
                .push(Row::skipped("found no PE files; install Debian's libwine, or specify a directory with --pe")),
        }
    }
    if options.selects(&[Sources, Examples]) {
        // This sample is small enough for the peers to scan all of it.
        let from = std::slice::from_ref(&ruleset.rules);
        let sources = Sample::collect("rule sources", 4.0, from, (bytes, 1), |_| true, &to)?;
        samples.extend(sources.map(|sample| (Sources, sample)));
    }

    let bench = ManyRulesBench { options, dir, peers, samples };
    let mut rows = Vec::new();
    if options.selects(&[Ordinary, Small, Pe, Sources]) {
        if options.cores.get() > 1 {
            let one = machine::one_core()?;
            rows.extend(machine::pinned_to(&one, || bench.all_samples(&ruleset, NonZeroUsize::MIN))??);
        }
        rows.extend(bench.all_samples(&ruleset, options.cores)?);
    }
    if options.selects(&[Growth]) {
        rows.extend(bench.growth()?);
    }
    if options.selects(&[Examples]) {
        rows.extend(bench.examples()?);
    }
    if options.selects(&[FirstAnswer]) {
        rows.push(bench.first_result(&ruleset)?);
    }
    if options.selects(&[Memory]) {
        rows.push(bench.memory(&ruleset)?);
    }
    rows.extend(skipped);
    Ok(rows)
}

struct ManyRulesBench<'a> {
    options: &'a Options<'a>,
    dir: TempDir,
    peers: Vec<Peer>,
    /// Each sample and its benchmark, with ordinary files first.
    samples: Vec<(Benchmark, Sample)>,
}

/// A warmed-up cluster. It has scanned all files once, so its rules are compiled and the file hashes are known.
struct WarmCluster<'a> {
    cluster: Cluster,
    samples: Vec<(&'a Sample, Corpora)>,
}

/// A program under test, with the amount of data that it scans per round.
struct Side<'a> {
    name: String,
    amount: Amount,
    scan: Box<dyn Fn() -> Result<Measurement> + 'a>,
}

/// A program's median result.
struct Outcome {
    name: String,
    /// Throughput in `unit`.
    speed: f64,
    unit: &'static str,
    pairs: u64,
}

impl<'a> WarmCluster<'a> {
    fn new(
        cores: NonZeroUsize,
        options: &[&str],
        rules: &Path,
        samples: impl Iterator<Item = &'a Sample>,
    ) -> Result<Self> {
        let cluster = Cluster::start(cores, options)?;
        let corpora = |sample: &'a Sample| {
            let name = sample.label.to_lowercase().replace(|character: char| !character.is_ascii_alphanumeric(), "-");
            Ok((sample, cluster.add_corpora(&name, std::slice::from_ref(&sample.dir))?))
        };
        let samples = samples.map(corpora).collect::<Result<Vec<_>>>()?;
        let sweep = cluster.sweep(RULESET, rules, &Corpora::all(samples.iter().map(|(_, corpora)| corpora)))?;
        println!("\nfirst scan of all files, including the push: {:.1} s", sweep.time.as_secs_f64());
        Ok(Self { cluster, samples })
    }

    fn side<'s>(&'s self, name: &str, sample: &Sample, corpora: &'s Corpora) -> Side<'s> {
        let scan = || Ok(Measurement { seconds: self.cluster.rescan(RULESET, corpora)?.as_secs_f64(), pairs: 0 });
        Side { name: name.to_owned(), amount: sample.all, scan: Box::new(scan) }
    }

    /// Counts the matching (rule, file) pairs. Includes only files that the baseline scanners also scan.
    fn pairs(&self, sample: &Sample) -> Result<u64> {
        let mut found = self.cluster.findings(RULESET)?;
        found.retain(|line| line["path"].as_str().is_some_and(|path| Path::new(path).starts_with(&sample.subset)));
        Ok(count_matches(&found))
    }
}

impl ManyRulesBench<'_> {
    fn all_samples(&self, ruleset: &Ruleset, cores: NonZeroUsize) -> Result<Vec<Row>> {
        let selected = self.samples.iter().filter(|(benchmark, _)| self.options.selects(&[*benchmark]));
        let ready = WarmCluster::new(cores, &[], &ruleset.rules, selected.map(|(_, sample)| sample))?;
        let mut rows = Vec::new();
        for (sample, corpora) in &ready.samples {
            let title = format!("{}, {} rules, {}", sample.label, ruleset.count, format_cores(cores));
            let mut sides = vec![ready.side("ours", sample, corpora)];
            for peer in &self.peers {
                sides.push(self.peer(*peer, ruleset, sample, cores)?);
            }
            let outcomes = self.measure_alternately(&title, sides)?;
            let before = rows.len();
            for (peer, outcome) in self.peers.iter().zip(&outcomes[1..]) {
                let row = compare(&title, &outcomes[0], outcome);
                rows.push(if *peer == Peer::Libyara { row } else { row.with_ratio_at_least(sample.target) });
                if *peer == Peer::Libyara {
                    let label = format!("{title}: findings");
                    rows.push(Row::expect_equal(&label, "pairs", ready.pairs(sample)?, outcome.pairs));
                }
            }
            print!("{}", Report(rows[before..].to_vec()));
        }
        Ok(rows)
    }

    /// Measures throughput on ordinary files with increasing numbers of rules.
    fn growth(&self) -> Result<Vec<Row>> {
        let cores = self.options.cores;
        let (_, sample) = &self.samples[0];
        let rows = RULE_COUNTS.iter().map(|count| {
            let ruleset = Ruleset::generated(*count, self.dir.path().join(format!("growth-{count}")), &[Peer::Yara])?;
            let ready = WarmCluster::new(cores, &[], &ruleset.rules, std::iter::once(sample))?;
            let title = format!("{}, {count} generated rules, {}", sample.label, format_cores(cores));
            let ours = ready.side("ours", sample, &ready.samples[0].1);
            let outcomes =
                self.measure_alternately(&title, vec![ours, self.peer(Peer::Yara, &ruleset, sample, cores)?])?;
            Ok(compare(&title, &outcomes[0], &outcomes[1]))
        });
        rows.collect()
    }

    /// Benchmarks the worker on the example rules. Compares it with `yara` and with a worker that has the prefilter
    /// disabled.
    fn examples(&self) -> Result<Vec<Row>> {
        let cores = self.options.cores;
        let ruleset = Ruleset::prepare(Path::new(EXAMPLES), self.dir.path().join("examples"), &[Peer::Yara])?;
        let samples = || self.samples.iter().map(|(_, sample)| sample);
        let ready = |options: &[&str]| WarmCluster::new(cores, options, &ruleset.rules, samples());
        let (with, without) = (ready(&[])?, ready(&["--no-prefilter"])?);
        let mut rows = Vec::new();
        for ((sample, corpora), (_, corpora_without)) in with.samples.iter().zip(&without.samples) {
            let title = format!("{}, {} example rules, {}", sample.label, ruleset.count, format_cores(cores));
            let sides = vec![
                with.side("ours", sample, corpora),
                without.side("ours without the prefilter", sample, corpora_without),
                self.peer(Peer::Yara, &ruleset, sample, cores)?,
            ];
            let outcomes = self.measure_alternately(&title, sides)?;
            rows.push(compare(&title, &outcomes[0], &outcomes[2]).with_ratio_at_least(EXAMPLES_TARGET));
            rows.push(compare(&title, &outcomes[0], &outcomes[1]).with_ratio_at_least(MIN_RATIO_WITH_PREFILTER));
        }
        Ok(rows)
    }

    /// Measures the time from `dragnet rules push` to the first committed result, with uncached rules and a one-file
    /// corpus.
    fn first_result(&self, ruleset: &Ruleset) -> Result<Row> {
        let file = self.dir.path().join("one-file");
        fs::create_dir(&file).and_then(|()| fs::write(file.join("file"), "text")).context("failed to write a file")?;
        let cluster = Cluster::start(self.options.cores, &[])?;
        let corpora = cluster.add_corpora("one-file", &[file])?;
        let times = (1..=self.options.rounds).map(|version| {
            ruleset.bump_version(version)?;
            let name = format!("{RULESET}-{version}");
            let sweep = cluster.sweep(&name, &ruleset.rules, &corpora)?;
            cluster.retire(&name)?;
            Ok(sweep.time.as_secs_f64())
        });
        let times: Vec<f64> = times.collect::<Result<_>>()?;
        println!("\npush to first result: {times:.2?} s");
        let label = format!("push of {} rules to first result", ruleset.count);
        Ok(Row::standalone(&label, "s", median(&times)).with_ours_below(10.0))
    }

    /// Compares a scanner's peak memory on ordinary files with and without the prefilter.
    fn memory(&self, ruleset: &Ruleset) -> Result<Row> {
        let (_, sample) = &self.samples[0];
        let peak = |options: &[&str]| {
            let cluster = Cluster::start(NonZeroUsize::MIN, options)?;
            let corpora = cluster.add_corpora("part", std::slice::from_ref(&sample.subset))?;
            cluster.sweep(RULESET, &ruleset.rules, &corpora)?;
            cluster.peak_scanner_memory()
        };
        let label = format!("scanner memory with {} rules, with and without the prefilter", ruleset.count);
        Ok(Row::against_peer(&label, "MiB", peak(&[])?, peak(&["--no-prefilter"])?, Better::Lower)
            .with_ratio_at_least(1.0))
    }

    fn peer<'s>(&self, peer: Peer, ruleset: &'s Ruleset, sample: &'s Sample, cores: NonZeroUsize) -> Result<Side<'s>> {
        let (file, list) = (self.dir.path().join("a-byte"), self.dir.path().join("a-byte.list"));
        fs::write(&file, "x")
            .and_then(|()| fs::write(&list, format!("{}\n", file.display())))
            .context("failed to write a file")?;
        let scan = move |list: &Path| peer.scan(&ruleset.compiled(peer), list, cores.get());
        // Take the faster of two starts, because the first has a cold page cache.
        let start = scan(&list)?.seconds.min(scan(&list)?.seconds);
        // Startup time is noisy and must not dominate a round, so scan a small subset several times.
        let times = if scan(&sample.list)?.seconds < 2.0 * start { REPEATS } else { 1 };
        let list = sample.list.with_extension(format!("{peer:?}.list"));
        let paths = fs::read(&sample.list).context("failed to read a list of files")?;
        fs::write(&list, paths.repeat(times.into())).context("failed to write a list of files")?;
        let scan = move || {
            let Measurement { seconds, pairs } = scan(&list)?;
            Ok(Measurement { seconds: (seconds - start) / f64::from(times), pairs: pairs / u64::from(times) })
        };
        Ok(Side { name: peer.to_string(), amount: sample.subset_amount, scan: Box::new(scan) })
    }

    fn measure_alternately(&self, title: &str, sides: Vec<Side<'_>>) -> Result<Vec<Outcome>> {
        println!("\n{title}");
        let mut measurements: Vec<Vec<Measurement>> = vec![Vec::new(); sides.len()];
        for _ in 0..self.options.rounds {
            for (side, measurements) in sides.iter().zip(&mut measurements) {
                if measurements.iter().map(|measurement| measurement.seconds).sum::<f64>() < TIME_BUDGET_SECONDS {
                    measurements.push((side.scan)()?);
                }
            }
        }
        let outcomes = sides.into_iter().zip(measurements).map(|(Side { name, amount, .. }, measurements)| {
            let seconds: Vec<f64> = measurements.iter().map(|measurement| measurement.seconds).collect();
            println!("  {name}: {seconds:.2?} s");
            let (count, unit) = amount.with_unit();
            Outcome { name, speed: count / median(&seconds), unit, pairs: measurements[0].pairs }
        });
        Ok(outcomes.collect())
    }
}

fn compare(title: &str, ours: &Outcome, peer: &Outcome) -> Row {
    let label = format!("{title}: against {}", peer.name);
    Row::against_peer(&label, ours.unit, ours.speed, peer.speed, Better::Higher)
}

pub(super) fn format_cores(cores: NonZeroUsize) -> String {
    if cores.get() == 1 { "1 core".to_owned() } else { format!("{cores} cores") }
}
