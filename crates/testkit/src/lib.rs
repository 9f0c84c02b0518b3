//! Support code for tests and benchmarks. It has no dependencies, so the pure crates can use it too.

pub mod metrics;
mod rng;

pub use rng::Rng;
