//! Exports, inserts and removes all the state of one tenant.
//!
//! These functions destructure [`State`] without `..`. Adding a field therefore causes a compile error until every
//! function handles it.

use std::{collections::BTreeMap, sync::Arc};

use types::{CorpusId, RulesetId, Tenant};

use super::{State, approvals::Approvals, malformed, prefixes::Prefixes};
use crate::{
    ApprovalKey, CELLS_FORMAT, Corpus, Event, Rejection, Share, TenantState,
    transfer::{Contents, TenantCorpus, TenantHunt},
};

impl State {
    /// Returns a copy of a tenant's state, whether or not the tenant is being moved. Running jobs appear as pending
    /// work in the copy.
    ///
    /// The copy shares the memory of its segments and results with `self`.
    pub fn export(&self, tenant: &Tenant) -> TenantState {
        let Self {
            corpora,
            rulesets,
            deleted,
            shares,
            // `export_corpus` copies the clearances, and the next two fields.
            approvals: Approvals { locations, clearances: _ },
            coverage: _,
            ended: _,
            prefixes: Prefixes { allowed, outside: _ },
            triage,
            tokens,
            alerts,
            feeds,
            policies,
            chains,
            effects,
            // Derived from the fields above.
            corpus_ids: _,
            ruleset_ids: _,
            // Owned by the cluster.
            now: _,
            last_node: _,
            last_deleted_corpus: _,
            last_deleted_ruleset: _,
            sessions: _,
            leases: _,
            format: _,
            audit: _,
            audit_archive: _,
            cell: _,
            access: _,
            has_lifecycle: _,
            held: _,
        } = self;
        let own = corpora.iter().filter(|(_, corpus)| corpus.key.tenant == *tenant);
        let kept = deleted.values().filter(|deleted| deleted.corpus().key.tenant == *tenant);
        let approvals = locations.iter().filter(|(key, _)| key.tenant == *tenant).map(|(key, approval)| {
            let corpus = key.corpus.and_then(|id| corpora.get(&id)).map(|corpus| corpus.key.name.clone());
            ((key.url.clone(), corpus), approval.clone())
        });
        let contents = Contents {
            format: CELLS_FORMAT,
            tenant: tenant.clone(),
            share: shares.get(tenant).copied().unwrap_or_default(),
            allowed_prefixes: allowed.get(tenant).cloned(),
            approvals: approvals.collect(),
            rulesets: rulesets.values().filter(|ruleset| ruleset.key.tenant == *tenant).cloned().collect(),
            corpora: own.map(|(id, corpus)| self.export_corpus(*id, corpus)).collect(),
            triage: triage.get(tenant).cloned(),
            tokens: tokens.get(tenant).cloned(),
            alerts: alerts.get(tenant).cloned(),
            feeds: feeds.get(tenant).cloned(),
            policy: policies.get(tenant).cloned(),
            chains: chains.get(tenant).cloned(),
            effects: effects.get(tenant).cloned(),
            deleted: kept.map(|deleted| Arc::new(deleted.exported())).collect(),
        };
        TenantState(Contents { format: contents.required_format(), ..contents })
    }

    /// Returns a copy of a corpus and its hunts that contains no IDs.
    pub(super) fn export_corpus(&self, id: CorpusId, corpus: &Corpus) -> TenantCorpus {
        let hunts = self.coverage.range((id, RulesetId(0))..=(id, RulesetId(u32::MAX))).map(|(key, coverage)| {
            let hunt = TenantHunt { coverage: Arc::clone(coverage), ended_at: self.ended.get(key).copied() };
            (self.rulesets[&key.1].key.name.clone(), hunt)
        });
        TenantCorpus { corpus: corpus.exported(), clearance: self.clearance(id).cloned(), hunts: hunts.collect() }
    }

    /// Returns a standalone state with only this tenant. Its corpus and ruleset IDs start after `last_corpus` and
    /// `last_ruleset`.
    pub(crate) fn with_tenant(copy: &TenantState, last_corpus: u32, last_ruleset: u32) -> Self {
        let mut state =
            Self { last_deleted_corpus: last_corpus, last_deleted_ruleset: last_ruleset, ..Self::default() };
        state.insert_tenant(copy, &mut Vec::new());
        state
    }

    /// Checks that enough IDs are left for a tenant's corpora and rulesets.
    pub(super) fn check_free_ids(&self, TenantState(copy): &TenantState) -> Result<(), Rejection> {
        let fits = |last: u32, count: usize| u64::from(last) + count as u64 <= u64::from(u32::MAX);
        match fits(self.last_ids().1, copy.corpora.len()) && fits(self.last_ruleset(), copy.rulesets.len()) {
            true => Ok(()),
            false => Err(malformed("ids are used up".to_owned())),
        }
    }

    /// Imports a tenant, and assigns new IDs to its corpora and rulesets. The tenant must have no state in this cell,
    /// and [`Self::check_free_ids`] must have succeeded.
    pub(super) fn insert_tenant(&mut self, TenantState(copy): &TenantState, events: &mut Vec<Event>) {
        let Contents {
            format: _,
            tenant,
            share,
            allowed_prefixes,
            approvals,
            rulesets,
            corpora,
            triage,
            tokens,
            alerts,
            feeds,
            policy,
            chains,
            effects,
            deleted,
        } = copy;
        for deleted in deleted {
            let corpus = deleted.corpus();
            self.deleted.insert((corpus.key.clone(), corpus.spec.url.clone()), Arc::new(deleted.imported()));
        }
        self.triage.extend(triage.clone().map(|triage| (tenant.clone(), triage)));
        self.chains.extend(chains.clone().map(|chains| (tenant.clone(), chains)));
        self.effects.extend(effects.clone().map(|effects| (tenant.clone(), effects)));
        self.tokens.extend(tokens.clone().map(|tokens| (tenant.clone(), tokens)));
        self.alerts.extend(alerts.clone().map(|alerts| (tenant.clone(), alerts)));
        self.feeds.extend(feeds.clone().map(|feeds| (tenant.clone(), feeds)));
        self.policies.extend(policy.clone().map(|policy| (tenant.clone(), policy)));
        let mut ruleset_ids = BTreeMap::new();
        for ruleset in rulesets {
            let id = RulesetId(self.last_ruleset() + 1);
            ruleset_ids.insert(&ruleset.key.name, id);
            self.ruleset_ids.insert(ruleset.key.clone(), id);
            self.rulesets.insert(id, Arc::clone(ruleset));
        }
        self.prefixes.allowed.extend(allowed_prefixes.clone().map(|prefixes| (tenant.clone(), prefixes)));
        let mut corpus_ids = BTreeMap::new();
        for TenantCorpus { corpus, clearance, hunts } in corpora {
            let id = CorpusId(self.last_ids().1 + 1);
            corpus_ids.insert(&corpus.key.name, id);
            self.corpus_ids.insert(corpus.key.clone(), id);
            self.corpora.insert(id, Arc::new(corpus.imported()));
            Arc::make_mut(&mut self.approvals.clearances).extend(clearance.clone().map(|clearance| (id, clearance)));
            if self.check_location(tenant, &corpus.spec.url).is_err() {
                self.prefixes.outside.insert(id);
            }
            for (ruleset, TenantHunt { coverage, ended_at }) in hunts {
                let hunt = (id, ruleset_ids[ruleset]);
                self.coverage.insert(hunt, Arc::clone(coverage));
                self.ended.extend(ended_at.map(|at| (hunt, at)));
            }
            events.push(Event::CorpusPut { corpus: id, created: true });
        }
        for ((url, corpus), approval) in approvals {
            let corpus = corpus.as_ref().map(|name| corpus_ids[name]);
            let key = ApprovalKey { tenant: tenant.clone(), url: url.clone(), corpus };
            Arc::make_mut(&mut self.approvals.locations).insert(key, approval.clone());
        }
        if *share != Share::default() {
            self.shares.insert(tenant.clone(), *share);
        }
    }

    /// Removes a tenant, which must have no leases. The IDs of its corpora and rulesets are never reused.
    pub(super) fn remove_tenant(&mut self, tenant: &Tenant, events: &mut Vec<Event>) {
        let Self {
            corpora,
            corpus_ids,
            deleted,
            last_deleted_corpus,
            rulesets,
            ruleset_ids,
            last_deleted_ruleset,
            coverage,
            shares,
            approvals: Approvals { locations, clearances },
            ended,
            prefixes: Prefixes { allowed, outside },
            triage,
            tokens,
            alerts,
            feeds,
            policies,
            chains,
            effects,
            // Owned by the cluster.
            now: _,
            last_node: _,
            sessions: _,
            leases: _,
            format: _,
            audit: _,
            audit_archive: _,
            cell: _,
            access: _,
            has_lifecycle: _,
            held: _,
        } = self;
        for (id, corpus) in corpora.extract_if(.., |_, corpus| corpus.key.tenant == *tenant) {
            corpus_ids.remove(&corpus.key);
            *last_deleted_corpus = id.0.max(*last_deleted_corpus);
            events.push(Event::CorpusDeleted { corpus: id });
        }
        for (id, ruleset) in rulesets.extract_if(.., |_, ruleset| ruleset.key.tenant == *tenant) {
            ruleset_ids.remove(&ruleset.key);
            *last_deleted_ruleset = id.0.max(*last_deleted_ruleset);
        }
        coverage.retain(|(corpus, _), _| corpora.contains_key(corpus));
        ended.retain(|(corpus, _), _| corpora.contains_key(corpus));
        outside.retain(|corpus| corpora.contains_key(corpus));
        Arc::make_mut(clearances).retain(|corpus, _| corpora.contains_key(corpus));
        Arc::make_mut(locations).retain(|key, _| key.tenant != *tenant);
        deleted.retain(|(key, _), _| key.tenant != *tenant);
        shares.remove(tenant);
        allowed.remove(tenant);
        triage.remove(tenant);
        tokens.remove(tenant);
        alerts.remove(tenant);
        feeds.remove(tenant);
        policies.remove(tenant);
        chains.remove(tenant);
        effects.remove(tenant);
    }
}
