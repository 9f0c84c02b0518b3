//! Validates manifests offline, reporting the errors for which the API server would reject them.

use std::fmt;

use kube_core::{
    CustomResourceExt,
    cel::{ValidationErrors, validate_cel},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use crate::{
    AlertDestination, BatchDataset, Corpus, Credential, GROUP, Orchestrator, ScanWorker, Site, SuppressionList,
    VERSION, YaraRuleset,
};

/// A validation error in a manifest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidationError {
    /// Path of the field, such as `spec.volume.size`. Empty if the error concerns the whole object.
    pub field: String,
    /// The problem and how to fix it.
    pub message: String,
}

impl fmt::Display for ValidationError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.field.as_str() {
            "" => formatter.write_str(&self.message),
            field => write!(formatter, "{field}: {}", self.message),
        }
    }
}

/// Validates one object. Returns `None` if it is not in Dragnet's API group.
///
/// Checks types, field names, lengths, ranges and CEL rules. It does not check references to other objects, and it
/// does not compile YARA rules.
pub fn check(object: &Value) -> Option<Vec<ValidationError>> {
    let (group, version) = object["apiVersion"].as_str()?.split_once('/')?;
    if group != GROUP {
        return None;
    }
    let error = |field: &str, message| Some(vec![ValidationError { field: field.to_owned(), message }]);
    if version != VERSION {
        return error("apiVersion", format!("unknown version {version}; use {GROUP}/{VERSION}"));
    }
    Some(match object["kind"].as_str().unwrap_or_default() {
        "Orchestrator" => validate_as::<Orchestrator>(object),
        "ScanWorker" => validate_as::<ScanWorker>(object),
        "BatchDataset" => validate_as::<BatchDataset>(object),
        "Site" => validate_as::<Site>(object),
        "Corpus" => validate_as::<Corpus>(object),
        "YaraRuleset" => validate_as::<YaraRuleset>(object),
        "AlertDestination" => validate_as::<AlertDestination>(object),
        "Credential" => validate_as::<Credential>(object),
        "SuppressionList" => validate_as::<SuppressionList>(object),
        other => return error("kind", format!("there is no kind {other:?} in {GROUP}")),
    })
}

fn validate_as<K: CustomResourceExt + Serialize + DeserializeOwned>(object: &Value) -> Vec<ValidationError> {
    let mut errors = Vec::new();
    check_structure(&object["spec"], &schema::<K>()["properties"]["spec"], "spec", &mut errors);
    match serde_path_to_error::deserialize::<_, K>(object) {
        Ok(read) => {
            let broken = validate_cel(&read).err().map(ValidationErrors::into_vec).unwrap_or_default();
            errors.extend(broken.into_iter().map(|it| ValidationError { field: it.field_path, message: it.message }));
        }
        Err(error) => {
            let field = error.path().to_string();
            let field = if field == "." { String::new() } else { field };
            errors.push(ValidationError { field, message: error.into_inner().to_string() });
        }
    }
    errors
}

pub(crate) fn schema<K: CustomResourceExt>() -> Value {
    let crd = K::crd();
    let schema = crd.spec.versions.into_iter().next().and_then(|version| version.schema?.open_api_v3_schema);
    serde_json::to_value(schema).expect("a schema always serializes to JSON")
}

/// Reports fields that are not in the schema, which are usually typos, and values outside its limits.
fn check_structure(value: &Value, schema: &Value, path: &str, errors: &mut Vec<ValidationError>) {
    errors.extend(violated_limit(value, schema).map(|message| ValidationError { field: path.to_owned(), message }));
    match value {
        Value::Object(fields) => {
            let known = schema["properties"].as_object();
            let allows_unknown = schema["x-kubernetes-preserve-unknown-fields"] == true;
            for (name, value) in fields {
                let path = format!("{path}.{name}");
                match known.and_then(|known| known.get(name)) {
                    Some(schema) => check_structure(value, schema, &path, errors),
                    None if schema["additionalProperties"].is_object() => {
                        check_structure(value, &schema["additionalProperties"], &path, errors);
                    }
                    None if allows_unknown => {}
                    None => {
                        let names: Vec<&str> =
                            known.into_iter().flat_map(|known| known.keys().map(String::as_str)).collect();
                        let message = format!("there is no such field; expected one of {}", names.join(", "));
                        errors.push(ValidationError { field: path, message });
                    }
                }
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                check_structure(item, &schema["items"], &format!("{path}[{index}]"), errors);
            }
        }
        _ => {}
    }
}

/// Returns an error message if a value's length, or a number, is outside the schema's limits.
fn violated_limit(value: &Value, schema: &Value) -> Option<String> {
    let (subject, actual, min, max) = match value {
        Value::String(text) => ("the length", Value::from(text.chars().count()), "minLength", "maxLength"),
        Value::Array(items) => ("the number of items", Value::from(items.len()), "minItems", "maxItems"),
        Value::Object(fields) => ("the number of entries", Value::from(fields.len()), "minProperties", "maxProperties"),
        Value::Number(_) => ("the value", value.clone(), "minimum", "maximum"),
        Value::Null | Value::Bool(_) => return None,
    };
    let actual = actual.as_f64()?;
    match (schema[min].as_f64(), schema[max].as_f64()) {
        (Some(min), _) if actual < min => Some(format!("{subject} must be at least {min}")),
        (_, Some(max)) if actual > max => Some(format!("{subject} must be at most {max}")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn validation_errors(kind: &str, spec: Value) -> Vec<String> {
        let object =
            json!({ "apiVersion": "dragnet.dev/v1alpha1", "kind": kind, "metadata": { "name": "x" }, "spec": spec });
        check(&object).unwrap().iter().map(ToString::to_string).collect()
    }

    #[test]
    fn rejects_what_the_api_server_would_reject() {
        let storage = json!({ "url": "s3://bucket/x" });
        assert_eq!(validation_errors("Orchestrator", json!({ "replicas": 3, "storage": storage })), [""; 0]);
        let errors = validation_errors("Orchestrator", json!({ "replicas": 2, "storage": storage }));
        assert!(
            errors.len() == 1 && errors[0].starts_with("spec") && errors[0].contains("must be 1, 3 or 5"),
            "{errors:?}"
        );
        let errors = validation_errors("Orchestrator", json!({ "replicas": "three", "storage": storage }));
        assert!(errors[0].starts_with("spec.replicas: ") && errors[0].contains("three"), "{errors:?}");
        let errors = validation_errors("Orchestrator", json!({ "replica": 3, "storage": storage }));
        assert!(
            errors[0].starts_with("spec.replica: there is no such field; expected ") && errors[0].contains("replicas")
        );
    }

    #[test]
    fn lengths_are_checked_in_characters_and_items() {
        let errors =
            |include: Value| validation_errors("Corpus", json!({ "url": "s3://bucket/x", "include": include }));
        assert_eq!(errors(json!(["a", "é".repeat(256)])), [""; 0]);
        assert_eq!(errors(json!(["a".repeat(257)])), ["spec.include[0]: the length must be at most 256"]);
        assert_eq!(errors(json!(["a", ""])), ["spec.include[1]: the length must be at least 1"]);
        assert_eq!(errors(Value::from(vec!["a"; 65])), ["spec.include: the number of items must be at most 64"]);
    }

    #[test]
    fn foreign_objects_are_ignored_and_unknown_kinds_are_reported() {
        assert_eq!(check(&json!({ "apiVersion": "v1", "kind": "Secret" })), None);
        assert_eq!(check(&json!({ "apiVersion": "apps/v1", "kind": "Deployment" })), None);
        assert_eq!(check(&json!({})), None);
        assert!(validation_errors("Orchestra", json!({}))[0].contains("no kind \"Orchestra\""));
        let old = json!({ "apiVersion": "dragnet.dev/v1", "kind": "Corpus" });
        assert_eq!(check(&old).unwrap()[0].field, "apiVersion");
    }
}
