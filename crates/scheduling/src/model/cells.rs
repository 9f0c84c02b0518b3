//! Implements site membership and allowed prefixes in the reference model. Also rejects a command if the cell does not
//! serve its tenant.

use std::collections::{BTreeMap, BTreeSet};

use types::{CorpusId, Digest, Tenant};

use super::{Model, commands::malformed};
use crate::{
    ApprovalCommand, CellCommand, Chunk, Command, Event, Phase, Rejection, Site, Stamp, State, StateManifest, Tenancy,
    TokenCommand,
    approval::{OUTSIDE_PREFIXES, RESUMED, SUSPENDED},
    location::{enclosing, normalize, normalize_prefixes},
    state::conflict,
};

type Result<T> = std::result::Result<T, Rejection>;

/// The tables that decide which tenants the cluster serves. Only a cell has rows other than `held`.
#[derive(Default)]
pub(super) struct CellRows {
    pub(super) site: Option<Site>,
    pub(super) tenancies: BTreeMap<Tenant, Tenancy>,
    pub(super) manifests: BTreeMap<Tenant, StateManifest>,
    pub(super) chunks: BTreeMap<(Tenant, Digest), Chunk>,
    pub(super) lease_offset: u64,
    pub(super) held: BTreeSet<Tenant>,
}

impl CellRows {
    pub(super) fn from_state(state: &State) -> Self {
        let mut rows = Self { site: state.site().cloned(), lease_offset: state.lease_offset(), ..Self::default() };
        rows.held.extend(state.held_tenants().cloned());
        for (tenant, tenancy) in state.tenancies() {
            rows.tenancies.insert(tenant.clone(), tenancy.clone());
            let Some(staging) = state.staging(tenant) else { continue };
            rows.manifests.extend(staging.manifest().map(|manifest| (tenant.clone(), manifest.clone())));
            rows.chunks.extend(staging.chunks().map(|chunk| ((tenant.clone(), chunk.digest()), chunk.clone())));
        }
        rows
    }

    pub(super) fn tenancy(&self, tenant: &Tenant) -> Result<Tenancy> {
        self.site.as_ref().ok_or(Rejection::NotACell)?;
        Ok(self.tenancies.get(tenant).cloned().unwrap_or_default())
    }

    /// Returns a rejection if the tenant is on hold or suspended, or its phase is not in `phases`.
    fn fence(&self, tenant: &Tenant, phases: &[Phase]) -> Option<Rejection> {
        if self.held.contains(tenant) {
            return Some(Rejection::TenantHeld { tenant: tenant.clone() });
        }
        let row = self.tenancy(tenant).ok().filter(|row| row.suspended || !phases.contains(&row.phase))?;
        let moved_to = match (row.suspended, row.phase) {
            (false, Phase::Moved) => row.peer,
            (false, Phase::Importing) => row.redirect.map(|redirect| redirect.peer),
            _ => None,
        };
        Some(Rejection::NotHere { tenant: tenant.clone(), moved_to })
    }
}

impl Model {
    /// Removes the parts of a command that affect fenced tenants, whose changes this cell rejects.
    ///
    /// Returns the rejection for the first removed part, if any. Fails if the whole command applies to a fenced tenant.
    pub(super) fn gate(&self, command: &mut Command) -> Result<Option<Rejection>> {
        let fence = |tenant: &Tenant| self.cell.fence(tenant, &[Phase::Serving, Phase::Exporting, Phase::Draining]);
        let of_corpus = |corpus: &CorpusId| fence(&self.corpora.get(corpus)?.key.tenant);
        let mut first = None;
        let mut keeps = |rejection: Option<Rejection>| rejection.map(|it| first.get_or_insert(it).clone()).is_none();
        let whole = match command {
            Command::PutCorpus { key, .. }
            | Command::DeleteCorpus { key }
            | Command::Deletion { key, .. }
            | Command::Approvals(
                ApprovalCommand::PutCorpus { key, .. } | ApprovalCommand::DeleteAnalystCorpus { key },
            ) => fence(&key.tenant),
            Command::PutRuleset { key, .. }
            | Command::SetRulesetState { key, .. }
            | Command::SkipDisabledRules { key } => fence(&key.tenant),
            Command::SetShare { tenant, .. }
            | Command::Approvals(ApprovalCommand::Approve { tenant, .. } | ApprovalCommand::Revoke { tenant, .. })
            | Command::Cell(CellCommand::SetAllowedPrefixes { tenant, .. }) => fence(tenant),
            Command::PushChanges(changes) => return self.gate(&mut changes.push),
            Command::PushVersion(version) => return self.gate(&mut version.push),
            Command::SetTriage(command) => fence(&command.tenant),
            Command::UpdateTriage(command) => fence(&command.tenant),
            Command::Effects(command) => fence(&command.tenant),
            Command::PinFindings(command) => fence(&command.tenant),
            Command::Policy(command) => fence(&command.tenant),
            Command::Tokens(TokenCommand::Revoke { tenant, .. }) if self.cell.held.contains(&*tenant) => None,
            Command::Tokens(command) => fence(command.tenant()),
            Command::Alerts(command) => fence(&command.key().tenant),
            Command::Feeds(command) => fence(&command.key().tenant),
            Command::Budget(command) => fence(&command.key.tenant),
            Command::Query(command) => fence(&command.key.tenant),
            Command::Report(command) => fence(&command.key.tenant),
            Command::AdvanceSegments(advance) => of_corpus(&advance.corpus),
            Command::Repair { corpus, .. }
            | Command::RescanArchives { corpus, .. }
            | Command::Relist { corpus }
            | Command::HashIndex { corpus, .. }
            | Command::Verdicts { corpus, .. }
            | Command::Datasets { corpus, .. }
            | Command::Gaps { corpus, .. }
            | Command::ReplaceManifests { corpus, .. }
            | Command::RecordLostManifests { corpus, .. }
            | Command::RaiseArchiveFormats { corpus, .. } => of_corpus(corpus),
            _ => None,
        };
        match command {
            Command::Rescan { hunts, .. } | Command::RecordEnded { hunts } => {
                hunts.retain(|it| keeps(of_corpus(&it.0)))
            }
            Command::Approvals(ApprovalCommand::Adopt { corpora }) => corpora.retain(|it| keeps(of_corpus(&it.0))),
            Command::DeleteExpired { hunts, versions } => {
                hunts.retain(|it| keeps(of_corpus(&it.0)));
                versions.retain(|it| keeps(self.rulesets.get(&it.0).and_then(|row| fence(&row.key.tenant))));
            }
            _ => {}
        }
        whole.map_or(Ok(first), Err)
    }

    /// Returns whether this cell rejects writes for the corpus's tenant.
    pub(super) fn is_fenced(&self, corpus: CorpusId) -> bool {
        let writable = [Phase::Serving, Phase::Exporting, Phase::Draining];
        self.cell.fence(&self.corpora[&corpus].key.tenant, &writable).is_some()
    }

    /// Returns whether the tenant's status prevents this cell from starting new jobs for the corpus.
    pub(super) fn is_halted(&self, corpus: CorpusId) -> bool {
        let tenant = self.corpora.get(&corpus).map(|row| &row.key.tenant);
        tenant.is_some_and(|tenant| self.cell.fence(tenant, &[Phase::Serving, Phase::Exporting]).is_some())
    }

    /// Returns whether job grants for a corpus are rejected because of its tenant's status or allowed prefixes.
    pub(crate) fn refuses_grants(&self, corpus: CorpusId) -> bool {
        self.is_halted(corpus) || self.is_outside(corpus)
    }

    pub(super) fn is_outside(&self, corpus: CorpusId) -> bool {
        self.corpora.get(&corpus).is_some_and(|row| !self.is_allowed(&row.key.tenant, &row.spec.url))
    }

    pub(super) fn is_allowed(&self, tenant: &Tenant, url: &str) -> bool {
        let contains = |prefix: &String| enclosing(&normalize(url)).contains(&prefix.as_str());
        self.prefixes.get(tenant).is_none_or(|prefixes| prefixes.iter().any(contains))
    }

    pub(super) fn apply_cell(&mut self, stamp: Stamp, command: CellCommand) -> Result<Vec<Event>> {
        match command {
            CellCommand::JoinSite { site_id, cell } => self.join_site(Site { id: site_id, cell }),
            CellCommand::ClaimTenant { tenant, epoch, allowed_prefixes } => {
                let (row, prefixes) = (self.cell.tenancy(&tenant)?, normalized(allowed_prefixes)?);
                let readable = [Phase::Absent, Phase::Serving, Phase::Exporting, Phase::Draining, Phase::Frozen];
                self.cell.fence(&tenant, &readable).map_or(Ok(()), Err)?;
                if epoch == 0 || row.phase != Phase::Absent && epoch != row.epoch {
                    return Err(conflict("claim", epoch, &tenant, &row));
                } else if row.phase != Phase::Absent {
                    return Ok(Vec::new());
                }
                self.set_prefixes(&tenant, prefixes);
                Ok(self.set_tenancy(&tenant, Tenancy { phase: Phase::Serving, epoch, ..row }))
            }
            CellCommand::SetAllowedPrefixes { tenant, allowed_prefixes } => {
                Ok(self.set_prefixes(&tenant, normalized(allowed_prefixes)?))
            }
            CellCommand::Advance { tenant, epoch, step } => self.advance(stamp, &tenant, epoch, &step),
            CellCommand::Stage { tenant, epoch, manifest, chunks } => self.stage(&tenant, epoch, manifest, chunks),
            CellCommand::SuspendTenants => {
                self.cell.site.as_ref().ok_or(Rejection::NotACell)?;
                let mut events = self.end_leases(|_| true);
                for (tenant, row) in self.cell.tenancies.clone() {
                    let suspended = row.suspended || row.phase != Phase::Absent;
                    events.extend(self.set_tenancy(&tenant, Tenancy { suspended, ..row }));
                }
                Ok(events)
            }
            CellCommand::SetHeld { tenant, is_held } => self.set_held(tenant, is_held),
        }
    }

    fn set_held(&mut self, tenant: Tenant, is_held: bool) -> Result<Vec<Event>> {
        let mut events = Vec::new();
        if !is_held {
            events.extend(self.cell.held.take(&tenant).map(|tenant| Event::TenancyChanged { tenant }));
        } else if self.cell.site.is_some() {
            return Err(Rejection::TenancyConflict { what: "a cell cannot put a tenant on hold".to_owned() });
        } else if self.cell.held.insert(tenant.clone()) {
            let own = self.corpora.iter().filter(|(_, row)| row.key.tenant == tenant);
            let own: BTreeSet<_> = own.map(|(id, _)| *id).collect();
            events = self.end_leases(|work| own.contains(&work.corpus()));
            events.push(Event::TenancyChanged { tenant });
        }
        Ok(events)
    }

    fn join_site(&mut self, site: Site) -> Result<Vec<Event>> {
        if !(1..=253).contains(&site.id.len()) {
            return Err(malformed("a site's ID has 1 to 253 bytes"));
        }
        if let Some(joined) = &self.cell.site {
            let what = format!("this cluster is already cell {} of site {}", joined.cell, joined.id);
            return if *joined == site { Ok(Vec::new()) } else { Err(Rejection::TenancyConflict { what }) };
        }
        if let Some(tenant) = self.cell.held.first() {
            return Err(Rejection::TenantHeld { tenant: tenant.clone() });
        }
        self.cell.site = Some(site);
        let tenants: BTreeSet<_> = (self.corpora.values().map(|row| &row.key.tenant))
            .chain(self.rulesets.values().map(|row| &row.key.tenant))
            .chain(self.approvals.keys().map(|key| &key.tenant))
            .chain(self.shares.iter().filter(|(_, share)| **share != Default::default()).map(|(tenant, _)| tenant))
            .chain(self.prefixes.keys())
            .chain(self.triage.tenants.keys())
            .chain(self.triage.chains.keys())
            .chain(self.triage.tokens.keys().map(|(tenant, _)| tenant))
            .chain(self.alerts.tenants.keys())
            .chain(self.policies.keys())
            .chain(self.alerts.feeds.keys().map(|key| &key.tenant))
            .cloned()
            .collect();
        let serving = Tenancy { phase: Phase::Serving, epoch: 1, ..Tenancy::default() };
        Ok(tenants.iter().flat_map(|tenant| self.set_tenancy(tenant, serving.clone())).collect())
    }

    pub(super) fn set_tenancy(&mut self, tenant: &Tenant, mut row: Tenancy) -> Vec<Event> {
        let old = self.cell.tenancies.get(tenant).cloned().unwrap_or_default();
        row.since = if row.phase == old.phase && row.suspended == old.suspended { old.since } else { self.now };
        if row == old {
            return Vec::new();
        }
        self.cell.tenancies.insert(tenant.clone(), row);
        vec![Event::TenancyChanged { tenant: tenant.clone() }]
    }

    fn set_prefixes(&mut self, tenant: &Tenant, prefixes: Option<Vec<String>>) -> Vec<Event> {
        let before: Vec<_> = self.corpora.keys().map(|id| (*id, self.is_outside(*id))).collect();
        self.prefixes.remove(tenant);
        self.prefixes.extend(prefixes.map(|prefixes| (tenant.clone(), prefixes)));
        let mut events = Vec::new();
        for (corpus, was_outside) in before {
            let error = match (was_outside, self.is_outside(corpus)) {
                (false, true) => {
                    events.extend(self.end_leases(|work| work.corpus() == corpus));
                    events.push(Event::CorpusSuspended { corpus });
                    OUTSIDE_PREFIXES
                }
                (true, false) => {
                    events.push(Event::CorpusResumed { corpus });
                    if self.suspended.contains(&corpus) { SUSPENDED } else { RESUMED }
                }
                _ => continue,
            };
            let row = self.corpora.get_mut(&corpus).expect("the corpus was just listed");
            row.last_error = Some(error.to_owned());
            row.due_at = if was_outside { self.now } else { row.due_at };
        }
        events
    }
}

fn normalized(prefixes: Option<Vec<String>>) -> Result<Option<Vec<String>>> {
    prefixes.map(|prefixes| normalize_prefixes(&prefixes).map_err(|what| malformed(&what))).transpose()
}
