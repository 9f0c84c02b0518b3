//! Tracks the progress of a tenant move in memory.

use std::{sync::Mutex, time::Duration};

use tracing::warn;
use types::{Lock as _, Tenant};

use crate::{MoveHealth, Site, Stage, progress::Progress, transfer::BackfillProgress};

/// Tracks the progress of a tenant move, whether this controller or another controller runs the move.
pub(crate) struct Tracker {
    site: Site,
    tenant: Tenant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    progress: Progress,
    stage_since: Duration,
    /// The bytes that earlier controllers copied.
    inherited_bytes: u64,
    fence_since: Option<Duration>,
    fence: Option<Duration>,
}

impl Tracker {
    pub(crate) fn new(site: Site, tenant: Tenant) -> Self {
        let state = Mutex::new(State { stage_since: site.clock.elapsed(), ..State::default() });
        Self { site, tenant, state }
    }

    pub(super) fn progress(&self) -> Progress {
        self.state.locked().progress.clone()
    }

    pub(crate) fn health(&self) -> MoveHealth {
        let state = self.state.locked();
        MoveHealth {
            stage: state.progress.stage,
            time_in_stage: self.site.clock.elapsed().saturating_sub(state.stage_since),
            is_blocked: state.progress.error.is_some(),
        }
    }

    /// Updates this tracker from a progress report. Used when another controller is running the move.
    pub(super) fn follow(&self, progress: Progress) {
        self.set_stage(progress.stage);
        let mut state = self.state.locked();
        state.inherited_bytes = progress.bytes_copied;
        state.progress = progress;
    }

    pub(super) fn set_stage(&self, stage: Stage) {
        let mut state = self.state.locked();
        if state.progress.stage != stage {
            (state.progress.stage, state.stage_since) = (stage, self.site.clock.elapsed());
        }
    }

    pub(super) fn set_error(&self, error: Option<String>) {
        let previous = std::mem::replace(&mut self.state.locked().progress.error, error.clone());
        if let Some(error) = error.filter(|error| Some(error) != previous.as_ref()) {
            warn!(tenant = %self.tenant, error, "move is blocked");
        }
    }

    pub(super) fn record_backfill(&self, backfill: BackfillProgress) {
        let state = &mut *self.state.locked();
        let progress = &mut state.progress;
        if backfill.objects_copied > progress.objects_copied {
            progress.error = None;
        }
        (progress.objects_copied, progress.objects_total) = (backfill.objects_copied, backfill.objects_total);
        progress.bytes_copied = state.inherited_bytes + backfill.bytes_copied;
        progress.eta_ms = backfill.eta_ms;
    }

    /// Records the start of the write fence, the period in which the tenant accepts no writes. The period starts at the
    /// first attempt to freeze the tenant.
    pub(super) fn start_fence(&self) {
        self.state.locked().fence_since.get_or_insert(self.site.clock.elapsed());
    }

    /// Records that the target cell now serves the tenant. Returns how long writes were blocked, or `None` if this
    /// controller did not freeze the tenant.
    pub(super) fn end_fence(&self) -> Option<Duration> {
        let mut state = self.state.locked();
        let duration = self.site.clock.elapsed().saturating_sub(state.fence_since?);
        Some(*state.fence.get_or_insert(duration))
    }
}
