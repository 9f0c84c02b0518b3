//! The main steps of a tenant move: copy, verify, hold, drain, freeze and hand off.
//!
//! A frozen tenant accepts no writes, so as much work as possible is done before the freeze.

use std::time::Duration;

use futures::future::try_join;
use protocol::v1::{MoveStep, TenancyPhase};
use tonic::Status;

use super::{Driver, lacks_ledger, older_release};
use crate::{
    Limits, Move, Stage,
    clock::race,
    transfer::{DualWrite, Link, Transfer, verify},
};

/// Maximum pause between the rounds that forward a tenant's changes to the target cell.
///
/// To limit the load on the cells' leaders, each round is followed by a pause 3 times as long as the round, up to this
/// value.
const MAX_ROUND_PAUSE: Duration = Duration::from_secs(5);
/// Interval between verification attempts while the tenant's copy in the target cell has problems.
const VERIFY_INTERVAL: Duration = Duration::from_secs(5);
/// How long verification of the tenant's copy may keep failing before the move is aborted. Moves that are on hold are
/// exempt.
///
/// The limit exists because a stuck move delays other moves and pauses garbage collection in the target cell.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(600);
/// Interval between checks for running jobs while draining.
const DRAIN_POLL: Duration = Duration::from_millis(50);

impl Driver<'_> {
    /// Continues a tenant move until the target cell serves the tenant. `phase` is the move's current phase in the
    /// source cell. Returns early if an abort is requested.
    pub(super) async fn transfer(
        &self,
        link: &Link,
        open: &Move,
        phase: TenancyPhase,
        transfer: &mut Option<Transfer>,
    ) -> Result<(), Status> {
        // Throttle only before draining. A draining tenant starts no jobs, so a slow copy would delay its scans.
        let is_throttled = phase == TenancyPhase::Exporting;
        let copy = async {
            let transfer = self.copy(link, is_throttled, transfer).await?;
            if phase == TenancyPhase::Exporting {
                self.verify_and_hold(link, &mut transfer.dual_write).await?;
                // Catch up before draining, so that the drain's duration does not depend on how long the copy and the
                // hold took.
                transfer.catch_up(link).await?;
            }
            if phase != TenancyPhase::Frozen {
                self.drain(link, open, transfer).await?;
            }
            Ok::<_, Status>(Some(transfer))
        };
        let Some(transfer) = race(Box::pin(copy), async { Ok(self.until_cancelled().await) }).await? else {
            return Ok(());
        };

        self.tracker.set_stage(Stage::CuttingOver);
        if phase != TenancyPhase::Frozen {
            self.tracker.start_fence();
            link.step(MoveStep::Freeze).await?;
        }
        let digest = transfer.finish(link).await?;
        link.prepare(digest.clone()).await?;
        link.hand_off(digest).await?;
        self.tracker.end_fence();
        Ok(())
    }

    /// Waits until the move has ended or an abort is requested.
    async fn until_cancelled<T>(&self) -> Option<T> {
        while self.request().is_some_and(|open| open.abort.is_none()) {
            self.controller.site.clock.sleep(self.controller.settings.poll).await;
        }
        None
    }

    /// Copies the tenant's existing objects to the target cell, and forwards new changes at the same time.
    async fn copy<'t>(
        &self,
        link: &Link,
        is_throttled: bool,
        transfer: &'t mut Option<Transfer>,
    ) -> Result<&'t mut Transfer, Status> {
        let transfer = match transfer {
            Some(transfer) => transfer,
            None => {
                self.tracker.set_stage(if is_throttled { Stage::Copying } else { Stage::Draining });
                transfer.insert(Transfer::start(link).await?)
            }
        };
        let Transfer { dual_write, backfill, .. } = &mut *transfer;
        let limits = || self.request().filter(|_| is_throttled).map_or(Limits::NONE, |open| open.limits.effective());
        let backfill = backfill.run(link, limits, |progress| self.tracker.record_backfill(progress));
        race(Box::pin(backfill), Box::pin(self.forward_changes(link, dual_write))).await?;
        Ok(transfer)
    }

    /// Forwards the tenant's changes to the target cell in rounds, until a round fails.
    async fn forward_changes(&self, link: &Link, dual_write: &mut DualWrite) -> Result<(), Status> {
        let mut pause = self.controller.settings.round;
        loop {
            link.clock.sleep(pause).await;
            pause = self.round(link, dual_write).await?;
        }
    }

    /// Forwards the tenant's latest changes to the target cell once. Returns how long to pause before the next round.
    async fn round(&self, link: &Link, dual_write: &mut DualWrite) -> Result<Duration, Status> {
        let started = link.clock.elapsed();
        dual_write.round(link).await?;
        let duration = link.clock.elapsed().saturating_sub(started);
        Ok((duration * 3).min(MAX_ROUND_PAUSE).max(self.controller.settings.round))
    }

    /// Waits until the tenant's copy in the target cell passes verification. Also waits while the move is on hold.
    /// Keeps forwarding the tenant's changes in the meantime.
    async fn verify_and_hold(&self, link: &Link, dual_write: &mut DualWrite) -> Result<(), Status> {
        let is_held = || self.request().is_none_or(|open| open.hold);
        let (mut is_verified, mut verify_at) = (false, Duration::ZERO);
        let mut failing_since = None;
        loop {
            let pause = self.round(link, dual_write).await?;
            // Verify again when a hold is released, because the earlier result may be out of date.
            is_verified &= is_held();
            if !is_verified && link.clock.elapsed() >= verify_at {
                self.tracker.set_stage(Stage::Verifying);
                let problems = self.problems(link, dual_write, true).await?;
                is_verified = problems.is_none();
                self.tracker.set_error(problems.clone());
                failing_since = failing_since.filter(|_| !is_verified && !is_held());
                if let Some(problems) = problems {
                    let now = link.clock.elapsed();
                    verify_at = now + VERIFY_INTERVAL;
                    if now >= *failing_since.get_or_insert(now) + VERIFY_TIMEOUT {
                        self.request_abort(&problems).await?;
                    }
                } else if is_held() {
                    self.tracker.set_stage(Stage::Held);
                } else {
                    return Ok(());
                }
            }
            link.clock.sleep(pause).await;
        }
    }

    /// Records a request to abort this move in the placement.
    pub(super) async fn request_abort(&self, reason: &str) -> Result<(), Status> {
        let update = self.controller.site.update(|placement| {
            let open = placement.tenants.get_mut(self.tenant).and_then(|placed| placed.open_move.as_mut());
            if let Some(open) = open.filter(|open| open.epoch == self.epoch) {
                open.abort.get_or_insert_with(|| reason.to_owned());
            }
            Ok(())
        });
        update.await.map(drop)
    }

    /// Returns the reasons why the target cell cannot serve its copy of the tenant, if any.
    async fn problems(&self, link: &Link, dual_write: &DualWrite, thorough: bool) -> Result<Option<String>, Status> {
        dual_write.restage(link).await?;
        let problems = verify(link, thorough).await?;
        Ok((!problems.is_empty()).then(|| format!("cell {} cannot serve the tenant: {}", link.to, problems.join("; "))))
    }

    /// Waits for the tenant's jobs to end, and revokes jobs that take too long. Then copies the results of the finished
    /// jobs to the target cell.
    async fn drain(&self, link: &Link, open: &Move, transfer: &mut Transfer) -> Result<(), Status> {
        self.tracker.set_stage(Stage::Draining);
        let mut source = link.step(MoveStep::Drain).await?;
        let mut round_at = link.clock.elapsed() + self.controller.settings.round;
        while source.leases > 0 {
            if self.tracker.health().time_in_stage >= self.controller.settings.revoke_after {
                link.step(MoveStep::Revoke).await?;
            } else if link.clock.elapsed() >= round_at {
                round_at = self.round(link, &mut transfer.dual_write).await? + link.clock.elapsed();
            }
            link.clock.sleep(DRAIN_POLL).await;
            let mut report = self.read(&open.from).await.map_err(Status::unavailable)?;
            let tenancy = report.tenancies.remove(self.tenant);
            source =
                tenancy.filter(|it| it.move_epoch == self.epoch).ok_or_else(|| Status::aborted("the move ended"))?;
        }
        transfer.catch_up(link).await?;
        if let Some(problems) = self.problems(link, &transfer.dual_write, false).await? {
            return Err(Status::failed_precondition(problems));
        }
        self.sync_access(open).await?;
        // Clients may have written since the last round.
        transfer.dual_write.round(link).await.map(drop)
    }

    /// Gives the target cell the source's access ledger, so that users who were removed there stay removed.
    async fn sync_access(&self, open: &Move) -> Result<(), Status> {
        let (source, target) =
            try_join(self.read(&open.from), self.read(&open.to)).await.map_err(Status::unavailable)?;
        if lacks_ledger(&source, &target) {
            return Err(Status::failed_precondition(older_release(open)));
        }
        self.controller.site.sync_access(vec![(&open.from, &source), (&open.to, &target)]).await
    }
}
