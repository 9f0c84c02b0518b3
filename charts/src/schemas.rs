//! Builds JSON schemas for kubeconform.
//!
//! The sources are `crds/` and published Go modules: the Kubernetes OpenAPI document and the CRDs of the Prometheus
//! operator and cert-manager. The schemas are made strict, so unknown fields are errors, as they are for
//! `kubectl apply`.

use std::collections::BTreeMap;
use std::env;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use serde_json::{Map, Value, json};
use tempfile::TempDir;
use testcluster::{Checkout, skip};

use crate::objects::{documents, files_below};

const KUBERNETES: &str = "k8s.io/kubernetes@v1.34.3";
const PROMETHEUS: &str = "github.com/prometheus-operator/prometheus-operator@v0.92.1";
const CERT_MANAGER: &str = "github.com/cert-manager/cert-manager@v1.19.1";

/// A manifest validator that runs kubeconform. It has a schema for every resource kind that the charts and examples
/// use.
#[derive(Debug)]
pub struct Schemas {
    dir: TempDir,
    program: PathBuf,
}

impl Schemas {
    /// Builds the schemas. If that fails, skips the test and returns `None`.
    ///
    /// # Panics
    /// If they cannot be built in CI.
    #[must_use]
    pub fn or_skip() -> Option<Self> {
        match Self::build() {
            Ok(schemas) => Some(schemas),
            Err(reason) => {
                skip(reason);
                None
            }
        }
    }

    fn build() -> Result<Self> {
        let place = Checkout::find()?;
        let program = place.program("kubeconform")?;
        let dir = TempDir::new().context("failed to create a directory for schemas")?;
        kubernetes(&module(KUBERNETES)?, dir.path())?;
        for definitions in [
            module(PROMETHEUS)?.join("example/prometheus-operator-crd"),
            module(CERT_MANAGER)?.join("deploy/crds"),
            place.repository().join("crds"),
        ] {
            custom(&definitions, dir.path())?;
        }
        Ok(Self { dir, program })
    }

    /// Validates every document in `text`.
    ///
    /// # Errors
    /// If a document violates its schema or has none. The error includes kubeconform's report.
    pub fn validate(&self, text: &str) -> Result<()> {
        let location = format!("{}/{{{{.ResourceKind}}}}{{{{.KindSuffix}}}}.json", self.dir.path().display());
        let mut command = Command::new(&self.program);
        command.args(["-strict", "-summary", "-schema-location", &location, "-"]);
        testcluster::run(command, Some(text)).map(drop)
    }
}

/// Downloads a Go module into Go's cache, if necessary, and returns its directory.
fn module(name: &str) -> Result<PathBuf> {
    let path = env::var("PATH").unwrap_or_default();
    let mut command = Command::new("go");
    command.args(["mod", "download", "-json", name]).env("PATH", format!("{path}:/usr/local/go/bin"));
    // Run outside any module so that no go.mod is read or written.
    command.current_dir(env::temp_dir());
    let output = testcluster::run(command, None).with_context(|| format!("failed to fetch the Go module {name}"))?;
    let output: Value = serde_json::from_str(&output).context("failed to parse the output of `go mod download`")?;
    Ok(PathBuf::from(
        output["Dir"].as_str().with_context(|| format!("`go mod download` reported no directory for {name}"))?,
    ))
}

/// Writes one self-contained schema file per built-in kind.
fn kubernetes(module: &Path, dir: &Path) -> Result<()> {
    let path = module.join("api/openapi-spec/swagger.json");
    let text = fs::read(&path).with_context(|| format!("failed to read {}", path.display()))?;
    let document: Value = serde_json::from_slice(&text).context("failed to parse the Kubernetes OpenAPI document")?;
    let mut definitions =
        document["definitions"].as_object().context("the Kubernetes OpenAPI document has no definitions")?.clone();
    for definition in definitions.values_mut() {
        make_strict(definition);
    }
    for (name, definition) in &definitions {
        for kind in definition["x-kubernetes-group-version-kind"].as_array().into_iter().flatten() {
            let mut needed = BTreeMap::new();
            collect(name, &definitions, &mut needed);
            let schema = json!({"$ref": format!("#/definitions/{name}"), "definitions": needed});
            let text = |key: &str| kind[key].as_str().unwrap_or_default().to_owned();
            write(dir, &text("group"), &text("version"), &text("kind"), &schema)?;
        }
    }
    Ok(())
}

/// Adds the definition `name` and everything it references to `needed`.
fn collect<'a>(name: &'a str, all: &'a Map<String, Value>, needed: &mut BTreeMap<&'a str, &'a Value>) {
    let Some((name, definition)) = all.get_key_value(name) else { return };
    if needed.insert(name, definition).is_none() {
        for reference in references(definition) {
            collect(reference, all, needed);
        }
    }
}

fn references(schema: &Value) -> Vec<&str> {
    match schema {
        Value::Object(map) => {
            let own = map.get("$ref").and_then(Value::as_str).and_then(|path| path.strip_prefix("#/definitions/"));
            own.into_iter().chain(map.values().flat_map(references)).collect()
        }
        Value::Array(list) => list.iter().flat_map(references).collect(),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => Vec::new(),
    }
}

/// Writes the schemas of all CRDs under `definitions`.
fn custom(definitions: &Path, dir: &Path) -> Result<()> {
    let files = files_below(definitions, "yaml")?;
    ensure!(!files.is_empty(), "no definitions in {}", definitions.display());
    for file in files {
        let text = fs::read_to_string(&file).with_context(|| format!("failed to read {}", file.display()))?;
        for object in documents(&text)?.into_iter().filter(|object| object.kind() == "CustomResourceDefinition") {
            let spec = &object.0["spec"];
            for version in spec["versions"].as_array().into_iter().flatten() {
                let mut schema = version["schema"]["openAPIV3Schema"].clone();
                make_strict(&mut schema);
                let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
                for (field, known) in [
                    ("apiVersion", json!({"type": "string"})),
                    ("kind", json!({"type": "string"})),
                    ("metadata", json!({"type": "object"})),
                ] {
                    schema["properties"][field] = known;
                }
                write(dir, &text(&spec["group"]), &text(&version["name"]), &text(&spec["names"]["kind"]), &schema)?;
            }
        }
    }
    Ok(())
}

/// Writes a schema under the file name that kubeconform expects. The name consists of the kind, the API group up to its
/// first dot, and the version.
fn write(dir: &Path, group: &str, version: &str, kind: &str, schema: &Value) -> Result<()> {
    let group = group.split('.').next().filter(|group| !group.is_empty()).map(|group| format!("{group}-"));
    let name = format!("{}-{}{version}.json", kind.to_lowercase(), group.unwrap_or_default());
    let text = serde_json::to_string(schema).context("failed to write a schema as JSON")?;
    fs::write(dir.join(&name), text).with_context(|| format!("failed to write the schema {name}"))
}

fn make_strict(schema: &mut Value) {
    match schema {
        Value::Object(map) => {
            let is_open = map.contains_key("additionalProperties")
                || map.get("x-kubernetes-preserve-unknown-fields").is_some_and(|open| open == true);
            if map.get("properties").is_some_and(Value::is_object) && !is_open {
                map.insert("additionalProperties".to_owned(), Value::Bool(false));
            }
            let is_either = map.get("x-kubernetes-int-or-string").is_some_and(|either| either == true)
                || map.get("format").is_some_and(|format| format == "int-or-string");
            let description = map.get("description").and_then(Value::as_str).unwrap_or_default();
            if is_either || description.starts_with("Quantity is a fixed-point") {
                map.insert("type".to_owned(), json!(["string", "number"]));
                map.remove("format");
            }
            map.values_mut().for_each(make_strict);
        }
        Value::Array(list) => list.iter_mut().for_each(make_strict),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strict_schema_rejects_unknown_fields() {
        let mut schema = json!({
            "properties": {"port": {"x-kubernetes-int-or-string": true}, "labels": {"additionalProperties": {"type": "string"}}},
        });
        make_strict(&mut schema);
        let expected = json!({
            "additionalProperties": false,
            "properties": {
                "port": {"x-kubernetes-int-or-string": true, "type": ["string", "number"]},
                "labels": {"additionalProperties": {"type": "string"}},
            },
        });
        assert_eq!(schema, expected);
    }

    #[test]
    fn schema_includes_its_references() {
        let all = json!({
            "a": {"properties": {"b": {"$ref": "#/definitions/b"}}},
            "b": {"items": [{"$ref": "#/definitions/a"}]},
            "c": {},
        });
        let mut needed = BTreeMap::new();
        collect("a", all.as_object().unwrap(), &mut needed);
        assert_eq!(needed.into_keys().collect::<Vec<_>>(), ["a", "b"]);
    }
}
