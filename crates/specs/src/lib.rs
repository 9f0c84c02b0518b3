//! Converts the specs of custom resources to the orchestrator's settings.

pub mod corpus;
pub mod destination;
pub mod ruleset;
