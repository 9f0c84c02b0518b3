//! Checks consistency by replaying the log against an independent reference model.
//!
//! ```text
//! log from the start or the latest snapshot ─┬─► scheduling::State ─┐
//!                                            └─► scheduling::Model ─┴─► compare events and final state
//! ```
//! The check occupies a core at low priority. It runs on request, and on a schedule on followers. A scheduled check
//! continues where the previous one ended, as long as the log still has those entries.

mod replay;
#[cfg(test)]
mod tests;

use std::{io, sync::Arc, time::Duration};

use protocol::v1;
use scheduling::State;
use service::budget::{self, MIB};
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, timeout},
};
use tonic::Status;

use crate::{
    cluster::Replica,
    jobs::{Failure, Pass},
    low_priority::spawn_low_priority,
    metrics::Metrics,
    raft::snapshot,
};
pub(crate) use replay::{ReplayStart, replay};

const DEFAULT_TIME_LIMIT: Duration = Duration::from_secs(60);
const MAX_TIME_LIMIT: Duration = Duration::from_secs(3600);
/// Maximum time that a requested consistency check waits for a running check to finish. The running check is usually a
/// short, scheduled check.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(30);
/// Minimum pause after a scheduled check, as a multiple of the time that the check took. Limits the checks to 10% of a
/// core.
const COOLDOWN_FACTOR: u32 = 9;
/// Memory for one window of the log, and one slice of the reference model.
const REPLAY_BYTES: usize = 64 * MIB;

/// Runs consistency checks on this member.
pub(crate) struct ConsistencyCheck {
    replica: Arc<Replica>,
    metrics: Arc<Metrics>,
    /// Allows one check at a time, because each check keeps a second copy of the state and the reference model in
    /// memory.
    permit: Arc<Semaphore>,
}

impl ConsistencyCheck {
    pub(crate) fn new(replica: Arc<Replica>, metrics: Arc<Metrics>) -> Self {
        Self { replica, metrics, permit: Arc::new(Semaphore::new(1)) }
    }

    /// Runs a consistency check for about `time_limit` (zero means 60 s). The limit only cuts the log replay short. The
    /// state itself is always checked in full.
    pub(crate) async fn run(&self, time_limit: Duration) -> Result<v1::CheckResponse, Status> {
        let Ok(Ok(permit)) = timeout(QUEUE_TIMEOUT, Arc::clone(&self.permit).acquire_owned()).await else {
            let message = "a consistency check is already running on this member; try again later";
            return Err(Status::resource_exhausted(message));
        };
        let time_limit = if time_limit.is_zero() { DEFAULT_TIME_LIMIT } else { time_limit.min(MAX_TIME_LIMIT) };
        let checked = self.check(permit, None, time_limit).await.map(|(checked, _)| checked);
        checked.map_err(|error| Status::internal(format!("the consistency check failed: {error}")))
    }

    /// Runs a scheduled check, which continues after the `previous` one.
    pub(crate) async fn step(
        &self,
        interval: Duration,
        previous: &mut Option<ReplayStart>,
        pass: &mut Pass,
    ) -> Result<(), Failure> {
        let (Some(applied), Ok(permit)) =
            (self.replica.view.last_applied(), Arc::clone(&self.permit).try_acquire_owned())
        else {
            pass.defer();
            return Ok(());
        };
        if previous.as_ref().is_some_and(|previous| previous.next_index > applied.index) {
            self.metrics.record_check(0, 0); // nothing has changed, so the last result still holds
            return Ok(());
        }
        let started = Instant::now();
        let checked = self.check(permit, previous.take(), DEFAULT_TIME_LIMIT).await;
        pass.next_in(interval.max(started.elapsed() * COOLDOWN_FACTOR));
        let (checked, end) = checked.map_err(|error| error.to_string())?;
        *previous = Some(end);
        match checked.disagreements {
            0 => Ok(()),
            count => Err(format!("the state differs from the reference model in {count} places").into()),
        }
    }

    /// Runs a consistency check. Returns the result and the starting point for the next check.
    ///
    /// The starting point holds a copy-on-write clone of the live state.
    async fn check(
        &self,
        permit: OwnedSemaphorePermit,
        previous: Option<ReplayStart>,
        time_limit: Duration,
    ) -> io::Result<(v1::CheckResponse, ReplayStart)> {
        let charge = budget::process().background().charge(REPLAY_BYTES).await;
        let start = self.replay_start(previous).await?;
        let (applied_index, state) = self.replica.view.clone_state();
        let (log, deadline) = (self.replica.log.clone(), Instant::now() + time_limit);
        let checked = spawn_low_priority(move || {
            let _held = (permit, charge); // hold them even if the caller disconnects
            let checked = replay(&log, start, (applied_index, &state), deadline)?;
            Ok((checked, ReplayStart { next_index: applied_index + 1, state }))
        });
        let (checked, end) = checked.await?;
        self.metrics.record_check(checked.commands, checked.disagreements);
        if checked.disagreements > 0 {
            let (disagreements, first) = (checked.disagreements, checked.examples.first());
            tracing::error!(disagreements, first, "the state differs from the reference model");
        }
        Ok((checked, end))
    }

    async fn replay_start(&self, previous: Option<ReplayStart>) -> io::Result<ReplayStart> {
        if let Some(previous) = previous
            && !self.replica.log.read_batch(previous.next_index, previous.next_index + 1)?.is_empty()
        {
            return Ok(previous);
        }
        if !self.replica.log.is_purged()? {
            return Ok(ReplayStart { next_index: 0, state: State::default() });
        }
        let newest = self.replica.raft.get_snapshot().await.map_err(io::Error::other)?;
        let newest = newest.ok_or_else(|| io::Error::other("the log is purged and there is no snapshot"))?;
        let next_index = newest.meta.last_log_id.map_or(0, |id| id.index + 1);
        let state = spawn_low_priority(move || snapshot::unpack(&newest.snapshot)).await?;
        Ok(ReplayStart { next_index, state })
    }
}
