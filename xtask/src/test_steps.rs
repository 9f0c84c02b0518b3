//! The steps of `verify` that build and run Rust tests.
//!
//! cargo-nextest runs each test in its own process, as configured in `.config/nextest.toml`. Every command selects the
//! whole workspace or `dragnet`, because other selections would enable other features and recompile dependencies. Only
//! `bench` is left out, which has a step of its own.

use std::path::{Path, PathBuf};
use std::{env, fs, thread};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::process::{Process, cargo, program};
use crate::steps::Run;
use crate::workspace::{Workspace, target_dir, tool};
use crate::{summary, test_package};

/// The packages of `make test`.
pub(crate) const PACKAGES: [&str; 3] = ["--workspace", "--exclude", "bench"];

/// Files that describe the build. With them, tests start without Cargo.
const BINARIES: &str = "target/test-binaries.json";
const METADATA: &str = "target/cargo-metadata.json";

const LIBRARY_PATH: &str = "LD_LIBRARY_PATH";

const BUILD: [&str; 4] = ["build", "--locked", "--bins", "--tests"];

/// Builds all programs and tests.
pub(crate) fn build() -> Result<()> {
    cargo(&[&BUILD[..], &PACKAGES].concat()).run()?;
    let nextest = tool("cargo-nextest")?;
    let list =
        [&["nextest", "list", "--tests", "--list-type", "binaries-only", "--message-format", "json"], &PACKAGES[..]];
    let binaries = without_linked_paths(&program(&nextest, &list.concat()).output()?)?;
    let metadata = cargo(&["metadata", "--format-version=1"]).output()?;
    fs::create_dir_all("target").context("failed to create the target directory")?;
    for (file, content) in [(BINARIES, binaries), (METADATA, metadata)] {
        fs::write(file, content).with_context(|| format!("failed to write {file}"))?;
    }
    Ok(())
}

/// Removes the output directories of build scripts from nextest's description of the build.
///
/// They have only static libraries, but nextest would add them to `LD_LIBRARY_PATH`. The dynamic linker searches each
/// directory of that variable whenever a process starts, and the tests start tens of thousands.
fn without_linked_paths(binaries: &[u8]) -> Result<Vec<u8>> {
    let mut binaries: Value = serde_json::from_slice(binaries).context("failed to parse the output of nextest")?;
    binaries["rust-build-meta"]["linked-paths"] = Value::Array(Vec::new());
    Ok(binaries.to_string().into_bytes())
}

/// Returns `LD_LIBRARY_PATH` without the directories that Cargo and rustup added for xtask, which no test needs.
fn library_path() -> Result<String> {
    let sysroot = program("rustc", &["--print", "sysroot"]).output()?;
    let sysroot = String::from_utf8(sysroot).context("the path of the toolchain is not UTF-8")?;
    let added = [target_dir()?, PathBuf::from(sysroot.trim_end())];
    let inherited = env::var(LIBRARY_PATH).unwrap_or_default();
    let kept = inherited.split(':').filter(|dir| !added.iter().any(|root| Path::new(dir).starts_with(root)));
    Ok(kept.collect::<Vec<_>>().join(":"))
}

pub(crate) fn default_tests(run: &mut Run) -> Result<()> {
    let tests = nextest(&["--test-threads", &(cores()? + 3).to_string()])?;
    summary::run(vec![tests, doc_tests(&Workspace::load()?)], test_package::command, run)
}

/// Returns a command that runs the examples in the documentation.
///
/// `--doc` ignores `doctest = false`, so the libraries are named. `dragnet` enables the features of the workspace.
fn doc_tests(workspace: &Workspace) -> Process {
    let mut arguments = vec!["test", "--locked", "--no-fail-fast", "--doc", "--package", "dragnet"];
    for package in workspace.members().filter(|package| package.has_doc_tests()) {
        arguments.extend(["--package", &package.name]);
    }
    cargo(&arguments)
}

pub(crate) fn system_tests(run: &mut Run) -> Result<()> {
    let tests =
        nextest(&["--profile", "system", "--run-ignored", "only", "--test-threads", &(cores()? + 1).to_string()])?;
    summary::run(vec![tests], test_package::command, run)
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
    let seed = run.seed.0.to_string();
    let deadline = run.deadline.map(|deadline| deadline.to_string());
    let mut arguments = match group {
        Group::Workflows => vec!["--ignored", "--group", "workflows"],
        Group::Faults => vec!["--ignored", "--group", "faults", "--shuffle-seed", &seed],
    };
    if let Some(deadline) = &deadline {
        arguments.extend(["--deadline", deadline]);
    }
    program(binary.context("the Kubernetes tests are not built")?, &arguments).run_observed(|line| {
        if ["FLAKY: ", "not run before the deadline: ", "to repeat: "].iter().any(|prefix| line.starts_with(prefix)) {
            run.notes.push(line.to_owned());
        }
    })
}

/// Returns a command that runs tests from the last [`build`].
pub(crate) fn nextest(arguments: &[&str]) -> Result<Process> {
    let run = ["nextest", "run", "--binaries-metadata", BINARIES, "--cargo-metadata", METADATA];
    let process = program(&tool("cargo-nextest")?, &[&run, arguments].concat());
    // An empty entry would stand for the working directory.
    Ok(match library_path()?.as_str() {
        "" => process.without_env(LIBRARY_PATH),
        path => process.with_env(LIBRARY_PATH, path),
    })
}

/// Returns the number of cores. Tests get a few more threads, which keep the CPU busy while some tests wait for a
/// process, a timer or the disk.
fn cores() -> Result<usize> {
    Ok(thread::available_parallelism().context("failed to count the cores")?.get())
}
