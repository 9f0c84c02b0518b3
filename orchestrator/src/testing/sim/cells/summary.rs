//! A summary of a tenant's state that can be compared between cells.
//!
//! The summary is built from the state's accessors, so it is independent of the code that exports a tenant.

use std::collections::BTreeMap;

use scheduling::{Corpus, Coverage, HuntView, Lease, Ruleset, Share, State};
use types::{CorpusId, LeaseId, Name, RulesetId, Tenant, Timestamp};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Summary {
    corpora: BTreeMap<Name, Corpus>,
    rulesets: BTreeMap<Name, Ruleset>,
    /// The hunts, by corpus and ruleset. Each value holds the hunt's results and its end time, if one was recorded.
    hunts: BTreeMap<(Name, Name), (Coverage, Option<Timestamp>)>,
    leases: BTreeMap<LeaseId, Lease>,
    share: Share,
    allowed_prefixes: Option<Vec<String>>,
}

impl Summary {
    pub(super) fn of(state: &State, tenant: &Tenant) -> Self {
        let mut summary = Self {
            leases: state.leases_of(tenant).map(|id| (id, state.lease(id).unwrap().clone())).collect(),
            share: state.share(tenant),
            allowed_prefixes: state.allowed_prefixes(tenant).map(<[_]>::to_vec),
            ..Self::default()
        };
        for (_, ruleset) in state.rulesets().filter(|(_, ruleset)| ruleset.key.tenant == *tenant) {
            summary.rulesets.insert(ruleset.key.name.clone(), ruleset.clone());
        }
        for (id, corpus) in state.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant) {
            summary.corpora.insert(corpus.key.name.clone(), corpus.clone());
            for (ruleset, coverage) in state.coverage_of(id) {
                let names = (corpus.key.name.clone(), state.ruleset(ruleset).unwrap().key.name.clone());
                let ended_at = state.ended().find(|(hunt, _)| *hunt == (id, ruleset)).map(|(_, at)| at);
                summary.hunts.insert(names, (coverage.clone(), ended_at));
            }
        }
        summary
    }

    /// Counts the failed and lost attempts of all pending segments.
    pub(super) fn failures(&self) -> u32 {
        let attempts = self.hunts.values().flat_map(|(coverage, _)| coverage.attempts());
        attempts.map(|(_, attempts)| attempts.failed + attempts.lost).sum()
    }
}

/// Returns a tenant's receipts without their IDs, which differ between cells.
pub(super) fn receipts(state: &State, tenant: &Tenant) -> Vec<HuntView> {
    let hunts = state.hunts().filter(|hunt| hunt.corpus.tenant == *tenant);
    let mut hunts: Vec<_> =
        hunts.map(|hunt| HuntView { corpus_id: CorpusId(0), ruleset_id: RulesetId(0), ..hunt }).collect();
    hunts.sort_by_key(|hunt| (hunt.corpus.clone(), hunt.ruleset.clone(), hunt.version.number));
    hunts
}
