//! Scenario tests, one file per topic.

mod approvals;
mod archives;
mod attempts;
mod compact;
mod destinations;
mod fair_share;
mod feeds;
mod hunts;
mod invalid_input;
mod leases;
mod listings;
mod missing;
mod order;
mod outbox;
mod reachability;
mod replicas;
mod rescans;
mod results;
mod retention;
mod tenants;
mod tokens;
mod triage;
mod versions;
