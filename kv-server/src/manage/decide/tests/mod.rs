//! Scenario tests and property tests for the decision function.

mod properties;
mod scenarios;
mod simulation;
