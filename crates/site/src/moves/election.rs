//! Elects one controller to run each tenant move, so that the data is not copied by several controllers at once.
//!
//! The move's progress report names the elected controller. Another controller takes over when the reports stop. The
//! election is only an optimization: it is safe for several controllers to run the same move.

use std::time::Duration;

use tonic::Status;
use tracing::{debug, info};

use super::{Action, Driver, decide};
use crate::{Move, Stage, progress::Progress, transfer::Link};

/// How long a move may be blocked before another controller takes over. The new controller may be able to reach cells
/// that the current controller cannot reach.
const BLOCKED_TAKEOVER: Duration = Duration::from_secs(30);

impl Driver<'_> {
    /// Waits until this controller is elected to run the move. Returns `false` if the move ends first.
    pub(super) async fn wait_until_elected(&self) -> bool {
        let (clock, settings) = (&self.controller.site.clock, &self.controller.settings);
        let (mut changed_at, mut unblocked_at) = (clock.elapsed(), clock.elapsed());
        while let Some(open) = self.request() {
            let mut is_reported = false;
            if let Ok((stored, other)) = self.read_report().await {
                let now = clock.elapsed();
                let is_vacant = other.is_none_or(|other| {
                    unblocked_at = if other.error.is_none() { now } else { unblocked_at };
                    is_reported = other != self.tracker.progress();
                    changed_at = if is_reported { now } else { changed_at };
                    self.tracker.follow(other);
                    now >= changed_at + settings.takeover_after || now >= unblocked_at + BLOCKED_TAKEOVER
                });
                if is_vacant && self.write_report(stored).await.unwrap_or(false) {
                    info!(tenant = %self.tenant, epoch = open.epoch, from = %open.from, to = %open.to, "driving move");
                    return true;
                }
            }
            if !is_reported && let Err(status) = self.activate_if_committed(&open).await {
                debug!(tenant = %self.tenant, error = status.message(), "failed to activate the tenant");
            }
            clock.sleep(settings.poll).await;
        }
        false
    }

    /// Activates the tenant in the target cell if the move has committed. A standby controller does this without
    /// waiting to be elected, because the tenant is unavailable until activation.
    async fn activate_if_committed(&self, open: &Move) -> Result<(), Status> {
        let observation = self.observe(open).await;
        if let Action::Activate { digest, lease_floor } = decide(open, &observation.source, &observation.target) {
            Link::new(&self.controller.site, self.tenant, open)?.activate(digest, lease_floor).await?;
        }
        Ok(())
    }

    /// Publishes the move's progress periodically, until another controller takes over. A storage outage prevents
    /// publishing, but does not stop the move.
    pub(super) async fn report_until_replaced(&self) {
        loop {
            self.controller.site.clock.sleep(self.controller.settings.takeover_after / 6).await;
            let result = match self.read_report().await {
                // Do not yield to another controller during the cut-over, because the tenant's writes would stay
                // blocked for longer.
                Ok((_, Some(_))) if self.is_cutting_over() => continue,
                Ok((_, Some(other))) => {
                    info!(tenant = %self.tenant, by = other.controller, "move was taken over");
                    return;
                }
                Ok((stored, None)) => self.write_report(stored).await,
                Err(status) => Err(status),
            };
            if let Err(status) = result {
                debug!(tenant = %self.tenant, error = status.message(), "failed to report move progress");
            }
        }
    }

    fn is_cutting_over(&self) -> bool {
        let health = self.tracker.health();
        health.stage == Stage::CuttingOver && !health.is_blocked
    }

    /// Reads the stored progress report. Returns its raw bytes, for a later compare-and-swap, and the decoded report if
    /// another controller wrote it for this move.
    async fn read_report(&self) -> Result<(Option<Vec<u8>>, Option<Progress>), Status> {
        let stored = self.controller.site.get(&Progress::key(self.tenant)).await?;
        let report = stored.as_deref().and_then(|json| Progress::decode(json, self.epoch));
        Ok((stored, report.filter(|report| report.controller != self.controller.id)))
    }

    /// Writes this controller's progress report if the object still equals `stored` (compare-and-swap). Returns whether
    /// the report was written.
    async fn write_report(&self, stored: Option<Vec<u8>>) -> Result<bool, Status> {
        let site = &self.controller.site;
        let previous = stored.as_deref().and_then(|json| Progress::decode(json, self.epoch));
        let report = Progress {
            epoch: self.epoch,
            controller: self.controller.id.clone(),
            sequence: previous.map_or(0, |previous| previous.sequence.wrapping_add(1)),
            updated_at_ms: site.clock.now_ms(),
            ..self.tracker.progress()
        };
        site.swap(&Progress::key(self.tenant), stored.as_deref(), report.encode()).await
    }
}
