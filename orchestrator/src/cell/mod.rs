//! Runs the cluster as one cell of a site. Tracks which tenants the cell owns, and moves them in and out.
//!
//! ```text
//!            source                      controller                     target
//!  steps     export, drain, freeze,  ◄── Advance ──────────────────►    import, prepare,
//!            hand off, abort                                            activate, discard
//!  staging   ExportState ──────────────► chunks ───────────────────►    ImportState
//!  objects   ReadObjects ──────────────► objects ──────────────────►    WriteObjects
//!  verify                                                               VerifyImport ──► probe ──► a worker
//! ```
//!
//! `scheduling` decides which steps are valid in the tenant's current state. This module converts requests to commands
//! and does the I/O. Apart from `probe` and one background job, it uses neither sockets nor timers, so the simulator
//! runs it unchanged.

mod objects;
mod probe;
mod staging;
mod steps;
mod tenancies;
mod verify;

use std::sync::Arc;

use protocol::{ConvertError, client, v1};
use scheduling::{AuditAction, CellCommand, Command, Event, Stamp, State, Tenancy};
use store::Store;
use tonic::Status;
use types::{Digest, Name, Tenant};

use crate::{
    cluster::{LogVersions, Replica},
    low_priority::blocking,
    maintenance::{LedgerKeeper, Rescans, prefilter_misses::MissTracker, retention::Deletions},
    proposer::{Proposer, rejection_status},
};
use probe::ProbedSegments;
pub(crate) use probe::{WorkerProbe, path_of};

/// Implements the `Tenancies` service. Every call works only on the leader.
pub(crate) struct Cell {
    replica: Arc<Replica>,
    proposer: Arc<Proposer>,
    log_versions: Arc<LogVersions>,
    store: Store,
    pub(crate) deletions: Arc<Deletions>,
    pub(crate) ledger: Arc<LedgerKeeper>,
    pub(crate) prefilter_misses: MissTracker,
    pub(crate) probed_segments: ProbedSegments,
}

impl Cell {
    pub(crate) fn new(
        replica: Arc<Replica>,
        proposer: Arc<Proposer>,
        log_versions: Arc<LogVersions>,
        store: Store,
    ) -> Self {
        let rescans = Rescans::new(replica.clone(), proposer.clone(), log_versions.clone());
        Self {
            deletions: Arc::new(Deletions::new(replica.clone())),
            ledger: Arc::new(LedgerKeeper::new(replica.clone(), proposer.clone(), store.clone())),
            prefilter_misses: MissTracker::new(replica.clone(), store.clone(), rescans),
            probed_segments: ProbedSegments::default(),
            replica,
            proposer,
            log_versions,
            store,
        }
    }

    /// Merges another cell's known prefilter false negatives into this cell's list, and returns the merged list.
    pub(crate) async fn merge_prefilter_misses(
        &self,
        request: v1::PrefilterMisses,
    ) -> Result<v1::PrefilterMisses, Status> {
        self.replica.ensure_leader().await?;
        Ok(v1::PrefilterMisses { json: self.prefilter_misses.merge(&request.json).await? })
    }

    /// Commits a command to the Raft log.
    ///
    /// A standalone cluster proposes the command only if it succeeds on a copy of the state. Even a rejected command
    /// would make the log unreadable for older releases, and the state would not record that this had happened.
    async fn propose(&self, command: CellCommand, action: Option<AuditAction>) -> Result<(), Status> {
        let command = Command::Cell(command);
        if self.replica.view.read(|state| state.site().is_none()) {
            let (index, mut state) = self.current_state().await?;
            let events = state.apply(Stamp { index, at: state.now(), first_slot: 0 }, command.clone());
            if let [Event::Rejected { rejection }] = &events[..] {
                return Err(rejection_status(rejection));
            }
        }
        self.proposer.propose(command, action).await.map(drop)
    }

    /// Returns the applied index and a copy of the state that includes every acknowledged command.
    async fn current_state(&self) -> Result<(u64, State), Status> {
        self.replica.ensure_leader().await?;
        Ok(self.replica.view.clone_state())
    }
}

/// One attempt to move a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
struct MoveId {
    tenant: Tenant,
    epoch: u64,
}

impl MoveId {
    fn parse(id: Option<v1::MoveId>) -> Result<Self, ConvertError> {
        let v1::MoveId { tenant, epoch } = id.ok_or_else(ConvertError::missing("id"))?;
        Ok(Self { tenant: Tenant(parse_name("tenant", &tenant)?), epoch })
    }

    /// Returns the tenant's ownership record. Fails with `ABORTED` unless this move is in progress in this cell and
    /// `fits` accepts its phase.
    fn check<'s>(&self, state: &'s State, fits: impl Fn(scheduling::Phase) -> bool) -> Result<&'s Tenancy, Status> {
        let Self { tenant, epoch } = self;
        let tenancy = state.tenancy(tenant).filter(|tenancy| *epoch > 0 && tenancy.move_epoch == *epoch);
        let problem = match tenancy {
            None => "is not in progress in this cell".to_owned(),
            Some(tenancy) if tenancy.suspended => "was interrupted by a restore of this cell".to_owned(),
            Some(tenancy) if fits(tenancy.phase) => return Ok(tenancy),
            Some(tenancy) => format!("does not allow this call in the phase {}", tenancy.phase),
        };
        Err(Status::aborted(format!("the move of tenant {tenant} at epoch {epoch} {problem}")))
    }
}

fn parse_name(field: &'static str, name: &str) -> Result<Name, ConvertError> {
    name.parse().map_err(|source| ConvertError::Name { field, source })
}

fn parse_digest(field: &'static str, bytes: &[u8]) -> Result<Digest, ConvertError> {
    Digest::try_from(bytes).map_err(|source| ConvertError::Digest { field, source })
}

fn storage_failure(error: store::Error) -> Status {
    tracing::warn!(%error, "failed to access the object storage for a move");
    let reason = format!("failed to access the cell's object storage: {}", error.summary());
    if error.is_retryable() && !error.is_full() {
        client::failing(reason)
    } else {
        client::failing_persistently(reason)
    }
}
