//! Tests the scripts in `tools` that `make` runs around Cargo.

#![cfg(test)]

mod resources;
mod with_sources;
