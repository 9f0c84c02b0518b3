//! Development commands. `cargo xtask verify` runs every CI check, and `cargo xtask fix` applies automatic fixes.
//!
//! ```text
//! verify ─► steps ─► cargo fmt, clippy, build, test, doc      fix ─► cargo fmt, clippy --fix
//!              ├───► licences, protobuf, shellcheck, python    └───► generated files: crds/, charts, references
//!              └───► tidy (repository rules that the compiler cannot check)
//! ```

mod charts;
mod fix;
mod fuzz;
mod licences;
mod mutations;
mod prefilter;
mod process;
mod protobuf;
mod python;
mod shellcheck;
mod sim;
mod skipped;
mod steps;
mod test_counts;
mod test_runner;
mod test_steps;
mod tidy;
mod ui;
mod upgrade;
mod verify;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::steps::{Step, Suite};
use crate::test_runner::RunTest;

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Dragnet's own build commands")]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Run tests and checks without modifying the source tree
    Verify {
        /// Run the steps of `make test`, `make check` or `make e2e`; may be repeated
        #[arg(long, value_enum, conflicts_with = "steps")]
        suite: Vec<Suite>,
        /// Steps to run [default: all]
        #[arg(value_enum)]
        steps: Vec<Step>,
    },
    /// Format the code, apply clippy's fixes and regenerate files
    Fix {
        /// Only regenerate CRDs, charts and reference docs
        #[arg(long, alias = "made")]
        generated: bool,
    },
    /// Test the prefilter's rule analysis against libyara with more cases than the test suite
    #[command(alias = "proofs")]
    Prefilter {
        /// Multiplier for the number of cases
        #[arg(default_value_t = 10)]
        times: u64,
    },
    /// Simulate a cluster and a site of two cells with fault injection, once per seed
    Sim {
        /// First seed; without --seeds, reproduces that one run
        #[arg(long)]
        seed: Option<u64>,
        /// Number of seeds; the site simulation uses only the first 10% [default: 1 with --seed, otherwise 5000]
        #[arg(long)]
        seeds: Option<u64>,
    },
    /// Run mutation tests: apply each known bug to a copy of the repository and check that its test fails
    Mutations {
        /// Patch names in xtask/mutations, without the extension [default: all]
        names: Vec<String>,
    },
    /// Test mixed-version clusters of this checkout and earlier releases
    Upgrade {
        /// Commits of the earlier releases [default: those with a log in orchestrator/testdata]
        commits: Vec<String>,
    },
    /// Cargo test runner that runs only the selected packages' test binaries
    #[command(hide = true)]
    RunTest(RunTest),
}

fn main() -> ExitCode {
    let outcome = match Args::parse().command {
        Command::Verify { suite, mut steps } => {
            steps.extend(suite.into_iter().flat_map(Suite::steps));
            verify::run(&steps).map(|()| ExitCode::SUCCESS)
        }
        Command::Fix { generated } => fix::run(generated).map(|()| ExitCode::SUCCESS),
        Command::Prefilter { times } => prefilter::run(times).map(|()| ExitCode::SUCCESS),
        Command::Sim { seed, seeds } => {
            let seeds = seeds.unwrap_or(if seed.is_some() { 1 } else { 5_000 });
            sim::run(seed.unwrap_or(1_000), seeds).map(|()| ExitCode::SUCCESS)
        }
        Command::Mutations { names } => mutations::run(&names).map(|()| ExitCode::SUCCESS),
        Command::Upgrade { commits } => upgrade::run(&commits).map(|()| ExitCode::SUCCESS),
        Command::RunTest(test) => test.run(),
    };
    match outcome {
        Ok(code) => code,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
