//! Computes a Site's status from its Deployments and from the placement that its router reports.

use crd::{
    ConditionType::{CellsHealthy, Degraded, Paused, Progressing, Ready},
    Kind, MoveStatus, Site, SiteCellStatus, SiteStatus, SiteTenantStatus, reason,
};
use jiff::Timestamp;
use kube::ResourceExt as _;
use protocol::v1::{self, MoveStage};

use super::pins::Pins;
use crate::runtime::{
    Error,
    conditions::{self, ConditionUpdate},
    health,
    orchestrators::Unresolved,
    pods::problem_reason,
    stateless::Workload,
};

/// Maximum number of tenants listed in a Site's status. Those in `spec.tenants` are never cut off, because they come
/// first and the spec cannot hold this many.
const MAX_TENANTS: usize = 1000;

/// The results of one reconcile.
pub(super) struct Observed<'a> {
    /// Reason why the spec was not applied.
    pub(super) invalid: Option<Unresolved>,
    pub(super) unsuitable_cell: Option<Unresolved>,
    /// Names of the cells whose Orchestrators are not ready, although nothing is wrong with them.
    pub(super) starting_cells: Vec<String>,
    pub(super) failed: Option<&'a Error>,
    pub(super) router: Workload,
    pub(super) controller: Workload,
    /// The router's response, or the reason why there is none.
    pub(super) placement: Result<v1::ListTenantsResponse, String>,
    pub(super) pins: Pins,
}

pub(super) fn status(site: &Site, observed: &Observed<'_>, now: Timestamp) -> SiteStatus {
    let mut status = site.status.clone().unwrap_or_default();
    status.cells = site.spec.cells.iter().map(|cell| cell_status(&cell.name, &status.cells, observed)).collect();
    status.ready_cells = Some(format!("{}/{}", status.cells.iter().filter(|it| it.ready).count(), status.cells.len()));
    (status.ready_routers, status.ready_controllers) = (observed.router.ready, observed.controller.ready);
    if let Ok(placement) = &observed.placement {
        let mut tenants: Vec<_> = placement.tenants.iter().map(|it| tenant_status(it, &observed.pins)).collect();
        let count = |number: usize| i32::try_from(number).unwrap_or(i32::MAX);
        status.placed_tenants = count(tenants.len());
        status.open_moves = count(tenants.iter().filter(|tenant| tenant.open_move.is_some()).count());
        tenants.sort_by_key(|tenant| site.spec.tenant(&tenant.name).is_none());
        tenants.truncate(MAX_TENANTS);
        status.tenants = tenants;
    }
    let mut updates = vec![
        ready(observed, &status),
        progressing(site, observed, &status),
        degraded(site, observed, &status),
        paused(site),
        cells_healthy(observed, &status),
    ];
    status.warnings = crate::runtime::ignored::report(site, &mut updates);
    status.observed_generation = site.metadata.generation;
    status.conditions = conditions::merge(Kind::Site, &status.conditions, &updates, site.metadata.generation, now);
    status
}

fn cell_status(name: &str, before: &[SiteCellStatus], observed: &Observed<'_>) -> SiteCellStatus {
    let known_kind = before.iter().find(|cell| cell.name == name).and_then(|cell| cell.kind.clone());
    let reported = observed.placement.as_ref().map(|it| it.cells.iter().find(|cell| cell.name == name));
    let (kind, error) = match reported {
        Ok(Some(cell)) if cell.error.is_empty() => (Some(cell.kind.clone()), None),
        Ok(Some(cell)) => (known_kind, Some(cell.error.clone())),
        Ok(None) => (known_kind, Some("the router does not know this cell yet".to_owned())),
        Err(_) => (known_kind, Some("the router does not respond".to_owned())),
    };
    SiteCellStatus { name: name.to_owned(), kind, ready: error.is_none(), error }
}

fn tenant_status(placed: &v1::PlacedTenant, pins: &Pins) -> SiteTenantStatus {
    let non_empty = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
    let open = placed.r#move.as_ref().filter(|it| !matches!(it.stage(), MoveStage::Completed | MoveStage::Aborted));
    SiteTenantStatus {
        name: placed.tenant.clone(),
        cell: placed.cell.clone(),
        pinned_to: non_empty(&placed.pinned_to),
        pinned_by_spec: !placed.pinned_to.is_empty() && pins.by_spec.contains(&placed.tenant),
        open_move: open.map(|open| MoveStatus {
            to: open.to.clone(),
            stage: stage_name(open.stage()).to_owned(),
            error: non_empty(&open.error).filter(|_| open.stage() != MoveStage::Aborting),
        }),
    }
}

/// Returns the value of [`MoveStatus::stage`].
fn stage_name(stage: MoveStage) -> &'static str {
    match stage {
        MoveStage::Unspecified => "Unspecified",
        MoveStage::Waiting => "Waiting",
        MoveStage::Copying => "Copying",
        MoveStage::Verifying => "Verifying",
        MoveStage::Held => "Held",
        MoveStage::Draining => "Draining",
        MoveStage::CuttingOver => "CuttingOver",
        MoveStage::Aborting => "Aborting",
        MoveStage::Completed => "Completed",
        MoveStage::Aborted => "Aborted",
    }
}

/// Returns the `Ready` condition. One serving cell is enough, because an outage of one cell does not affect the tenants
/// of other cells.
fn ready(observed: &Observed<'_>, status: &SiteStatus) -> ConditionUpdate {
    let serving = status.cells.iter().filter(|cell| cell.ready).count();
    match (&observed.placement, &observed.invalid) {
        (Err(_), Some(invalid)) => ConditionUpdate::no(Ready, invalid.reason, invalid.message.clone()),
        (Err(_), None) if observed.router.ready == 0 => ConditionUpdate::no(
            Ready,
            reason::WAITING_FOR_PODS,
            "no router is ready; routers need access to spec.storage, and in a new site a controller must first reach \
             every cell; see the pods' logs",
        ),
        (Err(error), None) => ConditionUpdate::no(Ready, reason::ROUTER_UNREACHABLE, error.clone()),
        (Ok(_), _) if serving == 0 && observed.starting_cells.len() == status.cells.len() => {
            health::gap(reason::ORCHESTRATOR_NOT_READY, "waiting for the Orchestrators of spec.cells")
        }
        (Ok(_), _) if serving == 0 => {
            ConditionUpdate::no(Ready, reason::CELL_UNREACHABLE, "no cell of spec.cells responds")
        }
        (Ok(_), _) => {
            let message = format!("{serving} of {} cells respond", status.cells.len());
            ConditionUpdate::yes(Ready, reason::AS_EXPECTED, message)
        }
    }
}

fn progressing(site: &Site, observed: &Observed<'_>, status: &SiteStatus) -> ConditionUpdate {
    let is_applied = !site.spec.paused && observed.invalid.is_none();
    let workloads = [("router", &observed.router), ("controller", &observed.controller)];
    if let Some((name, workload)) = workloads.into_iter().find(|(_, it)| is_applied && !it.is_settled) {
        let reason = if workload.ready == 0 { reason::WAITING_FOR_PODS } else { reason::ROLLING };
        ConditionUpdate::yes(Progressing, reason, format!("waiting for the {name} pods"))
    } else if let Some((tenant, open)) = open_moves(status).next() {
        let message = format!("tenant {} is moving from cell {} to cell {}", tenant.name, tenant.cell, open.to);
        ConditionUpdate::yes(Progressing, reason::MOVING, message)
    } else if let Some(cell) = status.cells.iter().find(|cell| is_applied && cell.kind.is_none()) {
        ConditionUpdate::yes(Progressing, reason::CELL_UNREACHABLE, format!("waiting for cell {} to join", cell.name))
    } else {
        ConditionUpdate::no(Progressing, reason::AS_EXPECTED, "")
    }
}

fn degraded(site: &Site, observed: &Observed<'_>, status: &SiteStatus) -> ConditionUpdate {
    let yes = |reason, message: &str| ConditionUpdate::yes(Degraded, reason, message);
    // A cell that has not joined yet is still starting.
    let is_starting = |cell: &SiteCellStatus| cell.kind.is_none() || observed.starting_cells.contains(&cell.name);
    let lost_cell = status.cells.iter().find(|cell| !cell.ready && !is_starting(cell));
    let blocked = open_moves(status).find_map(|(tenant, open)| Some((&tenant.name, open.error.as_ref()?)));
    if let Some(error) = observed.failed.filter(|error| !error.is_conflict()) {
        let reason = if matches!(error, Error::NameTaken { .. }) { reason::NAME_TAKEN } else { reason::API_REFUSED };
        yes(reason, &error.message())
    } else if let Some(problem) = observed.invalid.as_ref().or(observed.unsuitable_cell.as_ref()) {
        yes(problem.reason, &problem.message)
    } else if let Some(problem) = observed.router.problem.as_ref().or(observed.controller.problem.as_ref()) {
        yes(problem_reason(problem), problem)
    } else if let Some(cell) = lost_cell {
        match &observed.placement {
            Ok(_) => yes(reason::CELL_UNREACHABLE, &unreachable_message(cell)),
            Err(error) => {
                yes(reason::ROUTER_UNREACHABLE, &format!("{error}; see the pods of {}-router", site.name_any()))
            }
        }
    } else if let Some((tenant, error)) = blocked {
        yes(reason::MOVE_BLOCKED, &format!("the move of tenant {tenant} is blocked: {error}"))
    } else if let Some(error) = &observed.pins.error {
        yes(reason::MOVE_BLOCKED, &format!("spec.tenants: {error}"))
    } else {
        ConditionUpdate::no(Degraded, reason::AS_EXPECTED, "")
    }
}

fn paused(site: &Site) -> ConditionUpdate {
    if site.spec.paused {
        ConditionUpdate::yes(Paused, reason::PAUSED_BY_SPEC, "spec.paused is true; reconciliation is suspended")
    } else {
        ConditionUpdate::no(Paused, reason::AS_EXPECTED, "")
    }
}

fn cells_healthy(observed: &Observed<'_>, status: &SiteStatus) -> ConditionUpdate {
    match (&observed.placement, status.cells.iter().find(|cell| !cell.ready)) {
        (Err(error), _) => {
            ConditionUpdate { condition: CellsHealthy, status: None, reason: reason::UNKNOWN, message: error.clone() }
        }
        (Ok(_), Some(cell)) => ConditionUpdate::no(CellsHealthy, reason::CELL_UNREACHABLE, unreachable_message(cell)),
        (Ok(_), None) => ConditionUpdate::yes(CellsHealthy, reason::AS_EXPECTED, ""),
    }
}

fn unreachable_message(SiteCellStatus { name, error, .. }: &SiteCellStatus) -> String {
    format!("cell {name}: {}; see `kubectl describe orchestrator {name}`", error.as_deref().unwrap_or_default())
}

fn open_moves(status: &SiteStatus) -> impl Iterator<Item = (&SiteTenantStatus, &MoveStatus)> {
    status.tenants.iter().filter_map(|tenant| Some((tenant, tenant.open_move.as_ref()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stages_keep_their_names() {
        let names: Vec<_> = (0..10).map(|number| stage_name(MoveStage::try_from(number).unwrap())).collect();
        let expected = "Unspecified Waiting Copying Verifying Held Draining CuttingOver Aborting Completed Aborted";
        assert_eq!(names.join(" "), expected);
    }
}
