//! Labels and annotations that users add to the objects that the operator creates.

use std::collections::BTreeMap;

use kube_derive::KubeSchema;
use schemars::{Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Keys that selectors, the operator or Kubernetes' controllers rely on.
const RESERVED_KEYS: [&str; 10] = [
    "app.kubernetes.io/name",
    "app.kubernetes.io/component",
    "app.kubernetes.io/instance",
    "app.kubernetes.io/managed-by",
    "app.kubernetes.io/part-of",
    "kubectl.kubernetes.io/restartedAt",
    "controller-revision-hash",
    "controller-uid",
    "job-name",
    "pod-template-hash",
];
/// Prefixes under which every key is reserved.
const RESERVED_PREFIXES: [&str; 5] = [
    "dragnet.dev/",
    "apps.kubernetes.io/",
    "batch.kubernetes.io/",
    "deployment.kubernetes.io/",
    "statefulset.kubernetes.io/",
];

/// Pattern of a label's value, and of a key after its prefix.
const NAME_PATTERN: &str = "[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?";
const MAX_ENTRIES: usize = 32;

/// Labels and annotations for every object that the operator creates for a resource.
#[derive(KubeSchema, Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommonMetadata {
    /// Labels to add, at most 32.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "labels_schema")]
    pub labels: BTreeMap<String, String>,
    /// Annotations to add, at most 32.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    #[schemars(schema_with = "annotations_schema")]
    pub annotations: BTreeMap<String, String>,
}

impl CommonMetadata {
    pub fn is_empty(&self) -> bool {
        self.labels.is_empty() && self.annotations.is_empty()
    }

    /// Returns whether users may not set `key`, as a label or as an annotation.
    pub fn is_reserved(key: &str) -> bool {
        RESERVED_KEYS.contains(&key) || RESERVED_PREFIXES.iter().any(|prefix| key.starts_with(prefix))
    }
}

fn labels_schema(_: &mut SchemaGenerator) -> Schema {
    let mut rules = key_rules();
    rules.push(json!({
        "rule": format!("self.all(key, self[key].matches('^({NAME_PATTERN})?$'))"),
        "message": "a label's value may have letters and digits, with -, _ and . between them; use an annotation for other text",
    }));
    map_schema(63, &rules)
}

fn annotations_schema(_: &mut SchemaGenerator) -> Schema {
    map_schema(4096, &key_rules())
}

fn map_schema(max_value_length: usize, rules: &[Value]) -> Schema {
    json_schema!({
        "type": "object",
        "maxProperties": MAX_ENTRIES,
        "additionalProperties": { "type": "string", "maxLength": max_value_length },
        "x-kubernetes-validations": rules
    })
}

/// Returns the CEL rules that reject malformed and reserved keys.
fn key_rules() -> Vec<Value> {
    let prefix = "[a-z0-9]([-a-z0-9.]{0,251}[a-z0-9])?";
    let reserved = format!("^({})$|^({})", RESERVED_KEYS.join("|"), RESERVED_PREFIXES.join("|")).replace('.', "[.]");
    vec![
        json!({
            "rule": format!("self.all(key, key.matches('^({prefix}/)?{NAME_PATTERN}$'))"),
            "message": "a key must be a name of at most 63 characters with an optional prefix, such as team or example.com/team",
        }),
        json!({
            "rule": format!("self.all(key, !key.matches('{reserved}'))"),
            "message": "remove the reserved keys: those under dragnet.dev/, app.kubernetes.io/name, component, instance, \
                managed-by and part-of, and those that Kubernetes sets on workloads, such as pod-template-hash",
        }),
    ]
}
