//! Reports a Corpus whose files are scanned by workers that lack one of its datasets.

use crd::{ConditionType::Degraded, CorpusSpec, ScanWorker, reason};
use kube::ResourceExt as _;
use protocol::v1;
use specs::datasets::Pool;

use crate::{
    runtime::{Context, conditions::ConditionUpdate, health},
    tenant_watch::{Target, TenantKey},
};

/// Returns the conditions for the ScanWorkers of `tenant` that lack a dataset. `stored` is the cluster's copy.
pub(super) fn conditions(
    spec: &CorpusSpec,
    stored: Option<&v1::Corpus>,
    tenant: &TenantKey,
    ctx: &Context,
) -> Vec<ConditionUpdate> {
    if spec.datasets.is_empty() {
        return Vec::new();
    }
    let (namespace, orchestrators) = orchestrators(tenant, ctx);
    let workers = ctx.workers.in_namespace(namespace);
    let mut clusters: Vec<Vec<Pool<'_>>> = vec![Vec::new(); orchestrators.len()];
    for worker in workers.iter().filter_map(|worker| worker.0.as_ref().ok()) {
        let own = orchestrator_of(worker, namespace, ctx);
        let position = orchestrators.iter().position(|name| Some(name) == own.as_ref());
        if let Some(position) = position.filter(|_| worker.metadata.deletion_timestamp.is_none()) {
            clusters[position].push((worker.metadata.name.as_deref().unwrap_or_default(), &worker.spec));
        }
    }
    let observed = stored.map_or(&[][..], |corpus| corpus.missing_datasets.as_slice());
    report(&spec.dataset_names(), &clusters, observed).into_iter().collect()
}

/// Returns the namespace and the names of the Orchestrators that may hold the tenant.
pub(super) fn orchestrators<'a>(tenant: &'a TenantKey, ctx: &Context) -> (&'a str, Vec<String>) {
    match &tenant.target {
        Target::Orchestrator(name) => (&tenant.namespace, vec![name.clone()]),
        Target::Site(key) => {
            let site = ctx.sites.get(&key.namespace, &key.name);
            let cells = site.iter().filter_map(|site| site.0.as_ref().ok()).flat_map(|site| &site.spec.cells);
            (&key.namespace, cells.map(|cell| cell.name.clone()).collect())
        }
    }
}

pub(super) fn orchestrator_of(worker: &ScanWorker, namespace: &str, ctx: &Context) -> Option<String> {
    let previous = worker.status.as_ref().and_then(|status| status.orchestrator.as_deref());
    let resolved = ctx.orchestrators.resolve_or_previous(namespace, worker.spec.orchestrator_ref.as_ref(), previous);
    resolved.ok().map(|orchestrator| orchestrator.name_any())
}

/// Reports the problem, if there is one. `observed` is the leader's report on its connected workers.
fn report(datasets: &[String], clusters: &[Vec<Pool<'_>>], observed: &[v1::MissingDataset]) -> Option<ConditionUpdate> {
    if let Some(message) = specs::datasets::warning(datasets, clusters, !observed.is_empty()) {
        return Some(ConditionUpdate::yes(Degraded, reason::DATASET_NOT_ON_WORKERS, message));
    }
    let v1::MissingDataset { dataset, workers } = observed.first()?;
    let message = format!(
        "spec.datasets: the running workers ({}) lack dataset {dataset}, so findings may be false; wait until their \
         ScanWorker has replaced them, or see its conditions",
        workers.join(", ")
    );
    Some(health::delay(reason::DATASET_NOT_ON_WORKERS, message))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn warning_lasts_until_a_worker_with_the_dataset_is_connected() {
        let datasets = ["known".to_owned()];
        let observed = [v1::MissingDataset { dataset: "known".to_owned(), workers: vec!["pool-1".to_owned()] }];
        let with = |spec: serde_json::Value, observed: &[v1::MissingDataset]| {
            let spec: crd::ScanWorkerSpec = serde_json::from_value(spec).unwrap();
            report(&datasets, &[vec![("pool", &spec)]], observed).map(|update| update.message)
        };
        let omitted = with(json!({}), &observed).unwrap();
        assert!(omitted.ends_with("set `datasets: [known]` in the spec of ScanWorker pool"), "{omitted}");
        let rolling = with(json!({ "datasets": ["known"] }), &observed).unwrap();
        assert!(rolling.contains("the running workers (pool-1) lack dataset known"), "{rolling}");
        assert_eq!(with(json!({ "datasets": ["known"] }), &[]), None);
    }
}
