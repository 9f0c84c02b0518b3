//! Applies cell commands, such as joining a site or claiming a tenant. Also answers queries about tenancies.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use serde::{Deserialize, Serialize};
use types::{LeaseId, Tenant};

use super::{State, malformed, prefixes};
use crate::{CellCommand, Event, Phase, Rejection, Site, Staging, Stamp, Tenancy};

const MAX_SITE_ID_BYTES: usize = 253;

/// The additional state that a cluster keeps when it is a cell of a site.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Cell {
    pub(super) site: Site,
    pub(super) tenancies: BTreeMap<Tenant, Tenancy>,
    /// The state received so far for each tenant that is moving to this cell.
    pub(super) staged: BTreeMap<Tenant, Arc<Staging>>,
    /// The offset added to a Raft log index when creating a lease ID.
    ///
    /// Findings are stored under keys that include a lease ID. An imported tenant's findings use lease IDs from other
    /// cells. The offset keeps new IDs above the imported IDs, so keys cannot collide.
    pub(super) lease_offset: u64,
    pub(super) imports_begun: u64,
}

impl State {
    /// Returns the site that the cluster is a cell of, or `None` if it is standalone.
    pub fn site(&self) -> Option<&Site> {
        self.cell.as_ref().map(|cell| &cell.site)
    }

    pub fn tenancy(&self, tenant: &Tenant) -> Option<&Tenancy> {
        self.cell.as_ref()?.tenancies.get(tenant)
    }

    /// Returns the tenancies, sorted by tenant. A standalone cluster has none.
    pub fn tenancies(&self) -> impl Iterator<Item = (&Tenant, &Tenancy)> {
        self.cell.iter().flat_map(|cell| &cell.tenancies)
    }

    /// Returns the tenants that have any data in this state. This includes corpora, rulesets, settings, triage
    /// decisions, tokens, destinations, feeds and policies.
    pub fn tenants(&self) -> BTreeSet<&Tenant> {
        (self.corpus_ids.keys().map(|key| &key.tenant))
            .chain(self.deleted.keys().map(|(key, _)| &key.tenant))
            .chain(self.ruleset_ids.keys().map(|key| &key.tenant))
            .chain(self.approvals().map(|(key, _)| &key.tenant))
            .chain(self.shares.keys())
            .chain(self.prefixes.allowed.keys())
            .chain(self.triage.keys())
            .chain(self.chains.keys())
            .chain(self.effects.keys())
            .chain(self.tokens.keys())
            .chain(self.alerts.keys())
            .chain(self.feeds.keys())
            .chain(self.policies.keys())
            .collect()
    }

    /// Returns the leases of a tenant's jobs.
    pub fn leases_of(&self, tenant: &Tenant) -> impl Iterator<Item = LeaseId> {
        let leases = self.leases().filter(move |(_, lease)| self.owner_of(lease.work.corpus()) == Some(tenant));
        leases.map(|(id, _)| id)
    }

    /// Returns the number of files stored in a tenant's corpora.
    pub fn files_of(&self, tenant: &Tenant) -> u64 {
        self.corpora().filter(|(_, corpus)| corpus.key.tenant == *tenant).map(|(_, corpus)| corpus.files).sum()
    }

    /// Returns the offset that is added to a log index to form a lease index. It never decreases.
    pub fn lease_offset(&self) -> u64 {
        self.cell.as_ref().map_or(0, |cell| cell.lease_offset)
    }

    /// Returns the index in the ID of any lease that the Raft log entry at `log_index` grants.
    ///
    /// Passing the last applied entry gives a boundary: existing leases are at or below it, and future leases are above
    /// it.
    pub fn lease_index(&self, log_index: u64) -> u64 {
        log_index.saturating_add(self.lease_offset())
    }

    pub(super) fn apply_cell(
        &mut self,
        stamp: Stamp,
        command: CellCommand,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        match command {
            CellCommand::JoinSite { site_id, cell } => self.join_site(Site { id: site_id, cell }, events),
            CellCommand::ClaimTenant { tenant, epoch, allowed_prefixes } => {
                self.claim_tenant(&tenant, epoch, allowed_prefixes, events)
            }
            CellCommand::SetAllowedPrefixes { tenant, allowed_prefixes } => {
                self.set_allowed_prefixes(&tenant, prefixes::normalize(allowed_prefixes)?, events);
                Ok(())
            }
            CellCommand::Advance { tenant, epoch, step } => self.advance(stamp, &tenant, epoch, &step, events),
            CellCommand::Stage { tenant, epoch, manifest, chunks } => self.stage(&tenant, epoch, manifest, chunks),
            CellCommand::SuspendTenants => self.suspend_tenants(events),
            CellCommand::SetHeld { tenant, is_held } => self.set_held(tenant, is_held, events),
        }
    }

    fn join_site(&mut self, site: Site, events: &mut Vec<Event>) -> Result<(), Rejection> {
        if site.id.is_empty() || site.id.len() > MAX_SITE_ID_BYTES {
            return Err(malformed(format!("a site's ID has 1 to {MAX_SITE_ID_BYTES} bytes")));
        }
        match self.site() {
            Some(joined) if *joined == site => return Ok(()),
            Some(Site { id, cell }) => {
                let what = format!("this cluster is already cell {cell} of site {id}");
                return Err(Rejection::TenancyConflict { what });
            }
            None => {}
        }
        // A move would end the hold without a confirmation.
        self.held_tenants().try_for_each(|tenant| self.check_not_held(tenant))?;
        let serving = Tenancy { phase: Phase::Serving, epoch: 1, since: self.now, ..Tenancy::default() };
        let tenancies: BTreeMap<_, _> = self.tenants().into_iter().map(|it| (it.clone(), serving.clone())).collect();
        events.extend(tenancies.keys().map(|tenant| Event::TenancyChanged { tenant: tenant.clone() }));
        let cell = Cell { site, tenancies, staged: BTreeMap::new(), lease_offset: 0, imports_begun: 0 };
        self.cell = Some(Arc::new(cell));
        Ok(())
    }

    fn claim_tenant(
        &mut self,
        tenant: &Tenant,
        epoch: u64,
        allowed_prefixes: Option<Vec<String>>,
        events: &mut Vec<Event>,
    ) -> Result<(), Rejection> {
        let tenancy = self.tenancy_in_cell(tenant)?;
        let allowed_prefixes = prefixes::normalize(allowed_prefixes)?;
        self.check_read(tenant)?;
        match tenancy.phase {
            Phase::Absent if epoch > 0 => {
                self.set_allowed_prefixes(tenant, allowed_prefixes, events);
                self.set_tenancy(tenant, Tenancy { phase: Phase::Serving, epoch, ..tenancy }, events);
                Ok(())
            }
            phase if phase.is_owner() && epoch == tenancy.epoch => Ok(()),
            _ => Err(conflict("claim", epoch, tenant, &tenancy)),
        }
    }

    fn suspend_tenants(&mut self, events: &mut Vec<Event>) -> Result<(), Rejection> {
        self.site().ok_or(Rejection::NotACell)?;
        self.revoke_leases(|_, _| true, events);
        let known = self.tenancies().filter(|(_, tenancy)| tenancy.phase != Phase::Absent);
        for (tenant, tenancy) in known.map(|(tenant, it)| (tenant.clone(), it.clone())).collect::<Vec<_>>() {
            self.set_tenancy(&tenant, Tenancy { suspended: true, ..tenancy }, events);
        }
        Ok(())
    }

    /// Returns a copy of this cell's record of a tenant, or the default record for an unknown tenant.
    pub(super) fn tenancy_in_cell(&self, tenant: &Tenant) -> Result<Tenancy, Rejection> {
        self.site().ok_or(Rejection::NotACell)?;
        Ok(self.tenancy(tenant).cloned().unwrap_or_default())
    }

    /// Stores a tenancy and emits an event, unless the tenancy is unchanged.
    pub(super) fn set_tenancy(&mut self, tenant: &Tenant, mut tenancy: Tenancy, events: &mut Vec<Event>) {
        let before = self.tenancy(tenant).cloned().unwrap_or_default();
        if tenancy == before {
            return;
        }
        if (tenancy.phase, tenancy.suspended) != (before.phase, before.suspended) {
            tenancy.since = self.now;
        }
        if let Some(cell) = self.cell_mut() {
            cell.tenancies.insert(tenant.clone(), tenancy);
            events.push(Event::TenancyChanged { tenant: tenant.clone() });
        }
    }

    pub(super) fn cell_mut(&mut self) -> Option<&mut Cell> {
        self.cell.as_mut().map(Arc::make_mut)
    }
}

/// Returns the rejection for a request that conflicts with a tenant's current epoch or phase. Changing its text can
/// make members on different releases diverge, because audit records replicate it.
pub(crate) fn conflict(request: &str, epoch: u64, tenant: &Tenant, tenancy: &Tenancy) -> Rejection {
    let Tenancy { phase, epoch: own, move_epoch, aborted_through, suspended, .. } = tenancy;
    let suspended = if *suspended { " and suspended" } else { "" };
    let what = format!(
        "{request} at epoch {epoch} does not apply to tenant {tenant}, which is {phase}{suspended} here (epoch {own}, \
         move {move_epoch}, aborted through {aborted_through})"
    );
    Rejection::TenancyConflict { what }
}
