//! The leader's background jobs for the access ledger.

use std::{mem, time::Duration};

use scheduling::{AccessCommand, Ledger};
use tokio::time::Instant;
use types::Lock as _;

use super::{LedgerKeeper, is_import_due, roles};
use crate::{
    jobs::Failure,
    storage::revocations::{self, Revocations},
};

/// Interval at which an unchanged ledger is enforced again, for tenants that have arrived or become writable.
const RECHECK_INTERVAL: Duration = Duration::from_secs(10);

impl LedgerKeeper {
    /// Records the roles that were seen in client certificates.
    pub(crate) async fn record_roles(&self) -> Result<(), Failure> {
        let seen = mem::take(&mut *self.seen_roles.locked());
        let known = self.replica.view.read(|state| roles::of_known_users(state, seen));
        let mut facts = known.clone();
        let record = async {
            self.adapt_subjects(&mut facts).await?;
            self.merge_if_available(facts).await
        };
        Ok(record.await.inspect_err(|_| known.into_iter().for_each(|role| self.queue_role(role)))?)
    }

    /// Revokes the tokens and approvals of writable tenants that the ledger has ended. `last` is the ledger that was
    /// last enforced, with the time.
    pub(crate) async fn enforce(&self, last: &mut Option<(Ledger, Instant)>) -> Result<(), Failure> {
        let (_, state) = self.replica.view.clone_state();
        let ledger = state.access();
        let is_current = last.as_ref().is_some_and(|(last, at)| at.elapsed() < RECHECK_INTERVAL && last == ledger);
        if is_current || ledger.facts().next().is_none() {
            return Ok(());
        }
        self.replica.ensure_leader().await?;
        let (now, (_, state)) = (self.replica.view.time(), self.replica.view.clone_state());
        for (action, command) in revocations::required_by_ledger(&state, &state, now) {
            if action.tenant.as_ref().is_some_and(|tenant| state.check_write(tenant).is_ok()) {
                Box::pin(self.proposer.propose(command, Some(action))).await?;
            }
        }
        *last = Some((state.access().clone(), Instant::now()));
        Ok(())
    }

    pub(crate) async fn import_if_due(&self) -> Result<(), Failure> {
        if self.replica.view.read(is_import_due) && self.is_available().await {
            Box::pin(self.import()).await
        } else {
            Ok(())
        }
    }

    /// Adds everything that this cell revoked before it had a ledger, so that the other cells learn of it.
    pub(crate) async fn import(&self) -> Result<(), Failure> {
        self.replica.ensure_leader().await?;
        let (_, state) = self.replica.view.clone_state();
        let mut revoked = Revocations::read(&self.store).await.map_err(|error| error.summary())?;
        let audited = revoked.add_audited(&self.store, &state, &self.replica.identity.cluster_id, 0).await;
        audited.map_err(|error| error.summary())?;
        self.merge(revoked.facts(None)).await?;
        Ok(self.commit(AccessCommand::MarkImported, None).await?)
    }
}
