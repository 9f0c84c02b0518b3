//! The steps of `verify` that build and run tests.

use std::{env, thread};

use anyhow::{Context, Result, ensure};

use crate::process::cargo;
use crate::test_counts::TestCounts;
use crate::test_runner::{Packages, runner};
use crate::{skipped, upgrade};

/// Arguments shared by all test runs.
const CARGO_TEST: [&str; 5] = ["test", "--locked", "--release", "--workspace", "--no-fail-fast"];

/// Name filters that exclude some `#[ignore]` tests from the system tests. They exclude benchmarks, helpers that run as
/// child processes, and the upgrade test, which has its own step.
const NOT_SYSTEM_TESTS: [&str; 3] = ["child_process_", "throughput::", upgrade::TEST];

/// Maximum number of failed tests to retry. More failures than this are unlikely to be flakiness.
const MAX_RETRIED_TESTS: usize = 5;

/// Prefix for the output of Kubernetes tests, which is interleaved with that of other steps.
const KUBERNETES_LABEL: &str = "kubernetes | ";

pub(crate) fn build() -> Result<()> {
    cargo(&["build", "--locked", "--release", "--workspace", "--bins"]).run()?;
    cargo(&[&CARGO_TEST[..], &["--no-run"]].concat()).run()
}

pub(crate) fn default_tests(counts: &mut TestCounts) -> Result<()> {
    run_tests(counts, 3, &[], &[])
}

pub(crate) fn system_tests(counts: &mut TestCounts) -> Result<()> {
    let skips = NOT_SYSTEM_TESTS.iter().flat_map(|&name| ["--skip", name]);
    let harness_args: Vec<&str> = skips.chain(["--ignored"]).collect();
    // `--tests` excludes doc tests, where `ignore` marks code that is not meant to compile.
    run_tests(counts, 1, &["--tests"], &harness_args)
}

pub(crate) fn first_release(counts: &mut TestCounts) -> Result<()> {
    let Some(previous) = upgrade::first_release()? else {
        println!("SKIPPED: upgrade: this checkout lacks the history that the first release is built from");
        return Ok(());
    };
    with_retry(counts, |_, counts| upgrade::test(&previous)?.run_observed(|line| counts.observe(line)))
}

pub(crate) fn kubernetes(counts: &mut TestCounts) -> Result<()> {
    with_retry(counts, |names, counts| {
        let runner = runner(Packages::Only("e2e"))?;
        let args = [&CARGO_TEST[..], &["--config", &runner, "--test", "it", "--"], names].concat();
        cargo(&args).run_labelled(KUBERNETES_LABEL, |line| counts.observe(line))
    })
}

/// Runs the tests of every package except `e2e`.
///
/// Uses one thread per core plus `extra_threads`. The extra threads keep the CPU busy while some tests wait for a
/// process, a timer or the disk.
fn run_tests(counts: &mut TestCounts, extra_threads: usize, cargo_args: &[&str], harness_args: &[&str]) -> Result<()> {
    skipped::clear()?;
    let cores = thread::available_parallelism().context("failed to count the cores")?;
    let threads = env::var("RUST_TEST_THREADS").unwrap_or_else(|_unset| (cores.get() + extra_threads).to_string());
    let outcome = with_retry(counts, |names, counts| {
        let runner = runner(Packages::Without("e2e"))?;
        let isolation: &[&str] = if names.is_empty() { &[] } else { &["--test-threads", "1", "--exact"] };
        let args = [&CARGO_TEST[..], cargo_args, &["--config", &runner, "--"], harness_args, isolation, names].concat();
        cargo(&args).with_env("RUST_TEST_THREADS", &threads).run_observed(|line| counts.observe(line))
    });
    counts.skip(skipped::report()?);
    outcome
}

/// Runs tests and retries a small number of failures once, in isolation.
///
/// `run` must run the named tests, or all tests if given no names. Real processes on a busy machine occasionally miss a
/// deadline, whereas a real bug fails again. Tests that pass only on retry are reported, because flakiness also needs
/// fixing.
fn with_retry(counts: &mut TestCounts, mut run: impl FnMut(&[&str], &mut TestCounts) -> Result<()>) -> Result<()> {
    let outcome = run(&[], counts);
    // Cargo's last summary covers only one crate's doc tests, so print the total.
    println!("\n{counts}");
    ensure!(counts.passed + counts.skipped > 0, "no test ran");
    let names = counts.failures.clone();
    if outcome.is_ok() || names.is_empty() || names.len() > MAX_RETRIED_TESTS || !counts.is_complete() {
        return outcome;
    }
    let mut retried = TestCounts::default();
    let outcome = run(&names.iter().map(String::as_str).collect::<Vec<_>>(), &mut retried);
    for name in names.difference(&retried.failures) {
        println!("UNSTABLE: {name} failed, then passed in isolation");
    }
    println!("\n{counts}; {} passed on retry", retried.passed);
    outcome?;
    ensure!(retried.passed >= counts.failed, "only {} of {} failed tests were retried", retried.passed, counts.failed);
    counts.mark_retries_passed();
    Ok(())
}
