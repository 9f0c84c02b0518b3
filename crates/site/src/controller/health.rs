//! The state of a site, for metrics and alerts.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use tracing::{error, info, warn};
use types::{Name, Tenant};

use crate::{Outcome, Placement, Stage};

/// The message in [`Health::cells`] for a cluster that responds but has not joined the site.
pub(super) const NOT_JOINED: &str = "it has not joined the site";

/// The state of a site, as one controller sees it.
#[derive(Clone, Debug, Default)]
pub struct Health {
    pub is_placement_readable: bool,
    /// The status of each cell in the site file: `None` if healthy, or a message if the cell is unreachable or has not
    /// joined.
    pub cells: BTreeMap<Name, Option<String>>,
    /// The tenant moves that are in progress.
    pub moves: BTreeMap<Tenant, MoveHealth>,
    /// Tenants that are not being served even though their cell is reachable. Such a tenant is suspended, lost, or
    /// waiting for its new cell to activate it after a move.
    pub unavailable: BTreeSet<Tenant>,
    /// Tenants that have grown large enough to need a dedicated cell, but for which no spare cell is available.
    pub needs_spare_cell: BTreeSet<Tenant>,
    /// Descriptions of the conditions that need an administrator.
    pub problems: BTreeSet<String>,
    pub totals: Totals,
}

#[derive(Clone, Copy, Debug)]
pub struct MoveHealth {
    pub stage: Stage,
    pub time_in_stage: Duration,
    /// Whether the move is stuck: its latest attempts failed, or the tenant's copy in the target cell fails
    /// verification.
    pub is_blocked: bool,
}

/// Totals for the tenant moves that have ended since the controller started.
#[derive(Clone, Debug, Default)]
pub struct Totals {
    pub completed: u64,
    pub aborted: u64,
    pub objects: u64,
    pub bytes: u64,
    pub last_fence: Option<Duration>,
    /// The epoch of each tenant's most recently ended move, as of the last check. Prevents counting a move twice.
    seen: BTreeMap<Tenant, u64>,
}

/// The results of one reconciliation pass, which are copied into [`Health`].
#[derive(Debug, Default)]
pub(super) struct Diagnosis {
    pub(super) cells: BTreeMap<Name, Option<String>>,
    pub(super) unavailable: BTreeSet<Tenant>,
    pub(super) needs_spare_cell: BTreeSet<Tenant>,
    pub(super) problems: BTreeSet<String>,
}

impl Health {
    /// Stores the latest diagnosis of the site, and logs how it differs from the previous diagnosis.
    pub(super) fn update(&mut self, diagnosis: Diagnosis) {
        let Diagnosis { cells, unavailable, needs_spare_cell, problems } = diagnosis;
        for (cell, error) in &cells {
            match error {
                _ if self.cells.get(cell).is_some_and(|before| before.is_some() == error.is_some()) => {}
                Some(error) if error == NOT_JOINED => info!(%cell, "cell has not joined the site"),
                Some(error) => warn!(%cell, error, "cell is unavailable"),
                None => info!(%cell, "cell is available"),
            }
        }
        for tenant in unavailable.difference(&self.unavailable) {
            warn!(%tenant, "no cell serves the tenant");
        }
        for tenant in needs_spare_cell.difference(&self.needs_spare_cell) {
            warn!(%tenant, "tenant is above the isolation threshold; add a spare cell to the site file, or pin it");
        }
        for problem in problems.difference(&self.problems) {
            error!(problem, "site needs attention");
        }
        (self.cells, self.unavailable) = (cells, unavailable);
        (self.needs_spare_cell, self.problems) = (needs_spare_cell, problems);
    }
}

impl Totals {
    /// Adds the tenant moves that have ended since the last call to the totals.
    ///
    /// If `counts` is false, only marks them as seen. The first call does this to exclude moves that ended before the
    /// controller started.
    pub(super) fn count_closed_moves(&mut self, placement: &Placement, counts: bool) {
        for (tenant, placed) in &placement.tenants {
            let is_new = |epoch| self.seen.get(tenant).is_none_or(|seen| *seen < epoch);
            let Some(closed) = placed.last_move.as_ref().filter(|last| is_new(last.request.epoch)) else { continue };
            self.seen.insert(tenant.clone(), closed.request.epoch);
            if !counts {
                continue;
            }
            self.objects += closed.objects_copied;
            self.bytes += closed.bytes_copied;
            match closed.outcome {
                Outcome::Completed { fence_ms } => {
                    self.completed += 1;
                    self.last_fence = fence_ms.map(Duration::from_millis).or(self.last_fence);
                }
                Outcome::Aborted { .. } => self.aborted += 1,
            }
        }
    }
}
