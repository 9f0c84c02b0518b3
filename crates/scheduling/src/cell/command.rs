//! The commands that decide which tenants a cell serves.

use serde::{Deserialize, Serialize};
use types::{Digest, Name, Tenant};

use crate::{Chunk, StateManifest};

/// A command that changes which tenants a cell serves. All of these commands are idempotent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CellCommand {
    /// Makes the cluster a cell, which serves its existing tenants at epoch 1.
    JoinSite { site_id: String, cell: Name },
    /// Starts serving a tenant that is new to the site.
    ClaimTenant { tenant: Tenant, epoch: u64, allowed_prefixes: Option<Vec<String>> },
    /// Restricts the locations of a tenant's corpora, or lifts the restriction with `None`. Existing corpora in other
    /// locations are suspended. Also applies to a cluster that is not a cell.
    SetAllowedPrefixes { tenant: Tenant, allowed_prefixes: Option<Vec<String>> },
    /// Performs one step of moving a tenant between cells. `epoch` identifies the move.
    Advance { tenant: Tenant, epoch: u64, step: MoveStep },
    /// Stores part of the state of a tenant that is being imported. This staged copy is not served yet.
    Stage {
        tenant: Tenant,
        epoch: u64,
        /// The manifest of the tenant's state. It replaces the staged manifest only if it was exported at a higher log
        /// index.
        manifest: Option<StateManifest>,
        /// Chunks of the tenant's state, at most [`crate::MAX_STAGE_COMMAND_BYTES`] in total. Chunks that are not in
        /// the manifest are ignored.
        chunks: Vec<Chunk>,
    },
    /// Suspends all tenants after the cell was restored from a backup. They may have moved to other cells since the
    /// backup was taken.
    SuspendTenants,
    /// Puts a restored tenant on hold, or confirms that it may run. Only a cluster that is not a cell holds tenants.
    /// Added in log format 15.
    SetHeld { tenant: Tenant, is_held: bool },
}

/// A step in moving a tenant from a source cell to a target cell, or in recovering a cell that was restored from a
/// backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveStep {
    /// On the target cell: starts receiving a copy of the tenant's state from `peer`.
    BeginImport { peer: Name },
    /// On the source cell: starts moving the tenant to `peer`.
    BeginExport { peer: Name },
    /// On the source cell: stops assigning the tenant's jobs, and revokes its running listings.
    Drain,
    /// On the source cell: revokes the tenant's remaining jobs without counting them as failures.
    Revoke,
    /// On the source cell: rejects all further changes to the tenant. Requires that the tenant has no running jobs.
    Freeze,
    /// On the target cell: validates and seals the received copy of the tenant's state. The copy must have been
    /// exported after the tenant was frozen.
    Prepare { digest: Digest },
    /// On the source cell: commits the move and drops the tenant's state.
    Handoff { digest: Digest },
    /// On the target cell: starts serving the tenant. New lease IDs have an index of at least `lease_floor`.
    Activate { digest: Digest, lease_floor: u64 },
    /// On the source cell: aborts the move. This step and [`MoveStep::Handoff`] cannot both succeed for the same move.
    Abort,
    /// On the target cell: drops the received copy of the tenant's state. The source cell must have committed
    /// [`MoveStep::Abort`].
    Discard,
    /// On a restored cell: confirms that the cell's record of the tenant is still current, and ends the tenant's
    /// suspension.
    Confirm,
    /// On a restored cell: drops a tenant that now belongs to `peer`. The command's `epoch` field identifies when
    /// `peer` took ownership.
    Relinquish { peer: Name },
}

impl MoveStep {
    pub const fn name(&self) -> &'static str {
        match self {
            Self::BeginImport { .. } => "begin import",
            Self::BeginExport { .. } => "begin export",
            Self::Drain => "drain",
            Self::Revoke => "revoke",
            Self::Freeze => "freeze",
            Self::Prepare { .. } => "prepare",
            Self::Handoff { .. } => "handoff",
            Self::Activate { .. } => "activate",
            Self::Abort => "abort",
            Self::Discard => "discard",
            Self::Confirm => "confirm",
            Self::Relinquish { .. } => "relinquish",
        }
    }
}
