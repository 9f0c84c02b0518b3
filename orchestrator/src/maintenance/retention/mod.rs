//! Enforces the retention period for hunts, ruleset versions and the records of deleted or changed ("gone") files.
//!
//! Expired data is removed from the state, and its stored objects are then garbage-collected. A dry run works on a copy
//! of the state and only counts the objects.

mod deletions;
pub(crate) mod gc;
mod marks;
mod merges;
mod old_versions;
mod pace;
mod pass;
mod replaced;
mod storage_heartbeat;
mod sweep;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use protocol::v1;
use scheduling::{AuditAction, Command, Event, Stamp, State};
use tokio::{sync::Semaphore, time::Instant};
use tonic::{Code, Status};
use types::{CorpusId, RulesetId, Timestamp};

use super::Pins;
use crate::{
    audit::AuditLog,
    cluster::Replica,
    jobs::Failure,
    metrics::{Metrics, WorkerFeature},
    proposer::Proposer,
    storage::Storage,
};
pub(crate) use deletions::Deletions;
use pace::LastPass;
use pass::GcStats;
pub(crate) use storage_heartbeat::{heartbeat, storage_time};
use sweep::SweepError;
pub(crate) use sweep::Sweeper;

/// Maximum number of hunts or ruleset versions per command. A full command takes a few hundred kilobytes in the Raft
/// log.
const MAX_ITEMS_PER_COMMAND: usize = 20_000;
/// Maximum number of commands per garbage collection run. The next run handles the remaining work.
const MAX_COMMANDS: usize = 100;
/// Memory for one plan of deletions, and for the listings that fill it.
const PLAN_BYTES: usize = 32 << 20;

/// The settings of one garbage collection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    pub(crate) retention: Duration,
    pub(crate) dry_run: bool,
    /// Whether unreferenced objects are deleted without waiting for another retention period.
    pub(crate) skips_grace: bool,
}

/// A leader's memory of its automatic collections.
#[derive(Default)]
pub(crate) struct Progress {
    last_pass: Option<LastPass>,
    is_shared: bool,
}

/// Deletes expired hunts, ruleset versions and stored objects.
pub(crate) struct Retention {
    replica: Arc<Replica>,
    proposer: Arc<Proposer>,
    audit: Arc<AuditLog>,
    storage: Arc<Storage>,
    deletions: Arc<Deletions>,
    pins: Arc<Pins>,
    metrics: Arc<Metrics>,
    /// Allows one garbage collection run at a time, because a run may list the whole object storage.
    permit: Semaphore,
}

impl Retention {
    pub(crate) fn new(
        replica: Arc<Replica>,
        proposer: Arc<Proposer>,
        audit: Arc<AuditLog>,
        storage: Arc<Storage>,
        deletions: Arc<Deletions>,
        pins: Arc<Pins>,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self { replica, proposer, audit, storage, deletions, pins, metrics, permit: Semaphore::new(1) }
    }

    /// Runs garbage collection. Leader only.
    ///
    /// Deletes the hunts and ruleset versions that ended at least `retention` ago, and the records of files that have
    /// been gone for that long. Then collects the stored objects that are no longer referenced.
    pub(crate) async fn collect_garbage(&self, run: Run, action: AuditAction) -> Result<v1::ForgetResponse, Status> {
        let busy = || Status::resource_exhausted("garbage collection is already running; try again later");
        let _permit = self.permit.try_acquire().map_err(|_| busy())?;
        if !run.dry_run
            && self.replica.raft.is_leader()
            && let Err(error) = self.storage.disks.release_reserves().await
        {
            tracing::warn!(%error, "failed to release the reserve of disk space");
        }
        let collected = Box::pin(self.run(run, action, &mut None)).await;
        // The caller may have disconnected.
        if let Err(status) = &collected
            && protocol::client::is_failing(status)
        {
            tracing::warn!(error = status.message(), "garbage collection failed");
        }
        collected
    }

    /// Like [`Self::collect_garbage`], but leaves the stored objects alone unless `last_pass` is outdated. The caller
    /// holds the permit.
    async fn run(
        &self,
        Run { retention, dry_run, skips_grace }: Run,
        action: AuditAction,
        last_pass: &mut Option<LastPass>,
    ) -> Result<v1::ForgetResponse, Status> {
        self.replica.ensure_leader().await?;
        let retention_ms = u64::try_from(retention.as_millis()).unwrap_or(u64::MAX);
        let grace = if skips_grace { ", and its objects at once" } else { "" };
        let action = action.about_cluster(format!("what ended {} s ago{grace}", retention_ms / 1_000));
        self.storage.await_adoption().await.map_err(SweepError::from)?;
        let users = storage_heartbeat::write_heartbeat(&self.storage).await.map_err(SweepError::from)?;
        let skew_ms = users.skew_ms(self.replica.view.time());
        if skew_ms > 0 {
            tracing::warn!(skew_ms, "cluster time is ahead of the object storage's clock; extending the retention");
        }
        // Time that may not have passed does not count towards the retention period.
        let retention_ms = retention_ms.saturating_add(skew_ms.max(self.replica.view.clock().recent_jump_ms()));
        let time = || self.replica.view.time();
        let mut response = v1::ForgetResponse::default();
        let (mut index, mut copy) = self.replica.view.clone_state();
        let already_ended: BTreeSet<_> = copy.ended().map(|(hunt, _)| hunt).collect();
        let mut now = time();
        // Expiring files can drop segments, and workers of older releases cannot list a corpus with dropped segments.
        let mut expires_files = !self.metrics.sessions.any_lacks(WorkerFeature::IncrementalListing);
        for _ in 0..MAX_COMMANDS {
            // Expire files first, because their results may be the last references to a ruleset version.
            let expiry = expires_files.then(|| copy.next_expiry_command(now, retention_ms)).flatten();
            let is_expiry = expiry.is_some();
            let Some(command) = expiry.or_else(|| copy.next_retention_command(now, retention_ms).map(truncate)) else {
                break;
            };
            let before = copy.clone();
            let events = if dry_run {
                copy.apply(Stamp { index, at: now, first_slot: 0 }, command)
            } else {
                let events = match self.proposer.propose(command, Some(action.clone())).await {
                    // Some member cannot read the expiry command yet. Skip it, and continue with the rest of the
                    // collection.
                    Err(status) if is_expiry && status.code() == Code::FailedPrecondition => {
                        tracing::info!(reason = status.message(), "cannot expire the records of gone files yet");
                        expires_files = false;
                        continue;
                    }
                    events => events?,
                };
                (index, copy) = self.replica.view.clone_state();
                events
            };
            events.iter().for_each(|event| record_deletion(&before, event, &mut response));
            now = time();
        }
        count_waiting(&copy, &already_ended, now, retention_ms, &mut response);
        response.waiting_files = copy.corpora().map(|(_, corpus)| corpus.unexpired_gone_files()).sum();
        response.shared_with = users.others;
        let started = Instant::now();
        let is_due = last_pass.as_ref().is_none_or(|last| last.is_outdated(started, index, &copy));
        if !response.shared_with.is_empty() || !is_due {
            return Ok(response);
        }
        if !dry_run {
            (index, copy) = Box::pin(self.pins.settle()).await?;
        }
        let _charge = service::budget::process().background().charge(PLAN_BYTES).await;
        let released = self.pins.released_keys().await?;
        let retention_ms = if skips_grace { 0 } else { retention_ms };
        let collector =
            gc::GarbageCollector { index, state: &copy, now: time(), skew_ms, retention_ms, released: &released };
        let sweeper = (!dry_run).then(|| self.sweeper(&copy, action));
        let GcStats { removed, waiting, listed } = if skips_grace {
            collector.collect_now(&self.storage.store, sweeper.as_ref(), users.at).await?
        } else {
            collector.collect(&self.storage.store, sweeper.as_ref()).await?
        };
        *last_pass = Some(LastPass::new(started, index, &copy, listed));
        (response.objects, response.bytes) = (removed.objects, removed.bytes);
        (response.waiting_objects, response.waiting_bytes) = (waiting.objects, waiting.bytes);
        Ok(response)
    }

    /// Returns a sweeper for plans that are computed from `state`. It audits its deletions as `action`.
    fn sweeper<'a>(&'a self, state: &'a State, action: AuditAction) -> Sweeper<'a> {
        let (deletions, pins) = (Some(&*self.deletions), Some(&*self.pins));
        Sweeper { store: &self.storage.store, state, deletions, pins, audit: Some((&*self.audit, action)) }
    }

    /// Runs an automatic garbage collection with the retention period `retention`. Leader only.
    pub(crate) async fn step(&self, retention: Duration, progress: &mut Progress) -> Result<(), Failure> {
        let _permit = self.permit.acquire().await; // the semaphore is never closed
        let action = AuditAction::automatic("Retention/Forget");
        let v1::ForgetResponse { hunts, versions, objects, bytes, shared_with, dropped_files, .. } =
            Box::pin(self.run(Run { retention, dry_run: false, skips_grace: false }, action, &mut progress.last_pass))
                .await?;
        if !shared_with.is_empty() && !progress.is_shared {
            tracing::warn!(?shared_with, "skipping garbage collection: other clusters use the same object storage");
        }
        progress.is_shared = !shared_with.is_empty();
        if objects > 0 || dropped_files > 0 || !hunts.is_empty() || !versions.is_empty() {
            let (hunts, versions) = (hunts.len(), versions.len());
            tracing::info!(hunts, versions, dropped_files, objects, bytes, "garbage collected");
        }
        Ok(())
    }
}

fn truncate(command: Command) -> Command {
    match command {
        Command::DeleteExpired { mut hunts, mut versions } => {
            hunts.truncate(MAX_ITEMS_PER_COMMAND);
            versions.truncate(MAX_ITEMS_PER_COMMAND);
            Command::DeleteExpired { hunts, versions }
        }
        Command::RecordEnded { mut hunts } => {
            hunts.truncate(MAX_ITEMS_PER_COMMAND);
            Command::RecordEnded { hunts }
        }
        other => other,
    }
}

/// Adds a deleted hunt, ruleset version or segment to `response`. Takes the names from `before`, the state before the
/// deletion.
fn record_deletion(before: &State, event: &Event, response: &mut v1::ForgetResponse) {
    let ruleset_key = |ruleset| before.ruleset(ruleset).map(|ruleset| (&ruleset.key).into());
    match event {
        Event::HuntDeleted { corpus, ruleset } => response.hunts.push(v1::ForgottenHunt {
            ruleset: ruleset_key(*ruleset),
            corpus: before.corpus(*corpus).map(|corpus| (&corpus.key).into()),
        }),
        Event::VersionDeleted { ruleset, version } => {
            response.versions.push(v1::ForgottenVersion { ruleset: ruleset_key(*ruleset), version: version.0 });
        }
        Event::SegmentsDropped { segments, files, .. } => {
            response.dropped_segments += u64::from(*segments);
            response.dropped_files += files;
        }
        _ => {}
    }
}

/// Counts the ended hunts that still await deletion, by reason, and adds the counts to `response`.
///
/// `already_ended` holds the hunts whose end was recorded by an earlier garbage collection.
fn count_waiting(
    state: &State,
    already_ended: &BTreeSet<(CorpusId, RulesetId)>,
    now: Timestamp,
    retention_ms: u64,
    response: &mut v1::ForgetResponse,
) {
    for (hunt, ended_at) in state.ended() {
        if !already_ended.contains(&hunt) {
            response.unnoted_hunts += 1;
        } else if ended_at.plus_ms(retention_ms) > now {
            response.young_hunts += 1;
        } else {
            response.busy_hunts += 1;
        }
    }
}
