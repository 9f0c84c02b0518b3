//! `cargo xtask sim`: runs the simulations of a cluster and of a site with more seeds than the test suite does.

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
    ];
    let process = cargo(&test).with_env("DRAGNET_SIM_SEED", &seed.to_string());
    process.with_env("DRAGNET_SIM_SEEDS", &seeds.to_string()).run()
}
