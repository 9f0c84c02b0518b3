//! Tests of tenancies, moves and allowed prefixes.

mod completeness;
mod debug_tree;
mod formats;
mod harness;
mod holds;
mod invalid_copies;
mod prefixes;
mod random_moves;
mod steps;
