//! Finds the scans that the workers of older releases cannot run, because of a ruleset's engine, conventions or
//! variables.
//!
//! If a tenant has a worker that can run such a pending scan, the other workers get no scans of its corpus. If it has
//! none, that scan is set aside, so that the other rulesets are not delayed.

use std::collections::{BTreeMap, BTreeSet};

use types::{CorpusId, LeaseId, RuleSupport, RulesetId, RulesetVersion, Tenant};

use super::Planner;
use crate::{State, Target, Version, Work};

/// The pending scans, as they affect older workers.
#[derive(Default)]
pub(super) struct NewerScans {
    /// The level that a worker needs to scan each corpus. Corpora that every worker may scan are left out.
    pub(super) restricted: BTreeMap<CorpusId, RuleSupport>,
    /// The hunts that no worker can run.
    pub(super) blocked: BTreeSet<(CorpusId, RulesetId)>,
}

impl State {
    /// Returns the level that the scans of a hunt need. They read the current version, and those that have results.
    pub fn needed_support(&self, corpus: CorpusId, ruleset: RulesetId) -> RuleSupport {
        let Some((ruleset, coverage)) = self.ruleset(ruleset).zip(self.coverage(corpus, ruleset)) else {
            return RuleSupport::Libyara;
        };
        let is_used = |number: RulesetVersion| {
            number == ruleset.current().number || coverage.done_at(number).is_some_and(|done| !done.is_empty())
        };
        let used = ruleset.versions.iter().filter(|version| is_used(version.number));
        used.map(Version::needed_support).max().unwrap_or_default()
    }
}

impl Planner {
    /// Returns whether a lease is for a scan from or to a version that its worker cannot run.
    ///
    /// This happens if a push is committed between planning a compact grant and applying it.
    pub fn lacks_engine_for(&self, state: &State, lease: LeaseId) -> bool {
        let Some(lease) = state.lease(lease) else { return false };
        let Work::Scan { targets, .. } = &lease.work else { return false };
        let support = self.fleet.of(lease.session).rule_support();
        targets.iter().any(|&Target { ruleset, from, to }| {
            let mut versions = from.into_iter().chain([to]).filter_map(|it| state.ruleset(ruleset)?.version(it));
            versions.any(|version| version.needed_support() > support)
        })
    }

    pub(super) fn newer_scans(&self, state: &State) -> NewerScans {
        let mut scans = NewerScans::default();
        for (id, corpus) in state.corpora() {
            for (ruleset, coverage) in state.coverage_of(id) {
                let Some(active) = state.ruleset(ruleset).filter(|it| state.hunts_in(it, corpus)) else { continue };
                if coverage.has_no_pending(active.current().number, corpus) {
                    continue;
                }
                let needed = state.needed_support(id, ruleset);
                if needed == RuleSupport::Libyara {
                    continue;
                }
                if self.has_worker_with(needed, &corpus.key.tenant) {
                    let level = scans.restricted.entry(id).or_default();
                    *level = needed.max(*level);
                } else {
                    scans.blocked.insert((id, ruleset));
                }
            }
        }
        scans
    }

    fn has_worker_with(&self, needed: RuleSupport, tenant: &Tenant) -> bool {
        let mut capable = self.fleet.sessions.iter().filter(|(_, capabilities)| capabilities.rule_support() >= needed);
        capable.any(|(session, _)| self.dedicated.get(session).is_none_or(|own| own == tenant))
    }
}
