//! Support code for tests and benchmarks. It has no dependencies, so the pure crates can use it too.

pub mod metrics;
mod ports;
mod rng;

pub use ports::free_port;
pub use rng::Rng;
