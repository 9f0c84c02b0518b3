//! Integration tests that run real orchestrator processes on loopback, with crashes, stalls and disk loss.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod access;
mod archives;
mod audit;
mod backups;
mod bootstrap;
mod cluster;
mod consistency_check;
mod disk;
mod faults;
mod findings;
mod health;
mod members;
mod recovery;
mod rescans;
mod ruleset_costs;
mod rulesets;
mod storage_suite;
mod traces;
mod upgrade;
mod voters;
mod worker;
