//! Estimates the memory of the responses that grow with the state, before they are built.
//!
//! Each estimate covers the message and its encoding. An empty `tenant` means all tenants.

use std::collections::BTreeMap;

use scheduling::{Corpus, State};
use types::{CorpusId, FindingPolicy};

use super::gate::is_listed;

const CORPUS_BYTES: usize = 4 << 10;
const HUNT_BYTES: usize = 2 << 10;
const RULESET_BYTES: usize = 1 << 10;
const VERSION_BYTES: usize = 512;
const POLICY_ENTRY_BYTES: usize = 1 << 10;
const SEGMENT_BYTES: usize = 256;

pub(super) fn corpora(state: &State, tenant: &str) -> usize {
    let paths = listed_corpora(state, tenant).flat_map(|(_, corpus)| corpus.gaps.paths());
    let path_bytes: usize = paths.map(|path| 2 * (size_of_val(path) + path.key.len() + path.reason.len())).sum();
    let deleted = state.deleted_corpora().filter(|deleted| is_listed(state, tenant, &deleted.corpus().key.tenant));
    (listed_corpora(state, tenant).count() + deleted.count()) * CORPUS_BYTES + path_bytes
}

pub(super) fn hunts(state: &State, tenant: &str) -> usize {
    let coverage = listed_corpora(state, tenant).flat_map(|(id, _)| state.coverage_of(id));
    coverage.map(|(_, coverage)| coverage.hunts().count() * HUNT_BYTES).sum()
}

pub(super) fn rulesets(state: &State, tenant: &str) -> usize {
    let listed = state.rulesets().filter(|(_, ruleset)| is_listed(state, tenant, &ruleset.key.tenant));
    listed.map(|(_, ruleset)| RULESET_BYTES + ruleset.versions.len() * VERSION_BYTES).sum()
}

pub(super) fn policy(policy: &FindingPolicy) -> usize {
    let overrides: usize = policy.overrides.values().map(BTreeMap::len).sum();
    (policy.suppressions.len() + overrides) * POLICY_ENTRY_BYTES
}

/// Returns the size of a list, in a message or from the storage, with one item for each of `count` segments.
pub(super) fn segments(count: usize) -> usize {
    count.saturating_mul(SEGMENT_BYTES)
}

pub(super) fn segment_count(corpus: &Corpus) -> usize {
    usize::try_from(corpus.live().len()).unwrap_or(usize::MAX)
}

fn listed_corpora<'s>(state: &'s State, tenant: &'s str) -> impl Iterator<Item = (CorpusId, &'s Corpus)> {
    state.corpora().filter(move |(_, corpus)| is_listed(state, tenant, &corpus.key.tenant))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::fixtures::state_with;

    #[test]
    fn estimates_count_only_the_requested_tenant() {
        let state = state_with(&[("red", 2), ("blue", 1)]);
        assert_eq!(["red", "", "green"].map(|tenant| hunts(&state, tenant) / HUNT_BYTES), [1, 2, 0]);
        assert_eq!(["red", "", "green"].map(|tenant| corpora(&state, tenant) / CORPUS_BYTES), [1, 2, 0]);
    }
}
