//! The steps of `verify` that build and run Rust tests.
//!
//! cargo-nextest runs the tests, as configured in `.config/nextest.toml`. `make test` falls back to `cargo test` if it
//! is not installed. Every command selects the whole workspace, because selecting fewer packages would enable other
//! features and recompile dependencies. Only `bench` is left out, which has a step of its own.

use std::{fs, thread};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::process::{Process, cargo, program};
use crate::steps::Run;
use crate::workspace::tool;
use crate::{summary, test_package};

/// The packages of `make test`.
pub(crate) const PACKAGES: [&str; 3] = ["--workspace", "--exclude", "bench"];

/// Files that describe the build. With them, tests start without Cargo.
const BINARIES: &str = "target/test-binaries.json";
const METADATA: &str = "target/cargo-metadata.json";

/// Builds all programs and tests.
pub(crate) fn build() -> Result<()> {
    cargo(&[&["build", "--locked", "--bins", "--tests"], &PACKAGES[..]].concat()).run()?;
    let Ok(nextest) = tool("cargo-nextest") else { return Ok(()) };
    let list =
        [&["nextest", "list", "--tests", "--list-type", "binaries-only", "--message-format", "json"], &PACKAGES[..]];
    fs::create_dir_all("target").context("failed to create the target directory")?;
    for (file, process) in
        [(BINARIES, program(&nextest, &list.concat())), (METADATA, cargo(&["metadata", "--format-version=1"]))]
    {
        fs::write(file, process.output()?).with_context(|| format!("failed to write {file}"))?;
    }
    Ok(())
}

pub(crate) fn default_tests(run: &mut Run) -> Result<()> {
    let cargo_test = [&["test", "--locked", "--no-fail-fast"], &PACKAGES[..]].concat();
    let commands = if tool("cargo-nextest").is_ok() {
        vec![nextest(&["--test-threads", &threads(3)?])?, cargo(&[&cargo_test[..], &["--doc"]].concat())]
    } else {
        vec![cargo(&cargo_test).with_env("RUST_TEST_THREADS", &threads(3)?)]
    };
    summary::run(commands, test_package::command, run)
}

pub(crate) fn system_tests(run: &mut Run) -> Result<()> {
    let tests = nextest(&["--profile", "system", "--run-ignored", "only", "--test-threads", &threads(1)?])?;
    summary::run(vec![tests], |seed, package, test| test_package::command(seed, package, test) + " --ignored", run)
}

/// Builds and runs the tests of the benchmarks.
pub(crate) fn bench_tests(run: &mut Run) -> Result<()> {
    let arguments = ["nextest", "run", "--locked", "--workspace", "--bin", "bench"];
    summary::run(vec![program(&tool("cargo-nextest")?, &arguments)], test_package::command, run)
}

/// A group of Kubernetes tests.
#[derive(Clone, Copy)]
pub(crate) enum Group {
    Workflows,
    Faults,
}

/// Runs one group of the Kubernetes tests.
pub(crate) fn kubernetes(group: Group, run: &mut Run) -> Result<()> {
    let binaries = fs::read(BINARIES).with_context(|| format!("failed to read {BINARIES}: run the `build` step"))?;
    let binaries: Value = serde_json::from_slice(&binaries).with_context(|| format!("failed to parse {BINARIES}"))?;
    let binary = binaries["rust-binaries"]["e2e::kubernetes"]["binary-path"].as_str();
    let (seed, deadline) = (run.seed.0.to_string(), run.deadline.map(|deadline| deadline.to_string()));
    let (mut arguments, deadline_flag) = match group {
        Group::Workflows => (vec!["--ignored", "--group", "workflows"], "--retry-deadline"),
        Group::Faults => (vec!["--ignored", "--group", "faults", "--shuffle-seed", &seed], "--deadline"),
    };
    arguments.extend(deadline.iter().flat_map(|deadline| [deadline_flag, deadline]));
    program(binary.context("the Kubernetes tests are not built")?, &arguments).run_observed(|line| {
        if ["FLAKY: ", "not run before the deadline: ", "to repeat: "].iter().any(|prefix| line.starts_with(prefix)) {
            run.notes.push(line.to_owned());
        }
    })
}

/// Returns a command that runs tests from the last [`build`].
pub(crate) fn nextest(arguments: &[&str]) -> Result<Process> {
    let run = ["nextest", "run", "--binaries-metadata", BINARIES, "--cargo-metadata", METADATA];
    Ok(program(&tool("cargo-nextest")?, &[&run, arguments].concat()))
}

/// Returns the number of cores plus `extra`. The extra threads keep the CPU busy while some tests wait for a process, a
/// timer or the disk.
fn threads(extra: usize) -> Result<String> {
    Ok((thread::available_parallelism().context("failed to count the cores")?.get() + extra).to_string())
}
