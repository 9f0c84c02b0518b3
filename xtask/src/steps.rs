//! The steps of `verify`, in the order in which they run: cheap and telling ones first.

use std::{env, fmt, thread};

use anyhow::{Context, Result, ensure};
use clap::ValueEnum;

use crate::process::cargo;
use crate::test_counts::TestCounts;
use crate::test_runner::{Packages, runner};
use crate::workspace::Workspace;
use crate::{fuzz, licences, skipped, tidy, upgrade};

/// Every cargo step uses `--release` and the one target folder that the environment names, so that each heavy dependency is
/// compiled once for binaries and tests, and checked once for clippy and docs. `--locked`: a check must not change `Cargo.lock`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Step {
    /// The code is formatted
    Format,
    /// Clippy has nothing to say
    Clippy,
    /// All binaries and tests are built: integration tests run the real ones
    Build,
    /// Orchestrators of the first release and of this checkout run on one log
    Upgrade,
    /// All stories on a real cluster pass, told while the steps below run
    Stories,
    /// All other tests pass
    Tests,
    /// No fuzz target finds an input that breaks a promise, in a minute each
    Fuzz,
    /// The documentation has no broken link
    Docs,
    /// Every dependency's licence fits ours
    Licences,
    /// The repository keeps its own rules
    Tidy,
}

impl Step {
    /// Whether it spends its time waiting, so that what follows may run meanwhile.
    pub(crate) fn runs_beside_others(self) -> bool {
        self == Self::Stories
    }

    /// Runs it to its end; `counts` are those of the tests in it, if it has any.
    pub(crate) fn run(self, counts: &mut TestCounts) -> Result<()> {
        match self {
            Self::Format => format(),
            Self::Clippy => clippy(),
            Self::Build => build(),
            Self::Upgrade => first_release(counts),
            Self::Stories => stories(counts),
            Self::Tests => tests(counts),
            Self::Fuzz => fuzz::run(),
            Self::Docs => docs(),
            Self::Licences => licences::check(&Workspace::load()?),
            Self::Tidy => tidy::check(&Workspace::load()?),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().expect("no step is hidden");
        f.write_str(value.get_name())
    }
}

/// Ours, and what lies beside the workspace.
fn format() -> Result<()> {
    cargo(&["fmt", "--all", "--check"]).run()?;
    cargo(&["fmt", "--manifest-path", fuzz::MANIFEST, "--check"]).run()
}

fn clippy() -> Result<()> {
    cargo(&["clippy", "--locked", "--release", "--workspace", "--all-targets", "--", "-D", "warnings"]).run()
}

fn build() -> Result<()> {
    cargo(&["build", "--locked", "--release", "--workspace", "--bins"]).run()?;
    cargo(&[&TESTS[..], &["--no-run"]].concat()).run()
}

/// What every run of tests has in common.
const TESTS: [&str; 5] = ["test", "--locked", "--release", "--workspace", "--no-fail-fast"];

/// More failures than this are nobody's bad luck.
const REPEATED_AT_MOST: usize = 5;

/// What stories print comes between the lines of other steps.
const STORIES_LABEL: &str = "stories | ";

fn first_release(counts: &mut TestCounts) -> Result<()> {
    match upgrade::first_release()? {
        Some(former) => repeated(counts, |_, counts| upgrade::test(&former)?.run_watching(|line| counts.see(line))),
        None => {
            println!("SKIPPED: upgrade: this checkout lacks the history that the first release is built from");
            Ok(())
        }
    }
}

fn stories(counts: &mut TestCounts) -> Result<()> {
    repeated(counts, |names, counts| {
        let runner = runner(Packages::Only("e2e"))?;
        let arguments = [&TESTS[..], &["--config", &runner, "--test", "it", "--"], names].concat();
        cargo(&arguments).run_labelled(STORIES_LABEL, |line| counts.see(line))
    })
}

fn tests(counts: &mut TestCounts) -> Result<()> {
    skipped::forget()?;
    // One more than there are cores: at any time one of them waits for a process, a deadline or the disk.
    let cores = thread::available_parallelism().context("failed to count the cores")?;
    let threads = env::var("RUST_TEST_THREADS").unwrap_or_else(|_unset| (cores.get() + 1).to_string());
    let outcome = repeated(counts, |names, counts| {
        let runner = runner(Packages::Without("e2e"))?;
        let alone: &[&str] = if names.is_empty() { &[] } else { &["--test-threads", "1", "--exact"] };
        let arguments = [&TESTS[..], &["--config", &runner, "--"], alone, names].concat();
        cargo(&arguments).with_env("RUST_TEST_THREADS", &threads).run_watching(|line| counts.see(line))
    });
    counts.skip(skipped::tell()?);
    outcome
}

/// Has `run` tell all tests, for no name, or those of the names it is given.
///
/// A few failed tests are told once more, alone: real processes on a busy machine miss a deadline now and then, a broken product fails
/// again. Whoever passes only then is named, because that is a fault to be mended too.
fn repeated(counts: &mut TestCounts, mut run: impl FnMut(&[&str], &mut TestCounts) -> Result<()>) -> Result<()> {
    let outcome = run(&[], counts);
    // The last report that cargo prints is that of some crate's examples in documentation, mostly none: this is the sum.
    println!("\n{counts}");
    ensure!(counts.passed + counts.skipped > 0, "no test ran");
    let names = counts.failures.clone();
    if outcome.is_ok() || names.is_empty() || names.len() > REPEATED_AT_MOST || !counts.are_whole() {
        return outcome;
    }
    let mut again = TestCounts::default();
    let outcome = run(&names.iter().map(String::as_str).collect::<Vec<_>>(), &mut again);
    for name in names.difference(&again.failures) {
        println!("UNSTABLE: {name} failed among others and passed alone");
    }
    println!("\n{counts}; of those that failed {} passed alone", again.passed);
    outcome?;
    ensure!(again.passed >= counts.failed, "only {} of {} failed tests were told again", again.passed, counts.failed);
    counts.pass_after_all();
    Ok(())
}

fn docs() -> Result<()> {
    let process = cargo(&["doc", "--locked", "--release", "--workspace", "--no-deps", "--quiet"]);
    process.with_env("RUSTDOCFLAGS", "-D warnings").run()
}
