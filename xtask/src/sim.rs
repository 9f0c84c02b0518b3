//! `cargo xtask sim`: runs the simulations and the scheduler's model check with more seeds than the test suite does.

use anyhow::Result;

use crate::process::cargo;
use crate::steps::Run;
use crate::{summary, test_package, test_steps};

/// The part of their names that the simulations with any number of seeds share.
const SIMULATIONS: &str = "faults_never_lose";
const MODEL: &str = "state_matches_the_reference_model";

/// The number of seeds in the `simulations` step. The site simulation runs half of them, which interrupts each of the 13
/// calls of a move in each of 4 ways.
const STEP_SEEDS: u64 = 104;

/// Simulates `seeds` seeds from `first` on. A single seed reuses the unoptimized build of the tests.
pub(crate) fn run(first: u64, seeds: u64) -> Result<()> {
    let mut test = vec!["test", "--locked", "--lib", "--package", "dragnet", "--package", "orchestrator"];
    if seeds == 1 {
        test.extend(["--", "--nocapture", SIMULATIONS]);
    } else {
        test.extend(["--package", "scheduling", "--release", "--", "--nocapture", SIMULATIONS, MODEL]);
    }
    let (process, seeds) = (cargo(&test).with_env("DRAGNET_SIM_SEED", &first.to_string()), seeds.to_string());
    process.with_env("DRAGNET_SIM_SEEDS", &seeds).with_env("PROPTEST_CASES", &seeds).run()
}

/// Simulates more seeds than the test suite, with its build.
pub(crate) fn step(run: &mut Run) -> Result<()> {
    let tests = test_steps::nextest(&["--filterset", &format!("package(orchestrator) & test({SIMULATIONS})")])?;
    let repeat =
        |seed, test: &summary::Test| format!("DRAGNET_SIM_SEEDS={STEP_SEEDS} {}", test_package::command(seed, test));
    summary::run(vec![tests.with_env("DRAGNET_SIM_SEEDS", &STEP_SEEDS.to_string()).into()], 1, repeat, run)
}
