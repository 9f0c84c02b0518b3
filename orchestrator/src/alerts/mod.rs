//! Connects the alert delivery engine to this member's Raft replica.

use std::{collections::BTreeSet, sync::Arc};

use ::alerts::{Engine, Host, Status, TestError, TestOutcome};
use findings::Finding;
use futures::future::BoxFuture;
use outbound::Keyring;
use scheduling::{AlertCommand, AuditAction, Command, Progress, State, VerdictCommand};
use tokio::sync::watch;
use types::{CorpusId, DestinationKey, DestinationSpec, Tenant, Timestamp};

use crate::{cluster::Replica, config::Config, maintenance::pins::Locator, proposer::Proposer, storage::Storage};

/// Delivers alerts while this node is the leader.
pub(crate) struct Alerts {
    engine: Engine,
    /// Reads the findings of triage events.
    pub(crate) locator: Arc<Locator>,
}

impl Alerts {
    pub(crate) fn new(
        replica: Arc<Replica>,
        proposer: Arc<Proposer>,
        storage: &Storage,
        keyring: Keyring,
        config: &Config,
    ) -> Self {
        let locator = Arc::new(Locator::new(Arc::clone(&replica), storage.store.clone()));
        let cluster_id = replica.identity.cluster_id.clone();
        let host = Arc::new(RaftHost { replica, proposer, locator: Arc::clone(&locator) });
        let (web_url, proxy) = (config.web_url.clone(), config.proxy.clone());
        let engine =
            Engine::new(host, storage.store.clone(), keyring, web_url, proxy, cluster_id, config.verify_tags_per_s);
        Self { engine, locator }
    }

    /// Runs alert delivery until the returned future is dropped.
    pub(crate) fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.engine.run())
    }

    /// Returns a destination's status, or an empty status if there is no such destination. Must not be called while
    /// holding the lock on the replicated state.
    pub(crate) fn status(&self, key: &DestinationKey) -> Status {
        self.engine.status(key).unwrap_or_default()
    }

    /// See [`Engine::check`].
    pub(crate) fn check(&self) -> Result<(), String> {
        self.engine.check()
    }

    /// See [`Engine::check_bucket`].
    pub(crate) fn check_bucket<'a>(
        &'a self,
        key: &'a DestinationKey,
        spec: &'a DestinationSpec,
    ) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.engine.check_bucket(key, spec))
    }

    /// Sends a test alert to an approved destination.
    pub(crate) async fn test(&self, key: &DestinationKey) -> Result<TestOutcome, tonic::Status> {
        let test: BoxFuture<'_, _> = Box::pin(self.engine.test(key));
        test.await.map_err(|error| match error {
            TestError::Unknown => tonic::Status::not_found(error.to_string()),
            TestError::NotApproved => tonic::Status::failed_precondition(error.to_string()),
            TestError::Busy => tonic::Status::resource_exhausted(error.to_string()),
        })
    }
}

struct RaftHost {
    replica: Arc<Replica>,
    proposer: Arc<Proposer>,
    locator: Arc<Locator>,
}

impl Host for RaftHost {
    fn with_state(&self, read: &mut dyn FnMut(&State)) {
        self.replica.view.read(read);
    }

    fn watch_state(&self) -> watch::Receiver<u64> {
        self.replica.view.watch_applied()
    }

    fn find_findings(&self, tenant: Tenant, ids: BTreeSet<u128>) -> BoxFuture<'_, Result<Vec<Finding>, String>> {
        Box::pin(async move { self.locator.find(&tenant, ids).await.map_err(|status| status.message().to_owned()) })
    }

    fn now(&self) -> Timestamp {
        self.replica.view.time()
    }

    fn is_leader(&self) -> bool {
        self.replica.raft.is_leader()
    }

    fn confirm_leadership(&self) -> BoxFuture<'_, bool> {
        Box::pin(async { self.replica.ensure_leader().await.is_ok() })
    }

    fn commit(&self, progress: Progress) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let proposed = self.proposer.propose(Command::Alerts(AlertCommand::Progress(progress)), None).await;
            proposed.map(drop).map_err(|status| status.message().to_owned())
        })
    }

    fn commit_verdicts(&self, corpus: CorpusId, command: VerdictCommand) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let proposed = self.proposer.propose(Command::Verdicts { corpus, command }, None).await;
            proposed.map(drop).map_err(|status| status.message().to_owned())
        })
    }

    fn mark_gone(&self, key: DestinationKey, generation: u64, revision: u64) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let action = AuditAction::automatic("Alerts/PauseDestination").about(&key.tenant, &key.name);
            let command = Command::Alerts(AlertCommand::Gone { key: key.clone(), generation, revision });
            self.proposer.propose(command, Some(action)).await.map_err(|status| status.message().to_owned())?;
            tracing::warn!(destination = %key, "destination paused: its receiver responded with 410 Gone");
            Ok(())
        })
    }
}
