//! The end-to-end tests, in the order in which they start. The longest come first, so that the clusters finish together.

mod autoscale;
mod bad_input;
mod browser;
mod corrections;
mod dataset;
mod deletion;
mod fail_points;
mod faults;
mod hunt;
mod invalid;
mod lifecycle;
mod lost_namespace;
mod nodes;
mod plugin;
mod production;
mod quickstart;
mod quorum;
mod reinstall;
mod rescan;
mod scale;
mod site;
mod upgrade;
mod uploads;
mod volume;

use crate::runner::Scenario;

/// Tests of common workflows on a healthy cluster.
pub(crate) const WORKFLOWS: &[Scenario] = &[
    production::SCENARIO,
    plugin::SCENARIO,
    site::SCENARIO,
    quickstart::SCENARIO,
    lost_namespace::SCENARIO,
    corrections::SCENARIO,
    rescan::SCENARIO,
    lifecycle::SCENARIO,
    autoscale::SCENARIO,
    dataset::SCENARIO,
    dataset::sidecars::SCENARIO,
    bad_input::SCENARIO,
    deletion::SCENARIO,
    invalid::SCENARIO,
    upgrade::SCENARIO,
    reinstall::SCENARIO,
];

/// Crashes, partitions, lost volumes and restarts under load.
pub(crate) const FAULTS: &[Scenario] = &[
    scale::SCENARIO,
    fail_points::SPEC_CHANGES,
    fail_points::REPAIRS,
    faults::SCENARIO,
    nodes::CRASHED,
    nodes::PARTITIONED,
    volume::SCENARIO,
    quorum::SCENARIO,
];
