//! Pod placement: spreading across hosts and zones, and matching the image's architecture.

use k8s_openapi::{
    api::core::v1::{
        Affinity, NodeSelector, NodeSelectorRequirement, NodeSelectorTerm, PodAffinityTerm, PodAntiAffinity,
        TopologySpreadConstraint, WeightedPodAffinityTerm,
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};

use crd::PodOverrides;

use super::labels::{self, Component};
use crate::config::Settings;

const HOST: &str = "kubernetes.io/hostname";
const ZONE: &str = "topology.kubernetes.io/zone";
const ARCHITECTURE: &str = "kubernetes.io/arch";

/// Returns the operator's CPU architecture as a node label value.
///
/// By default, the pods of a new resource are restricted to this architecture, the only one that the image is known to
/// support. It is saved in the resource's status so that all operator replicas agree. Older resources stay
/// unrestricted, because they may use a multi-arch image and have volumes on nodes of any architecture.
pub(crate) fn own_architecture() -> String {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
    .to_owned()
}

/// Returns the settings for one resource's pods.
///
/// `architecture` is the CPU architecture recorded in the resource's status. It is used only if neither the Helm chart
/// nor the spec sets one.
pub(crate) fn settings_for(settings: &Settings, overrides: &PodOverrides, architecture: Option<&String>) -> Settings {
    let nodes = overrides.affinity.iter().filter_map(|affinity| affinity.node_affinity.as_ref());
    let required = nodes.filter_map(|nodes| nodes.required_during_scheduling_ignored_during_execution.as_ref());
    let terms = required.flat_map(|required| &required.node_selector_terms);
    let is_named = terms.flat_map(|term| term.match_expressions.iter().flatten()).any(|it| it.key == ARCHITECTURE);
    let mut settings = settings.clone();
    if settings.architectures.is_empty() && !is_named {
        settings.architectures.extend(architecture.cloned());
    }
    settings
}

fn sibling_selector(component: Component, instance: &str) -> Option<LabelSelector> {
    Some(LabelSelector { match_labels: Some(labels::selector(component, instance)), ..LabelSelector::default() })
}

/// Returns the resource's topology spread constraints. If it sets none, returns a constraint that prefers to place pods
/// on different nodes.
pub(super) fn spread(overrides: &PodOverrides, component: Component, instance: &str) -> Vec<TopologySpreadConstraint> {
    if overrides.topology_spread_constraints.is_empty() {
        return vec![TopologySpreadConstraint {
            max_skew: 1,
            topology_key: HOST.to_owned(),
            when_unsatisfiable: "ScheduleAnyway".to_owned(),
            label_selector: sibling_selector(component, instance),
            ..TopologySpreadConstraint::default()
        }];
    }
    let mut constraints = overrides.topology_spread_constraints.clone();
    for constraint in &mut constraints {
        constraint.label_selector = constraint.label_selector.take().or_else(|| sibling_selector(component, instance));
    }
    constraints
}

/// Returns an affinity that restricts pods to `architectures`, if any are given. It also prefers different zones,
/// unless the resource sets its own spread constraints.
///
/// A topology spread constraint for zones would make the scheduler skip nodes without a zone label when scoring the
/// spread. In a cluster without zones, that would disable spreading across hosts too.
pub(super) fn affinity(
    overrides: &PodOverrides,
    architectures: &[String],
    component: Component,
    instance: &str,
) -> Option<Affinity> {
    let mut affinity = overrides.affinity.clone().unwrap_or_default();
    // Build pods may share a node. Spreading them costs the scheduler more than it gains.
    let is_spread = component != Component::DatasetBuild && overrides.topology_spread_constraints.is_empty();
    if is_spread && affinity.pod_anti_affinity.is_none() {
        let other_zone = PodAffinityTerm {
            topology_key: ZONE.to_owned(),
            label_selector: sibling_selector(component, instance),
            ..PodAffinityTerm::default()
        };
        affinity.pod_anti_affinity = Some(PodAntiAffinity {
            preferred_during_scheduling_ignored_during_execution: Some(vec![WeightedPodAffinityTerm {
                weight: 100,
                pod_affinity_term: other_zone,
            }]),
            ..PodAntiAffinity::default()
        });
    }
    if !architectures.is_empty() && !overrides.node_selector.contains_key(ARCHITECTURE) {
        let requirement = NodeSelectorRequirement {
            key: ARCHITECTURE.to_owned(),
            operator: "In".to_owned(),
            values: Some(architectures.to_vec()),
        };
        let nodes = affinity.node_affinity.get_or_insert_default();
        match &mut nodes.required_during_scheduling_ignored_during_execution {
            // Node selector terms are ORed, so add the architecture requirement to each of them. Leave empty terms
            // alone, because they match no node.
            Some(required) => {
                let terms = required.node_selector_terms.iter_mut();
                for term in terms.filter(|term| **term != NodeSelectorTerm::default()) {
                    term.match_expressions.get_or_insert_default().push(requirement.clone());
                }
            }
            none => {
                let term = NodeSelectorTerm { match_expressions: Some(vec![requirement]), match_fields: None };
                *none = Some(NodeSelector { node_selector_terms: vec![term] });
            }
        }
    }
    (affinity != Affinity::default()).then_some(affinity)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn affinity_for(overrides: Value, architectures: &[&str]) -> Value {
        let overrides = serde_json::from_value(overrides).unwrap();
        let architectures: Vec<_> = architectures.iter().map(|name| (*name).to_owned()).collect();
        serde_json::to_value(affinity(&overrides, &architectures, Component::Orchestrator, "x")).unwrap()
    }

    #[test]
    fn members_prefer_different_zones_by_default() {
        let zones = "/podAntiAffinity/preferredDuringSchedulingIgnoredDuringExecution/0/podAffinityTerm";
        let other_zone = affinity_for(json!({}), &[]).pointer(zones).cloned().unwrap();
        assert_eq!(other_zone["topologyKey"], ZONE);
        assert_eq!(other_zone["labelSelector"]["matchLabels"][labels::INSTANCE], "x");
        let constraint = json!({ "maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "ScheduleAnyway" });
        assert_eq!(affinity_for(json!({ "topologySpreadConstraints": [constraint] }), &[]), Value::Null);
        let own = json!({ "podAntiAffinity": {} });
        assert_eq!(affinity_for(json!({ "affinity": own }), &[]), own);
    }

    #[test]
    fn status_architecture_is_the_fallback() {
        let effective = |configured: &[&str], overrides: Value, from_status: Option<&str>| {
            let architectures = configured.iter().map(|name| (*name).to_owned()).collect();
            let settings = Settings { architectures, ..Settings::default() };
            let overrides = serde_json::from_value(overrides).unwrap();
            settings_for(&settings, &overrides, from_status.map(str::to_owned).as_ref()).architectures
        };
        let requiring = |key: &str| {
            let terms =
                json!({ "nodeSelectorTerms": [{ "matchExpressions": [{ "key": key, "operator": "Exists" }] }] });
            json!({ "affinity": { "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": terms } } })
        };
        assert_eq!(effective(&[], requiring("disk"), Some("amd64")), ["amd64"]);
        assert_eq!(effective(&["amd64", "arm64"], json!({}), Some("amd64")), ["amd64", "arm64"]);
        assert!(
            effective(&[], requiring(ARCHITECTURE), Some("amd64")).is_empty(),
            "the user's setting takes precedence"
        );
        assert!(effective(&[], json!({}), None).is_empty(), "an existing resource keeps its nodes");
    }

    #[test]
    fn pods_require_the_images_architecture() {
        let terms = "/nodeAffinity/requiredDuringSchedulingIgnoredDuringExecution/nodeSelectorTerms";
        let expected = json!({ "key": ARCHITECTURE, "operator": "In", "values": ["arm64"] });
        assert_eq!(
            affinity_for(json!({}), &["arm64"]).pointer(terms),
            Some(&json!([{ "matchExpressions": [expected] }]))
        );
        let disk = json!({ "key": "disk", "operator": "Exists" });
        let own = json!({ "nodeSelectorTerms": [{ "matchExpressions": [disk] }, {}] });
        let own = json!({ "affinity": { "nodeAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": own } } });
        let both = json!([{ "matchExpressions": [disk, expected] }, {}]);
        assert_eq!(affinity_for(own, &["arm64"]).pointer(terms), Some(&both));
        let chosen = affinity_for(json!({ "nodeSelector": { (ARCHITECTURE): "amd64" } }), &["arm64"]);
        assert_eq!(chosen.pointer(terms), None, "the user's setting takes precedence");
    }
}
