//! Scenario tests and property tests for the decision function.

mod owned;
mod properties;
mod scenarios;
mod simulation;
