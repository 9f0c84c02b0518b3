//! Checks the printer columns against the schemas.

use crd::KINDS;
use serde_json::Value;

/// A column with an invalid path would silently stay empty.
#[test]
fn every_column_shows_a_field_that_exists() {
    for crd in crd::crds() {
        let version = &crd.spec.versions[0];
        let schema = version.schema.as_ref().unwrap().open_api_v3_schema.as_ref().unwrap();
        let schema = serde_json::to_value(schema).unwrap();
        let kind = KINDS.into_iter().find(|kind| kind.as_str() == crd.spec.names.kind).unwrap();
        let conditions: Vec<&str> = kind.conditions().iter().map(|condition| condition.as_str()).collect();
        let columns = version.additional_printer_columns.as_ref().unwrap();
        assert!(!columns.is_empty());
        for column in columns {
            let shown = format!("{} of {}: {}", column.name, crd.spec.names.kind, column.json_path);
            assert!(
                resolves(&schema, &conditions, &column.json_path, &column.type_),
                "{shown} does not resolve to a field"
            );
        }
        for typo in [".status.leadr", ".status.conditions[?(@.type=='Redy')].status", ".spec"] {
            assert!(!resolves(&schema, &conditions, typo, "string"), "{typo}");
        }
    }
}

/// Returns whether a column's JSON `path` is valid. It must refer to a schema field of type `type_`, to the creation
/// timestamp, or to a field of one of `conditions`.
fn resolves(schema: &Value, conditions: &[&str], path: &str, type_: &str) -> bool {
    if path == ".metadata.creationTimestamp" {
        return type_ == "date";
    }
    if let Some(rest) = path.strip_prefix(".status.conditions[?(@.type=='") {
        let Some((condition, field)) = rest.split_once("')].") else { return false };
        return conditions.contains(&condition) && ["status", "reason", "message"].contains(&field);
    }
    let mut at = schema;
    for field in path.trim_start_matches('.').split('.') {
        at = &at["properties"][field];
    }
    // Allow an integer field in a string column, because wide columns always have the type `string`.
    at["type"].as_str().is_some_and(|found| found == type_ || found == "integer" && type_ == "string")
}
