//! Tests of the custom resource definitions.

mod columns;
mod newest_kubernetes;
mod revision;
mod rules;
