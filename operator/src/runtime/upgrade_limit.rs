//! Limits how many worker pools and datasets restart at once after an operator upgrade.
//!
//! Annotations on each Deployment or StatefulSet record the inputs of its pod template. The inputs come from the
//! resource and its dependencies (Orchestrator, datasets). If the template changes while these inputs stay the same, an
//! operator upgrade caused the change.
//!
//! Each such update takes one of a fixed number of slots, and loses the slot after a timeout. The Orchestrator
//! controller has its own, stricter limiter, whose slots never expire.

use std::{collections::BTreeMap, sync::Mutex, time::Duration};

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::PodTemplateSpec};
use kube::ResourceExt as _;
use tokio::time::Instant;
use types::Lock as _;

use super::pods::{self, RESTART};

/// Annotation with a digest of the resource's own settings that affect the pod template. Used to tell whether a user or
/// an operator upgrade changed the template.
pub(crate) const REQUESTED: &str = "dragnet.dev/requested";
/// Annotation on a Deployment or StatefulSet that records the owning resource's generation at the last apply.
pub(crate) const GENERATION: &str = "dragnet.dev/generation";
/// Annotation with a digest of the pod template. On an orchestrator pod, it identifies the template from which the pod
/// was created.
pub(crate) const TEMPLATE: &str = "dragnet.dev/template";
/// Annotation with a digest of the pod template inputs that come from other resources (the dependencies).
const DEPENDENCY_INPUTS: &str = "dragnet.dev/surroundings";
/// Annotation with a digest of the names and generations of the resources that the pod template depends on.
const DEPENDENCY_GENERATIONS: &str = "dragnet.dev/surrounded-by";

/// Maximum time for which one rolling update can keep other updates waiting.
const SLOT_TIMEOUT: Duration = Duration::from_secs(600);

pub(crate) type Annotations = BTreeMap<String, String>;
type Key = (String, String);

/// Returns the annotations for a Deployment or StatefulSet. `requested` holds all template inputs that a user can
/// change.
pub(crate) fn annotations(
    template: &PodTemplateSpec,
    requested: &serde_json::Value,
    generation: Option<i64>,
) -> Annotations {
    let mut annotations = BTreeMap::from([
        (REQUESTED.to_owned(), pods::digest_of(&pods::canonical_json(requested))),
        (TEMPLATE.to_owned(), pods::digest(template)),
        (GENERATION.to_owned(), generation.unwrap_or(0).to_string()),
    ]);
    annotations.extend(restart_annotation(template));
    annotations
}

/// Returns the template's restart annotation, if any.
pub(crate) fn restart_annotation(template: &PodTemplateSpec) -> Option<(String, String)> {
    let value = template.metadata.as_ref()?.annotations.as_ref()?.get(RESTART)?;
    Some((RESTART.to_owned(), value.clone()))
}

/// Adds annotations that later reveal whether a dependency, such as a dataset, changed the pod template. `inputs` holds
/// the values that the template takes from the dependencies.
pub(crate) fn add_dependencies(
    annotations: &mut Annotations,
    inputs: &serde_json::Value,
    generations: &BTreeMap<String, i64>,
) {
    let generations: Vec<_> =
        generations.iter().map(|(resource, generation)| format!("{resource}:{generation}")).collect();
    annotations.insert(DEPENDENCY_INPUTS.to_owned(), pods::digest_of(&pods::canonical_json(inputs)));
    annotations.insert(DEPENDENCY_GENERATIONS.to_owned(), pods::digest_of(&generations.join(" ")));
}

/// Tracks the workloads that are being updated because of an operator upgrade.
#[derive(Debug)]
pub(crate) struct UpgradeLimiter {
    started_at: Instant,
    /// Start time of each update.
    updating: Mutex<BTreeMap<Key, Duration>>,
}

impl Default for UpgradeLimiter {
    fn default() -> Self {
        Self { started_at: Instant::now(), updating: Mutex::default() }
    }
}

impl UpgradeLimiter {
    /// Returns whether the workload `key` must wait to upgrade because `limit` upgrades are already running.
    ///
    /// Set `settled` if all of its pods are ready and use the existing template, so that a finished upgrade stops
    /// counting.
    pub(crate) fn must_wait(
        &self,
        key: &Key,
        (existing, wanted): (&Annotations, &Annotations),
        settled: bool,
        limit: usize,
    ) -> bool {
        self.must_wait_at(self.started_at.elapsed(), key, (existing, wanted), settled, limit)
    }

    fn must_wait_at(
        &self,
        now: Duration,
        key: &Key,
        (existing, wanted): (&Annotations, &Annotations),
        settled: bool,
        limit: usize,
    ) -> bool {
        let same = |annotation: &str| existing.get(annotation) == wanted.get(annotation);
        let mut updating = self.updating.locked();
        updating.retain(|other, since| {
            (other != key || !settled || !same(TEMPLATE)) && now.saturating_sub(*since) < SLOT_TIMEOUT
        });
        let spec_changed = (!same(REQUESTED) && !same(GENERATION)) || !same(RESTART);
        // An older operator did not write these annotations, so their absence does not mean a change.
        let dependency_changed =
            existing.contains_key(DEPENDENCY_GENERATIONS) && !same(DEPENDENCY_INPUTS) && !same(DEPENDENCY_GENERATIONS);
        if same(TEMPLATE) || spec_changed || dependency_changed || updating.contains_key(key) {
            return false;
        }
        if updating.len() < limit {
            updating.insert(key.clone(), now);
            return false;
        }
        true
    }
}

/// Returns whether both sets of annotations have the same template digest.
pub(crate) fn is_same_template(existing: &Annotations, wanted: &Annotations) -> bool {
    existing.get(TEMPLATE) == wanted.get(TEMPLATE)
}

/// Keeps a workload's pods from being replaced. Overwrites the desired pod template and the related annotations with
/// their existing values.
pub(crate) fn keep_template(
    (template, annotations): (&mut PodTemplateSpec, &mut Annotations),
    (existing, existing_annotations): (&PodTemplateSpec, &Annotations),
) {
    template.clone_from(existing);
    // Applying the cached value of kubectl's annotation could undo a newer `kubectl rollout restart`.
    if let Some(copied) = template.metadata.as_mut().and_then(|metadata| metadata.annotations.as_mut()) {
        copied.remove(pods::KUBECTL_RESTARTED_AT);
    }
    for key in [TEMPLATE, REQUESTED, GENERATION, RESTART, DEPENDENCY_INPUTS, DEPENDENCY_GENERATIONS] {
        match existing_annotations.get(key) {
            Some(value) => annotations.insert(key.to_owned(), value.clone()),
            None => annotations.remove(key),
        };
    }
}

/// Like [`keep_template`], for a StatefulSet.
pub(crate) fn keep_pods(existing: &StatefulSet, wanted: &mut StatefulSet) {
    if let (Some(spec), Some(annotations), Some(old)) =
        (wanted.spec.as_mut(), wanted.metadata.annotations.as_mut(), existing.spec.as_ref())
    {
        keep_template((&mut spec.template, annotations), (&old.template, existing.annotations()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn annotations_with(template: &str, requested: &str, generation: &str) -> Annotations {
        let all = [(TEMPLATE, template), (REQUESTED, requested), (GENERATION, generation)];
        all.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    fn key(name: &str) -> Key {
        ("n".to_owned(), name.to_owned())
    }

    #[test]
    fn operator_upgrade_updates_one_pool_at_a_time() {
        let (limiter, old, new) =
            (UpgradeLimiter::default(), annotations_with("1", "r", "1"), annotations_with("2", "r", "1"));
        let waits = |name: &str, existing: &Annotations, settled| {
            limiter.must_wait_at(Duration::ZERO, &key(name), (existing, &new), settled, 1)
        };
        assert!(!waits("a", &old, true));
        assert!(waits("b", &old, true));
        assert!(!waits("a", &new, false), "a running update continues");
        assert!(waits("b", &old, true), "a has not finished");
        assert!(!waits("a", &new, true));
        assert!(!waits("b", &old, true), "a has finished");
    }

    #[test]
    fn spec_change_is_not_limited() {
        let (limiter, old) = (UpgradeLimiter::default(), annotations_with("1", "r", "1"));
        let waits = |name: &str, wanted: &Annotations| {
            limiter.must_wait_at(Duration::ZERO, &key(name), (&old, wanted), true, 1)
        };
        assert!(!waits("a", &annotations_with("2", "r", "1")));
        assert!(!waits("b", &annotations_with("2", "other", "2")));
        assert!(waits("c", &annotations_with("2", "r", "2")), "an unrelated spec change does not bypass the limit");
        let mut restarted = annotations_with("2", "r", "1");
        restarted.insert(RESTART.to_owned(), "now".to_owned());
        assert!(!waits("c", &restarted));
    }

    #[test]
    fn dependency_change_is_not_limited() {
        let (limiter, inputs) = (UpgradeLimiter::default(), |text: &str| serde_json::json!([text]));
        let with_dependency = |template: &str, text: &str, generation: i64| {
            let mut built = annotations_with(template, "r", "1");
            add_dependencies(
                &mut built,
                &inputs(text),
                &BTreeMap::from([("Orchestrator main".to_owned(), generation)]),
            );
            built
        };
        let old = with_dependency("1", "these keys", 1);
        let waits = |name: &str, existing: &Annotations, wanted: &Annotations| {
            limiter.must_wait_at(Duration::ZERO, &key(name), (existing, wanted), true, 1)
        };
        assert!(!waits("a", &old, &with_dependency("2", "these keys", 1)), "the first upgrade gets the slot");
        assert!(
            waits("b", &old, &with_dependency("2", "these keys", 2)),
            "an unrelated field of the dependency changed"
        );
        assert!(
            waits("b", &old, &with_dependency("2", "other keys", 1)),
            "a newer operator computes a different digest"
        );
        assert!(!waits("b", &old, &with_dependency("2", "other keys", 2)), "a user changed the dependency");
        assert!(
            waits("c", &annotations_with("1", "r", "1"), &with_dependency("2", "these keys", 1)),
            "an older operator wrote no dependency annotations"
        );
    }

    #[test]
    fn inputs_are_hashed_with_sorted_keys() {
        let inputs = serde_json::json!([{ "b": { "d": 1, "c": 2 }, "a": 3 }]);
        let mut built = annotations(&PodTemplateSpec::default(), &inputs, None);
        add_dependencies(&mut built, &inputs, &BTreeMap::new());
        let expected = pods::digest_of(r#"[{"a":3,"b":{"c":2,"d":1}}]"#);
        assert_eq!([&built[REQUESTED], &built[DEPENDENCY_INPUTS]], [&expected; 2]);
    }

    #[test]
    fn kept_template_keeps_its_annotations() {
        let mut wanted = annotations_with("2", "r", "1");
        add_dependencies(&mut wanted, &serde_json::json!("x"), &BTreeMap::new());
        let existing = annotations_with("1", "r", "1");
        keep_template((&mut PodTemplateSpec::default(), &mut wanted), (&PodTemplateSpec::default(), &existing));
        assert_eq!(wanted, existing);
    }

    #[test]
    fn kept_template_leaves_the_restart_annotation_to_kubectl() {
        let ours = pods::with_annotation(PodTemplateSpec::default(), pods::RESTARTED_AT, "earlier");
        let existing = pods::with_annotation(ours.clone(), pods::KUBECTL_RESTARTED_AT, "now");
        let mut kept = PodTemplateSpec::default();
        keep_template((&mut kept, &mut Annotations::new()), (&existing, &Annotations::new()));
        assert_eq!(kept, ours);
    }

    #[test]
    fn stuck_update_releases_its_slot_after_a_timeout() {
        let (limiter, old, new) =
            (UpgradeLimiter::default(), annotations_with("1", "r", "1"), annotations_with("2", "r", "1"));
        let waits = |now, name: &str| limiter.must_wait_at(now, &key(name), (&old, &new), false, 1);
        assert!(!waits(Duration::ZERO, "a"));
        assert!(waits(SLOT_TIMEOUT / 2, "b"));
        assert!(!waits(SLOT_TIMEOUT, "b"));
    }
}
