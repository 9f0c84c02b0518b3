//! Tests of the custom resource definitions.

mod columns;
mod revision;
mod rules;
