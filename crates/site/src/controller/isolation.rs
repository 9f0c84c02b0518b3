//! Starts automatic tenant moves. Large tenants move to spare cells, and pinned tenants move to the cell that they are
//! pinned to.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use types::{Name, Tenant};

use crate::{
    CellKind, Outcome, PlacedTenant, Placement, SiteFile, cell::has_tenant, clock::millis, placement::MoveRequest,
    survey::Survey,
};

/// Time between an aborted move of a pinned tenant and the next attempt.
const PIN_RETRY: Duration = Duration::from_secs(10);

/// Tracks how long each tenant has had enough files to need a dedicated cell.
#[derive(Debug, Default)]
pub(super) struct IsolationTimers {
    above_since: BTreeMap<Tenant, Duration>,
}

impl IsolationTimers {
    /// Returns the tenants that are due to move to a dedicated cell, largest first. A tenant is due once its file count
    /// has exceeded the isolation threshold for long enough.
    pub(super) fn due(
        &mut self,
        file: &SiteFile,
        placement: &Placement,
        survey: &Survey,
        now: Duration,
    ) -> Vec<Tenant> {
        let mut due = Vec::new();
        for (tenant, placed) in &placement.tenants {
            let Some(tenancy) = survey.tenancy(&placed.cell, tenant).filter(|it| has_tenant(it)) else { continue };
            if tenancy.files <= file.isolate_above_files {
                self.above_since.remove(tenant);
            } else if now.saturating_sub(*self.above_since.entry(tenant.clone()).or_insert(now)) >= file.isolate_after {
                due.push((Reverse(tenancy.files), tenant.clone()));
            }
        }
        due.sort();
        due.into_iter().map(|(_, tenant)| tenant).collect()
    }
}

/// Starts moving pinned tenants to the cells that they are pinned to. A pinned tenant is on another cell if its earlier
/// move was aborted.
pub(super) fn move_pinned_tenants(placement: &mut Placement, file: &SiteFile, survey: &Survey, now_ms: u64) {
    let misplaced = placement.tenants.iter().filter_map(|(tenant, placed)| {
        let pin = placed.pinned_to.as_ref().filter(|pin| **pin != placed.cell && survey.cells.contains_key(*pin))?;
        may_start(placed, PIN_RETRY, now_ms).then(|| (tenant.clone(), pin.clone()))
    });
    for (tenant, pin) in misplaced.collect::<Vec<_>>() {
        // This fails while the cell is dedicated to another tenant. The next reconciliation pass tries again.
        let _ = placement.open_move(file, &tenant, &MoveRequest::new(pin, "pin".to_owned(), now_ms));
    }
}

/// Starts moving the first eligible tenant in `due` to a spare cell of its own.
///
/// Does nothing while another move is active. Moves that are on hold or being aborted do not count as active.
pub(super) fn isolate(placement: &mut Placement, file: &SiteFile, survey: &Survey, due: &[Tenant], now_ms: u64) {
    if placement.open_moves().any(|(_, open)| !open.hold && open.abort.is_none()) {
        return;
    }
    let is_ready = |tenant: &&Tenant| {
        needs_isolation(placement, file, tenant) && may_start(&placement.tenants[*tenant], file.isolate_after, now_ms)
    };
    if let Some((tenant, spare)) = due.iter().find(is_ready).zip(spares(placement, file, survey).into_iter().next()) {
        let reason = format!("isolation above {} files", file.isolate_above_files);
        // This fails only if the placement does not list the spare cell yet.
        let _ = placement.open_move(file, tenant, &MoveRequest::new(spare, reason, now_ms));
    }
}

/// Returns the tenants in `due` that cannot get a dedicated cell because there are too few spare cells. Each spare cell
/// takes one tenant.
pub(super) fn without_spare(
    placement: &Placement,
    file: &SiteFile,
    survey: &Survey,
    due: &[Tenant],
) -> BTreeSet<Tenant> {
    let waiting = due.iter().filter(|tenant| needs_isolation(placement, file, tenant));
    waiting.skip(spares(placement, file, survey).len()).cloned().collect()
}

fn needs_isolation(placement: &Placement, file: &SiteFile, tenant: &Tenant) -> bool {
    placement.tenants.get(tenant).is_some_and(|placed| {
        placed.pinned_to.is_none()
            && placed.open_move.is_none()
            && placement.kind(file, &placed.cell) == CellKind::Shared
    })
}

/// Returns the spare cells that are reachable and have no pinned tenant.
fn spares(placement: &Placement, file: &SiteFile, survey: &Survey) -> Vec<Name> {
    let is_reserved = |cell: &Name| placement.tenants.values().any(|placed| placed.pinned_to.as_ref() == Some(cell));
    let cells = survey.members().map(|(cell, _)| cell);
    cells.filter(|cell| placement.kind(file, cell) == CellKind::Spare && !is_reserved(cell)).cloned().collect()
}

/// Returns whether a new move of the tenant may start. The tenant must not be moving, and `pause` must have passed if
/// its last move was aborted.
fn may_start(placed: &PlacedTenant, pause: Duration, now_ms: u64) -> bool {
    let aborted = placed.last_move.as_ref().filter(|last| matches!(last.outcome, Outcome::Aborted { .. }));
    placed.open_move.is_none() && aborted.is_none_or(|last| now_ms.abs_diff(last.closed_at_ms) >= millis(pause))
}
