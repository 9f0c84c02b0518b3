//! `cargo xtask sim` and the `simulations` step, which run simulations and models with more seeds than `make test` does.

use anyhow::Result;

use crate::process::cargo;
use crate::steps::Run;
use crate::workspace::Workspace;
use crate::{budgets, summary, test_package, test_steps};

/// The part of their names that the simulations with any number of seeds share.
const SIMULATIONS: &str = "faults_never_lose";
const MODEL: &str = "state_matches_the_reference_model";

/// The variable that `testkit` reads.
const BUDGET: &str = "DRAGNET_TEST_BUDGET";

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

/// Runs the models and simulations with their full budget. Uses the build of the tests.
pub(crate) fn step(run: &mut Run) -> Result<()> {
    let filter = budgets::filter(&Workspace::load()?)?;
    let tests = test_steps::nextest(&["--filterset", &filter])?.with_env(BUDGET, "full");
    let repeat = |seed, test: &summary::Test| format!("{BUDGET}=full {}", test_package::command(seed, test));
    summary::run(vec![tests], repeat, run)
}
