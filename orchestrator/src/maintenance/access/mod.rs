//! Maintains the access ledger on the leader: merges facts, copies the ledger to object storage, and enforces it.
//!
//! `scheduling` defines the facts and how they merge. The site controller copies them between cells.

mod jobs;
pub(crate) mod roles;
mod stored_copy;
pub(crate) mod wire;

use std::sync::{Arc, Mutex};

use auth::certificate::CertificateInfo;
use protocol::v1;
use scheduling::{
    ACCESS_FORMAT, AccessCommand, AuditAction, Command, EXACT_SUBJECT_FORMAT, Fact, FactKind, State, exact_name,
};
use store::Store;
use tonic::Status;
use types::Lock as _;

use self::stored_copy::StoredCopy;
use crate::{
    auth::CertificateObserver,
    cluster::Replica,
    proposer::Proposer,
    storage::revocations::{self, Access},
};

/// Maximum number of facts in a request or a command. With about 8 KiB each at most, they fit in a log entry.
const MAX_BATCH: usize = 1_000;

/// Changes the access ledger, and keeps its stored copy current.
pub(crate) struct LedgerKeeper {
    replica: Arc<Replica>,
    proposer: Arc<Proposer>,
    store: Store,
    /// The copy that this process last wrote to the storage. Locked during a write or a check.
    saved: tokio::sync::Mutex<Option<StoredCopy>>,
    /// Roles from client certificates that are not recorded yet. At most [`MAX_BATCH`].
    seen_roles: Mutex<Vec<Fact>>,
}

impl LedgerKeeper {
    pub(crate) fn new(replica: Arc<Replica>, proposer: Arc<Proposer>, store: Store) -> Self {
        Self { replica, proposer, store, saved: tokio::sync::Mutex::default(), seen_roles: Mutex::default() }
    }

    /// Returns whether every member can read the ledger's commands.
    pub(crate) async fn is_available(&self) -> bool {
        self.proposer.can_propose(ACCESS_FORMAT).await
    }

    /// Commits a command. `action` is its audit record.
    pub(crate) async fn commit(&self, command: AccessCommand, action: Option<AuditAction>) -> Result<(), Status> {
        Box::pin(self.proposer.propose(Command::Access(command), action)).await.map(drop)
    }

    /// Makes sure that every member applies new facts. While a member may run a release that ignores exact subjects,
    /// replaces them with their keys.
    pub(crate) async fn adapt_subjects(&self, facts: &mut [Fact]) -> Result<(), Status> {
        let is_exact = |fact: &Fact| fact.kind <= FactKind::Role && exact_name(&fact.subject).is_some();
        if !facts.iter().any(is_exact) || self.replica.view.read(State::format) >= EXACT_SUBJECT_FORMAT {
            return Ok(());
        }
        if self.proposer.can_propose(EXACT_SUBJECT_FORMAT).await {
            return Box::pin(self.proposer.propose(Command::EnableFormat13, None)).await.map(drop);
        }
        for fact in facts.iter_mut().filter(|fact| is_exact(fact)) {
            fact.subject = fact.user_key().to_owned();
        }
        Ok(())
    }

    /// Commits the facts that would change the ledger.
    pub(crate) async fn merge(&self, facts: Vec<Fact>) -> Result<(), Status> {
        let facts = self.changes(facts);
        for batch in facts.chunks(MAX_BATCH) {
            self.commit(AccessCommand::Merge { facts: batch.to_vec() }, None).await?;
        }
        Ok(())
    }

    /// Like [`Self::merge`], but does nothing while a member may run a release that has no ledger.
    pub(crate) async fn merge_if_available(&self, facts: Vec<Fact>) -> Result<(), Status> {
        let facts = self.changes(facts);
        if !facts.is_empty() && self.is_available().await { self.merge(facts).await } else { Ok(()) }
    }

    fn changes(&self, mut facts: Vec<Fact>) -> Vec<Fact> {
        let now = self.replica.view.time();
        self.replica.view.read(|state| facts.retain(|fact| !fact.is_expired(now) && state.access().would_change(fact)));
        facts
    }

    /// Adds a revocation that was committed with the audit record `action`, so that it holds in other cells too. Does
    /// nothing if there is no such record.
    pub(crate) async fn share_revocation(&self, action: &AuditAction, access: &Access) -> Result<(), Status> {
        let Some((_, at)) = self.replica.view.read(|state| revocations::find(state, action)) else { return Ok(()) };
        self.merge_if_available(vec![access.to_fact(action.tenant.clone().unwrap_or_default(), at)]).await
    }

    /// Merges and saves the facts of other cells, and returns the ledger if the request asks for it.
    pub(crate) async fn sync(&self, request: v1::SyncAccessRequest) -> Result<v1::SyncAccessResponse, Status> {
        let facts = wire::parse_facts(request.facts)?;
        self.replica.ensure_leader().await?;
        if !facts.is_empty() {
            self.merge(facts).await?;
            let saved = self.save().await;
            saved.map_err(|reason| protocol::client::failing(format!("failed to save the access ledger: {reason}")))?;
        }
        if !request.read {
            return Ok(v1::SyncAccessResponse::default());
        }
        // Expired facts that another cell has dropped would otherwise keep the digests of the ledgers different.
        let now = self.replica.view.time();
        if self.replica.view.read(|state| state.access().has_expired(now)) {
            self.commit(AccessCommand::Merge { facts: Vec::new() }, None).await?;
        }
        let (_, state) = self.replica.view.clone_state();
        Ok(v1::SyncAccessResponse { facts: state.access().facts().map(wire::to_wire).collect() })
    }

    /// Queues a role to be recorded if its user has a token or a recorded role.
    ///
    /// A full queue drops the role, which is queued again while its certificate is in use.
    fn queue_role(&self, role: Fact) {
        let mut queue = self.seen_roles.locked();
        if queue.len() < MAX_BATCH {
            queue.push(role);
        }
    }
}

/// Returns whether the cluster is a cell whose ledger may still lack its earlier revocations.
pub(crate) fn is_import_due(state: &State) -> bool {
    state.site().is_some() && !state.access().is_imported()
}

impl CertificateObserver for LedgerKeeper {
    fn saw(&self, certificate: &CertificateInfo) {
        self.queue_role(roles::of_certificate(certificate, self.replica.view.cluster_time()));
    }
}
