//! The `dragnet` command-line interface.
//!
//! ```text
//! args ──► commands ──► client ──► leader (gRPC)
//!             │            └────► object storage
//!             ├──► render ──► standard output (tables, NDJSON, bars)        report ──► standard error
//!             └──► local-scan ──► scanner processes, without a cluster ◄── yara, which has its own arguments
//! ```
//!
//! Cluster commands make no scheduling decisions and commit no results. They query the leader, read the objects that
//! the leader lists, and print the results.

pub mod archive_args;
pub mod args;
pub mod commands;
mod confirm;
pub mod dirs;
pub mod examples;
pub mod first_steps;
pub mod help;
pub mod kubectl;
pub mod parse;
pub mod program;
pub mod render;
pub mod report;
pub mod signals;
mod text_input;
pub mod yara;
