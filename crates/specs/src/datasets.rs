//! Finds the ScanWorkers that would scan a Corpus without one of its datasets.
//!
//! Unlike [`check`](crate::check), this compares several resources, so its results are warnings.

use std::collections::BTreeMap;

use crd::{CorpusSpec, ScanWorkerSpec};
use serde_json::Value;

use crate::parse;

/// Maximum number of ScanWorkers that one warning names.
const MAX_NAMED_POOLS: usize = 5;

/// A ScanWorker's name and spec.
pub type Pool<'a> = (&'a str, &'a ScanWorkerSpec);

/// Returns a warning that names the lines to add to ScanWorkers, or `None` if none of them needs one.
///
/// `clusters` has the ScanWorkers of each cluster that may hold the corpus: its Orchestrator, or the cells of its Site.
/// There is a warning only if every cluster with ScanWorkers is affected, or if `is_observed`, which means that the
/// corpus's cluster reports scans without a dataset.
pub fn warning(datasets: &[String], clusters: &[Vec<Pool<'_>>], is_observed: bool) -> Option<String> {
    let mut lines = Vec::new();
    for pools in clusters.iter().filter(|pools| !pools.is_empty()) {
        let exposed = exposed_pools(datasets, pools, is_observed);
        if exposed.is_empty() && !is_observed {
            return None;
        }
        for (name, spec) in exposed {
            let missing = datasets.iter().filter(|dataset| !spec.datasets.contains(dataset));
            let wanted: Vec<_> = spec.datasets.iter().chain(missing).map(String::as_str).collect();
            lines.push(format!("`datasets: [{}]` in the spec of ScanWorker {name}", wanted.join(", ")));
        }
    }
    if lines.len() > MAX_NAMED_POOLS {
        let others = lines.split_off(MAX_NAMED_POOLS).len();
        lines.push(format!("likewise for {others} more"));
    }
    if lines.is_empty() {
        return None;
    }
    Some(format!(
        "spec.datasets: workers that lack a dataset scan this corpus without it, so findings may be false; set {}",
        lines.join(", and ")
    ))
}

/// Returns the pools of one cluster that lack a dataset and can get the corpus's scans.
///
/// The leader gives all scans to workers that have every dataset, as long as one of them is connected.
fn exposed_pools<'a>(datasets: &[String], pools: &[Pool<'a>], is_observed: bool) -> Vec<Pool<'a>> {
    let has_all = |(_, spec): &Pool<'a>| datasets.iter().all(|dataset| spec.datasets.contains(dataset));
    let (complete, mut lacking): (Vec<Pool<'a>>, Vec<Pool<'a>>) = pools.iter().copied().partition(has_all);
    if !is_observed && complete.iter().any(|(_, spec)| min_replicas(spec) > 0) {
        return Vec::new();
    }
    if !complete.is_empty() {
        lacking.retain(|(_, spec)| spec.replicas > 0 || spec.autoscaling.is_some());
    }
    lacking
}

fn min_replicas(spec: &ScanWorkerSpec) -> i32 {
    spec.autoscaling.as_ref().map_or(spec.replicas, |autoscaling| autoscaling.min_replicas)
}

/// Returns the [`warning`] for a Corpus among the manifests `all`. Returns `None` for other objects.
pub fn manifest_warning(object: &Value, all: &[&Value]) -> Option<String> {
    if !is_kind(object, "Corpus") {
        return None;
    }
    let corpus: CorpusSpec = parse(&object["spec"])?;
    let site_namespace = corpus.site_ref.as_ref().and_then(|site| site.namespace.as_deref());
    let namespace = site_namespace.or(object["metadata"]["namespace"].as_str());
    let mut pools = Vec::new();
    for other in all {
        if is_kind(other, "ScanWorker") && other["metadata"]["namespace"].as_str() == namespace {
            let spec: ScanWorkerSpec = parse(&other["spec"])?;
            pools.push((other["metadata"]["name"].as_str()?, spec));
        }
    }
    // A resource without a reference uses the only Orchestrator, which is the one that the others name.
    let wanted = corpus.orchestrator_ref.as_ref().map(|reference| reference.name.as_str());
    let mut clusters: BTreeMap<Option<&str>, Vec<Pool<'_>>> = BTreeMap::new();
    for (name, spec) in &pools {
        let own = spec.orchestrator_ref.as_ref().map(|reference| reference.name.as_str());
        if wanted.is_none() || own.is_none() || own == wanted {
            let cell = if corpus.site_ref.is_some() { own } else { None };
            clusters.entry(cell).or_default().push((*name, spec));
        }
    }
    warning(&corpus.dataset_names(), &Vec::from_iter(clusters.into_values()), false)
}

fn is_kind(object: &Value, kind: &str) -> bool {
    object["kind"] == kind && object["apiVersion"].as_str().is_some_and(|version| version.starts_with("dragnet.dev/"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn object(kind: &str, name: &str, spec: &Value) -> Value {
        json!({ "apiVersion": "dragnet.dev/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec })
    }

    /// Returns the remedy for a Corpus with the dataset `known`, beside the ScanWorkers `a` and `b`.
    fn remedy(mut corpus: Value, pools: &[Value]) -> Option<String> {
        corpus["url"] = json!("s3://samples");
        corpus["datasets"] = json!(["known:good"]);
        let pools: Vec<_> = pools.iter().zip(["a", "b"]).map(|(spec, name)| object("ScanWorker", name, spec)).collect();
        let warning = manifest_warning(&object("Corpus", "files", &corpus), &Vec::from_iter(&pools))?;
        Some(warning.split_once("; set ").unwrap().1.to_owned())
    }

    #[test]
    fn pool_that_can_scan_without_the_dataset_is_named_with_its_line() {
        let (with, without) = (json!({ "datasets": ["known"] }), json!({}));
        let idle = json!({ "datasets": ["known"], "autoscaling": { "maxReplicas": 2 } });
        let line_of_a = Some("`datasets: [known]` in the spec of ScanWorker a");
        for (case, pools, expected) in [
            ("no pool", vec![], None),
            ("has it", vec![with.clone()], None),
            ("lacks it", vec![without.clone()], line_of_a),
            ("lacks it at 0 replicas", vec![json!({ "replicas": 0 })], line_of_a),
            ("another always takes the scans", vec![without.clone(), with], None),
            ("the other scales to 0", vec![without, idle.clone()], line_of_a),
            ("stopped beside one that scales", vec![json!({ "replicas": 0 }), idle], None),
            (
                "has another",
                vec![json!({ "datasets": ["other"] })],
                Some("`datasets: [other, known]` in the spec of ScanWorker a"),
            ),
        ] {
            assert_eq!(remedy(json!({}), &pools).as_deref(), expected, "{case}");
        }
    }

    #[test]
    fn only_the_pools_of_the_corpus_s_cluster_count() {
        let pools = [
            json!({ "orchestratorRef": { "name": "one" }, "datasets": ["known"] }),
            json!({ "orchestratorRef": { "name": "two" } }),
        ];
        let of = |name: &str| remedy(json!({ "orchestratorRef": { "name": name } }), &pools);
        assert_eq!((of("one"), of("two").unwrap().ends_with("ScanWorker b")), (None, true));
        assert_eq!(remedy(json!({ "siteRef": { "name": "main" } }), &pools), None, "the tenant's cell is unknown");
    }

    #[test]
    fn observed_scans_name_the_pool_that_stands_in_for_a_failed_one() {
        let specs = [json!({ "datasets": ["known"] }), json!({})].map(|spec| parse::<ScanWorkerSpec>(&spec).unwrap());
        let (datasets, clusters) = (["known".to_owned()], [vec![("a", &specs[0]), ("b", &specs[1])]]);
        assert_eq!(warning(&datasets, &clusters, false), None);
        assert!(warning(&datasets, &clusters, true).unwrap().ends_with("ScanWorker b"));
    }
}
