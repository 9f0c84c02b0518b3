//! Scanner lifecycle tests with a simulated clock.

mod blame;
mod harness;
mod lifecycle;
