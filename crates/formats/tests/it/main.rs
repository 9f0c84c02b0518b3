//! Tests the formats of alerts and reports.

#![expect(clippy::unwrap_used, reason = "a panic in a test helper fails the test")]

mod alerts;
mod hosts;
mod lifecycle;
mod reports;
mod sample;
mod sarif;
mod triage;
mod untrusted;
mod validators;
