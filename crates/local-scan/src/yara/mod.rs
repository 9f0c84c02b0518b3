//! Prepares rules so that a local scan gives the results of the `yara` command.
//!
//! The `cli` crate parses the command's arguments and prints its output.

pub mod compiled;
pub mod table;
pub mod trace;
pub mod variables;
