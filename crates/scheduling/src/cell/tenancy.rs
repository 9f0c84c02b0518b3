//! A cell's record of one tenant: whether it owns the tenant, and how far a move has progressed.

use std::fmt;

use serde::{Deserialize, Serialize};
use types::{Digest, Name, Timestamp};

/// The phase of a tenant in one cell.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Phase {
    /// The cell has never owned the tenant.
    #[default]
    Absent,
    Serving,
    /// The cell serves the tenant while its state is copied to another cell.
    Exporting,
    /// The cell serves the tenant but starts no new jobs for it.
    Draining,
    /// The tenant is read-only in this cell, so its state does not change.
    Frozen,
    /// The tenant has moved to another cell.
    Moved,
    /// The cell is receiving a copy of the tenant's state. This staged copy is not served yet.
    Importing,
    /// The staged copy is complete and sealed.
    Prepared,
}

impl Phase {
    pub const ALL: [Self; 8] = [
        Self::Absent,
        Self::Serving,
        Self::Exporting,
        Self::Draining,
        Self::Frozen,
        Self::Moved,
        Self::Importing,
        Self::Prepared,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Absent => "absent",
            Self::Serving => "serving",
            Self::Exporting => "exporting",
            Self::Draining => "draining",
            Self::Frozen => "frozen",
            Self::Moved => "moved",
            Self::Importing => "importing",
            Self::Prepared => "prepared",
        }
    }

    /// Returns whether the cell holds the tenant's authoritative state.
    pub const fn is_owner(self) -> bool {
        matches!(self, Self::Serving | Self::Exporting | Self::Draining | Self::Frozen)
    }

    /// Returns whether the cell is the target of a move in progress.
    pub const fn is_importing(self) -> bool {
        matches!(self, Self::Importing | Self::Prepared)
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// A cell's record of one tenant. The default describes a tenant that the cell has never heard of.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenancy {
    pub phase: Phase,
    /// The epoch at which the cell last gained or lost the tenant; 0 if it never did.
    pub epoch: u64,
    /// The epoch of the move in progress; 0 if there is none.
    pub move_epoch: u64,
    /// The highest epoch of an aborted move. Steps of uncommitted moves up to this epoch are rejected, so that a
    /// delayed request cannot revive one.
    pub aborted_through: u64,
    /// The other cell involved in the current move. If the tenant has already moved away, this is the cell that
    /// received it.
    pub peer: Option<Name>,
    /// The digest of the tenant state that a move transfers. The target cell records it at the `Prepare` step, and the
    /// source cell at `Handoff`.
    pub digest: Option<Digest>,
    /// The lowest lease index that the tenant's new cell may use. Set when the tenant moves away.
    ///
    /// It is above every lease that this cell had granted. Storage keys include the lease ID, so reusing one could
    /// overwrite findings.
    pub lease_floor: u64,
    /// Whether this record may be stale because the cell was restored from a backup. Cleared once the tenancy is
    /// confirmed.
    pub suspended: bool,
    /// The time when `phase` or `suspended` last changed.
    pub since: Timestamp,
    /// The record of where the tenant went when it last left this cell. Kept while the tenant is moving back, so that
    /// the `Moved` phase can be restored if that import is discarded.
    pub redirect: Option<Redirect>,
}

/// The record of a tenant's earlier departure.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redirect {
    pub peer: Name,
    pub digest: Option<Digest>,
    pub lease_floor: u64,
}

impl Tenancy {
    /// Returns whether the cell serves reads for the tenant. In the `Absent` phase, reads succeed and return no data.
    pub(crate) fn allows_reads(&self) -> bool {
        !self.suspended && (self.phase.is_owner() || self.phase == Phase::Absent)
    }

    pub(crate) fn allows_writes(&self) -> bool {
        !self.suspended && matches!(self.phase, Phase::Serving | Phase::Exporting | Phase::Draining)
    }

    pub(crate) fn allows_grants(&self) -> bool {
        !self.suspended && matches!(self.phase, Phase::Serving | Phase::Exporting)
    }

    /// Returns the cell to redirect callers to.
    ///
    /// Returns `None` in the `Prepared` phase. The source cell may already be redirecting callers here, so redirecting
    /// them again would create a loop.
    pub(crate) fn moved_to(&self) -> Option<&Name> {
        match self.phase {
            Phase::Moved => self.peer.as_ref(),
            Phase::Importing => self.redirect.as_ref().map(|redirect| &redirect.peer),
            Phase::Absent | Phase::Serving | Phase::Exporting | Phase::Draining | Phase::Frozen | Phase::Prepared => {
                None
            }
        }
        .filter(|_| !self.suspended)
    }
}
