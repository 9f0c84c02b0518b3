//! The metric for datasets that have lost keys.

use std::{collections::BTreeMap, fmt};

use scheduling::State;

use super::{MetricWriter, limit_names};
use crate::node::Node;

/// Writes whether each corpus with datasets waits for the confirmation of a key loss. Leader only.
pub(super) fn encode(node: &Node, state: &State, out: &mut MetricWriter<'_>) -> fmt::Result {
    let mut samples: BTreeMap<_, u64> = BTreeMap::new();
    let corpora = state.corpora().map(|(_, corpus)| corpus).filter(|corpus| !corpus.spec.datasets.is_empty());
    for (index, corpus) in corpora.enumerate() {
        let served = node.dataset_warnings.served(&corpus.key.tenant, &corpus.spec.datasets);
        let sample = samples.entry(limit_names(index, &corpus.key.tenant, &corpus.key.name)).or_default();
        *sample |= u64::from(served.datasets.iter().any(|dataset| dataset.key_loss.is_some()));
    }
    let series: Vec<_> = samples
        .iter()
        .map(|((tenant, corpus), sample)| ([("tenant", tenant.as_str()), ("corpus", corpus.as_str())], *sample))
        .collect();
    let help = "1 if a dataset of the corpus has lost over half of its keys and awaits confirmation, otherwise 0";
    out.family("dataset_key_loss", help, &series)
}
