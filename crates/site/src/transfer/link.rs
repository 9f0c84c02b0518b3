//! Calls to the source and target cells of a tenant move.

use std::sync::Arc;

use protocol::v1::{self, MoveStep};
use tonic::Status;
use tracing::info;
use types::{Name, Tenant};

use crate::{Cell, Clock, Move, Site, cell::failed_to};

/// The clients for the source and target cells of one tenant move.
pub(crate) struct Link {
    pub(crate) id: v1::MoveId,
    pub(crate) from: Name,
    pub(crate) to: Name,
    pub(crate) source: Arc<dyn Cell>,
    pub(crate) target: Arc<dyn Cell>,
    pub(crate) clock: Arc<dyn Clock>,
    requested_by: String,
}

impl Link {
    pub(crate) fn new(site: &Site, tenant: &Tenant, open: &Move) -> Result<Self, Status> {
        Ok(Self {
            id: v1::MoveId { tenant: tenant.to_string(), epoch: open.epoch },
            from: open.from.clone(),
            to: open.to.clone(),
            source: site.cells.cell(&open.from)?,
            target: site.cells.cell(&open.to)?,
            clock: Arc::clone(&site.clock),
            requested_by: open.requested_by.clone(),
        })
    }

    /// Performs one step of the move. Use this for steps that need no digest or lease floor.
    pub(crate) async fn step(&self, step: MoveStep) -> Result<v1::Tenancy, Status> {
        self.step_at(step, self.id.epoch).await
    }

    /// Like [`Link::step`], for the attempt with the given epoch.
    pub(crate) async fn step_at(&self, step: MoveStep, epoch: u64) -> Result<v1::Tenancy, Status> {
        self.advance(step, epoch, Vec::new(), 0).await
    }

    pub(crate) async fn prepare(&self, digest: Vec<u8>) -> Result<(), Status> {
        self.advance(MoveStep::Prepare, self.id.epoch, digest, 0).await.map(drop)
    }

    /// Commits the move, then tells the target cell to start serving the tenant. The target cell must already have a
    /// complete and final copy of the tenant's state. That copy must match `digest`.
    pub(crate) async fn hand_off(&self, digest: Vec<u8>) -> Result<(), Status> {
        let source = self.advance(MoveStep::Handoff, self.id.epoch, digest.clone(), 0).await?;
        self.activate(digest, source.lease_floor).await
    }

    /// Tells the target cell to start serving the tenant. The source cell must have committed the move.
    pub(crate) async fn activate(&self, digest: Vec<u8>, lease_floor: u64) -> Result<(), Status> {
        self.advance(MoveStep::Activate, self.id.epoch, digest, lease_floor).await.map(drop)
    }

    async fn advance(
        &self,
        step: MoveStep,
        epoch: u64,
        digest: Vec<u8>,
        lease_floor: u64,
    ) -> Result<v1::Tenancy, Status> {
        let (client, cell, peer) = match step {
            MoveStep::BeginImport | MoveStep::Prepare | MoveStep::Activate | MoveStep::Discard => {
                (&self.target, &self.to, &self.from)
            }
            _ => (&self.source, &self.from, &self.to),
        };
        let request = v1::AdvanceRequest {
            id: Some(v1::MoveId { tenant: self.id.tenant.clone(), epoch }),
            step: step.into(),
            peer: peer.to_string(),
            digest,
            lease_floor,
            requested_by: self.requested_by.clone(),
        };
        let tenancy = client.advance(request).await.map_err(failed_to(format!("perform {step:?} in cell {cell}")))?;
        info!(tenant = self.id.tenant, epoch, %cell, ?step, "move step committed");
        Ok(tenancy)
    }
}
