//! Performs the steps of moving a tenant between cells, and writes an audit record for each step.

use protocol::{ConvertError, v1};
use scheduling::{AuditAction, CellCommand, MoveStep};
use tonic::Status;

use super::{Cell, MoveId, parse_digest, parse_name};
use crate::leader::moves::describe_step;

impl Cell {
    pub(crate) async fn advance(
        &self,
        request: v1::AdvanceRequest,
        action: AuditAction,
    ) -> Result<v1::TenancyResponse, Status> {
        let step = parse_step(&request)?;
        let MoveId { tenant, epoch } = MoveId::parse(request.id)?;
        let mut change = describe_step(&step, epoch);
        if !request.requested_by.is_empty() {
            change += &format!("; requested by {}", request.requested_by);
        }
        let command = CellCommand::Advance { tenant: tenant.clone(), epoch, step };
        self.change_tenancy(&tenant, command, action.with_change(change)).await
    }
}

fn parse_step(request: &v1::AdvanceRequest) -> Result<MoveStep, ConvertError> {
    let peer = || parse_name("peer", &request.peer);
    let digest = || parse_digest("digest", &request.digest);
    Ok(match request.step() {
        v1::MoveStep::Unspecified => return Err(ConvertError::Unknown { field: "step", value: request.step }),
        v1::MoveStep::BeginImport => MoveStep::BeginImport { peer: peer()? },
        v1::MoveStep::BeginExport => MoveStep::BeginExport { peer: peer()? },
        v1::MoveStep::Drain => MoveStep::Drain,
        v1::MoveStep::Revoke => MoveStep::Revoke,
        v1::MoveStep::Freeze => MoveStep::Freeze,
        v1::MoveStep::Prepare => MoveStep::Prepare { digest: digest()? },
        v1::MoveStep::Handoff => MoveStep::Handoff { digest: digest()? },
        v1::MoveStep::Activate => MoveStep::Activate { digest: digest()?, lease_floor: request.lease_floor },
        v1::MoveStep::Abort => MoveStep::Abort,
        v1::MoveStep::Discard => MoveStep::Discard,
        v1::MoveStep::Confirm => MoveStep::Confirm,
        v1::MoveStep::Relinquish => MoveStep::Relinquish { peer: peer()? },
    })
}
