//! Integration tests that run the CLI against real orchestrators and workers.

#![expect(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

mod accounts;
mod alerts;
mod archives_hunt;
mod archives_scan;
mod cells;
mod certificates;
mod cluster;
mod corpus_fixture;
mod dark_reads;
mod datasets;
mod demo;
mod enrichment;
mod faults;
mod feeds;
mod findings_command;
mod first_found;
mod formats;
mod gc;
mod hunting;
mod members;
mod mounts;
mod on_cluster;
mod package;
mod partitioned_builds;
mod plugin;
mod portability;
mod remote;
mod rewrites;
mod router;
mod rule_tests;
mod scan;
mod scan_accounting;
mod shadow;
mod sql;
mod storage;
mod systemd;
mod up;
mod web;
mod without_cluster;
mod work_stealing;
mod yara;
