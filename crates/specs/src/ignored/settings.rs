//! Finds the fields that have no effect because of another field.

use serde_json::Value;

use super::{at, is_set, items, keys};

/// Annotations with which the operator keeps GitOps tools from pruning PVCs and pods.
const PRUNING_ANNOTATIONS: [&str; 3] =
    ["argocd.argoproj.io/compare-options", "argocd.argoproj.io/sync-options", "kustomize.toolkit.fluxcd.io/prune"];

pub(super) fn check(kind: &str, object: &Value) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut ignore_if = |is_ignored: bool, field: &str, cause: &str| {
        if is_ignored && is_set(object, field) {
            warnings.push(format!("{field} is ignored: {cause}"));
        }
    };
    let lacks = |field: &str| !is_set(object, field);
    ignore_if(lacks("spec.web.oidc"), "spec.web.proxy", "it applies only to spec.web.oidc, which is not set");

    // A resource that is recreated over retained volumes keeps them, whatever their class.
    if let Some(class) = at(object, "status.volumeClass").as_str() {
        let field = "spec.volume.storageClassName";
        let cause = format!("the existing volumes have the class {class:?}, and only new volumes get another");
        ignore_if(at(object, field) != class, field, &cause);
    }
    match kind {
        "Site" => {
            let has_spare = items(object, "spec.cells").iter().any(|cell| cell["spare"] == true);
            for field in ["spec.isolateAboveFiles", "spec.isolateAfter"] {
                ignore_if(!has_spare, field, "no entry of spec.cells has spare: true");
            }
        }
        "BatchDataset" => {
            let inherits =
                |location: &str| is_set(object, location) && keys(at(object, location)).all(|key| key == "url");
            let is_unused = !inherits("spec.versions") && !inherits("spec.source.storage");
            ignore_if(is_unused, "spec.storageFrom", "it applies only to a location that sets nothing but url");
        }
        "Corpus" => {
            let is_disabled = at(object, "spec.archives.enabled").as_bool() == Some(false);
            ignore_if(is_disabled, "spec.archives.maxContainerSize", "spec.archives.enabled is false");
            ignore_if(is_disabled, "spec.archives.scanLargeFiles", "spec.archives.enabled is false");
        }
        _other => {}
    }
    if kind != "Credential" {
        let field = "spec.commonMetadata.annotations";
        for key in keys(at(object, field)).filter(|key| PRUNING_ANNOTATIONS.contains(key)) {
            warnings.push(format!("{field}: {key} is ignored on pods and PVCs, where Dragnet manages it"));
        }
    }
    warnings
}
