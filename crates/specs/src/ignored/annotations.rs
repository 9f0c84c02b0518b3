//! Finds the annotations under `dragnet.dev/` that the operator does not read.

use serde_json::Value;

use super::keys;

const PREFIX: &str = "dragnet.dev/";

/// Returns the annotations that users can set on a kind, without their prefix.
fn supported(kind: &str) -> &'static [&'static str] {
    match kind {
        "Orchestrator" => &["backup", "recover-from", "restart"],
        "ScanWorker" | "BatchDataset" | "Site" => &["restart"],
        "YaraRuleset" => &["answers-since"],
        "AlertDestination" => &["replay", "test"],
        "Credential" => &["rotate"],
        _other => &[],
    }
}

pub(super) fn check(kind: &str, object: &Value) -> Vec<String> {
    let supported = supported(kind);
    let remedy = match supported {
        [] => format!("the kind {kind} has no annotations; remove it"),
        names => format!("the kind {kind} has only {PREFIX}{}", names.join(&format!(", {PREFIX}"))),
    };
    let names = keys(&object["metadata"]["annotations"]).filter_map(|key| key.strip_prefix(PREFIX));
    let unknown = names.filter(|name| !supported.contains(name));
    unknown.map(|name| format!("the annotation {PREFIX}{} is ignored: {remedy}", name.escape_debug())).collect()
}
