//! Progress reports for tenant moves, stored in `moves/<tenant>.json`. Only one controller writes a report at a time.

use protocol::v1;
use serde::{Deserialize, Serialize};
use types::Tenant;

use crate::{Move, Outcome, PlacedTenant};

/// The stage of a tenant move that is in progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    #[default]
    Waiting,
    Copying,
    Verifying,
    Held,
    Draining,
    CuttingOver,
    Aborting,
}

impl Stage {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Copying => "copying",
            Self::Verifying => "verifying",
            Self::Held => "held",
            Self::Draining => "draining",
            Self::CuttingOver => "cutting_over",
            Self::Aborting => "aborting",
        }
    }

    fn to_wire(self) -> v1::MoveStage {
        match self {
            Self::Waiting => v1::MoveStage::Waiting,
            Self::Copying => v1::MoveStage::Copying,
            Self::Verifying => v1::MoveStage::Verifying,
            Self::Held => v1::MoveStage::Held,
            Self::Draining => v1::MoveStage::Draining,
            Self::CuttingOver => v1::MoveStage::CuttingOver,
            Self::Aborting => v1::MoveStage::Aborting,
        }
    }
}

/// A controller's progress report for a tenant move. The move's correctness does not depend on the report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Progress {
    pub(crate) epoch: u64,
    /// The ID of the controller that runs the move. Other controllers stand by as long as this controller keeps
    /// reporting.
    pub(crate) controller: String,
    /// Makes each report differ from the previous one, even if the clock stands still.
    pub(crate) sequence: u64,
    pub(crate) updated_at_ms: u64,
    pub(crate) stage: Stage,
    /// Number of objects that the move's backfill has processed. Includes objects that did not need copying.
    pub(crate) objects_copied: u64,
    pub(crate) objects_total: u64,
    pub(crate) bytes_copied: u64,
    pub(crate) eta_ms: Option<u64>,
    /// The reason that the move is blocked.
    pub(crate) error: Option<String>,
}

impl Progress {
    pub(crate) fn key(tenant: &Tenant) -> String {
        format!("moves/{tenant}.json")
    }

    /// Decodes a progress report. Returns `None` if it is corrupt or belongs to another move.
    pub(crate) fn decode(json: &[u8], epoch: u64) -> Option<Self> {
        serde_json::from_slice(json).ok().filter(|progress: &Self| progress.epoch == epoch)
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("all keys are strings")
    }
}

/// Describes a tenant's current move, or its most recent move if none is in progress.
pub(crate) fn describe(tenant: &Tenant, placed: &PlacedTenant, progress: Progress) -> Option<v1::TenantMove> {
    if let Some(open) = &placed.open_move {
        let is_aborting = open.abort.is_some() && progress.stage != Stage::CuttingOver;
        return Some(v1::TenantMove {
            stage: if is_aborting { Stage::Aborting } else { progress.stage }.to_wire().into(),
            objects_copied: progress.objects_copied,
            objects_total: progress.objects_total,
            bytes_copied: progress.bytes_copied,
            eta_ms: progress.eta_ms,
            error: progress.error.unwrap_or_default(),
            updated_at_ms: progress.updated_at_ms,
            ..describe_request(tenant, open)
        });
    }
    let closed = placed.last_move.as_ref()?;
    let (stage, fence_ms, error) = match &closed.outcome {
        Outcome::Completed { fence_ms } => (v1::MoveStage::Completed, *fence_ms, String::new()),
        Outcome::Aborted { reason } => (v1::MoveStage::Aborted, None, reason.clone()),
    };
    Some(v1::TenantMove {
        stage: stage.into(),
        objects_copied: closed.objects_copied,
        objects_total: closed.objects_total,
        bytes_copied: closed.bytes_copied,
        fence_ms,
        error,
        updated_at_ms: closed.closed_at_ms,
        ..describe_request(tenant, &closed.request)
    })
}

fn describe_request(tenant: &Tenant, request: &Move) -> v1::TenantMove {
    v1::TenantMove {
        tenant: tenant.to_string(),
        from: request.from.to_string(),
        to: request.to.to_string(),
        epoch: request.epoch,
        hold: request.hold,
        max_bytes_per_second: request.limits.bytes_per_second,
        max_objects_per_second: request.limits.objects_per_second,
        requested_by: request.requested_by.clone(),
        opened_at_ms: request.opened_at_ms,
        ..v1::TenantMove::default()
    }
}
