//! Integration tests that run real orchestrator processes on loopback, with crashes, stalls and disk loss.

#![expect(clippy::unwrap_used, reason = "test helpers fail by panicking")]

mod access;
mod alert_metrics;
mod alerts;
mod archives;
mod audit;
mod backups;
mod batch;
mod bootstrap;
mod cell;
mod cell_checks;
mod cell_moves;
mod cell_objects;
mod cluster;
mod consistency_check;
mod datasets;
mod discovery;
mod disk;
mod faults;
mod feed_updates;
mod feeds;
mod files;
mod findings;
mod forwarding;
mod health;
mod jobs;
mod members;
mod not_here;
mod policy;
mod progress;
mod recovery;
mod rescans;
mod ruleset_costs;
mod rulesets;
mod search;
mod storage_suite;
mod tag_locations;
mod team;
mod tokens;
mod traces;
mod triage;
mod upgrade;
mod users;
mod voters;
mod worker;
