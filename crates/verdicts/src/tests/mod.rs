//! Tests the tracker and queries with a real state and a bucket in memory.

mod queries;
mod tracker;
mod world;
