//! The end-to-end tests in execution order: common workflows, then failures, then cluster-wide changes.

mod autoscale;
mod bad_input;
mod dataset;
mod deletion;
mod fail_points;
mod faults;
mod hunt;
mod invalid;
mod lifecycle;
mod nodes;
mod plugin;
mod quickstart;
mod quorum;
mod reinstall;
mod rescan;
mod scale;
mod site;
mod upgrade;
mod volume;

use crate::runner::Scenario;

/// All tests, in the order in which they start. The longest come first, so that the clusters finish together.
pub(crate) const ALL: &[Scenario] = &[
    scale::SCENARIO,
    plugin::SCENARIO,
    site::SCENARIO,
    quickstart::SCENARIO,
    rescan::SCENARIO,
    lifecycle::SCENARIO,
    autoscale::SCENARIO,
    fail_points::SPEC_CHANGES,
    fail_points::REPAIRS,
    faults::SCENARIO,
    nodes::CRASHED,
    nodes::PARTITIONED,
    volume::SCENARIO,
    quorum::SCENARIO,
    dataset::SCENARIO,
    invalid::SCENARIO,
    bad_input::SCENARIO,
    deletion::SCENARIO,
    upgrade::SCENARIO,
    reinstall::SCENARIO,
];
