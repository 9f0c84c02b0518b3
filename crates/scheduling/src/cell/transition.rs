//! Computes how a step of a move changes a cell's record of the tenant. `State` carries out the side effects, such as
//! revoking jobs.

use types::{Digest, Name};

use super::{MoveStep, Phase, Redirect, Tenancy};

impl Tenancy {
    /// Returns the tenancy after a step of a move, or `None` if the step is not valid in the current epoch and phase.
    /// Repeating a step returns the tenancy unchanged.
    ///
    /// `lease_floor` must be higher than the index of every lease that the cell has granted.
    pub(crate) fn after(&self, epoch: u64, step: &MoveStep, lease_floor: u64) -> Option<Self> {
        match step {
            MoveStep::Abort => self.abort(epoch, self.phase.is_owner()),
            MoveStep::Discard => self.abort(epoch, self.phase.is_importing()),
            MoveStep::Confirm => (epoch == self.epoch).then(|| Self { suspended: false, ..self.clone() }),
            MoveStep::Relinquish { peer } => self.relinquish(epoch, peer, lease_floor),
            _ if self.suspended || epoch == 0 => None,
            _ if epoch == self.move_epoch => self.proceed(step, lease_floor),
            _ if epoch == self.epoch => self.has_committed(step).then(|| self.clone()),
            _ if self.move_epoch == 0 && epoch > self.epoch.max(self.aborted_through) => self.begin(epoch, step),
            _ => None,
        }
    }

    fn begin(&self, move_epoch: u64, step: &MoveStep) -> Option<Self> {
        let (phase, peer) = match (self.phase, step) {
            (Phase::Serving, MoveStep::BeginExport { peer }) => (Phase::Exporting, peer),
            (Phase::Absent | Phase::Moved, MoveStep::BeginImport { peer }) => (Phase::Importing, peer),
            _ => return None,
        };
        let redirect =
            self.peer.clone().map(|peer| Redirect { peer, digest: self.digest, lease_floor: self.lease_floor });
        Some(Self { move_epoch, peer: Some(peer.clone()), redirect, ..self.without_move(phase, self.epoch) })
    }

    /// Performs a step of the move in progress.
    fn proceed(&self, step: &MoveStep, lease_floor: u64) -> Option<Self> {
        let enter = |phase| Some(Self { phase, ..self.clone() });
        match (self.phase, step) {
            (Phase::Exporting, MoveStep::Drain) => enter(Phase::Draining),
            (Phase::Draining, MoveStep::Freeze) => enter(Phase::Frozen),
            (Phase::Frozen, MoveStep::Handoff { digest }) => {
                Some(self.moved(self.move_epoch, self.peer.clone()?, Some(*digest), lease_floor))
            }
            (Phase::Importing, MoveStep::Prepare { digest }) => {
                Some(Self { phase: Phase::Prepared, digest: Some(*digest), ..self.clone() })
            }
            (Phase::Prepared, MoveStep::Activate { digest, .. }) if self.digest == Some(*digest) => {
                Some(self.without_move(Phase::Serving, self.move_epoch))
            }
            _ => self.has_passed(step).then(|| self.clone()),
        }
    }

    /// Returns whether `step` has already taken effect in the current move. The move may have advanced further since
    /// then.
    fn has_passed(&self, step: &MoveStep) -> bool {
        match step {
            MoveStep::BeginExport { peer } => self.phase.is_owner() && self.peer.as_ref() == Some(peer),
            MoveStep::BeginImport { peer } => self.phase.is_importing() && self.peer.as_ref() == Some(peer),
            MoveStep::Drain | MoveStep::Revoke => matches!(self.phase, Phase::Draining | Phase::Frozen),
            MoveStep::Freeze => self.phase == Phase::Frozen,
            MoveStep::Prepare { digest } => self.digest == Some(*digest),
            MoveStep::Handoff { .. }
            | MoveStep::Activate { .. }
            | MoveStep::Abort
            | MoveStep::Discard
            | MoveStep::Confirm
            | MoveStep::Relinquish { .. } => false,
        }
    }

    /// Returns whether `step` repeats a step that this cell performed in the last committed move.
    fn has_committed(&self, step: &MoveStep) -> bool {
        match step {
            MoveStep::BeginExport { .. } | MoveStep::Drain | MoveStep::Revoke | MoveStep::Freeze => {
                self.phase == Phase::Moved
            }
            MoveStep::Handoff { digest } => self.phase == Phase::Moved && self.digest == Some(*digest),
            MoveStep::BeginImport { .. } | MoveStep::Prepare { .. } | MoveStep::Activate { .. } => {
                self.phase.is_owner()
            }
            MoveStep::Abort | MoveStep::Discard | MoveStep::Confirm | MoveStep::Relinquish { .. } => false,
        }
    }

    /// Aborts a move that has not committed. The abort is recorded even if the move has not begun in this cell, so that
    /// a delayed request cannot begin it later.
    fn abort(&self, epoch: u64, is_own_side: bool) -> Option<Self> {
        if epoch <= self.epoch {
            return None;
        }
        let rest = if self.move_epoch == 0 || epoch < self.move_epoch {
            self.clone()
        } else if epoch > self.move_epoch || !is_own_side {
            return None;
        } else if let Some(Redirect { peer, digest, lease_floor }) = self.redirect.clone() {
            self.moved(self.epoch, peer, digest, lease_floor)
        } else {
            self.without_move(if self.phase.is_owner() { Phase::Serving } else { Phase::Absent }, self.epoch)
        };
        Some(Self { aborted_through: self.aborted_through.max(epoch), ..rest })
    }

    fn relinquish(&self, epoch: u64, peer: &Name, lease_floor: u64) -> Option<Self> {
        let moved = if self.phase == Phase::Moved && epoch == self.epoch && self.peer.as_ref() == Some(peer) {
            self.clone()
        } else if self.suspended && epoch > self.epoch {
            self.moved(epoch, peer.clone(), None, lease_floor)
        } else {
            return None;
        };
        Some(Self { suspended: false, ..moved })
    }

    fn moved(&self, epoch: u64, peer: Name, digest: Option<Digest>, lease_floor: u64) -> Self {
        Self { peer: Some(peer), digest, lease_floor, ..self.without_move(Phase::Moved, epoch) }
    }

    /// Returns a copy of the tenancy with the given phase and epoch. Clears any move in progress and any redirect.
    fn without_move(&self, phase: Phase, epoch: u64) -> Self {
        let Self { aborted_through, suspended, since, .. } = *self;
        Self { phase, epoch, aborted_through, suspended, since, ..Self::default() }
    }
}
