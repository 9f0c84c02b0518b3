//! Types for running a cluster as one cell of a site, and for moving tenants between cells.
//!
//! ```text
//! source:  Serving ─► Exporting ─► Draining ─► Frozen ─► Moved        Abort leads back to Serving
//! target:  Absent or Moved ─► Importing ─► Prepared ─► Serving        Discard leads back
//! ```
//!
//! Each attempt to move a tenant has its own epoch. The step from `Frozen` to `Moved` is its commit point.

mod command;
mod tenancy;
mod transition;

use serde::{Deserialize, Serialize};
use types::Name;

pub use command::{CellCommand, MoveStep};
pub use tenancy::{Phase, Redirect, Tenancy};

/// The log format that introduced [`CellCommand`].
pub const CELLS_FORMAT: u32 = 8;

/// Maximum time that a tenant may stay frozen before the source cell aborts the move. The timeout is extended for a
/// large tenant.
pub const FREEZE_TIMEOUT_MS: u64 = 2_000;
/// Maximum time that a tenant may spend draining its jobs before the source cell aborts the move.
pub const DRAIN_TIMEOUT_MS: u64 = 120_000;

/// The largest lease index that a cell accepts from another cell. It leaves room to add a log index without overflow.
pub(crate) const MAX_LEASE_FLOOR: u64 = 1 << 62;

/// A cell's membership in a site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Site {
    pub id: String,
    /// The cell's name in the site.
    pub cell: Name,
}
