//! Generates the CRDs from the Rust types.

use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube_core::CustomResourceExt;

use crate::{
    AlertDestination, BatchDataset, Corpus, Credential, KINDS, Kind, Orchestrator, ScanWorker, Site, SuppressionList,
    YaraRuleset, columns, revision,
};

/// Returns all CRDs, in the order of [`KINDS`].
pub fn crds() -> Vec<CustomResourceDefinition> {
    KINDS.into_iter().map(definition).collect()
}

/// Serializes `crd` as it is stored in `crds/`.
///
/// This does not fail in practice, because YAML can represent every CRD.
pub fn yaml(crd: &CustomResourceDefinition) -> Result<String, yaml_serde::Error> {
    let text = yaml_serde::to_string(&with_sorted_defaults(crd))?;
    Ok(format!("# Generated from crates/crd by `cargo xtask fix`; not to be edited.\n{text}"))
}

/// Sorts the keys of default values. All other objects in a CRD are structs or sorted maps.
fn with_sorted_defaults(crd: &CustomResourceDefinition) -> CustomResourceDefinition {
    let mut json = serde_json::to_value(crd).expect("a CRD always serializes to JSON");
    json.sort_all_objects();
    serde_json::from_value(json).expect("a CRD deserializes from its own JSON")
}

fn definition(kind: Kind) -> CustomResourceDefinition {
    let mut crd = match kind {
        Kind::Orchestrator => Orchestrator::crd(),
        Kind::ScanWorker => ScanWorker::crd(),
        Kind::BatchDataset => BatchDataset::crd(),
        Kind::Site => Site::crd(),
        Kind::Corpus => Corpus::crd(),
        Kind::YaraRuleset => YaraRuleset::crd(),
        Kind::AlertDestination => AlertDestination::crd(),
        Kind::Credential => Credential::crd(),
        Kind::SuppressionList => SuppressionList::crd(),
    };
    for version in &mut crd.spec.versions {
        version.additional_printer_columns = Some(columns(kind).iter().map(Into::into).collect());
        let mut schema = serde_json::to_value(&version.schema).expect("a schema always serializes to JSON");
        revision::add_defaults(&mut schema["openAPIV3Schema"]["properties"]["status"]);
        version.schema = serde_json::from_value(schema).expect("the defaults keep the schema valid");
    }
    crd
}
