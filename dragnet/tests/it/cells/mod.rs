//! Tests sites of real programs: cells with their workers, a router and two controllers.

mod clients;
mod failover;
mod frozen;
mod hunt;
mod incremental;
mod lost;
mod moves;
mod restored_access;
mod site;
