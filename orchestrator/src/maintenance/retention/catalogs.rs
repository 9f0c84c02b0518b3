//! Deletes obsolete catalogs.
//!
//! A catalog lists the files in one key range of a corpus, and is replaced whenever a listing finds that the range has
//! changed. Neither history nor backups need old catalogs, so they are deleted even if no retention period is set.

use std::time::Duration;

use scheduling::AuditAction;
use tokio::time::sleep;
use types::Timestamp;

use super::{
    Retention,
    gc::{GarbageCollector, SweepError},
    storage_heartbeat,
};

const INTERVAL: Duration = Duration::from_secs(3600);

impl Retention {
    /// Deletes unreferenced catalogs every hour, while this node is the leader and any corpus has a catalog.
    pub(crate) async fn catalog_loop(&self) {
        loop {
            sleep(INTERVAL).await;
            let has_catalogs =
                self.replica.view.read(|state| state.corpora().any(|(_, it)| it.discovery.catalogs().next().is_some()));
            if has_catalogs
                && self.replica.raft.is_leader()
                && let Err(error) = self.collect_catalogs().await
            {
                tracing::warn!(%error, "failed to delete replaced catalogs; will retry");
            }
        }
    }

    async fn collect_catalogs(&self) -> Result<(), SweepError> {
        // If garbage collection is already running, it deletes the catalogs too.
        let Ok(_permit) = self.permit.try_acquire() else { return Ok(()) };
        self.replica.ensure_leader().await?;
        self.storage.await_adoption().await?;
        let store = &self.storage.store;
        let users = storage_heartbeat::write_heartbeat(store, &self.replica.identity.cluster_id).await?;
        if !users.others.is_empty() {
            return Ok(());
        }
        let (time, (index, state)) = (self.replica.view.time(), self.replica.view.clone_state());
        let skew_ms = users.skew_ms(time);
        let now = Timestamp(time.0.saturating_sub(skew_ms));
        let collector = GarbageCollector { index, state: &state, now, skew_ms, retention_ms: 0 };
        let plan = collector.plan_catalogs(store).await?;
        if plan.stats.removed.objects > 0 {
            let action = AuditAction::automatic("Retention/Forget").about_cluster("replaced catalogs".to_owned());
            self.audit.record(action.with_change(plan.describe())).await?;
            collector.sweep(store, plan, &self.cell.deletions).await?;
        }
        Ok(())
    }
}
