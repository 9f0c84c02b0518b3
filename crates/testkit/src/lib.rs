//! Support code for tests and benchmarks. It has no dependencies, so the pure crates can use it too.

pub mod metrics;
mod ports;
mod rng;

pub use ports::{free_address, free_port, free_ports};
pub use rng::Rng;
