//! Checks that `specs` warns about every variable, volume and mount that the pods in the golden files already have.

use serde_json::{Value, json};

/// The golden file, the kind, and the paths of its pod settings and of its storage location.
const PROGRAMS: [(&str, &str, &str, &str); 5] = [
    ("orchestrator", "Orchestrator", "spec.pods", "spec.storage"),
    ("web", "Orchestrator", "spec.web.pods", "spec.web.uploads"),
    ("scan-worker", "ScanWorker", "spec.pods", "spec.storage"),
    ("batch-dataset", "BatchDataset", "spec.pods", "spec.versions"),
    ("site", "Site", "spec.router.pods", "spec.storage"),
];

/// Returns the items of all lists named `list` that are nested in `value`.
fn items<'a>(value: &'a Value, list: &str) -> Vec<&'a Value> {
    let mut found: Vec<&Value> = value[list].as_array().into_iter().flatten().collect();
    let fields = value.as_object().into_iter().flat_map(|fields| fields.values());
    for child in fields.chain(value.as_array().into_iter().flatten()) {
        found.extend(items(child, list));
    }
    found
}

fn set(object: &mut Value, path: &str, value: Value) {
    *path.split('.').fold(object, |parent, key| &mut parent[key]) = value;
}

#[test]
fn every_entry_that_the_operator_replaces_gets_a_warning() {
    let storage = json!({ "endpoint": "x", "region": "x", "allowHttp": true, "credentialsSecret": { "name": "x" } });
    for (file, kind, pods_path, storage_path) in PROGRAMS {
        let text = std::fs::read_to_string(testkit::package_path(format!("testdata/{file}.json"))).unwrap();
        let golden: Value = serde_json::from_str(&text).unwrap();
        for (list, cause) in
            [("env", "sets this variable"), ("volumes", "takes precedence"), ("volumeMounts", "takes precedence")]
        {
            let entries = items(&golden, list);
            assert!(!entries.is_empty(), "{file} has no {list}");
            for entry in entries {
                let mut object = json!({ "kind": kind });
                set(&mut object, storage_path, storage.clone());
                set(&mut object, &format!("{pods_path}.{list}"), json!([entry]));
                let warnings = specs::ignored::warnings(&object);
                assert!(warnings.iter().any(|warning| warning.message.contains(cause)), "{file}: {entry}");
            }
        }
    }
}
