//! Updates the placement to start, change, abort and finish tenant moves, and to pin tenants to cells.

use serde::{Deserialize, Serialize};
use tonic::Status;
use types::{Name, Tenant};

use super::{FIRST_EPOCH, PlacedTenant, Placement};
use crate::SiteFile;

/// Approximate overhead of storing one object, as an equivalent number of bytes transferred. Used to derive an object
/// rate limit from a byte rate limit.
const BYTES_PER_OBJECT: u64 = 64 << 10;
/// Lower bound for an object rate limit that is derived from a byte rate limit.
const MIN_OBJECTS_PER_SECOND: u64 = 100;

/// One attempt to move a tenant.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Move {
    pub from: Name,
    pub to: Name,
    pub epoch: u64,
    /// Whether to pause the move after copying, before the tenant's jobs are drained.
    pub hold: bool,
    pub limits: Limits,
    /// The user who requested the move, or the reason for an automatic move.
    pub requested_by: String,
    pub opened_at_ms: u64,
    /// The reason for aborting the move, once that has been requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort: Option<String>,
}

/// Rate limits for copying a moving tenant's existing objects. 0 means that the limit is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    pub bytes_per_second: u64,
    pub objects_per_second: u64,
}

impl Limits {
    pub(crate) const NONE: Self = Self { bytes_per_second: 0, objects_per_second: 0 };

    /// Returns the limits to apply. If only the byte rate is limited, derives an object rate limit from it. A byte
    /// limit alone would allow thousands of small objects per second.
    pub(crate) fn effective(self) -> Self {
        if self.bytes_per_second == 0 || self.objects_per_second > 0 {
            return self;
        }
        let objects_per_second = (self.bytes_per_second / BYTES_PER_OBJECT).max(MIN_OBJECTS_PER_SECOND);
        Self { objects_per_second, ..self }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self { bytes_per_second: 64 << 20, objects_per_second: 0 }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedMove {
    pub request: Move,
    pub outcome: Outcome,
    pub closed_at_ms: u64,
    pub objects_copied: u64,
    pub objects_total: u64,
    pub bytes_copied: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Completed {
        /// How long the tenant's writes were blocked. `None` if a different controller blocked them.
        fence_ms: Option<u64>,
    },
    Aborted {
        reason: String,
    },
}

/// A request to move a tenant.
#[derive(Clone, Debug)]
pub(crate) struct MoveRequest {
    pub(crate) to: Name,
    pub(crate) hold: bool,
    /// The byte rate limit. If `None`, a move in progress keeps its limit, and a new move gets the default.
    pub(crate) bytes_per_second: Option<u64>,
    pub(crate) objects_per_second: Option<u64>,
    pub(crate) requested_by: String,
    pub(crate) now_ms: u64,
}

impl MoveRequest {
    pub(crate) fn new(to: Name, requested_by: String, now_ms: u64) -> Self {
        Self { to, hold: false, bytes_per_second: None, objects_per_second: None, requested_by, now_ms }
    }
}

impl Placement {
    /// Starts a tenant move. If the tenant is already moving to the requested cell, updates that move's hold setting
    /// and rate limits instead.
    ///
    /// Does nothing if the tenant's last move already reached the requested cell, so that a request can be retried.
    pub(crate) fn open_move(&mut self, file: &SiteFile, tenant: &Tenant, order: &MoveRequest) -> Result<(), Status> {
        let refuse = |message: String| Err(Status::failed_precondition(message));
        let to = &order.to;
        self.check_destination(file, tenant, to)?;
        let placed = self.tenant_mut(tenant)?;
        match (&placed.open_move, &placed.pinned_to) {
            (Some(open), _) if open.abort.is_some() => {
                return refuse(format!("the move of {tenant} to {} is being aborted; wait until it ends", open.to));
            }
            (Some(open), _) if open.to != *to => {
                let abort = format!("dragnet tenant move {tenant} --abort");
                return refuse(format!("tenant {tenant} is moving to {}; wait, or run `{abort}`", open.to));
            }
            (None, _) if placed.cell == *to => {
                let has_arrived = placed.last_move.as_ref().is_some_and(|last| last.request.epoch == placed.epoch);
                return if has_arrived { Ok(()) } else { refuse(format!("tenant {tenant} is already on cell {to}")) };
            }
            (None, Some(pin)) if pin != to => {
                return refuse(format!(
                    "tenant {tenant} is pinned to {pin}; run `dragnet tenant unpin {tenant}` first"
                ));
            }
            (Some(_) | None, _) => {}
        }
        let open = placed.open_move.get_or_insert_with(|| Move {
            from: placed.cell.clone(),
            to: to.clone(),
            epoch: placed.last_epoch + 1,
            hold: false,
            limits: Limits::default(),
            requested_by: order.requested_by.clone(),
            opened_at_ms: order.now_ms,
            abort: None,
        });
        open.hold = order.hold;
        open.limits.bytes_per_second = order.bytes_per_second.unwrap_or(open.limits.bytes_per_second);
        open.limits.objects_per_second = order.objects_per_second.unwrap_or(open.limits.objects_per_second);
        placed.last_epoch = placed.last_epoch.max(open.epoch);
        Ok(())
    }

    /// Requests an abort of the tenant's current move. Also removes any pin to the target cell, because the pin would
    /// restart the move.
    pub(crate) fn abort_move(&mut self, tenant: &Tenant, reason: &str) -> Result<(), Status> {
        let placed = self.tenant_mut(tenant)?;
        match (&mut placed.open_move, &placed.last_move) {
            (Some(open), _) => drop(open.abort.get_or_insert_with(|| reason.to_owned())),
            (None, Some(ClosedMove { outcome: Outcome::Aborted { .. }, .. })) => {}
            (None, _) => {
                let message = format!("tenant {tenant} is not moving; it is on cell {}", placed.cell);
                return Err(Status::failed_precondition(message));
            }
        }
        placed.pinned_to.take_if(|pin| *pin != placed.cell);
        Ok(())
    }

    /// Records the outcome of a move. Does nothing if that move is not in progress.
    pub(crate) fn close_move(&mut self, tenant: &Tenant, closed: &ClosedMove) {
        let Some(placed) = self.tenants.get_mut(tenant) else { return };
        let is_same = |open: &mut Move| open.epoch == closed.request.epoch && open.to == closed.request.to;
        let Some(open) = placed.open_move.take_if(is_same) else { return };
        if matches!(closed.outcome, Outcome::Completed { .. }) && open.epoch >= placed.epoch {
            (placed.cell, placed.epoch) = (open.to.clone(), open.epoch);
        }
        // Keep the outcome of the latest attempt if this move only cleaned up after an earlier one.
        if placed.last_move.as_ref().is_none_or(|last| last.request.epoch < open.epoch) {
            placed.last_move = Some(ClosedMove { request: open, ..closed.clone() });
        }
    }

    /// Pins a tenant to `order.to`, and moves it there if necessary. A new tenant is created on that cell.
    pub(crate) fn pin(&mut self, file: &SiteFile, tenant: &Tenant, order: &MoveRequest) -> Result<(), Status> {
        let to = &order.to;
        self.check_listed(file, tenant)?;
        self.check_destination(file, tenant, to)?;
        let placed = self.tenants.entry(tenant.clone()).or_insert_with(|| PlacedTenant::new(to.clone(), FIRST_EPOCH));
        placed.pinned_to = Some(to.clone());
        let is_settled = match &placed.open_move {
            Some(open) => open.to == *to || open.abort.is_some(),
            None => placed.cell == *to,
        };
        if is_settled { Ok(()) } else { self.open_move(file, tenant, order) }
    }

    pub(crate) fn unpin(&mut self, tenant: &Tenant) -> Result<(), Status> {
        self.tenant_mut(tenant)?.pinned_to = None;
        Ok(())
    }

    pub(crate) fn open_moves(&self) -> impl Iterator<Item = (&Tenant, &Move)> {
        self.tenants.iter().filter_map(|(tenant, placed)| Some((tenant, placed.open_move.as_ref()?)))
    }

    /// Returns whether the given move must wait for an older move that uses one of its cells. Ignores older moves that
    /// are on hold or being aborted.
    pub(crate) fn must_wait(&self, tenant: &Tenant, open: &Move) -> bool {
        self.open_moves().any(|(name, other)| {
            let shares_a_cell = [&other.from, &other.to].into_iter().any(|cell| [&open.from, &open.to].contains(&cell));
            let is_older = (other.opened_at_ms, name) < (open.opened_at_ms, tenant);
            shares_a_cell && is_older && !other.hold && other.abort.is_none()
        })
    }
}
