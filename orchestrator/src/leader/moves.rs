//! Aborts a tenant's move between cells if the move controller has stalled. A stalled move could leave the tenant
//! read-only, or without new jobs, indefinitely.

use std::collections::BTreeSet;

use scheduling::{AuditAction, CellCommand, Command, MoveStep, State};
use types::{Tenant, Timestamp};

/// The stalled moves that this leader has already proposed to abort in its current term. Each entry is a tenant and a
/// move epoch.
#[derive(Default)]
pub(super) struct StalledMoves(BTreeSet<(Tenant, u64)>);

impl StalledMoves {
    /// Returns an abort command and an audit record for each stalled tenant move. Skips moves whose abort was already
    /// proposed.
    pub(super) fn take_due(&mut self, state: &State, now: Timestamp) -> Vec<(Command, AuditAction)> {
        let proposed = std::mem::take(&mut self.0);
        let mut due = Vec::new();
        for command in state.stalled_moves(now) {
            let Command::Cell(CellCommand::Advance { tenant, epoch, step }) = &command else { continue };
            let id = (tenant.clone(), *epoch);
            if !proposed.contains(&id) {
                let phase = state.tenancy(tenant).map(|tenancy| tenancy.phase).unwrap_or_default();
                tracing::warn!(%tenant, epoch, %phase, "aborting a stalled move");
                let change = format!("{}; timed out in the phase {phase}", describe_step(step, *epoch));
                let action = AuditAction::automatic("Tenancies/Advance").about(tenant, &tenant.0).with_change(change);
                due.push((command, action));
            }
            self.0.insert(id);
        }
        due
    }
}

/// Describes a step for its audit record.
pub(crate) fn describe_step(step: &MoveStep, epoch: u64) -> String {
    let detail = match step {
        MoveStep::BeginImport { peer } => format!("; from cell {peer}"),
        MoveStep::BeginExport { peer } | MoveStep::Relinquish { peer } => format!("; to cell {peer}"),
        MoveStep::Prepare { digest } | MoveStep::Handoff { digest } | MoveStep::Activate { digest, .. } => {
            format!("; state {}", digest.short())
        }
        MoveStep::Drain
        | MoveStep::Revoke
        | MoveStep::Freeze
        | MoveStep::Abort
        | MoveStep::Discard
        | MoveStep::Confirm => String::new(),
    };
    format!("{} at epoch {epoch}{detail}", step.name())
}
