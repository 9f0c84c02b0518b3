//! Metrics for the tenants that a cell serves, is receiving or has handed off.

use std::fmt;

use scheduling::{Phase, State, Tenancy};

use super::MetricWriter;

/// The phase label for a tenant that is suspended after a restore. Reported in place of the tenant's actual phase.
const SUSPENDED: &str = "suspended";

/// Writes the tenant ownership metrics. In a standalone cluster, these metrics have no series.
pub(super) fn encode(state: &State, out: &mut MetricWriter<'_>) -> fmt::Result {
    let label = |tenancy: &Tenancy| if tenancy.suspended { SUSPENDED } else { tenancy.phase.as_str() };
    let count = |phase| state.tenancies().filter(|(_, tenancy)| label(tenancy) == phase).count() as u64;
    let phases = Phase::ALL.into_iter().filter(|phase| *phase != Phase::Absent).map(Phase::as_str).chain([SUSPENDED]);
    let phases = phases.filter(|_| state.site().is_some());
    let by_phase: Vec<_> = phases.map(|phase| ([("phase", phase)], count(phase))).collect();
    out.family("tenancies", "Tenants that this cell serves, receives or has handed off, by phase", &by_phase)?;

    let moving = state.tenancies().filter(|(_, tenancy)| tenancy.move_epoch > 0);
    let moves: Vec<_> =
        moving.map(|(tenant, tenancy)| ([("tenant", tenant.0.as_str()), ("phase", label(tenancy))], 1)).collect();
    out.family("tenant_move", "1 for each tenant that is moving to or from this cell, with its phase", &moves)
}
