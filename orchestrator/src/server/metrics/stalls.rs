//! The metric for stalled work.

use std::{collections::BTreeMap, fmt};

use scheduling::State;

use super::{MetricWriter, limit_names};
use crate::node::Node;

/// Writes the age of each corpus's oldest stall. Leader only.
pub(super) fn encode(node: &Node, state: &State, out: &mut MetricWriter<'_>) -> fmt::Result {
    let now = node.replica.view.time();
    let mut samples: BTreeMap<_, u64> = BTreeMap::new();
    for (index, (id, corpus)) in state.corpora().enumerate() {
        let seconds = samples.entry(limit_names(index, &corpus.key.tenant, &corpus.key.name)).or_default();
        for stall in node.metrics.sessions.stalls.of(id) {
            *seconds = (*seconds).max(now.0.saturating_sub(stall.since.0) / 1_000);
        }
    }
    let series: Vec<_> = samples
        .iter()
        .map(|((tenant, corpus), seconds)| ([("tenant", tenant.as_str()), ("corpus", corpus.as_str())], *seconds))
        .collect();
    out.family(
        "stalled_seconds",
        "Time for which a corpus's stalled work has not advanced, or 0 if it has none",
        &series,
    )
}
