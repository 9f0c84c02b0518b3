//! The leader's background jobs for the access ledger. They run independently, so that a storage outage delays no
//! revocation.

use std::{mem, time::Duration};

use futures::future::join4;
use scheduling::{AccessCommand, Ledger};
use tokio::time::{Instant, sleep};
use tonic::Status;

use super::{LedgerKeeper, is_import_due, roles};
use crate::storage::{
    damage::Damage,
    revocations::{self, Revocations},
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval at which an unchanged ledger is enforced again, for tenants that have arrived or become writable.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum delay after a failed import, which may have read the whole audit archive.
const MAX_IMPORT_DELAY: Duration = Duration::from_secs(60);

impl LedgerKeeper {
    /// Runs the jobs while this node is the leader. Never returns.
    pub(crate) async fn run(&self, damage: &Damage) {
        let (save, record) = (Box::pin(self.save_loop(damage)), Box::pin(self.record_roles_loop()));
        join4(save, record, Box::pin(self.enforce_loop()), Box::pin(self.import_loop())).await;
    }

    /// Waits for at least one interval, and until this node is the leader.
    async fn next_turn(&self) {
        loop {
            sleep(POLL_INTERVAL).await;
            if self.replica.raft.is_leader() {
                return;
            }
        }
    }

    async fn save_loop(&self, damage: &Damage) {
        let mut was_failing = false;
        loop {
            self.next_turn().await;
            let result = self.maintain_copy(damage).await;
            match &result {
                Ok(()) if was_failing => tracing::info!("access ledger saved"),
                Err(error) if !was_failing => tracing::warn!(%error, "failed to save the access ledger; retrying"),
                Ok(()) | Err(_) => {}
            }
            was_failing = result.is_err();
        }
    }

    async fn record_roles_loop(&self) {
        loop {
            self.next_turn().await;
            let seen = mem::take(&mut *self.seen_roles());
            let known = self.replica.view.read(|state| roles::of_known_users(state, seen));
            let record = async {
                let mut facts = known.clone();
                self.adapt_subjects(&mut facts).await?;
                self.merge_if_available(facts).await
            };
            if let Err(status) = record.await {
                tracing::debug!(error = status.message(), "failed to record roles; will retry");
                known.into_iter().for_each(|role| self.queue_role(role));
            }
        }
    }

    async fn enforce_loop(&self) {
        let (mut enforced, mut enforced_at) = (Ledger::default(), Instant::now());
        loop {
            self.next_turn().await;
            let (_, state) = self.replica.view.clone_state();
            let is_current = enforced_at.elapsed() < RECHECK_INTERVAL && enforced == *state.access();
            if is_current || state.access().facts().next().is_none() {
                continue;
            }
            match self.enforce().await {
                Ok(()) => (enforced, enforced_at) = (state.access().clone(), Instant::now()),
                Err(status) => tracing::debug!(error = status.message(), "failed to repeat a revocation; will retry"),
            }
        }
    }

    /// Revokes the tokens and approvals of writable tenants that the ledger has ended.
    async fn enforce(&self) -> Result<(), Status> {
        self.replica.ensure_leader().await?;
        let (now, (_, state)) = (self.replica.view.time(), self.replica.view.clone_state());
        for (action, command) in revocations::required_by_ledger(&state, &state, now) {
            if action.tenant.as_ref().is_some_and(|tenant| state.check_write(tenant).is_ok()) {
                Box::pin(self.proposer.propose(command, Some(action))).await?;
            }
        }
        Ok(())
    }

    async fn import_loop(&self) {
        let mut delay = POLL_INTERVAL;
        loop {
            self.next_turn().await;
            if self.replica.view.read(is_import_due)
                && self.is_available().await
                && let Err(error) = Box::pin(self.import()).await
            {
                tracing::warn!(%error, "failed to add earlier revocations to the access ledger; retrying");
                sleep(delay).await;
                delay = (delay * 2).min(MAX_IMPORT_DELAY);
            }
        }
    }

    /// Adds everything that this cell revoked before it had a ledger, so that the other cells learn of it.
    pub(crate) async fn import(&self) -> Result<(), String> {
        let failed = |status: Status| status.message().to_owned();
        self.replica.ensure_leader().await.map_err(failed)?;
        let (_, state) = self.replica.view.clone_state();
        let mut revoked = Revocations::read(&self.store).await.map_err(|error| error.summary())?;
        let audited = revoked.add_audited(&self.store, &state, &self.replica.identity.cluster_id, 0).await;
        audited.map_err(|error| error.summary())?;
        self.merge(revoked.facts(None)).await.map_err(failed)?;
        self.commit(AccessCommand::MarkImported, None).await.map_err(failed)
    }
}
