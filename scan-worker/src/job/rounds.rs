//! Runs a job's files through the pool, in [`Round`]s, so that copies can wait for the result of their content.

use std::{collections::BTreeSet, mem, sync::Arc};

use telemetry::chain;
use tokio::time::Instant;
use types::FileOrdinal;

use super::{prepare::PreparedTarget, scan::ScanError};
use crate::{
    pool::{self, MemoryPermit, Round, SegmentFiles, Task, TaskOwner, TaskResult, plan::Pass},
    stall::{self, Queueing},
};

/// The state that all of a job's rounds share.
pub(super) struct PoolScan<'a> {
    pub(super) pool: &'a pool::Handle,
    pub(super) owner: &'a TaskOwner,
    pub(super) passes: &'a [Pass],
    pub(super) prepared: &'a [PreparedTarget],
    /// The scale of the whole scan. Above 1, the first round reserves `memory`.
    pub(super) scale: usize,
    pub(super) memory: Option<MemoryPermit>,
    /// Whether the job has no files to scan after the current call to [`Self::run`].
    pub(super) is_last_run: bool,
}

impl PoolScan<'_> {
    /// Adds the results of the `pending` files to `result`. Dropping the future cancels the scan.
    pub(super) async fn run(
        &mut self,
        files: &mut SegmentFiles,
        mut pending: BTreeSet<FileOrdinal>,
        mut result: TaskResult,
    ) -> Result<TaskResult, ScanError> {
        let (mut enrichment, mut number) = (mem::take(&mut files.member_enrichment), 0);
        let is_live = self.owner.job.is_some_and(|lease| self.pool.is_prioritized(lease));
        while !pending.is_empty() {
            let (mut round, mut round_files) = plan(files.clone(), pending, number).await?;
            round_files.member_enrichment = round.to_scan.iter().filter_map(|it| enrichment.remove_entry(it)).collect();
            result = self.scan(&mut round, round_files, result).await?;
            // Waiting for another job's scan is queueing, for which the tenant is not charged.
            let since = Instant::now();
            pending = round.finish(is_live, self.memory.is_some()).await;
            self.owner.meter.add_time_in_pool(since.elapsed());
            number += 1;
        }
        Ok(result)
    }

    async fn scan(
        &mut self,
        round: &mut Round,
        files: SegmentFiles,
        earlier: TaskResult,
    ) -> Result<TaskResult, ScanError> {
        let passes = self.passes.iter().filter_map(|pass| pass.restricted_to(&round.to_scan)).collect();
        let parts = self.prepared.iter().map(|prepared| prepared.parts.clone()).collect();
        let reused = mem::take(&mut round.reused);
        let (task, mut scanned) = Task::resume(self.owner.clone(), files, parts, passes, reused, earlier);
        let _cancel_on_drop = CancelOnDrop::new(self.pool, &task);
        if self.scale > 1 && self.memory.is_none() {
            self.pool.park(Arc::clone(&task));
            self.memory = Some(self.pool.reserve_memory(&task, self.scale).await);
        }
        round.start();
        self.pool.submit(Arc::clone(&task));
        let result = tokio::select! {
            biased;
            result = &mut scanned => result,
            () = task.scans_ended(), if self.is_last_run && round.is_last() => {
                self.owner.meter.end_scans();
                scanned.await
            }
        };
        let mut result = result.map_err(|_| ScanError::Cancelled)?;
        match result.transient_failure.take() {
            Some(reason) => Err(ScanError::Transient(reason)),
            None => Ok(result),
        }
    }
}

/// Plans a round, on a blocking thread if that opens files. Also returns `files`.
async fn plan(
    files: SegmentFiles,
    pending: BTreeSet<FileOrdinal>,
    number: u32,
) -> Result<(Round, SegmentFiles), ScanError> {
    let may_block = Round::uses_cache(&files);
    let plan = move || (Round::plan(&files, pending, number), files);
    if !may_block {
        return Ok(plan());
    }
    stall::blocking(plan).await.map_err(|error| ScanError::Transient(chain(&error)))
}

/// Guard that removes a task from the pool's queue when its job ends.
pub(super) struct CancelOnDrop {
    pool: pool::Handle,
    task: Arc<Task>,
    since: Instant,
    _queueing: Queueing,
}

impl CancelOnDrop {
    pub(super) fn new(pool: &pool::Handle, task: &Arc<Task>) -> Self {
        Self { pool: pool.clone(), task: Arc::clone(task), since: Instant::now(), _queueing: Queueing::start() }
    }
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.pool.cancel(&self.task);
        self.task.owner.meter.add_time_in_pool(self.since.elapsed());
    }
}
