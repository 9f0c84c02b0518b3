//! The `dragnet` command-line interface.
//!
//! ```text
//! args ──► commands ──► client ──► leader (gRPC)          up ──► orchestrator 1..N, scan-worker (processes)
//!             │            └────► object storage          demo = up + commands, as a scripted tour
//!             ├──► render ──► standard output (tables, NDJSON, bars)        report ──► standard error
//!             └──► local-scan ──► scanner processes, without a cluster ◄── yara, which has its own arguments
//! ```
//!
//! Cluster commands make no scheduling decisions and commit no results. They query the leader, read the objects that it
//! lists, and print them.

pub mod args;
pub mod commands;
pub mod demo;
pub mod examples;
pub mod first_steps;
pub mod kubectl;
pub mod parse;
pub mod program;
pub mod render;
pub mod report;
pub mod signals;
pub mod up;
pub mod yara;
