//! Finds the input that is valid but has no effect.
//!
//! The operator lists these warnings in `status.warnings`, and `dragnet lint` prints them. They never make a resource
//! invalid. [`warnings`] needs only the resource. [`crate::sources::gather`] reports the keys of ConfigMaps.

mod annotations;
mod pods;
mod rules;
mod settings;
#[cfg(test)]
mod tests;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) use self::rules::unread_keys;
pub use self::rules::{unmatched_overrides, unused_variable};

/// Maximum number of warnings about one resource. One more warning counts the rest.
const MAX_WARNINGS: usize = 20;
/// Maximum length of a message, which can quote a key of any length.
const MAX_MESSAGE_CHARS: usize = 500;

/// A piece of input that is ignored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Warning {
    /// The field, why it is ignored, and the remedy.
    pub message: String,
    /// Whether the input was certainly meant to have an effect, like a misspelt key. `kubectl get` then shows it.
    pub is_mistake: bool,
}

impl Warning {
    pub(crate) fn mistake(message: String) -> Self {
        Self { message, is_mistake: true }
    }

    /// Returns a warning about input that may be intended.
    pub(crate) fn remark(message: String) -> Self {
        Self { message, is_mistake: false }
    }
}

/// Returns the warnings about a resource, mistakes first. `object` must be as it was written, because parsing drops
/// unknown keys.
pub fn warnings(object: &Value) -> Vec<Warning> {
    let kind = object["kind"].as_str().unwrap_or_default();
    let unknown_keys = crd::free_form::unknown_keys(kind, &object["spec"]);
    let mut warnings: Vec<_> = unknown_keys.iter().map(|path| unknown_key(path)).collect();
    let remarks = [pods::check(kind, object), settings::check(kind, object), annotations::check(kind, object)];
    warnings.extend(remarks.into_iter().flatten().map(Warning::remark));
    if warnings.len() > MAX_WARNINGS {
        let rest = warnings.len() - MAX_WARNINGS;
        warnings.truncate(MAX_WARNINGS);
        warnings.push(Warning::remark(format!("more warnings follow once these are corrected: {rest}")));
    }
    for warning in &mut warnings {
        if let Some((end, _)) = warning.message.char_indices().nth(MAX_MESSAGE_CHARS) {
            warning.message.replace_range(end.., "…");
        }
    }
    warnings
}

/// Returns the warnings about keys beside `spec` and in `metadata`, such as a field that is not indented enough.
///
/// Only a file can have them. The API server drops them, unless the client asks for strict validation.
pub fn outside_spec(manifest: &Value) -> Vec<Warning> {
    let top_level = ["apiVersion", "kind", "metadata", "spec", "status"];
    let metadata = [
        "annotations",
        "creationTimestamp",
        "deletionGracePeriodSeconds",
        "deletionTimestamp",
        "finalizers",
        "generateName",
        "generation",
        "labels",
        "managedFields",
        "name",
        "namespace",
        "ownerReferences",
        "resourceVersion",
        "selfLink",
        "uid",
    ];
    let mut warnings = Vec::new();
    for (prefix, part, known) in [("", manifest, &top_level[..]), ("metadata.", &manifest["metadata"], &metadata[..])] {
        let unknown = keys(part).filter(|key| !known.contains(key));
        warnings.extend(unknown.map(|key| unknown_key(&format!("{prefix}{}", key.escape_debug()))));
    }
    warnings
}

fn unknown_key(path: &str) -> Warning {
    Warning::mistake(format!("{path} is ignored: there is no such field; check its spelling and indentation"))
}

fn keys(object: &Value) -> impl Iterator<Item = &str> {
    object.as_object().into_iter().flat_map(|fields| fields.keys().map(String::as_str))
}

/// Returns the value at a path such as `spec.web.pods`, or null.
fn at<'a>(object: &'a Value, path: &str) -> &'a Value {
    path.split('.').fold(object, |value, key| &value[key])
}

/// Returns whether the field at `path` has a value other than `false`.
fn is_set(object: &Value, path: &str) -> bool {
    !matches!(at(object, path), Value::Null | Value::Bool(false))
}

/// Returns the items of the list at `path`, if there is one.
fn items<'a>(object: &'a Value, path: &str) -> &'a [Value] {
    at(object, path).as_array().map_or(&[][..], Vec::as_slice)
}
