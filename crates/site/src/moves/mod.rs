//! Runs one tenant move from start to finish.
//!
//! Each attempt reads the source and target cells, calls [`decide`] to choose an action, and performs that action.
//! After a failure, a new attempt starts.

mod cut_over;
mod decide;
mod election;
#[cfg(test)]
mod tests;
mod tracker;

use std::time::Duration;

use futures::future::join;
use protocol::v1::MoveStep;
use tonic::{Code, Status};
use tracing::{debug, info};
use types::{Name, Tenant};

use crate::{
    ClosedMove, Controller, Move, Outcome, Stage,
    clock::{millis, race, within},
    survey::CellReport,
    transfer::{Link, Transfer},
};
use decide::{Action, Reading, decide};
pub(crate) use tracker::Tracker;

const MIN_BACKOFF: Duration = Duration::from_millis(50);
/// Maximum backoff before retrying a step of a move. This is half of the shortest timeout that a source cell can have
/// for a frozen tenant.
const MAX_BACKOFF: Duration = Duration::from_secs(1);
/// Timeout for reading the tenant's state from a cell, so that a hung target cell does not prevent an abort.
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum clock skew between the source and target cells. The tenant's retries, retention and listings depend on
/// stored timestamps, which move with the tenant.
const MAX_CLOCK_SKEW_MS: u128 = 5 * 60 * 1000;

/// Runs one tenant move on behalf of a controller.
pub(crate) struct Driver<'a> {
    pub(crate) controller: &'a Controller,
    pub(crate) tenant: &'a Tenant,
    pub(crate) epoch: u64,
    pub(crate) tracker: &'a Tracker,
}

/// The tenant's state in the source and target cells of a move.
struct Observation {
    source: Reading,
    target: Reading,
    /// The reason that the tenant cannot move between these cells.
    incompatibility: Option<String>,
}

impl Driver<'_> {
    /// Runs the move until it ends. Waits on standby while another controller is running the move.
    pub(crate) async fn run(&self) {
        while self.wait_until_elected().await {
            race(Box::pin(self.drive()), self.report_until_replaced()).await;
        }
    }

    /// Looks up this move in the controller's cached tenant placement. Returns `None` once the move has ended.
    fn request(&self) -> Option<Move> {
        let placement = self.controller.placement()?;
        placement.tenants.get(self.tenant)?.open_move.clone().filter(|open| open.epoch == self.epoch)
    }

    async fn drive(&self) {
        let clock = &self.controller.site.clock;
        let (mut transfer, mut backoff) = (None, MIN_BACKOFF);
        while let Some(open) = self.request() {
            match self.attempt(&open, &mut transfer).await {
                Ok(()) => {
                    self.tracker.set_error(None);
                    backoff = MIN_BACKOFF;
                }
                Err(status) => {
                    debug!(tenant = %self.tenant, error = status.message(), "move step failed");
                    if backoff > 2 * MIN_BACKOFF && self.tracker.progress().error.is_none() {
                        // Reset the backoff, because the attempt made progress before it failed.
                        backoff = MIN_BACKOFF;
                    }
                    // A single failure is usually a race with a cell or with another controller.
                    if backoff > MIN_BACKOFF {
                        self.tracker.set_error(Some(status.message().to_owned()));
                    }
                    clock.sleep(backoff).await;
                    backoff = MAX_BACKOFF.min(backoff * 2);
                }
            }
        }
    }

    async fn attempt(&self, open: &Move, transfer: &mut Option<Transfer>) -> Result<(), Status> {
        let Observation { source, target, incompatibility } = self.observe(open).await;
        let link = || Link::new(&self.controller.site, self.tenant, open);
        match decide(open, &source, &target) {
            Action::Blocked { reason } => Err(Status::unavailable(reason)),
            Action::BeginImport if self.controller.placement().is_some_and(|it| it.must_wait(self.tenant, open)) => {
                self.controller.site.clock.sleep(self.controller.settings.poll).await;
                Ok(())
            }
            Action::BeginImport | Action::Transfer if incompatibility.is_some() => {
                Err(Status::failed_precondition(incompatibility.unwrap_or_default()))
            }
            Action::BeginImport => link()?.step(MoveStep::BeginImport).await.map(drop),
            Action::BeginExport => link()?.step(MoveStep::BeginExport).await.map(drop),
            Action::Transfer => {
                let phase = source.map_err(Status::unavailable)?.phase();
                let result = Box::pin(self.transfer(&link()?, open, phase, transfer)).await;
                // No retry helps a tenant that exceeds a limit.
                if let Some(status) = result.as_ref().err().filter(|status| status.code() == Code::OutOfRange) {
                    self.request_abort(status.message()).await?;
                }
                result
            }
            Action::HandOff { digest } => {
                self.tracker.set_stage(Stage::CuttingOver);
                link()?.hand_off(digest).await
            }
            Action::Activate { digest, lease_floor } => {
                self.tracker.set_stage(Stage::CuttingOver);
                link()?.activate(digest, lease_floor).await
            }
            Action::Abort { epoch } => self.undo(&link()?, MoveStep::Abort, epoch).await,
            Action::Discard { epoch } => self.undo(&link()?, MoveStep::Discard, epoch).await,
            Action::CloseCompleted => {
                self.close(open, Outcome::Completed { fence_ms: self.tracker.end_fence().map(millis) }).await
            }
            Action::CloseAborted { reason } => self.close(open, Outcome::Aborted { reason }).await,
        }
    }

    async fn undo(&self, link: &Link, step: MoveStep, epoch: u64) -> Result<(), Status> {
        if epoch == self.epoch {
            self.tracker.set_stage(Stage::Aborting);
        }
        link.step_at(step, epoch).await.map(drop)
    }

    async fn close(&self, open: &Move, outcome: Outcome) -> Result<(), Status> {
        let (site, progress) = (&self.controller.site, self.tracker.progress());
        let closed = ClosedMove {
            request: open.clone(),
            outcome,
            closed_at_ms: site.clock.now_ms(),
            objects_copied: progress.objects_copied,
            objects_total: progress.objects_total,
            bytes_copied: progress.bytes_copied,
        };
        let placement = site.update(|placement| {
            placement.close_move(self.tenant, &closed);
            Ok(())
        });
        self.controller.set_placement(placement.await?);
        let Move { from, to, epoch, .. } = open;
        info!(tenant = %self.tenant, epoch, %from, %to, outcome = ?closed.outcome, "move closed");
        Ok(())
    }

    async fn observe(&self, open: &Move) -> Observation {
        let (source, target) = join(self.read(&open.from), self.read(&open.to)).await;
        let reports = source.as_ref().ok().zip(target.as_ref().ok());
        let incompatibility = reports.and_then(|(source, target)| incompatibility(open, source, target));
        let tenancy = |mut report: CellReport| report.tenancies.remove(self.tenant).unwrap_or_default();
        Observation { source: source.map(tenancy), target: target.map(tenancy), incompatibility }
    }

    async fn read(&self, cell: &Name) -> Result<CellReport, String> {
        let (site, placement) = (&self.controller.site, self.controller.placement());
        let site_id = placement.as_ref().map(|placement| placement.site_id.as_str());
        match within(&*site.clock, READ_TIMEOUT, site.read_cell(cell, site_id, Some(self.tenant))).await {
            Ok(report) if report.site_id.is_empty() => Err("it has not joined the site".to_owned()),
            result => result.map_err(|status| status.message().to_owned()),
        }
    }
}

/// Returns whether only the source cell has an access ledger.
fn lacks_ledger(source: &CellReport, target: &CellReport) -> bool {
    target.access_digest.is_empty() && !source.access_digest.is_empty()
}

fn older_release(open: &Move) -> String {
    format!("cell {} runs an older release than cell {}; upgrade all its members", open.to, open.from)
}

fn incompatibility(open: &Move, source: &CellReport, target: &CellReport) -> Option<String> {
    let Move { from, to, .. } = open;
    if target.format < source.format || lacks_ledger(source, target) {
        Some(older_release(open))
    } else if source.clock_offset_ms.abs_diff(target.clock_offset_ms) > MAX_CLOCK_SKEW_MS {
        Some(format!("the clocks of cells {from} and {to} differ by more than 5 minutes; synchronize them"))
    } else {
        None
    }
}
