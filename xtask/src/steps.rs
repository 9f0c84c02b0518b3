//! The steps of `verify` in execution order, with the cheapest and most informative first.

use std::{fmt, fs};

use anyhow::Result;
use clap::ValueEnum;

use crate::process::{cargo, program};
use crate::seed::Seed;
use crate::test_steps::Group;
use crate::workspace::{Workspace, cache, tool};
use crate::{fuzz, protobuf, python, shellcheck, sim, test_steps, tidy, ui, upgrade};

const SETUP: &str = "tools/setup.sh";

/// A group of steps that one `make` target runs.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Suite {
    /// Unit and integration tests that need no root, Go, Java or Kubernetes
    Test,
    /// Formatting, lints, documentation, licences, the CRDs and protobuf compatibility
    Check,
    /// Kubernetes, the browser, third-party servers and clients, upgrades and fuzzing
    E2e,
    /// Crashes, partitions and restarts, simulated and on Kubernetes
    Faults,
}

impl Suite {
    pub(crate) fn steps(self) -> &'static [Step] {
        match self {
            Self::Test => &[Step::Build, Step::Tests],
            Self::Check => &[
                Step::Format,
                Step::Tidy,
                Step::Licences,
                Step::Shellcheck,
                Step::Workflows,
                Step::Python,
                Step::Ui,
                Step::Protobuf,
                Step::Crds,
                Step::Clippy,
                Step::Docs,
            ],
            Self::E2e => &[
                Step::Build,
                Step::Bench,
                Step::Upgrade,
                Step::System,
                Step::Spark,
                Step::Browser,
                Step::Schemathesis,
                Step::Kubernetes,
                Step::Fuzz,
            ],
            Self::Faults => &[Step::Build, Step::Simulations, Step::Faults],
        }
    }
}

/// A step of `verify`.
///
/// The steps use `--locked`, because a check must not change `Cargo.lock`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Step {
    /// Check formatting
    Format,
    /// Check repository conventions
    Tidy,
    /// Check the licences of all dependencies
    Licences,
    /// Run ShellCheck on shell scripts
    Shellcheck,
    /// Run actionlint on the workflows
    Workflows,
    /// Run ruff and mypy on the Python code
    Python,
    /// Run Prettier, ESLint and tsc on the web UI, and check that its committed bundle is current
    Ui,
    /// Check that the gRPC API is compatible with every release
    Protobuf,
    /// Check that the oldest supported Kubernetes accepts the CRDs
    Crds,
    /// Run clippy with warnings as errors
    Clippy,
    /// Build the manual's site and the crates' documentation, and check their links
    Docs,
    /// Build all binaries and tests; integration tests run these binaries
    Build,
    /// Run the unit and integration tests that are not marked `#[ignore]`
    Tests,
    /// Build and run the tests of the benchmarks
    Bench,
    /// Run the `#[ignore]` tests, which need root or third-party programs
    System,
    /// Test the Spark module and its guide with PySpark
    Spark,
    /// Test the web UI in Chromium
    Browser,
    /// Test the HTTP API against its OpenAPI document
    Schemathesis,
    /// Test users' workflows on Kubernetes
    #[value(alias = "stories")]
    Kubernetes,
    /// Run the models and simulations with their full budget
    Simulations,
    /// Inject faults on Kubernetes
    Faults,
    /// Test mixed-version clusters with the last release
    Upgrade,
    /// Run every fuzz target briefly, and a few for longer
    Fuzz,
}

/// The state that the steps of one run share.
pub(crate) struct Run {
    pub(crate) seed: Seed,
    /// The time by which optional steps must end, in seconds since the Unix epoch.
    pub(crate) deadline: Option<u64>,
    /// Lines for the summary, such as flaky tests.
    pub(crate) notes: Vec<String>,
}

impl Run {
    pub(crate) fn new(deadline: Option<u64>) -> Self {
        Self { seed: Seed::current(), deadline, notes: Vec::new() }
    }
}

/// Something that a step must install or build on a new machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prerequisite {
    /// The programs of `make setup`.
    Tools,
    /// The programs of the last release.
    Release,
    /// The instrumented dependencies of the fuzz targets.
    Fuzzer,
}

impl Prerequisite {
    pub(crate) const ALL: [Self; 3] = [Self::Tools, Self::Release, Self::Fuzzer];

    pub(crate) fn is_met(self) -> bool {
        match self {
            // The script copies itself there when it has installed everything.
            Self::Tools => {
                cache().is_ok_and(|cache| fs::read(cache.join("tools/setup.sh")).ok() == fs::read(SETUP).ok())
            }
            Self::Release => upgrade::is_last_release_built(),
            Self::Fuzzer => fuzz::executable().is_ok_and(|executable| executable.is_file()),
        }
    }
}

impl Step {
    /// Returns whether the step runs regardless of a deadline.
    pub(crate) fn is_required(self) -> bool {
        Suite::Test.steps().contains(&self) || Suite::Check.steps().contains(&self)
    }

    pub(crate) fn needs(self) -> &'static [Prerequisite] {
        match self {
            Self::System | Self::Spark | Self::Browser | Self::Schemathesis | Self::Faults => &[Prerequisite::Tools],
            Self::Kubernetes => &[Prerequisite::Tools, Prerequisite::Release],
            Self::Upgrade => &[Prerequisite::Release],
            Self::Fuzz => &[Prerequisite::Fuzzer],
            _others => &[],
        }
    }

    pub(crate) fn run(self, run: &mut Run) -> Result<()> {
        if self.needs().contains(&Prerequisite::Tools) {
            program(SETUP, &[]).run()?;
        }
        if self.needs().contains(&Prerequisite::Release) {
            upgrade::build_last_release()?;
        }
        match self {
            Self::Format => format(),
            Self::Tidy => tidy::check(&Workspace::load()?),
            Self::Licences => program(&tool("cargo-deny")?, &["--locked", "check", "licenses"]).run(),
            Self::Workflows => program(&tool("actionlint")?, &[]).run(),
            Self::Shellcheck => shellcheck::check(&Workspace::load()?),
            Self::Python => python::check(),
            Self::Ui => ui::check(),
            Self::Protobuf => protobuf::check(&Workspace::load()?),
            Self::Crds => program("e2e/cluster/check-crds.sh", &["oldest"]).run(),
            Self::Clippy => clippy(),
            Self::Docs => docs(),
            Self::Build => test_steps::build(),
            Self::Tests => test_steps::default_tests(run),
            Self::Bench => test_steps::bench_tests(run),
            Self::Upgrade => upgrade::test(&[upgrade::last_release()]),
            Self::Kubernetes => test_steps::kubernetes(Group::Workflows, run),
            Self::Simulations => sim::step(run),
            Self::Faults => test_steps::kubernetes(Group::Faults, run),
            Self::System => test_steps::system_tests(run),
            Self::Spark => python::test(),
            Self::Browser => ui::test(),
            Self::Schemathesis => python::schemathesis(),
            Self::Fuzz => fuzz::run(run.seed),
        }
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = self.to_possible_value().expect("no step is hidden");
        f.write_str(value.get_name())
    }
}

/// Checks the formatting of the main and fuzz workspaces.
fn format() -> Result<()> {
    cargo(&["fmt", "--all", "--check"]).run()?;
    cargo(&["fmt", "--manifest-path", fuzz::MANIFEST, "--check"]).run()
}

fn clippy() -> Result<()> {
    cargo(&["clippy", "--locked", "--workspace", "--all-targets", "--", "-D", "warnings"]).run()
}

fn docs() -> Result<()> {
    program("tools/site/build.sh", &[]).run()?;
    let process = cargo(&["doc", "--locked", "--workspace", "--no-deps", "--quiet"]);
    // Set the same environment variables as `cargo clippy -- -D warnings`, so that cargo reuses the clippy step's
    // results instead of checking the crates again.
    let sysroot = program("rustc", &["--print", "sysroot"]).output()?;
    let driver = format!("{}/bin/clippy-driver", String::from_utf8_lossy(&sysroot).trim());
    let process = process.with_env("RUSTC_WORKSPACE_WRAPPER", &driver);
    let process = process.with_env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__");
    process.with_env("RUSTDOCFLAGS", "-D warnings").run()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_step_is_in_a_suite() {
        for step in Step::value_variants() {
            assert!(Suite::value_variants().iter().any(|suite| suite.steps().contains(step)), "CI never runs {step}");
        }
    }
}
