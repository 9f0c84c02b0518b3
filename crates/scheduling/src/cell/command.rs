//! The commands that decide which tenants a cell serves.

use serde::{Deserialize, Serialize};
use types::{Digest, Name, Tenant};

use crate::{Chunk, StateManifest};

/// A command about tenancies. Each can be repeated without further effect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CellCommand {
    /// Makes the cluster a cell, which serves its existing tenants at epoch 1.
    JoinSite { site_id: String, cell: Name },
    /// Starts serving a tenant that is new to the site.
    ClaimTenant { tenant: Tenant, epoch: u64, allowed_prefixes: Option<Vec<String>> },
    /// Restricts the locations of a tenant's corpora, or lifts the restriction with `None`. Existing corpora in other
    /// locations are suspended. Also applies to a cluster that is not a cell.
    SetAllowedPrefixes { tenant: Tenant, allowed_prefixes: Option<Vec<String>> },
    /// Performs one step of the move with this epoch.
    Advance { tenant: Tenant, epoch: u64, step: MoveStep },
    /// Stages part of an importing tenant's state.
    Stage {
        tenant: Tenant,
        epoch: u64,
        /// Replaces the staged manifest if its source index is higher.
        manifest: Option<StateManifest>,
        /// At most [`crate::MAX_STAGE_COMMAND_BYTES`] in total. Chunks that are not in the manifest are ignored.
        chunks: Vec<Chunk>,
    },
    /// Suspends every tenancy of a cell that was restored from a backup, because its tenants may have moved since.
    SuspendTenants,
}

/// A step of a move, or of the recovery of a restored cell.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MoveStep {
    /// Target: starts staging a copy from `peer`.
    BeginImport { peer: Name },
    /// Source: starts a move to `peer`.
    BeginExport { peer: Name },
    /// Source: stops granting jobs, and revokes listings.
    Drain,
    /// Source: revokes the remaining jobs without counting failures.
    Revoke,
    /// Source: rejects all further changes. Requires that no job is running.
    Freeze,
    /// Target: validates and seals the staged copy, which must have been exported after the tenant was frozen.
    Prepare { digest: Digest },
    /// Source: commits the move and drops the tenant's state.
    Handoff { digest: Digest },
    /// Target: starts serving. The indexes of new leases are at least `lease_floor`.
    Activate { digest: Digest, lease_floor: u64 },
    /// Source: aborts the move. At most one of this step and [`MoveStep::Handoff`] can succeed for a move.
    Abort,
    /// Target: drops the staged copy. The source must have committed [`MoveStep::Abort`].
    Discard,
    /// Restored cell: ends the suspension of a tenancy that is still current.
    Confirm,
    /// Restored cell: drops a tenant that `peer` has owned since the given epoch.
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

impl CellCommand {
    /// Estimates the size of the variable parts in a log entry, in bytes.
    pub(crate) fn estimated_size(&self) -> usize {
        match self {
            Self::JoinSite { site_id, cell: _ } => site_id.len(),
            Self::ClaimTenant { allowed_prefixes, .. } | Self::SetAllowedPrefixes { allowed_prefixes, .. } => {
                allowed_prefixes.iter().flatten().map(|url| 4 + url.len()).sum()
            }
            Self::Stage { manifest, chunks, .. } => {
                let digests = manifest.as_ref().map_or(0, |manifest| manifest.chunks.len());
                digests * 34 + chunks.iter().map(|chunk| 5 + chunk.bytes().len()).sum::<usize>()
            }
            Self::Advance { .. } | Self::SuspendTenants => 0,
        }
    }
}
