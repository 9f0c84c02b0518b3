//! Deletes obsolete catalogs and the objects that compaction or a report replaced, even if no retention period is set.
//!
//! A catalog lists the files in one key range of a corpus, and is replaced whenever a listing finds that the range has
//! changed. Neither history nor backups need old catalogs. [`merges`] decides which merged segments backups need.

use std::time::Duration;

use scheduling::{AuditAction, Corpus};
use tonic::Status;
use types::Timestamp;

use super::{
    Retention,
    gc::GarbageCollector,
    merges, storage_heartbeat,
    sweep::{Plan, SweepError},
};
use crate::jobs::{Failure, Pass};

const INTERVAL: Duration = Duration::from_secs(3600);

impl Retention {
    /// Lets objects that are written from now on be deleted as replaced. After a failure, they may wait for retention.
    pub(crate) async fn prepare_for_replacements(&self) {
        let marked = async {
            self.storage.await_adoption().await?;
            merges::ensure_first_mark(&self.storage.store, &self.replica.identity.cluster_id).await
        };
        if let Err(error) = Box::pin(marked).await {
            tracing::warn!(%error, "failed to store the first backup mark");
        }
    }

    /// Deletes replaced objects if there is a report or has been a query, or if a corpus has had a merge, a catalog or a
    /// hash index. Leader only.
    pub(crate) async fn delete_replaced(&self, pass: &mut Pass) -> Result<(), Failure> {
        let replaces = |corpus: &Corpus| {
            corpus.compaction.merges > 0
                || corpus.discovery.catalogs().next().is_some()
                || corpus.hash_index.revision() > 0
        };
        if self.replica.view.read(|state| {
            state.corpora().any(|(_, corpus)| replaces(corpus))
                || state.rulesets().any(|(_, it)| it.report.is_some())
                || state.may_have_had_queries()
        }) {
            let marked = merges::ensure_first_mark(&self.storage.store, &self.replica.identity.cluster_id).await;
            Box::pin(self.collect_replaced()).await.map_err(Status::from)?;
            marked?;
            pass.next_in(INTERVAL);
        }
        Ok(())
    }

    async fn collect_replaced(&self) -> Result<(), SweepError> {
        let Ok(_permit) = self.permit.acquire().await else { return Ok(()) };
        self.replica.ensure_leader().await?;
        self.storage.await_adoption().await?;
        let store = &self.storage.store;
        let users = storage_heartbeat::write_heartbeat(&self.storage).await?;
        if !users.others.is_empty() {
            return Ok(());
        }
        let (index, state) = Box::pin(self.pins.settle()).await?;
        let now = self.replica.view.time();
        let skew_ms = users.skew_ms(now);
        let released = self.pins.released_keys().await?;
        let collector = GarbageCollector { index, state: &state, now, skew_ms, retention_ms: 0, released: &released };
        // Neither a fast storage clock nor a recent step of cluster time may end the grace period early.
        let trusted = Timestamp(now.0.saturating_sub(self.replica.view.clock().recent_jump_ms()));
        let _charge = service::budget::charge(super::PLAN_BYTES).await;
        let overdue = collector.plan_replaced(store, users.at.min(trusted)).await?;
        let action = AuditAction::automatic("Retention/Forget").about_cluster("replaced objects".to_owned());
        self.sweeper(&state, action).sweep(Plan { overdue, ..Plan::default() }).await
    }
}
