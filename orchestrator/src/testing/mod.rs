//! Test support, and tests that span several modules: fixtures, the simulator, and compatibility with earlier releases.

pub(crate) mod compat;
pub(crate) mod fixtures;
pub mod sim;
