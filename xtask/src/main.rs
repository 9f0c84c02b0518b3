//! Development commands. `cargo xtask verify` runs every CI check, and `cargo xtask fix` applies automatic fixes.
//!
//! ```text
//! verify ─► steps ─► cargo fmt, clippy, nextest, doc, deny    fix ─► cargo fmt, clippy --fix
//!              ├───► buf, shellcheck, actionlint, python       └───► generated files: crds/, charts, references
//!              └───► tidy (repository rules that the compiler cannot check)
//! ```

mod budgets;
mod charts;
mod fix;
mod fuzz;
mod mutations;
mod prefilter;
mod process;
mod protobuf;
mod python;
mod seed;
mod shellcheck;
mod sim;
mod steps;
mod summary;
mod test_package;
mod test_steps;
mod tidy;
mod ui;
mod upgrade;
mod verify;
mod workspace;

use std::process::ExitCode;

use clap::{Parser, Subcommand};

use crate::steps::{Step, Suite};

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
        /// Run the steps of `make test`, `make check`, `make e2e` or `make faults`; may be repeated
        #[arg(long, value_enum, conflicts_with = "steps")]
        suite: Vec<Suite>,
        /// Steps to run [default: all]
        #[arg(value_enum)]
        steps: Vec<Step>,
        /// Start an optional step only if it can end by this time, in seconds since the Unix epoch
        #[arg(long)]
        deadline: Option<u64>,
    },
    /// Run the tests of one package, reusing the dependencies that `make test` built
    Test(test_package::Args),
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
        /// Number of seeds; the site simulation uses only the first half [default: 1 with --seed, otherwise 2000]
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
        /// Commits of the earlier releases [default: those in xtask/releases.txt]
        commits: Vec<String>,
    },
}

fn main() -> ExitCode {
    let outcome = match Args::parse().command {
        Command::Verify { suite, mut steps, deadline } => {
            steps.extend(suite.into_iter().flat_map(Suite::steps));
            verify::run(&steps, deadline)
        }
        Command::Test(args) => test_package::run(&args),
        Command::Fix { generated } => fix::run(generated),
        Command::Prefilter { times } => prefilter::run(times),
        Command::Sim { seed, seeds } => {
            let seeds = seeds.unwrap_or(if seed.is_some() { 1 } else { 2_000 });
            sim::run(seed.unwrap_or(1_000), seeds)
        }
        Command::Mutations { names } => mutations::run(&names),
        Command::Upgrade { commits } => {
            let commits = commits.iter().map(String::as_str).collect::<Vec<_>>();
            test_steps::build()
                .and_then(|()| upgrade::test(&if commits.is_empty() { upgrade::releases() } else { commits }))
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("xtask: {error:#}");
            ExitCode::FAILURE
        }
    }
}
