//! Reports the input that a resource ignores, as [`specs::ignored`] finds it.
//!
//! Parsing a resource drops its unknown keys, so the warnings are computed before that. They travel with the cached
//! resource in an annotation that exists only in memory.

use crd::reason;
use kube::{Resource, ResourceExt as _, api::ObjectMeta};
use serde_json::json;
use specs::ignored::Warning;

use super::{conditions::ConditionUpdate, health};

/// Key of the annotation. The API server rejects keys with spaces, so no stored object has it.
const ANNOTATION: &str = "ignored input";

/// Attaches `warnings` to a parsed resource.
pub(super) fn attach(meta: &mut ObjectMeta, warnings: &[Warning]) {
    if !warnings.is_empty() {
        meta.annotations.get_or_insert_default().insert(ANNOTATION.to_owned(), json!(warnings).to_string());
    }
}

/// Returns the `status.warnings` of a watched resource, and adds its mistakes to `updates`.
pub(crate) fn report<K: Resource>(resource: &K, updates: &mut Vec<ConditionUpdate>) -> Vec<String> {
    let attached = resource.annotations().get(ANNOTATION);
    let warnings: Option<Vec<Warning>> = attached.and_then(|text| serde_json::from_str(text).ok());
    report_all(&warnings.unwrap_or_default(), updates)
}

/// Returns the messages of `warnings`, and adds the mistakes among them to `updates`.
pub(crate) fn report_all(warnings: &[Warning], updates: &mut Vec<ConditionUpdate>) -> Vec<String> {
    for mistake in warnings.iter().filter(|warning| warning.is_mistake) {
        updates.extend(health::note(reason::IGNORED_INPUT, mistake.message.clone()));
    }
    warnings.iter().map(|warning| warning.message.clone()).collect()
}

#[cfg(test)]
mod tests {
    use crd::{ConditionType::Ready, ScanWorker, revision};
    use serde_json::Value;

    use super::*;
    use crate::runtime::Watched;

    #[test]
    fn mistake_shows_in_the_reason_and_does_not_degrade() {
        let reported = |variable: Value| {
            let object = json!({
                "apiVersion": "dragnet.dev/v1alpha1", "kind": "ScanWorker", "metadata": { "name": "x" },
                "spec": { "pods": { "env": [variable] } },
            });
            let watched: Watched<ScanWorker> = serde_json::from_value(revision::mark(object)).unwrap();
            let mut updates = vec![ConditionUpdate::yes(Ready, reason::AS_EXPECTED, "")];
            let warnings = report(&watched.0.unwrap(), &mut updates);
            (warnings.len(), updates)
        };
        let (count, updates) = reported(json!({ "name": "A", "vaule": "x" }));
        assert_eq!((count, health::summary(&updates).as_str()), (1, "Ready+IgnoredInput Degraded-AsExpected"));
        for (name, expected) in [("POD_NAME", 1), ("A", 0)] {
            let (count, updates) = reported(json!({ "name": name, "value": "x" }));
            assert_eq!((count, updates.len()), (expected, 1));
        }
    }
}
