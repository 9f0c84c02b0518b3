//! Performs the steps of moving a tenant between cells, and writes an audit record for each step.

use protocol::{ConvertError, client, v1};
use scheduling::{AuditAction, CellCommand, Command, FactKind, MoveStep};
use tonic::Status;
use types::Tenant;

use super::{Cell, MoveId, blocking, parse_digest, parse_name, storage_failure};
use crate::{
    backup::first_index_since_restore,
    leader::moves::describe_step,
    storage::revocations::{self, Revocations},
};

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
        if matches!(step, MoveStep::Prepare { .. } | MoveStep::Activate { .. }) {
            self.assemble_final_copy(&tenant).await?;
        }
        let revocations = if matches!(step, MoveStep::Activate { .. }) {
            Box::pin(self.revocations_of_staged_copy(&tenant)).await?
        } else if matches!(step, MoveStep::Confirm) {
            self.revocations_of_suspended(&tenant).await?
        } else {
            Vec::new()
        };
        if !revocations.is_empty() {
            change += &format!("; revocations repeated: {}", revocations.len());
        }
        let (command, action) =
            (CellCommand::Advance { tenant: tenant.clone(), epoch, step }, action.with_change(change));
        if revocations.is_empty() {
            return self.change_tenancy(&tenant, command, action).await;
        }
        let action = action.about(&tenant, &tenant.0);
        let revocations = revocations.into_iter().map(Into::into).collect();
        self.proposer.propose_followed_by(Command::Cell(command), Some(action), revocations).await?;
        Ok(self.tenancy_response(&tenant))
    }

    /// Returns the revocations that a restored tenant lacks because other cells made them, or removed a token's owner.
    async fn revocations_of_suspended(&self, tenant: &Tenant) -> Result<Vec<Command>, Status> {
        let (_, state) = self.current_state().await?;
        if !state.tenancy(tenant).is_some_and(|tenancy| tenancy.suspended) {
            return Ok(Vec::new());
        }
        let required = revocations::required_by_ledger(&state, &state, self.replica.view.time()).into_iter();
        Ok(required.filter(|(action, _)| action.tenant.as_ref() == Some(tenant)).map(|(_, command)| command).collect())
    }

    /// Returns the recorded revocations that the sealed copy of an incoming tenant lacks.
    ///
    /// A restored cell may activate a copy for the second time. The restore could not revoke anything in the copy,
    /// which must keep its digest.
    async fn revocations_of_staged_copy(&self, tenant: &Tenant) -> Result<Vec<Command>, Status> {
        let (index, state) = self.current_state().await?;
        let is_restored = first_index_since_restore(index) > 0;
        let Some(staging) = state.staging(tenant).filter(|_| is_restored).cloned() else { return Ok(Vec::new()) };
        let revocations = Revocations::read(&self.store).await.map_err(|error| match error {
            revocations::Error::Storage(error) => storage_failure(error),
            error @ revocations::Error::Corrupt { .. } => client::failing_persistently(error.to_string()),
        })?;
        // Assembling a copy is slow. The tokens of removed users need no command, because they are already dead.
        let revoking = [FactKind::Token, FactKind::Location];
        let has_facts =
            state.access().facts().any(|it| revoking.contains(&it.kind) && it.tenant.as_ref() == Some(tenant));
        if !has_facts && !revocations.has_records() {
            return Ok(Vec::new());
        }
        let now = self.replica.view.time();
        // The step itself rejects a copy that cannot be assembled.
        let missing = move || {
            staging.assemble().map(|copy| revocations.missing_from(&copy.to_scratch_state(), None, &state, now))
        };
        Ok(blocking(missing).await?.unwrap_or_default())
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
