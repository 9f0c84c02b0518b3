//! Updates the tenant placement to match the state that the cells report.

use std::collections::BTreeSet;

use protocol::v1::{self, TenancyPhase};
use types::{Name, Tenant};

use crate::{
    JoinedCell, Limits, Move, PlacedTenant, Placement,
    cell::{has_tenant, is_staging},
    survey::Survey,
};

/// The inputs for reconciling the tenant placement with the cells.
///
/// A survey is a snapshot of all cells, but it is not atomic. The previous survey is therefore kept too, to confirm
/// what the latest one shows.
pub(super) struct Observations<'a> {
    /// The placement as it was before the survey began.
    pub(super) placement: &'a Placement,
    pub(super) survey: &'a Survey,
    pub(super) previous: &'a Survey,
}

impl Observations<'_> {
    /// Returns whether the last two snapshots of the cells agree on a tenant's state. Cells are read at different
    /// times, so a single snapshot can miss a moving tenant or show the tenant in two cells.
    pub(super) fn is_stable(&self, tenant: &Tenant) -> bool {
        let summary = |survey: &Survey| {
            let tenancies = survey.tenancies(tenant).into_iter();
            tenancies
                .map(|(cell, it)| (cell.clone(), it.phase, it.epoch, it.move_epoch, it.suspended))
                .collect::<Vec<_>>()
        };
        self.survey.failures.keys().eq(self.previous.failures.keys()) && summary(self.survey) == summary(self.previous)
    }

    /// Returns whether every cell has responded.
    pub(super) fn is_complete(&self) -> bool {
        self.survey.failures.is_empty()
    }

    /// Returns the cells that serve a tenant.
    pub(super) fn servers(&self, tenant: &Tenant) -> Vec<(&Name, &v1::Tenancy)> {
        self.survey.tenancies(tenant).into_iter().filter(|(_, it)| has_tenant(it) && !it.suspended).collect()
    }

    /// Returns all tenants that appear in the placement or in any cell's report.
    pub(super) fn tenants(&self) -> BTreeSet<&Tenant> {
        let reported = self.survey.members().flat_map(|(_, report)| report.tenancies.keys());
        reported.chain(self.placement.tenants.keys()).collect()
    }
}

/// Updates the placement from the cells' reports. Adds the cells that have joined, their tenants, and any unrecorded
/// tenant moves.
pub(super) fn record(placement: &mut Placement, observations: &Observations<'_>, now_ms: u64) {
    for (cell, report) in observations.survey.members() {
        placement.cells.insert(cell.clone(), JoinedCell { storage: report.storage.clone() });
    }
    for tenant in observations.tenants() {
        // Skip a tenant whose placement has changed since the survey began, because the survey may be out of date.
        if placement.tenants.get(tenant) != observations.placement.tenants.get(tenant) {
            continue;
        }
        let tenancies = observations.survey.tenancies(tenant);
        let Some(mut placed) = placement.tenants.get(tenant).cloned().or_else(|| adopt(&tenancies)) else { continue };
        let epochs = tenancies.iter().flat_map(|(_, it)| [it.epoch, it.move_epoch, it.aborted_through]);
        placed.last_epoch = epochs.fold(placed.last_epoch, u64::max);
        placed.was_served |= tenancies.iter().any(|(cell, tenancy)| **cell == placed.cell && has_tenant(tenancy));
        if placed.open_move.is_none() {
            if let [(cell, tenancy)] = observations.servers(tenant)[..]
                && (tenancy.epoch > placed.epoch || (observations.is_complete() && observations.is_stable(tenant)))
            {
                (placed.cell, placed.epoch) = (cell.clone(), tenancy.epoch);
            }
            placed.open_move = tenancies.iter().find_map(|(cell, tenancy)| unrecorded_move(cell, tenancy, now_ms));
        }
        placement.tenants.insert(tenant.clone(), placed);
    }
}

/// Builds a tenant's placement entry from the cells' reports. Chooses the cell that most recently became the tenant's
/// owner.
fn adopt(tenancies: &[(&Name, &v1::Tenancy)]) -> Option<PlacedTenant> {
    let owners = tenancies.iter().filter_map(|(cell, tenancy)| match tenancy.phase() {
        _ if has_tenant(tenancy) => Some((tenancy.epoch, true, (*cell).clone())),
        TenancyPhase::Moved => Some((tenancy.epoch, false, tenancy.peer.parse().ok()?)),
        _ => None,
    });
    owners.max().map(|(epoch, _, cell)| PlacedTenant::new(cell, epoch))
}

/// Reconstructs a tenant move that a cell reports but the placement does not record.
///
/// The move is marked for abort, because its `hold` flag and rate limits cannot be recovered. A move that has already
/// committed completes anyway.
fn unrecorded_move(cell: &Name, tenancy: &v1::Tenancy, now_ms: u64) -> Option<Move> {
    let peer: Name = tenancy.peer.parse().ok().filter(|_| tenancy.move_epoch != 0 && !tenancy.suspended)?;
    let (from, to) = if is_staging(tenancy) { (peer, cell.clone()) } else { (cell.clone(), peer) };
    Some(Move {
        from,
        to,
        epoch: tenancy.move_epoch,
        hold: false,
        limits: Limits::default(),
        requested_by: "recovery".to_owned(),
        opened_at_ms: now_ms,
        abort: Some("the placement had no record of this move".to_owned()),
    })
}
