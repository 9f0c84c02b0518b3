//! Metrics for gated corpora.

use std::{collections::BTreeMap, fmt};

use scheduling::State;

use super::{MetricWriter, limit_names};
use crate::{node::Node, verdicts::gated_corpora};

/// Writes the health of each gate. Leader only.
pub(super) fn encode(node: &Node, state: &State, out: &mut MetricWriter<'_>) -> fmt::Result {
    let mut samples: BTreeMap<_, u64> = BTreeMap::new();
    for (index, (id, corpus)) in gated_corpora(state).enumerate() {
        let sample = samples.entry(limit_names(index, &corpus.key.tenant, &corpus.key.name)).or_default();
        *sample |= u64::from(!node.verdicts.gates.problems(state, id).is_empty());
    }
    let series: Vec<_> = samples
        .iter()
        .map(|((tenant, corpus), it)| ([("tenant", tenant.as_str()), ("corpus", corpus.as_str())], *it))
        .collect();
    out.family("gate_holding", "1 if a problem keeps the files of a gated corpus pending, otherwise 0", &series)
}
