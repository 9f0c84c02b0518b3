//! Aborts moves whose controller has stalled, so that a tenant does not stay frozen or without jobs.

use std::collections::BTreeSet;

use scheduling::{AuditAction, CellCommand, Command, State};
use types::{Tenant, Timestamp};

use super::steps;

/// The stalled moves whose abort this leader has proposed in its term.
#[derive(Default)]
pub(crate) struct StalledMoves(BTreeSet<(Tenant, u64)>);

impl StalledMoves {
    /// Returns the aborts that are due and not proposed yet, each with its audit record.
    pub(crate) fn take_due(&mut self, state: &State, now: Timestamp) -> Vec<(Command, AuditAction)> {
        let proposed = std::mem::take(&mut self.0);
        let mut due = Vec::new();
        for command in state.stalled_moves(now) {
            let Command::Cell(CellCommand::Advance { tenant, epoch, step }) = &command else { continue };
            let id = (tenant.clone(), *epoch);
            if !proposed.contains(&id) {
                let phase = state.tenancy(tenant).map(|tenancy| tenancy.phase).unwrap_or_default();
                tracing::warn!(%tenant, epoch, %phase, "aborting a stalled move");
                let change = format!("{}; timed out in the phase {phase}", steps::describe(step, *epoch));
                let action = AuditAction::automatic("Tenancies/Advance").about(tenant, &tenant.0).with_change(change);
                due.push((command, action));
            }
            self.0.insert(id);
        }
        due
    }
}
