//! `cargo xtask sim`: runs the simulations and the scheduler's model check with more seeds than the test suite does.

use anyhow::Result;

use crate::process::cargo;

pub(crate) fn run(seed: u64, seeds: u64) -> Result<()> {
    let test = [
        "test",
        "--release",
        "--workspace",
        "--lib",
        "--",
        "--nocapture",
        "sim::faults_never_lose_or_duplicate_results",
        "sim::cells::faults_never_lose_or_duplicate_a_moving_tenant",
        "properties::state_matches_the_reference_model",
    ];
    let process = cargo(&test).with_env("DRAGNET_SIM_SEED", &seed.to_string());
    let seeds = seeds.to_string();
    process.with_env("DRAGNET_SIM_SEEDS", &seeds).with_env("PROPTEST_CASES", &seeds).run()
}
