//! Test support, and tests that span several modules: fixtures, the simulator, and compatibility with earlier releases.

mod compat;
pub(crate) mod fixtures;
pub mod sim;
