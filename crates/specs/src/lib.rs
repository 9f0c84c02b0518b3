//! Converts the specs of custom resources to the orchestrator's settings, and validates them.
//!
//! The admission webhook and `dragnet lint` use [`check`] to reject what an orchestrator would always refuse. It calls
//! the orchestrator's own validators, with placeholders for the values in Secrets. The result does not depend on the
//! time, a cluster or other objects. [`crd::manifest`] checks the schema, and callers compile the rules.
//!
//! [`ignored`] finds the input that is valid but has no effect.

pub mod corpus;
pub mod datasets;
pub mod destination;
pub mod ignored;
pub mod ruleset;
pub mod sources;
mod suppressions;
#[cfg(test)]
mod tests;

use std::fmt::Display;

use crd::manifest::ValidationError;
use serde::de::DeserializeOwned;
use serde_json::Value;
use types::Name;

pub use suppressions::suppression;

/// Returns the errors in a resource's spec. Returns none if it cannot be parsed, which the schema check reports.
///
/// An error can hide others in the same part of the spec. No message quotes a URL, which may contain a secret.
pub fn check(object: &Value) -> Vec<ValidationError> {
    check_spec(object["kind"].as_str().unwrap_or_default(), &object["spec"])
}

/// Like [`check`], but takes the kind and the spec separately.
pub fn check_spec(kind: &str, spec: &Value) -> Vec<ValidationError> {
    let errors = match kind {
        "Corpus" => parse(spec).map(|spec| Vec::from_iter(corpus::check(&spec).err())),
        "AlertDestination" => parse(spec).map(|spec| Vec::from_iter(destination::check(&spec).err())),
        "YaraRuleset" => parse(spec).map(|spec| ruleset::check(&spec)),
        "SuppressionList" => parse(spec).map(|spec| suppressions::check(&spec)),
        _ => None,
    };
    errors.unwrap_or_default()
}

fn parse<T: DeserializeOwned>(spec: &Value) -> Option<T> {
    T::deserialize(spec).ok()
}

/// Returns a function that attributes an error to `field`, for use with `map_err`.
fn in_field<E: Display>(field: &str) -> impl FnOnce(E) -> ValidationError {
    move |error| ValidationError { field: field.to_owned(), message: error.to_string() }
}

fn check_names(field: &str, names: &[String]) -> Result<(), ValidationError> {
    names.iter().try_for_each(|name| name.parse::<Name>().map(drop)).map_err(in_field(field))
}

/// Checks that the CA certificates, if any, can be used for TLS.
fn check_ca(field: &str, pem: Option<&str>) -> Result<(), ValidationError> {
    pem.map_or(Ok(()), outbound::Client::check_ca).map_err(in_field(field))
}
