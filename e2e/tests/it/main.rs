//! End-to-end tests of user workflows and failures on Kubernetes, using this checkout's binaries and charts on real
//! nodes.
//!
//! The tests are ignored by default. `cargo xtask test e2e rescan --ignored` runs those whose names contain `rescan`.
//! The executable lists all of them with `--list`, and `--group workflows` or `--group faults` selects one group.
//!
//! To use an external cluster, set `KUBECONFIG`, and set `DRAGNET_E2E_IMAGE` to an image that its nodes can pull.
//! Dragnet is removed from that cluster afterwards. `DRAGNET_E2E_KEEP=1` keeps local clusters and external
//! installations for the next run.

mod context;
mod page;
mod runner;
mod scenarios;
mod setup;

use std::process::ExitCode;

fn main() -> ExitCode {
    runner::run(&[("faults", scenarios::FAULTS), ("workflows", scenarios::WORKFLOWS)])
}
