//! Finds the scans that only a worker with YARA-X can run.
//!
//! If a tenant has such a worker, the other workers get no scans of a corpus in which YARA-X scans are pending. If it
//! has none, the YARA-X scans are set aside, so that the other rulesets are not delayed.

use std::collections::BTreeSet;

use types::{CorpusId, Engine, LeaseId, RulesetId, RulesetVersion, Tenant};

use super::Planner;
use crate::{State, Target, Work};

/// The pending YARA-X scans, as they affect workers without YARA-X.
#[derive(Default)]
pub(super) struct YaraXScans {
    /// The corpora that only workers with YARA-X may scan.
    pub(super) restricted: BTreeSet<CorpusId>,
    /// The hunts that no worker can run.
    pub(super) blocked: BTreeSet<(CorpusId, RulesetId)>,
}

impl State {
    /// Returns whether the scans of a hunt may have to read a YARA-X version: the current one, or one that has results.
    pub fn needs_yara_x(&self, corpus: CorpusId, ruleset: RulesetId) -> bool {
        let Some((ruleset, coverage)) = self.ruleset(ruleset).zip(self.coverage(corpus, ruleset)) else { return false };
        let is_used = |number: RulesetVersion| {
            number == ruleset.current().number || coverage.done_at(number).is_some_and(|done| !done.is_empty())
        };
        ruleset.versions.iter().any(|version| version.engine == Engine::YaraX && is_used(version.number))
    }
}

impl Planner {
    /// Returns whether a lease is for a scan from or to a YARA-X version, and its worker lacks YARA-X.
    ///
    /// This happens if a push is committed between planning a compact grant and applying it.
    pub fn lacks_engine_for(&self, state: &State, lease: LeaseId) -> bool {
        let Some(lease) = state.lease(lease).filter(|lease| !self.fleet.of(lease.session).yara_x) else { return false };
        let Work::Scan { targets, .. } = &lease.work else { return false };
        targets.iter().any(|&Target { ruleset, from, to }| {
            let mut versions = from.into_iter().chain([to]).filter_map(|it| state.ruleset(ruleset)?.version(it));
            versions.any(|version| version.engine == Engine::YaraX)
        })
    }

    pub(super) fn yara_x_scans(&self, state: &State) -> YaraXScans {
        let mut scans = YaraXScans::default();
        for (id, corpus) in state.corpora() {
            for (ruleset, coverage) in state.coverage_of(id) {
                let Some(active) = state.ruleset(ruleset).filter(|it| state.hunts_in(it, corpus)) else { continue };
                if coverage.has_no_pending(active.current().number, corpus) || !state.needs_yara_x(id, ruleset) {
                    continue;
                }
                if self.has_yara_x_worker(&corpus.key.tenant) {
                    scans.restricted.insert(id);
                } else {
                    scans.blocked.insert((id, ruleset));
                }
            }
        }
        scans
    }

    fn has_yara_x_worker(&self, tenant: &Tenant) -> bool {
        let mut capable = self.fleet.sessions.iter().filter(|(_, capabilities)| capabilities.yara_x);
        capable.any(|(session, _)| self.dedicated.get(session).is_none_or(|own| own == tenant))
    }
}
