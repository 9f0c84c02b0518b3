//! Chooses the next step of a tenant move, based on the tenant's state in the source and target cells.
//!
//! The two states are read at different times and may be stale. This is safe, because a cell validates each step
//! against its own current state.
//!
//! Only two steps cannot be validated that way: the target activates its copy once the source has committed the
//! handoff, and discards it once the source can no longer commit. Both conditions are permanent, so a stale reading is
//! still correct.

use protocol::v1::{self, TenancyPhase};

use crate::{
    Move,
    cell::{has_tenant, is_staging},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    BeginImport,
    BeginExport,
    /// Continues with copying, verifying, draining and freezing.
    Transfer,
    HandOff {
        digest: Vec<u8>,
    },
    Activate {
        digest: Vec<u8>,
        lease_floor: u64,
    },
    /// Tells the source cell to abort the move identified by `epoch`, which may be left over from an earlier attempt.
    Abort {
        epoch: u64,
    },
    /// Tells the target cell to drop its copy of the tenant. `epoch` identifies the move that created the copy: the
    /// current move or an earlier one.
    Discard {
        epoch: u64,
    },
    CloseCompleted,
    CloseAborted {
        reason: String,
    },
    Blocked {
        reason: String,
    },
}

/// The tenant's state in one cell, or the reason why the state could not be read.
pub(super) type Reading = Result<v1::Tenancy, String>;

pub(super) fn decide(open: &Move, source: &Reading, target: &Reading) -> Action {
    let Move { from, to, epoch, .. } = open;
    if target.as_ref().is_ok_and(|target| target.epoch == *epoch) {
        return Action::CloseCompleted;
    }
    let source = match source {
        Ok(source) => source,
        Err(error) => return blocked(format!("cell {from} is unavailable: {error}")),
    };
    if source.epoch == *epoch && source.peer == to.as_str() {
        return after_handoff(open, source, target);
    }
    let staged = target.as_ref().ok().filter(|target| is_copy_of(open, target));
    if source.epoch >= *epoch || source.aborted_through >= *epoch || source.move_epoch > *epoch {
        let timed_out = || format!("cell {from} gave up, because the cut-over stalled or another attempt replaced it");
        // If the target is unreachable, its staged copy is discarded once the target is reachable again.
        return match staged {
            Some(_) if source.epoch == *epoch && source.phase() != TenancyPhase::Moved => {
                blocked(format!("cannot determine whether cell {from} handed the tenant to cell {to}"))
            }
            Some(_) => Action::Discard { epoch: *epoch },
            None => Action::CloseAborted { reason: open.abort.clone().unwrap_or_else(timed_out) },
        };
    }
    if !has_tenant(source) {
        return without_tenant(open, source, staged);
    }
    if (1..*epoch).contains(&source.move_epoch) {
        return Action::Abort { epoch: source.move_epoch };
    }
    let has_other_target = source.move_epoch == *epoch && source.peer != to.as_str();
    let is_refused = target.as_ref().is_ok_and(|target| {
        target.aborted_through >= *epoch
            || target.epoch > *epoch
            || (target.move_epoch >= *epoch && !is_copy_of(open, target))
    });
    if open.abort.is_some() || has_other_target || is_refused {
        return Action::Abort { epoch: *epoch };
    }
    match target {
        Ok(target) => before_handoff(open, source, target),
        Err(error) => blocked(format!("cell {to} is unavailable: {error}")),
    }
}

fn before_handoff(open: &Move, source: &v1::Tenancy, target: &v1::Tenancy) -> Action {
    let Move { from, to, epoch, .. } = open;
    if source.suspended || target.suspended {
        let cell = if source.suspended { from } else { to };
        return blocked(format!("cell {cell} was restored from a backup, and its tenants are not confirmed yet"));
    }
    if has_tenant(target) {
        return blocked(format!("cell {to} already serves a tenant with this name"));
    }
    if is_staging(target) && target.move_epoch < *epoch {
        let earlier = target.move_epoch;
        let may_commit = target.peer == from.as_str() && source.epoch.max(source.aborted_through) < earlier;
        return if may_commit { Action::Abort { epoch: earlier } } else { Action::Discard { epoch: earlier } };
    }
    match (source.phase(), target.phase()) {
        (_, TenancyPhase::Unspecified | TenancyPhase::Moved) => Action::BeginImport,
        (TenancyPhase::Serving, _) => Action::BeginExport,
        (TenancyPhase::Frozen, TenancyPhase::Prepared) => Action::HandOff { digest: target.digest.clone() },
        _ => Action::Transfer,
    }
}

/// Chooses the next step after the handoff. The move has committed, so it must complete even if an abort was requested.
fn after_handoff(open: &Move, source: &v1::Tenancy, target: &Reading) -> Action {
    let Move { from, to, epoch, .. } = open;
    match target {
        Err(error) => blocked(format!("the tenant was handed to cell {to}, which is unavailable: {error}")),
        Ok(target) if target.epoch > *epoch => Action::CloseCompleted,
        Ok(target) if target.suspended => {
            blocked(format!("cell {to} was restored from a backup, and its tenants are not confirmed yet"))
        }
        Ok(target) if is_copy_of(open, target) && target.phase() == TenancyPhase::Prepared => {
            Action::Activate { digest: target.digest.clone(), lease_floor: source.lease_floor }
        }
        Ok(_) => blocked(format!(
            "the tenant was handed to cell {to}, which has lost it; restore {to} from a backup taken after the move, \
             or {from} from one taken before"
        )),
    }
}

/// Chooses the next step when the source cell does not have the tenant. The cell may not have claimed the tenant yet,
/// may have lost the tenant's data, or may have handed the tenant off earlier.
fn without_tenant(open: &Move, source: &v1::Tenancy, staged: Option<&v1::Tenancy>) -> Action {
    let reason = format!("cell {} does not have the tenant", open.from);
    match staged {
        // This may be the only copy, so it is not discarded.
        Some(target) if target.phase() == TenancyPhase::Prepared => blocked(reason),
        Some(_) => Action::Abort { epoch: open.epoch },
        None if source.phase() == TenancyPhase::Unspecified && open.abort.is_none() => blocked(reason),
        None => Action::CloseAborted { reason: open.abort.clone().unwrap_or(reason) },
    }
}

fn is_copy_of(open: &Move, target: &v1::Tenancy) -> bool {
    is_staging(target) && target.move_epoch == open.epoch && target.peer == open.from.as_str()
}

fn blocked(reason: String) -> Action {
    Action::Blocked { reason }
}
