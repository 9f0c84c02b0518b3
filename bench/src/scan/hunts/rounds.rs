//! Runs Dragnet and the peers in turn on one corpus.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::files::{Bucket, Corpus, PREFIX, relative};
use super::report::{Cost, Program, Results, Run};
use super::sources::{Sources, marker_rule};
use super::up::Up;
use super::{Phase, Variant};
use crate::bucket::peer::download;
use crate::measure::{exited_children, timed};
use crate::scan::many::{Options, TIME_BUDGET_SECONDS};
use crate::scan::whole_command::{Cache, Findings, Side, WholeCommand, parse_lines, run_peer};

pub(super) struct Bench<'a> {
    pub(super) options: &'a Options<'a>,
    pub(super) dragnet: &'a Path,
    pub(super) earlier: Option<&'a Path>,
    pub(super) peers: &'a [Side],
    pub(super) variants: &'a [Variant],
    pub(super) sources: &'a Sources,
    pub(super) tmpfs: &'a Path,
}

impl Bench<'_> {
    /// Runs all rounds. A peer that fails is not run again, and a failure of Dragnet is returned as an error.
    pub(super) fn measure(&self, corpus: &Corpus) -> Result<Results> {
        let mut results = Results { peers: self.peers.to_vec(), ..Results::default() };
        for _ in 0..self.options.rounds {
            for &variant in self.variants {
                self.hunt(self.dragnet, Program::Dragnet(variant), variant, corpus, &mut results)?;
                if let Some(earlier) = self.earlier {
                    self.hunt(earlier, Program::Earlier(variant), variant, corpus, &mut results)?;
                }
            }
            let command = Side::DragnetYara(Cache::Empty);
            self.scan(Program::Command(command), command, corpus, &mut results)?;
            if self.earlier.is_some() {
                let command = Side::Earlier(Cache::Empty);
                self.scan(Program::Command(command), command, corpus, &mut results)?;
            }
            for peer in results.peers.clone() {
                if let Err(error) = self.scan(Program::Peer(peer), peer, corpus, &mut results) {
                    results.peers.retain(|other| *other != peer);
                    results.failures.push(format!("{peer}: {error:#}"));
                }
            }
            if let Some(bucket) = &corpus.bucket
                && !results.peers.is_empty()
                && has_time_left(&results.downloads)
            {
                results.downloads.push(self.download(bucket, corpus.files)?);
            }
        }
        Ok(results)
    }

    /// Runs both phases on a new cluster.
    fn hunt(
        &self,
        build: &Path,
        program: Program,
        variant: Variant,
        corpus: &Corpus,
        results: &mut Results,
    ) -> Result<()> {
        let up = Up::start(build, self.options.cores, corpus, variant)?;
        for phase in Phase::ALL {
            let (cost, committed, receipt) = up.hunt(self.sources.stage(phase)?)?;
            let unscanned = receipt.stored_files.saturating_sub(receipt.matched + receipt.clean);
            if unscanned > 0 {
                // A machine's files can include archives that cannot be unpacked.
                ensure!(variant == Variant::Defaults, "{program} did not scan {unscanned} files");
                println!("  {program} did not scan {unscanned} files");
            }
            record(Run { program, phase, cost, findings: up.findings()? }, corpus, results)?;
            if self.earlier.is_some() {
                // Up to release 0.5, `hunt watch` polls, which adds to the time.
                println!("    last commit after {:.3} s", committed.as_secs_f64());
            }
        }
        Ok(())
    }

    /// Scans the directory with the rules that each phase adds.
    fn scan(&self, program: Program, side: Side, corpus: &Corpus, results: &mut Results) -> Result<()> {
        let caches = tempfile::tempdir().context("failed to create a directory for caches")?;
        for phase in Phase::ALL {
            if results.is_slower_peer(program, phase) && !has_time_left(&results.costs(program, phase)) {
                continue;
            }
            let rules = self.sources.added(phase).to_owned();
            let mut commands = WholeCommand::with_program(self.dragnet.to_owned(), self.options, caches.path(), rules);
            commands.earlier = self.earlier.map(Path::to_owned);
            let mut command = commands.command(side, &corpus.path)?;
            let ((_, printed), cost) = with_cost(|| run_peer(command.arg("-r")))?;
            let pairs = parse_lines(&printed, &corpus.path).into_iter();
            let findings: Findings = pairs.map(|(rule, path)| (rule, relative(&path).to_owned())).collect();
            record(Run { program, phase, cost, findings }, corpus, results)?;
        }
        Ok(())
    }

    fn download(&self, bucket: &Bucket, files: usize) -> Result<Cost> {
        let dir = tempfile::tempdir_in(self.tmpfs);
        let dir = dir.with_context(|| format!("failed to write to {}", self.tmpfs.display()))?;
        let (_, cost) = with_cost(|| download(&bucket.proxy, PREFIX, files, dir.path()))?;
        println!("  download, curl: {cost}");
        Ok(cost)
    }
}

/// Prints and stores a run. Fails if it missed a marker.
fn record(run: Run, corpus: &Corpus, results: &mut Results) -> Result<()> {
    let Run { program, phase, cost, findings } = &run;
    println!("  {phase}, {program}: {cost}");
    let found = findings.iter().filter(|(rule, _)| rule == marker_rule(*phase)).count();
    ensure!(found == corpus.marked, "{program} found {found} of {} markers in the {phase}", corpus.marked);
    results.runs.push(run);
    Ok(())
}

/// Runs `work`, and measures its time and the CPU time of the commands that it runs.
fn with_cost<T>(work: impl FnOnce() -> Result<T>) -> Result<(T, Cost)> {
    let before = exited_children()?;
    let (result, time) = timed(work)?;
    Ok((result, Cost { seconds: time.as_secs_f64(), cpu_seconds: (exited_children()? - before).seconds() }))
}

fn has_time_left(rounds: &[Cost]) -> bool {
    rounds.iter().map(|cost| cost.seconds).sum::<f64>() < TIME_BUDGET_SECONDS
}
